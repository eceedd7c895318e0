//! Decides when each of the scenes that run side by side may start, and when it may have a node to itself.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

/// This many scenes share the cluster at a time. A scene spends most of its time waiting.
const AT_ONCE: usize = 10;

pub struct Turns {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    /// How many scenes have started. They start in the order of their numbers.
    started: usize,
    /// Scenes that share the cluster now.
    sharing: usize,
    total: usize,
    taken_nodes: Vec<usize>,
}

/// The turn of one scene. It ends when it is dropped.
pub struct Turn<'a> {
    turns: &'a Turns,
    is_sharing: bool,
    node: Option<usize>,
}

impl Turns {
    pub fn new(total: usize) -> Self {
        let state = State {
            started: 0,
            sharing: 0,
            total,
            taken_nodes: Vec::new(),
        };
        Self {
            state: Mutex::new(state),
            changed: Condvar::new(),
        }
    }

    /// Waits until the scene with this number, from 0, may start.
    pub fn start(&self, number: usize) -> Turn<'_> {
        let mut state = self.when(|state| state.started == number && state.sharing < AT_ONCE);
        state.started += 1;
        state.sharing += 1;
        self.changed.notify_all();
        Turn {
            turns: self,
            is_sharing: true,
            node: None,
        }
    }

    fn when(&self, holds: impl Fn(&State) -> bool) -> MutexGuard<'_, State> {
        let state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self.changed.wait_while(state, |state| !holds(state));
        waited.unwrap_or_else(PoisonError::into_inner)
    }
}

impl Turn<'_> {
    /// Waits until no scene shares the cluster any more, and no other scene has taken this node.
    pub fn take_node(&mut self, node: usize) {
        self.release();
        let mut state = self.turns.when(|state| {
            state.started == state.total && state.sharing == 0 && !state.taken_nodes.contains(&node)
        });
        state.taken_nodes.push(node);
        self.node = Some(node);
    }

    fn release(&mut self) {
        let mut state = self.turns.when(|_| true);
        state.sharing -= usize::from(std::mem::take(&mut self.is_sharing));
        let own = self.node.take();
        state.taken_nodes.retain(|node| Some(*node) != own);
        self.turns.changed.notify_all();
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn a_node_is_taken_only_after_all_shared_scenes() {
        let total = 3 * AT_ONCE;
        let (turns, order) = (&Turns::new(total), &Mutex::new(Vec::new()));
        thread::scope(|scope| {
            for number in 0..total {
                scope.spawn(move || {
                    let mut turn = turns.start(number);
                    let takes = number < 2 * AT_ONCE;
                    if takes {
                        turn.take_node(number % 3);
                    }
                    order.lock().unwrap().push(takes);
                });
            }
        });
        assert!(order.lock().unwrap().is_sorted());
    }
}
