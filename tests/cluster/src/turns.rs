//! Runs scenes, or the cells of a grid, side by side.

use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::mpsc,
    thread,
};

use crate::lifeline;

/// Works on up to `limit` items at a time, and returns the results in the order of the items.
/// After an interruption, no more items start.
pub fn side_by_side<T: Sync, R: Send>(
    items: &[T],
    limit: usize,
    work: impl Fn(&T) -> R + Sync,
) -> Vec<R> {
    side_by_side_unless(items, limit, |_, _| false, work)
}

/// Like [`side_by_side`], but an item waits while it would disturb a running one, or be disturbed by it.
pub fn side_by_side_unless<T: Sync, R: Send>(
    items: &[T],
    limit: usize,
    disturbs: fn(&T, &T) -> bool,
    work: impl Fn(&T) -> R + Sync,
) -> Vec<R> {
    let clash =
        |a: usize, b: usize| disturbs(&items[a], &items[b]) || disturbs(&items[b], &items[a]);
    let mut waiting: Vec<usize> = (0..items.len()).collect();
    let (mut running, mut results) = (Vec::new(), BTreeMap::new());
    let (sender, ended) = mpsc::channel();
    thread::scope(|scope| {
        loop {
            let is_free = |index: &usize| !running.iter().any(|other| clash(*index, *other));
            let may_start = running.len() < limit && lifeline::check().is_ok();
            if may_start && let Some(next) = waiting.iter().position(is_free) {
                let (index, sender, work) = (waiting.remove(next), sender.clone(), &work);
                running.push(index);
                // A panic must be sent too, or this loop would wait forever.
                let work = AssertUnwindSafe(move || work(&items[index]));
                scope.spawn(move || sender.send((index, catch_unwind(work))).is_ok());
            } else if !running.is_empty()
                && let Ok((index, result)) = ended.recv()
            {
                running.retain(|other| *other != index);
                results.insert(index, result.unwrap_or_else(|panic| resume_unwind(panic)));
            } else {
                return results.into_values().collect();
            }
        }
    })
}
