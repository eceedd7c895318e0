//! IP forwarding is switched off.

use tracer_model::facts::RouteFault;

use super::route::broken;
use crate::causes::prelude::*;

const ID: &str = "forwarding-off";
pub const CAUSE: Cause = Cause {
    ids: &[ID],
    explain,
};

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let setting = if symptom.is_dropped(&DropReason::IpInaddrerrors)
        && symptom.server.is_some_and(|at| at.is_ipv4())
    {
        let device = symptom.packet()?.device.as_deref()?;
        let mut facts = evidence
            .facts()
            .forwarding_off
            .iter()
            .filter(|of| symptom.goes_with(&of.time));
        // Not every device is looked at.
        let in_pod = symptom.packet()?.dropped_by_end().is_some();
        let fact = facts.find(|of| of.device == device || of.everywhere && !in_pod)?;
        let is_plain = device
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
        match fact.everywhere {
            true => "net.ipv4.ip_forward".to_owned(),
            // A dot in the name of a device is a slash to sysctl(8).
            false if is_plain => format!("net.ipv4.conf.{}.forwarding", device.replace('.', "/")),
            false => "net.ipv4.conf.DEVICE.forwarding".to_owned(),
        }
    } else {
        broken(evidence, symptom).filter(|of| of.fault == RouteFault::NotForwarded)?;
        "net.ipv6.conf.all.forwarding".to_owned()
    };
    let family = if setting.contains("ipv6") {
        "IPv6"
    } else {
        "IPv4"
    };
    let describe = move |case: &Case| describe(case, &setting);
    Some(
        Explanation::observed(ID, hop_of_drop(evidence, symptom), Blame::Node, describe)
            .of([Object::Name(family)]),
    )
}

fn describe(case: &Case, setting: &str) -> Description {
    // A setting that flaps may be on at the moment, while its fault is not over.
    let is_on = case.evidence.facts().sysctl(setting) > Some(0);
    let tense = |present, past| {
        if is_on {
            past
        } else {
            case.tense(present, past)
        }
    };
    let (now, command) = if is_on {
        (
            "; it has been switched on again",
            Command::check(
                "grep -rs forward /etc/sysctl.conf /etc/sysctl.d /run/sysctl.d /usr/lib/sysctl.d",
            ),
        )
    } else {
        ("", Command::set(case.evidence, &[(setting, 1)]))
    };
    Description {
        headline: format!(
            "IP forwarding {} off on {}",
            tense("is", "was"),
            case.node()
        ),
        why: format!(
            "{setting} {} 0, so the node {} what it should pass on for pods{now}",
            tense("is", "was"),
            tense("drops", "dropped")
        ),
        unknown: Some(
            "who set it: look in /etc/sysctl.d, which is applied again at each reload".into(),
        ),
        commands: vec![command],
        figures: figures([("setting", json!(setting))]),
    }
}
