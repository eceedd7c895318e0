//! Plays cells that share the namespace of one scene.

use std::{path::Path, time::Duration};

use anyhow::Result;
use serde_json::Value;

use crate::{
    grade::{Grade, Outcome, Question},
    scene::Scene,
    turns::side_by_side_unless,
};

pub trait Playable: Copy + Send + Sync {
    /// True if the other cell must not run at the same time.
    fn disturbs(&self, _other: &Self) -> bool {
        false
    }

    /// Starts the calls, injects the fault, grades tracer's verdict, and cleans up.
    fn play(&self, player: &Player) -> Result<Outcome>;
}

pub struct Player<'a, 'cluster> {
    pub scene: &'a Scene<'cluster>,
    /// How many cells run at a time.
    pub together: usize,
    /// The age of the fault at the first question.
    pub after: Duration,
    /// How often the question is repeated while the verdict is silent, partial or vague. The fault is injected only once.
    pub retries: usize,
    /// Where the evidence is saved.
    pub folder: Option<&'a Path>,
}

impl Player<'_, '_> {
    pub fn play<C: Playable>(&self, cells: impl AsRef<[C]>) -> Vec<(C, Outcome)> {
        side_by_side_unless(cells.as_ref(), self.together, C::disturbs, |cell| {
            (*cell, Outcome::or_not_run(cell.play(self)))
        })
    }

    /// Asks `why`, grades the verdict, and saves it. A question that fails is silent.
    pub fn ask(&self, question: &Question, grade: impl Fn(&Value) -> Outcome) -> Result<Outcome> {
        let mut retries = 0..self.retries;
        loop {
            let answer = question.ask(Question::WHY);
            let outcome = match &answer {
                Ok(json) => grade(&serde_json::from_str(json)?),
                Err(error) => Outcome::without_verdict(Grade::Silent, error),
            };
            let may_improve =
                matches!(outcome.grade, Grade::Silent | Grade::Partial | Grade::Vague);
            if !may_improve || retries.next().is_none() {
                question.save("json", answer)?;
                return Ok(outcome);
            }
        }
    }
}
