//! Plays one cell: starts the pods, injects the fault, asks tracer, and saves the evidence.

use std::time::Instant;

use anyhow::Result;

use super::{
    cell::{Cell, Direction, Flow, Method, Share},
    fault::Fault,
    grade,
    pair::{self, Pair},
    path::{Device, Point},
    truth::Truth,
};
use crate::{
    grade::{
        Outcome, PAST,
        calls::{self, Effect},
    },
    lifeline::sleep_until,
    player::{Playable, Player},
    workload::steady::Traffic,
};

impl Playable for Cell {
    fn disturbs(&self, other: &Self) -> bool {
        let own = self.point();
        let is_same = |point: &Point| point.host == own.host && point.device == own.device;
        let passes = |direction| {
            Flow {
                direction,
                ..other.flow
            }
            .path()
            .iter()
            .any(is_same)
        };
        match (self.method, own.device) {
            (_, Device::Pod | Device::Veth(_)) => false,
            // All pods share the neighbour entry for another node.
            // Native XDP limits what can be known about any missing packet.
            (Method::WrongMac | Method::XdpNative, Device::Card(_) | Device::Tunnel) => {
                passes(Direction::Request) || passes(Direction::Reply)
            }
            // A device has only one XDP program.
            (Method::XdpGeneric | Method::XdpNative, _) => is_same(&other.point()),
            _ => false,
        }
    }

    fn play(&self, player: &Player) -> Result<Outcome> {
        let graded = Pair::start(player.scene, self).and_then(|pair| {
            // Failed connects and lookups give `fails` without a past.
            if self.flow.traffic == Traffic::Open {
                sleep_until(Instant::now() + PAST)?;
            }
            let fault = Fault::inject(&pair, self)?;
            let outcome = observe(player, &pair, self, &fault.script);
            fault.remove().and(outcome)
        });
        pair::delete(player.scene, self).and(graded)
    }
}

fn observe(player: &Player, pair: &Pair, cell: &Cell, script: &str) -> Result<Outcome> {
    let (injected, healthy) = (Instant::now(), pair.calls()?.len());
    let question = pair::question(player.scene, cell, player.folder, &cell.name());
    let truth = Truth::of(pair, cell);
    let way: Vec<String> = truth.passed.iter().map(ToString::to_string).collect();
    let (flow, host, way) = (cell.flow, cell.point().host, way.join(" > "));
    let described = format!("{truth}\nway: {way}\nin {host:?}: {script}\n{flow:?}");
    question.save("truth", Ok(described))?;
    // An earlier question would start a trace.
    sleep_until(injected + player.after)?;
    let asked = Instant::now();
    let mut outcome = player.ask(&question, |verdict| grade::outcome(verdict, &truth))?;
    let took = asked.elapsed();
    let log = question.save("log", Ok(calls::marked(pair.calls()?, healthy)))?;
    question.record()?;
    let effect = match cell.share {
        Share::Fifth => Effect::RandomLoss.check(&log)?,
        Share::All | Share::Large => Effect::Outage.check(&log)?,
    };
    outcome.details = format!("{}\n{effect}; the answer took {took:.1?}", outcome.details);
    Ok(outcome)
}
