//! A fault in words and figures.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::SystemTime;

use schemars::JsonSchema;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value};
use tracer_model::time::Time;
use tracer_model::{history::PathChange, past::Past, rule::Rule, trace::Direction};

use super::route::RouteReport;
use crate::causes::command::Command;
use crate::causes::explanation::{Certainty, UNKNOWN};
use crate::causes::path::Step;
use crate::evidence::hop::Hop;
pub use crate::link::{fault::Weight, standing::Fact};
use crate::locate::client::Client;
use crate::words::rfc3339;

/// One fault.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Finding {
    /// The kind of its most important symptom.
    #[schemars(with = "String")]
    pub rule: Rule,
    /// How bad it is.
    pub weight: Weight,
    /// For failed calls: the fact for which they give the state `fails`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fails_because: Option<Fact>,
    /// Where a user has declared them as expected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected: Option<String>,
    /// What they did before, on the node that shows most.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub past: Option<Past>,
    /// The `before` line: `past` in words, or that a pod starts or ends.
    #[serde(skip)]
    pub before: Option<String>,
    /// The id of its cause.
    pub cause: &'static str,
    /// Whether the cause is observed or inferred.
    pub certainty: Certainty,
    /// The broken or suspect hop, as in `path`, or `unknown`.
    #[serde(serialize_with = "hop")]
    #[schemars(with = "String")]
    pub hop: Option<Hop>,
    /// The cause in at most 12 words, or the symptom if no cause is known. An inference ends with "(likely)".
    pub headline: String,
    /// A complete statement: the headline, `why`, `hit` and the time.
    pub sentence: String,
    /// The mechanism and its evidence.
    pub why: String,
    /// Who is hit and how often, one for each kind of failure.
    pub hit: Vec<String>,
    /// The numbers of `hit`, summed over all nodes. Those of the effects are not included.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub totals: Vec<Total>,
    /// The `caller` line: clients that are no pods.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub outside_callers: Vec<OutsideCaller>,
    /// What the client of `path` is.
    #[serde(skip)]
    pub client: Client,
    /// The hops of its most important symptom.
    pub path: Vec<Step>,
    /// The caller, the translations and the servers of that symptom. They give the hops their names in the `path` line.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub route: Option<RouteReport>,
    /// The first and the last hop at which the calls may fail, if no witness shows the hop.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub between: Option<[Hop; 2]>,
    /// What a trace of the packets has shown, or why there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace: Option<TraceReport>,
    /// The `lookup` lines: up to three lookups that fail, or that gave the called address.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lookups: Vec<super::lookup::Lookup>,
    /// What the failing calls share, and working calls do not.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub only: Vec<Only>,
    /// What is wrong with the pods and nodes on its path.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub state: Vec<State>,
    /// The `or` lines: other causes that fit as well as an inferred one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rivals: Vec<Rival>,
    /// Who calls whom, from the pods that were asked for to the cause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chain: Option<String>,
    /// The failures that follow from it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<Effect>,
    /// What changed on its path shortly before it began, the most specific first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changed: Vec<Changed>,
    /// The `also` lines: what happened at about the same time, and may be unrelated.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub context: Vec<String>,
    /// The `unseen` lines: what could not be checked, and why.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unchecked: Vec<String>,
    /// What succeeded in the same window.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub works: Vec<String>,
    /// `rule`, and the kinds of its other symptoms.
    #[schemars(with = "Vec<String>")]
    pub rules: Vec<Rule>,
    /// The affected pods as `NS/NAME`, including those of the effects. The one with the most failures is first.
    pub pods: Vec<String>,
    /// In a verdict from several nodes: the nodes of the affected pods.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// In a verdict from several nodes: the node that shows the cause, and on which the commands run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause_node: Option<String>,
    /// The first failure.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "time")]
    #[schemars(with = "Option<String>")]
    pub since: Option<SystemTime>,
    /// The last failure.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "time")]
    #[schemars(with = "Option<String>")]
    pub last: Option<SystemTime>,
    /// True if the failures have stopped.
    #[serde(rename = "over")]
    pub is_over: bool,
    /// The numbers and names behind the text. The keys depend on the cause.
    pub figures: Map<String, Value>,
    /// The text of the first command.
    pub next: String,
    /// Commands that show more, or repair the fault. Only an observed cause gets one that changes something.
    pub commands: Vec<Command>,
    /// The `unclear` line: what tracer cannot see.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unknown: Option<String>,
    /// `since 13:29:07 UTC`, and the end if it is over. Empty if that is not known.
    #[serde(skip)]
    pub when: String,
    /// How many calls failed, if that is normal.
    #[serde(skip)]
    pub harmless: Option<u64>,
    /// The sentence without that: an entry of the history has its own time.
    #[serde(skip)]
    pub statement: String,
    /// What it is about, such as the destination or the table. Empty if the rule alone names it.
    #[serde(skip)]
    pub subject: String,
    /// The address that all its calls went to, if it is one.
    #[serde(skip)]
    pub destination: Option<SocketAddr>,
}

/// A trace of the packets of one client and one server. The fields about the place are missing if no packet was lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct TraceReport {
    /// When it ended. RFC 3339, UTC. Missing if the client's node has not traced.
    #[serde(skip_serializing_if = "Time::is_unknown")]
    pub time: Time,
    /// The direction of the lost packets where they were last seen.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub direction: Option<Direction>,
    /// The node that last had them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// `NS/NAME` of the pod that last had them. Missing in the node's own network namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// The device that last had them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
    /// All devices on their way, in order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<String>,
    /// Their source address at that device, inside any tunnel.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<IpAddr>,
    /// The next hop to which the node sent them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_hop: Option<IpAddr>,
    /// The lost packets, and those of the same kind and direction that got further. Without a loss, all that arrived.
    pub sent: u64,
    /// The packets that were lost at this place.
    pub lost: u64,
    /// The `trace` lines.
    pub lines: Vec<String>,
}

/// A client outside the pods' network.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub struct OutsideCaller {
    /// Its address, as the server sees it.
    pub address: IpAddr,
    /// The node that has this address. The caller is that node, or a client that it has masqueraded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// True if it is only known that no pod has this address now. The caller may be a pod that was just deleted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub inferred: bool,
}

/// The failures of one kind in the window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Total {
    /// What is counted, such as `lookups_failed`, `connects_refused` or `packets_dropped`.
    pub kind: String,
    /// How many.
    pub failed: u64,
    /// All such calls of the affected pods in the window, to any server. Missing if they are not counted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempts: Option<u64>,
    /// Those since each pod's first failure. If some of them succeed, it may include up to 5 s of earlier calls. Missing if the
    /// counters do not show them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempts_since_first_failure: Option<u64>,
    /// The calls that the finding's share is of. For connects and requests, those to the same servers, as far as they are known.
    /// Calls from before the first failure are left out if that is possible. Missing if they are not counted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub calls: Option<u64>,
    /// `failed` by the pod that it counts for, without earlier pods of that name.
    #[serde(skip)]
    pub by_pod: BTreeMap<String, u64>,
}

/// One thing that the failing calls share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Only {
    /// Its kind, such as `client_pod` or `backend_node`.
    pub by: &'static str,
    /// The pods, the workload, the node, the device, or the value that its kind has.
    pub names: Vec<String>,
    /// The same for people, after the word "only".
    pub text: String,
}

/// A change that came before a fault. That does not make it the cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Changed {
    /// When it happened. RFC 3339, UTC.
    pub time: Time,
    /// What has changed, such as `route` or `network_policy`.
    pub kind: &'static str,
    /// The change alone: `NetworkPolicy shop/deny-all was created`.
    pub what: String,
    /// The whole line: `4 s before the first failure, NetworkPolicy shop/deny-all was created`.
    pub text: String,
    /// How often it has happened, if it flaps.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flaps: Option<u32>,
}

/// What is known of an object on a failing path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct State {
    /// `pod`, `node` or `port`.
    pub kind: &'static str,
    /// Its name or number.
    pub name: String,
    /// For people.
    pub text: String,
}

impl Changed {
    /// The line as a sentence.
    pub fn sentence(&self) -> String {
        crate::words::capital(&self.text)
    }
}

impl From<&Changed> for PathChange {
    fn from(of: &Changed) -> Self {
        Self {
            time: of.time,
            kind: of.kind.to_owned(),
            what: of.what.clone(),
            text: of.text.clone(),
        }
    }
}

/// Another inferred cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Rival {
    /// Its id.
    pub cause: &'static str,
    /// In at most 12 words.
    pub headline: String,
}

/// Failures that follow from the cause of a finding. The fields are those of a finding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Effect {
    /// The id that these failures would have alone.
    pub cause: &'static str,
    /// Whether the link to the root is observed or inferred.
    pub link: Certainty,
    /// What fails.
    pub headline: String,
    /// The evidence.
    pub why: String,
    /// Who is hit and how often.
    pub hit: Vec<String>,
    /// The numbers of `hit`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub totals: Vec<Total>,
    /// The pods that are affected.
    pub pods: Vec<String>,
    /// True if they have stopped.
    #[serde(rename = "over")]
    pub is_over: bool,
}

impl Effect {
    /// The headline and who is hit.
    pub fn line(&self) -> String {
        let likely = if self.link == Certainty::Inferred {
            "a likely"
        } else {
            "an"
        };
        format!(
            "{} ({likely} effect): {}",
            self.headline,
            self.hit.join("; ")
        )
    }
}

/// The name of a hop that may not be known.
pub fn hop_name(hop: Option<Hop>) -> &'static str {
    hop.map_or(UNKNOWN.name, Hop::name)
}

#[expect(
    clippy::ref_option,
    clippy::trivially_copy_pass_by_ref,
    reason = "serde calls it so"
)]
fn hop<S: Serializer>(hop: &Option<Hop>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(hop_name(*hop))
}

#[expect(clippy::ref_option, reason = "serde calls it so")]
fn time<S: Serializer>(time: &Option<SystemTime>, serializer: S) -> Result<S::Ok, S::Error> {
    time.map(rfc3339).serialize(serializer)
}
