//! The results of a sample. Each outcome comes with the name of its cell.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use clap::ValueEnum as _;

use super::grade::{Grade, Outcome};
use crate::cluster::places::cell::label;

/// So many percent of the faults must be named.
const GOAL: usize = 95;

/// The grade of each cell, with the reason.
pub fn cells(outcomes: &[(String, Outcome)]) -> String {
    let entry =
        |(name, of): &(String, Outcome)| format!("{name}: {}\n{}\n", label(&of.grade), of.details);
    let mut entries: Vec<String> = outcomes.iter().map(entry).collect();
    entries.sort();
    entries.join("\n")
}

/// Prints the grades for each value of each dimension, and the totals. Fails unless they meet the goal.
pub fn conclude(outcomes: &[(String, Outcome)]) -> Result<()> {
    let mut groups: BTreeMap<_, Vec<Grade>> = BTreeMap::new();
    for (name, outcome) in outcomes {
        for value in name.split('-').enumerate().skip(1) {
            groups.entry(value).or_default().push(outcome.grade);
        }
    }
    for ((_, value), grades) in groups {
        println!("{value:14} {}", tally(&grades));
    }
    let all: Vec<Grade> = outcomes.iter().map(|(_, of)| of.grade).collect();
    println!("\nOf {} cells: {}.", all.len(), tally(&all));
    for grade in [Grade::NotRun, Grade::Wrong, Grade::FalseAlarm] {
        let (cells, grade) = (count(&all, grade), label(&grade));
        ensure!(cells == 0, "{cells} cells have the grade \"{grade}\"");
    }
    let faults = all.len() - count(&all, Grade::Quiet);
    ensure!(
        100 * count(&all, Grade::Named) >= GOAL * faults,
        "fewer than {GOAL} % of the faults are named"
    );
    Ok(())
}

fn count(grades: &[Grade], grade: Grade) -> usize {
    grades.iter().filter(|of| **of == grade).count()
}

fn tally(grades: &[Grade]) -> String {
    let present = Grade::value_variants()
        .iter()
        .filter(|of| grades.contains(of));
    let counts = present.map(|grade| format!("{} {}", count(grades, *grade), label(grade)));
    counts.collect::<Vec<_>>().join(", ")
}
