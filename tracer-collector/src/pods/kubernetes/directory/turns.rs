//! Which question gets the next request of the budget.
//!
//! If each free request went to the next failure, the most frequent failures would get all requests. So questions wait here:
//! questions that were never answered go first, and owners take turns. Only failures advance the queue, so no request is
//! sent while nothing fails.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use tracer_model::owner::Owner;

use super::budget::Budget;

/// Most owners with waiting questions, and most such questions of each.
const MOST_OWNERS: usize = 256;
const MOST_QUESTIONS: usize = 16;
/// A question is removed if no failure has led to it for this long.
const IDLE: Duration = Duration::from_secs(30);
/// After this time, any question is as urgent as one that was never answered.
const OVERDUE: Duration = Duration::from_secs(15);

/// Why a question is asked, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    /// It was never answered.
    First,
    /// Its answer has expired.
    Renewal,
    /// Its answer is valid but has a part that changes often, or the question only adds detail to another answer. Such a
    /// question leaves half of the saved requests to other questions.
    Update,
}

/// A question that may be asked now.
pub(super) struct Turn<Q> {
    pub question: Q,
    /// When a failure first led to it.
    pub since: Instant,
}

/// The waiting questions by owner. The owner that has waited longest is first.
pub(super) struct Turns<Q>(VecDeque<(Arc<Owner>, Vec<Waiting<Q>>)>);

struct Waiting<Q> {
    question: Q,
    need: Need,
    /// When a failure first and last led to it.
    first: Instant,
    last: Instant,
}

impl<Q> Waiting<Q> {
    fn is_repeated(&self) -> bool {
        self.last > self.first
    }

    fn is_idle(&self, now: Instant) -> bool {
        now >= self.last + IDLE
    }

    /// How urgent the question is now. `None` if the answer would be useless, because the only failure that needed it is
    /// over, as in a port scan.
    fn need(&self, now: Instant) -> Option<Need> {
        let is_overdue = now >= self.first + OVERDUE;
        let need = if is_overdue { Need::First } else { self.need };
        (self.is_repeated() || self.last == now).then_some(need)
    }
}

impl<Q> Default for Turns<Q> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<Q: Clone + Eq> Turns<Q> {
    /// Notes that a failure of this owner needs an answer.
    pub fn want(&mut self, question: &Q, need: Need, asker: &Arc<Owner>, now: Instant) {
        let place = self.0.iter().position(|(owner, _)| owner == asker);
        let place = place.unwrap_or(self.0.len());
        if place == MOST_OWNERS {
            return;
        }
        if place == self.0.len() {
            self.0.push_back((asker.clone(), Vec::new()));
        }
        let (_, own) = &mut self.0[place];
        own.retain(|queued| !queued.is_idle(now));
        if let Some(waiting) = own.iter_mut().find(|queued| queued.question == *question) {
            (waiting.need, waiting.last) = (need, now);
            return;
        }
        if own.len() == MOST_QUESTIONS {
            let gives_way = |queued: &Waiting<Q>| queued.need(now).is_none_or(|other| other > need);
            let Some(place) = own.iter().rposition(gives_way) else {
                return;
            };
            own.remove(place);
        }
        own.push(Waiting {
            question: question.clone(),
            need,
            first: now,
            last: now,
        });
    }

    /// Removes and returns the next question in turn, if the budget has a request for it.
    pub fn next(
        &mut self,
        budget: &mut Budget,
        nodes: Option<usize>,
        now: Instant,
    ) -> Option<Turn<Q>> {
        if self.0.is_empty() {
            return None;
        }
        let offer = budget.offer(nodes, now)?;
        self.remove(|queued| queued.is_idle(now));
        let owners = self.0.iter().enumerate();
        let mut candidates: Vec<(Need, usize, &Waiting<Q>)> = owners
            .filter_map(|(place, (_, own))| {
                let own = own
                    .iter()
                    .filter_map(|queued| Some((queued.need(now)?, place, queued)));
                own.min_by_key(|(need, ..)| *need)
            })
            .collect();
        candidates.sort_by_key(|(need, ..)| *need);
        let (_, place, waiting) = candidates.into_iter().find(|(need, place, _)| {
            budget.take(offer, &self.0[*place].0, *need != Need::Update)
        })?;
        let turn = Turn {
            question: waiting.question.clone(),
            since: waiting.first,
        };
        let served = self.0.remove(place);
        self.0.extend(served);
        // Other owners may wait for the same answer.
        self.remove(|queued| queued.question == turn.question);
        Some(turn)
    }

    fn remove(&mut self, goes: impl Fn(&Waiting<Q>) -> bool) {
        self.0.retain_mut(|(_, own)| {
            own.retain(|waiting| !goes(waiting));
            !own.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Failures and answers of a small cluster. Each question takes one request.
    struct Node {
        turns: Turns<u32>,
        budget: Budget,
        start: Instant,
        /// The number of failures so far. It gives each failure a distinct time.
        failures: u64,
        /// The questions that were asked, each with its second.
        asked: Vec<(u32, u64)>,
    }

    impl Node {
        fn new() -> Self {
            let start = Instant::now();
            Self {
                turns: Turns::default(),
                budget: Budget::new(start),
                start,
                failures: 0,
                asked: Vec::new(),
            }
        }

        fn fail(&mut self, second: u64, pod: u32, question: u32, need: Need) {
            self.failures += 1;
            let now =
                self.start + Duration::from_secs(second) + Duration::from_nanos(self.failures);
            let pod = Owner::new("shop", &pod.to_string());
            self.turns.want(&question, need, &pod, now);
            while let Some(turn) = self.turns.next(&mut self.budget, Some(10), now) {
                self.asked.push((turn.question, second));
            }
        }

        /// A failure that needs one answer only.
        fn fail_until_answered(&mut self, second: u64, pod: u32, question: u32, need: Need) {
            if self.answered(question).is_none() {
                self.fail(second, pod, question, need);
            }
        }

        fn answered(&self, question: u32) -> Option<u64> {
            let found = self.asked.iter().find(|(asked, _)| *asked == question);
            found.map(|(_, second)| *second)
        }
    }

    #[test]
    fn updates_leave_api_budget_for_new_requests() {
        let mut node = Node::new();
        for second in 0..=12 {
            for pod in 0..7 {
                node.fail(second, pod, pod, Need::Update);
            }
        }
        for question in 100..103 {
            node.fail(12, 7, question, Need::First);
            assert_eq!(node.answered(question), Some(12));
        }
    }

    #[test]
    fn each_question_of_eight_pods_gets_its_turn_within_the_budget() {
        let mut node = Node::new();
        for second in 0..=8 {
            for question in 0..16 {
                let is_new = node.answered(question).is_none();
                let need = if is_new { Need::First } else { Need::Update };
                node.fail(second, question / 2, question, need);
            }
        }
        assert!((0..16).all(|question| node.answered(question).is_some()));
        assert_eq!(node.asked.len(), 8 + 8);
    }

    #[test]
    fn pods_with_endless_new_questions_take_turns_with_the_others() {
        let mut node = Node::new();
        for second in 0..60 {
            for question in 0..300 {
                node.fail_until_answered(second, question % 3, question, Need::First);
            }
            if second >= 20 {
                node.fail_until_answered(second, 3, 1000, Need::First);
                node.fail_until_answered(second, 4, 1001, Need::Update);
            }
        }
        assert!(node.answered(1000).unwrap() <= 20 + 4);
        assert!(node.answered(1001).unwrap() <= 20 + OVERDUE.as_secs() + 4);
        assert!(node.asked.len() <= 8 + 60);
        assert!(
            node.turns
                .0
                .iter()
                .all(|(_, own)| own.len() <= MOST_QUESTIONS)
        );
    }

    #[test]
    fn failures_that_are_over_lead_to_no_request() {
        let mut node = Node::new();
        for pod in 0..10 {
            node.fail(0, pod, pod, Need::First);
        }
        node.fail(0, 9, 9, Need::First);
        // Question 8 had one failure, and question 9 has had none for a long time.
        node.fail(IDLE.as_secs() + 1, 0, 100, Need::First);
        assert_eq!((node.answered(8), node.answered(9)), (None, None));
        assert!(node.turns.0.is_empty());
    }

    #[test]
    fn a_question_of_several_pods_is_asked_once() {
        let mut node = Node::new();
        for pod in 0..8 {
            node.fail(0, pod, pod, Need::First);
        }
        for pod in [0, 1, 0, 1] {
            node.fail(0, pod, 100, Need::First);
        }
        node.fail(5, 2, 101, Need::First);
        assert_eq!(node.asked[8..], [(100, 5), (101, 5)]);
    }
}
