//! The results of a sample.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use cluster::grade::{Grade, label};

use super::{Grades, Grid};

/// The grade of each cell, with the reason.
pub fn cells(graded: &Grades) -> String {
    let entries = graded
        .iter()
        .map(|(name, outcome)| outcome.entry(name) + "\n");
    entries.collect()
}

/// Prints the grades for each value of each dimension, and the totals. Fails unless they meet the goal.
pub fn conclude<C: Grid>(graded: &Grades) -> Result<()> {
    let mut by_value: BTreeMap<_, Vec<Grade>> = BTreeMap::new();
    let mut notes: BTreeMap<&str, usize> = BTreeMap::new();
    for (name, outcome) in graded {
        let values = name.split_once('-').map_or("", |(_number, values)| values);
        for (dimension, value) in values.split('-').enumerate() {
            by_value
                .entry((dimension, value))
                .or_default()
                .push(outcome.grade);
        }
        for note in &outcome.notes {
            *notes.entry(note).or_default() += 1;
        }
    }
    for ((_, value), grades) in by_value {
        println!("{value:14} {}", tally(&grades));
    }
    let all: Vec<Grade> = graded.values().map(|outcome| outcome.grade).collect();
    println!("\nOf {} cells: {}.", all.len(), tally(&all));
    for (note, cells) in notes {
        println!("{cells} {note}.");
    }
    check(&all, 0)?;
    let counted = graded.iter().filter(|(name, _)| !C::is_faint(name));
    let counted: Vec<Grade> = counted.map(|(_, outcome)| outcome.grade).collect();
    check(&counted, C::GOAL)
}

fn check(grades: &[Grade], goal: usize) -> Result<()> {
    let count = |wanted| grades.iter().filter(|grade| **grade == wanted).count();
    for grade in [Grade::NotRun, Grade::Wrong, Grade::FalseAlarm] {
        let (cells, grade) = (count(grade), label(&grade));
        ensure!(cells == 0, "{cells} cells have the grade \"{grade}\"");
    }
    let (right, faults) = (
        count(Grade::Named) + count(Grade::Located),
        grades.len() - count(Grade::Quiet),
    );
    ensure!(
        100 * right >= goal * faults,
        "fewer than {goal} % of the faults are named or located"
    );
    Ok(())
}

fn tally(grades: &[Grade]) -> String {
    let mut sorted = grades.to_vec();
    sorted.sort();
    let counts = sorted
        .chunk_by(Grade::eq)
        .map(|same| format!("{} {}", same.len(), label(&same[0])));
    counts.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::{Grade::*, *};

    #[test]
    fn one_miss_in_twenty_faults_passes_but_no_wrong_answer_does() {
        for right in [Named, Located] {
            let passes = |more: &[Grade]| check(&[&[right; 19][..], more].concat(), 95).is_ok();
            assert!(passes(&[Silent, Quiet, Quiet]));
            assert!(!passes(&[Silent, Partial, Quiet]) && !passes(&[Vague, Vague]));
            assert!(!passes(&[Wrong]) && !passes(&[FalseAlarm]) && !passes(&[NotRun]));
        }
    }
}
