//! What a group of calls has in common, and what separates it from the calls that work. All fields are treated alike: the table
//! here only puts them into words and in order.

use std::collections::BTreeMap;

use super::{
    fields::{Record, Value},
    view::Fact,
};
use crate::thresholds::{NEARLY_ALL, ratio};
use crate::words::count;

/// So many different values are still listed.
const FEW_VALUES: usize = 3;
/// Numbers are alike if they differ by no more than this share of the largest, or than their unit's precision.
const SPREAD: f64 = 0.1;
/// Values recur if there are at most so many different ones for each call. Chance seldom gives that with thousands to choose from.
const RECURRING: f64 = 0.8;

#[derive(Clone, Copy, PartialEq)]
enum Unit {
    Plain,
    Bytes,
    Seconds,
    /// The API server cuts its times to whole seconds, and an agent notices the end of a pod a moment later.
    RoughSeconds,
    /// A text that only matters if the calls that work have another.
    Place,
}
use Unit::{Bytes, Place, Plain, RoughSeconds, Seconds};

/// The words for the fields, the most telling first. `{}` is the value. Other fields follow under their own names.
const WORDS: &[(&str, Unit, &str)] = &[
    ("reason", Plain, "for the reason {}"),
    ("place", Plain, "{}"),
    ("policies", Plain, "not allowed by {}"),
    ("outcome", Plain, "with the outcome {}"),
    ("pod", Place, "in pod {}"),
    ("node", Place, "on {}"),
    ("receiver", Place, "to {}"),
    ("pod_deleted", Plain, "in a pod that is deleted by now"),
    (
        "last_use_exit_seconds",
        RoughSeconds,
        "that pod's last traffic with this peer was within {} of its exit",
    ),
    (
        "server_exit_seconds",
        RoughSeconds,
        "within {} of the exit of the server's pod",
    ),
    (
        "server_deletion_seconds",
        RoughSeconds,
        "{} after the deletion of the server's pod began",
    ),
    (
        "client_exit_seconds",
        RoughSeconds,
        "within {} of the exit of the client's pod",
    ),
    (
        "client_deletion_seconds",
        RoughSeconds,
        "{} after the deletion of the client's pod began",
    ),
    ("silence_seconds", Seconds, "after {} idle"),
    ("idle_seconds", Seconds, "after {} idle"),
    ("waited_seconds", Seconds, "after a wait of {}"),
    ("quiet_seconds", Seconds, "{} after the last data"),
    ("reused_seconds", Seconds, "reused after {} idle"),
    ("protocol", Plain, "in the protocol {}"),
    ("bytes_sent", Bytes, "{} from the client"),
    ("bytes_received", Bytes, "{} back"),
    ("icmp", Plain, "with the ICMP error {}"),
    ("icmp_from", Plain, "ICMP from {}"),
    ("untracked", Plain, "without a conntrack entry"),
    (
        "stateless_reset",
        Plain,
        "reset by a host that did not know the connection",
    ),
    ("missing", Plain, "large {} packets are missing"),
    ("fallback", Plain, "the client then connected to {}"),
    ("source_port", Plain, "from the source port {}"),
    (
        "server_start_seconds",
        RoughSeconds,
        "{} after the server's pod was created",
    ),
    (
        "client_start_seconds",
        RoughSeconds,
        "{} after the client's pod was created",
    ),
    ("closed_with", Plain, "with {}"),
    ("tls_step", Plain, "at the TLS step {}"),
    ("answers", Plain, "answers before: {}"),
    ("qname", Plain, "for the name {}"),
    ("qtype", Plain, "of the type {}"),
    ("device", Plain, "at the device {}"),
    ("comm", Plain, "in the process {}"),
    ("others_connect", Plain, "while other clients connected"),
    ("exited", Plain, "closed because the client's process ended"),
    ("blocked", Plain, "a thread waited on the socket"),
    ("expected", Plain, "the server usually answers at once"),
    ("requested", Plain, "the last data was a request"),
    (
        "after_close",
        Plain,
        "after one end had closed, with no request lost",
    ),
    (
        "close_announced",
        Plain,
        "the client had announced its close",
    ),
    ("closed_seconds", Seconds, "{} after the server had closed"),
    ("crossed", Plain, "the request crossed the server's close"),
    (
        "server_closed",
        Plain,
        "the server closed as soon as the client had",
    ),
    ("request_read", Plain, "the server had read the request"),
    (
        "not_request_read",
        Plain,
        "the server had not read the request",
    ),
    (
        "idle_close_seconds",
        Seconds,
        "the server has closed another one after {} idle",
    ),
    ("cause", Plain, "with the cause {}"),
    ("halfway", Plain, "the answer stopped halfway"),
];

impl Unit {
    /// The smallest difference that is worth mentioning.
    const fn precision(self) -> f64 {
        match self {
            Seconds => 0.1,
            RoughSeconds => 2.0,
            Plain | Bytes | Place => 0.0,
        }
    }

    fn number(self, value: f64) -> String {
        match self {
            Seconds | RoughSeconds if value < 0.001 => "under 0.001".to_owned(),
            Seconds | RoughSeconds if value < 0.1 => format!("{value:.3}"),
            Seconds | RoughSeconds => format!("{value:.1}"),
            Plain | Bytes | Place => count(value as u64),
        }
    }

    const fn suffix(self) -> &'static str {
        match self {
            Seconds | RoughSeconds => " s",
            Bytes => " B",
            Plain | Place => "",
        }
    }
}

/// The facts that hold for all or nearly all of a group. `others`: what is known of the same callers' calls that work.
pub(super) fn common(group: &[Record], others: &[Record]) -> Vec<Fact> {
    let mut fields: BTreeMap<&str, Vec<&Value>> = BTreeMap::new();
    for (field, value) in group.iter().flat_map(|record| &record.0) {
        fields.entry(field).or_default().push(value);
    }
    let least = (group.len() as f64 * NEARLY_ALL).ceil() as usize;
    let fact = |(field, values): (&str, Vec<&Value>)| {
        let place = WORDS.iter().position(|(name, ..)| *name == field);
        let (unit, words) = match (place, values[0]) {
            (Some(place), _) => (WORDS[place].1, WORDS[place].2.to_owned()),
            (None, Value::Set) => (Plain, field.to_owned()),
            (None, _) => match field.strip_suffix("_seconds") {
                Some(name) => (Seconds, format!("{name} {{}}")),
                None => (Plain, format!("{field} {{}}")),
            },
        };
        let mut of_others = others
            .iter()
            .filter_map(|record| record.0.get(field))
            .peekable();
        let separates = of_others.peek().is_some() && of_others.all(|of| !values.contains(&of));
        (values.len() >= least && (separates || unit != Place)).then_some(())?;
        let (text, events) = match alike(&values, unit, least) {
            Some((value, events)) => (words.replace("{}", &(value + unit.suffix())), events),
            None => (recurring(field, &values)?, values.len()),
        };
        let field = field.to_owned();
        Some((
            place.unwrap_or(WORDS.len()),
            Fact {
                field,
                text,
                events,
                separates,
            },
        ))
    };
    let mut facts: Vec<_> = fields.into_iter().filter_map(fact).collect();
    facts.sort_by_key(|(place, fact)| (!fact.separates, *place));
    facts.into_iter().map(|(_, fact)| fact).collect()
}

/// The values as text, each with its frequency.
fn frequencies(values: &[&Value], unit: Unit) -> BTreeMap<String, usize> {
    let mut all = BTreeMap::new();
    for value in values {
        let text = match value {
            Value::Set => String::new(),
            Value::Text(text) => text.clone(),
            Value::Number(number) => unit.number(*number),
        };
        *all.entry(text).or_default() += 1;
    }
    all
}

/// The one value, the narrow range or the few values that at least so many have, and how many do.
fn alike(values: &[&Value], unit: Unit, least: usize) -> Option<(String, usize)> {
    let numbers = values.iter().filter_map(|value| match value {
        Value::Number(number) => Some(*number),
        _ => None,
    });
    let mut numbers: Vec<f64> = numbers.collect();
    numbers.sort_by(f64::total_cmp);
    let is_narrow = |run: &&[f64]| {
        let (low, high) = (run[0], run[run.len() - 1]);
        high - low <= unit.precision().max(SPREAD * high)
    };
    let mut lengths = (least.max(1)..=numbers.len()).rev();
    if let Some(run) = lengths.find_map(|length| numbers.windows(length).find(is_narrow)) {
        let mut ends = vec![unit.number(run[0]), unit.number(run[run.len() - 1])];
        ends.dedup();
        return Some((ends.join(" to "), run.len()));
    }
    let all = frequencies(values, unit);
    let (first, most) = all.iter().max_by_key(|(_, events)| **events)?;
    if *most >= least {
        return Some((first.clone(), *most));
    }
    // Two calls with two values have nothing in common.
    let is_few = all.len() <= FEW_VALUES && values.len() >= 2 * all.len();
    is_few.then(|| {
        (
            all.into_keys().collect::<Vec<_>>().join(" or "),
            values.len(),
        )
    })
}

/// `only 5 different values of source_port`. Measured numbers recur by rounding alone.
fn recurring(field: &str, values: &[&Value]) -> Option<String> {
    let different = frequencies(values, Plain).len();
    let recurs = matches!(values[0], Value::Text(_))
        && different > FEW_VALUES
        && ratio(different as u64, values.len() as u64) <= RECURRING;
    recurs.then(|| {
        format!(
            "the {} takes only {different} different values",
            field.replace('_', " ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn calls(number: u32, fill: impl Fn(u32, &mut Record)) -> Vec<Record> {
        let record = |n| {
            let mut record = Record::default();
            fill(n, &mut record);
            record
        };
        (0..number).map(record).collect()
    }

    fn texts(group: &[Record], others: &[Record]) -> Vec<(String, usize)> {
        let facts = common(group, others).into_iter();
        facts.map(|fact| (fact.text, fact.events)).collect()
    }

    #[test]
    fn constant_fields_are_reported_and_varying_ones_are_not() {
        let group = calls(20, |n, call| {
            call.number(
                "silence_seconds",
                Some(if n == 0 {
                    1.0
                } else {
                    6.0 + f64::from(n) / 1e3
                }),
            );
            call.number("bytes_sent", Some(f64::from([24, 33][n as usize % 2])));
            call.number("bytes_received", Some(f64::from(100 * n)));
            call.text("source_port", Some(40_000 + n % 5));
            call.text("comm", Some(n));
            call.text("icmp", (n < 10).then_some("prohibited"));
            call.text("a_future_field", Some("x"));
        });
        let expected = [
            ("after 6.0 s idle", 19),
            ("24 or 33 B from the client", 20),
            ("the source port takes only 5 different values", 20),
            ("a_future_field x", 20),
        ];
        assert_eq!(
            texts(&group, &[]),
            expected.map(|(text, events)| (text.to_owned(), events))
        );
    }

    #[test]
    fn a_place_is_reported_only_if_the_calls_that_work_are_elsewhere() {
        let on = |node: &'static str| calls(5, |_, call| call.text("node", Some(node)));
        assert_eq!(texts(&on("n1"), &on("n2")), [("on n1".to_owned(), 5)]);
        assert_eq!(texts(&on("n1"), &on("n1")), []);
        assert_eq!(texts(&on("n1"), &[]), []);
    }
}
