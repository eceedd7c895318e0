//! `cargo xtask score GRID`: injects network faults, asks as a user would, and grades the verdicts.
//! `docs/dev/grids.md` is the manual.

mod grids;

use std::process::ExitCode;

use clap::{Parser, value_parser};
use xtask::{sh, vm::Wanted};

use self::grids::{busy, cards, ends, links, places};

/// Inject a sample from a grid of network faults, and grade the verdicts; needs root.
/// TRACER_BIN=PATH grades another binary
#[derive(Parser)]
#[command(bin_name = "cargo xtask score")]
enum Grid {
    /// Cause ten faults beside five healthy workloads on busy nodes, and compare every view with the clients' logs
    #[command(
        mut_arg("after", |after| after.default_value("20")),
        mut_arg("cells", |cells| cells.default_value("15").value_parser(value_parser!(u16).range(..=100))),
        mut_arg("together", |together| together.default_value("15")),
        mut_arg("network", |network| network.hide(true)),
        mut_arg("regrade", |regrade| regrade.hide(true))
    )]
    Busy(grids::Options),
    /// Break calls between two virtual machines with emulated cards, and grade where tracer locates each fault
    #[command(
        mut_arg("cells", |cells| cells.default_value("100").help("The sample ends after this many cells, or when it has every pair of values")),
        mut_arg("network", |network| network.hide(true)),
        mut_arg("together", |together| together.hide(true))
    )]
    Cards {
        #[command(flatten)]
        options: grids::Options,
        /// The kernel of both machines, as for `cargo xtask vm`
        #[arg(long, value_name = "SERIES|FILE", default_value = "6.12")]
        kernel: Wanted,
    },
    /// The programs inside those machines
    #[command(hide = true, subcommand)]
    CardsGuest(cards::guest::Role),
    /// Break servers on routes chosen by a seed, from and to pods, nodes and the outside, and grade whether tracer names each fault
    #[command(
        mut_arg("after", |after| after.default_value("20")),
        // A cell's number is one byte of its addresses.
        mut_arg("cells", |cells| cells.default_value("80").value_parser(value_parser!(u16).range(..=240))),
        mut_arg("regrade", |regrade| regrade.hide(true))
    )]
    Ends(grids::Options),
    /// Lose or delay packets of one node or one pair of nodes, and grade whether `why -A` names it
    #[command(
        mut_arg("after", |after| after.default_value("45")),
        mut_arg("cells", |cells| cells.default_value("20")),
        mut_arg("network", |network| network.hide(true)),
        mut_arg("together", |together| together.hide(true)),
        mut_arg("regrade", |regrade| regrade.hide(true))
    )]
    Links(grids::Options),
    /// Lose packets at places chosen by a seed, and grade where tracer locates each loss
    #[command(
        mut_arg("together", |together| together.default_value("8")),
        mut_arg("regrade", |regrade| regrade.hide(true))
    )]
    Places(grids::Options),
}

fn main() -> ExitCode {
    sh::exit_code(match &Grid::parse() {
        Grid::Busy(options) => grids::run(options, busy::play),
        Grid::Cards { options, kernel } => {
            grids::run(options, |cells, run| cards::play(cells, run, kernel))
        }
        Grid::CardsGuest(role) => cards::guest::run(role),
        Grid::Ends(options) => grids::run(options, ends::play),
        Grid::Links(options) => grids::run(options, links::play),
        Grid::Places(options) => grids::run(options, places::play),
    })
}
