//! Properties that hold for every recording, of one node or of a cluster.

mod busy;
mod calls;
mod cases;
mod cilium;
mod commands;
mod complaints;
mod counts;
mod decoys;
mod each;
mod flood;
mod hosts;
mod lookalikes;
mod lookups;
mod notices;
mod observations;
mod order;
mod recreated;
mod replays;
mod tenants;
mod timelines;
mod totals;
mod traces;
