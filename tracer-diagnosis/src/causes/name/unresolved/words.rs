//! The words for names without an address. Headlines become labels of metrics, so they never have the name.

use std::{collections::BTreeMap, net::IpAddr};

use tracer_model::{
    event::{NoAddress, question::REDACTED},
    facts::{MissingName, NameFlaw, NameForm, Relation},
};

use super::Reason;
use crate::causes::name::search_list::WITH_NDOTS_1;
use crate::causes::prelude::*;
use crate::words::{argument, counted, list};

/// Most names in the text of a finding.
const SHOWN_NAMES: usize = 8;

/// The parts of the sentences.
struct Words<'a> {
    case: &'a Case<'a>,
    fact: &'a MissingName,
    /// `shop/cart asks`.
    asks: String,
    /// `shop/cart gets`.
    gets: String,
    /// The name in quotes.
    name: String,
    /// `NS/NAME`.
    service: &'a str,
    relation: Option<Relation>,
    /// The name that works, in quotes.
    suggestion: String,
    server: String,
}

pub(super) fn describe(case: &Case, reason: Reason, fact: &MissingName) -> Description {
    let (who, is_one) = match case.only_pod() {
        Some(pod) => (pod.to_owned(), true),
        None => (counted(case.pods().len() as u64, "pod", "pods"), false),
    };
    let verb = |one, many, past| {
        format!(
            "{who} {}",
            case.tense(if is_one { one } else { many }, past)
        )
    };
    let found = fact.found.as_ref();
    let words = Words {
        case,
        fact,
        asks: verb("asks", "ask", "asked"),
        gets: verb("gets", "get", "got"),
        name: format!("\"{}\"", fact.qname),
        service: found
            .and_then(|of| of.service.as_deref())
            .unwrap_or_default(),
        relation: found.map(|of| of.relation),
        suggestion: format!("\"{}\"", fact.suggestion.as_deref().unwrap_or_default()),
        server: fact
            .server
            .map_or_else(|| "the DNS server".to_owned(), |of| of.ip().to_string()),
    };
    let (mut headline, mut why) = words
        .of_service(reason)
        .unwrap_or_else(|| words.of_resolver(reason));
    let resolved = fact.resolved.map(|at| *at);
    if let Some([denying, other]) = fact.disagreeing() {
        why = format!(
            "{why}. In a sample, its replica {} denied the name in all {} answers, and its replica {} gave an address in all {}",
            denying.address, denying.denied, other.address, other.found
        );
    } else if let Some(time) =
        resolved.filter(|_| !matches!(reason, Reason::Late | Reason::Sometimes))
    {
        why = format!(
            "{why}. Another lookup of it got an address at {}",
            case.clock(time)
        );
    }
    let names = missing_names(case);
    if matches!(reason, Reason::NotFound | Reason::Malformed) && names.len() > 1 {
        headline = match reason {
            Reason::Malformed => format!("{} for several invalid host names", words.asks),
            _ => format!("{} no address for several names", words.gets),
        };
        let name = |(name, (answer, failed)): (&&str, &(NoAddress, u64))| {
            let lookups = counted(*failed, "lookup", "lookups");
            if *answer == fact.answer {
                format!("\"{name}\" ({lookups})")
            } else {
                format!("\"{name}\" ({lookups}: {})", answer.label())
            }
        };
        let shown: Vec<String> = names.iter().take(SHOWN_NAMES).map(name).collect();
        let more = match names.len().saturating_sub(SHOWN_NAMES) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        why = format!("{why}. The names: {}{more}", shown.join(", "));
    }
    let unknown = match reason {
        Reason::NotFound
            if found.is_none()
                && matches!(
                    fact.form,
                    NameForm::Full | NameForm::Short | NameForm::Malformed
                ) =>
        {
            Some(
                "whether a Service has this name in another namespace: the API server has not \
                 been asked",
            )
        }
        Reason::NotFound | Reason::ManyNames => {
            Some("whether the application needs an address: if not, add the name to --ignore-name")
        }
        Reason::WrongDomain if fact.domain.is_none() => {
            Some("this cluster's domain: the pod's resolv.conf could not be read")
        }
        Reason::UnknownToDns => Some(
            "why the DNS server lacks it: it may not reach the API server, or serve another domain",
        ),
        _ => None,
    };
    let events = Command::events(case.evidence, "dns_unresolved", case.only_pod());
    Description {
        headline,
        why,
        unknown: unknown.map(str::to_owned),
        commands: words.commands(reason).into_iter().chain([events]).collect(),
        figures: figures([
            (
                "name",
                json!(Some(&fact.qname).filter(|name| !name.is_empty())),
            ),
            (
                "names",
                json!((names.len() > 1).then(|| names.keys().collect::<Vec<_>>())),
            ),
            ("answer", json!(fact.answer)),
            ("server", json!(fact.server)),
            ("service", json!(found.and_then(|of| of.service.as_ref()))),
            ("suggestion", json!(fact.suggestion)),
        ]),
    }
}

/// Each with its answer and its failed lookups.
fn missing_names<'a>(case: &Case<'a>) -> BTreeMap<&'a str, (NoAddress, u64)> {
    let mut names = BTreeMap::new();
    for fact in case.symptoms.iter().filter_map(|of| of.missing_name) {
        let (_, failed) = names.entry(&*fact.qname).or_insert((fact.answer, 0));
        *failed = fact.failed.saturating_add(*failed);
    }
    names
}

const fn flaw(flaw: NameFlaw) -> &'static str {
    match flaw {
        NameFlaw::Scheme => "a scheme such as http://",
        NameFlaw::Port => "a port",
        NameFlaw::Path => "a path",
        NameFlaw::Variable => "a variable that was not replaced",
        NameFlaw::List => "a list of names",
        NameFlaw::Character => "a quote, a space or another such character",
    }
}

/// The address at the start of `10-0-0-5.db`.
fn leading_address(name: &str) -> Option<IpAddr> {
    let label = name.split('.').next()?;
    [".", ":"]
        .iter()
        .find_map(|sign| label.replace('-', sign).parse().ok())
}

/// The address and the namespace in `10-0-0-5.shop.pod.cluster.local`.
pub(super) fn pod_record(name: &str) -> Option<(IpAddr, &str)> {
    let (_, rest) = name.split_once('.')?;
    let (namespace, zone) = rest.split_once('.')?;
    let address = leading_address(name).filter(|_| matches!(zone, "pod" | "pod.cluster.local"));
    address.zip(Some(namespace))
}

impl Words<'_> {
    /// The headline and the reason, if a Service explains the failure.
    fn of_service(&self, reason: Reason) -> Option<(String, String)> {
        let Self {
            case,
            fact,
            asks,
            name,
            service,
            suggestion,
            server,
            ..
        } = self;
        Some(match reason {
            Reason::OtherNamespace => {
                let more = match fact.found.as_ref().map_or(0, |of| of.others) as u64 {
                    0 => String::new(),
                    others => format!(
                        " (and in {})",
                        counted(others, "more namespace", "more namespaces")
                    ),
                };
                (
                    format!("{asks} for a Service in the wrong namespace"),
                    say!(
                        case,
                        "{name} [does|did] not exist (NXDOMAIN), but there [is|was] a Service \
                         {service}{more}: use {suggestion}"
                    ),
                )
            }
            Reason::Misspelled => (
                format!("{asks} for a Service by a wrong name"),
                say!(
                    case,
                    "{name} [does|did] not exist (NXDOMAIN). The nearest is Service {service}: use \
                     {suggestion}"
                ),
            ),
            Reason::NoRecord if pod_record(&fact.qname).is_some() => (
                format!("{asks} for a pod without a DNS record"),
                say!(
                    case,
                    "{server} [has|had] no pod record {name}. CoreDNS serves such records only with the \
                     option \"pods insecure\", or with \"pods verified\" for a pod that exists"
                ),
            ),
            Reason::NoRecord => (
                format!("{asks} for a pod without a DNS record"),
                say!(
                    case,
                    "{name} [has|had] no address. That pod [is|was] a ready endpoint of Service {service}, but its subdomain [is|was] not that Service{}",
                    case.advice(": set the StatefulSet's serviceName to it, or the pod's hostname and subdomain")
                ),
            ),
            Reason::NotReady => (
                say!(case, "{asks} for a headless Service whose pod [is|was] not ready"),
                if self.relation == Some(Relation::NoSuchHost) && leading_address(&fact.qname).is_some() {
                    say!(
                        case,
                        "{name} [has|had] no address, because Service {service} [has|had] no ready pod \
                         with the address in that name, or that pod [has|had] a host name of its own"
                    )
                } else if self.relation == Some(Relation::NoSuchHost) {
                    say!(
                        case,
                        "{name} [has|had] no address, because Service {service} [has|had] no ready pod \
                         with that host name. Such names need a headless Service, and a \
                         StatefulSet whose serviceName is that Service"
                    )
                } else if self
                    .fact
                    .found
                    .as_ref()
                    .is_some_and(|of| of.publishes_unready)
                {
                    say!(
                        case,
                        "{name} [has|had] no address, because no pod of Service {service} [has|had] one"
                    )
                } else {
                    say!(
                        case,
                        "{name} [has|had] no address, because Service {service} [has|had] no ready pod. \
                         If its pods must find each other before they are ready, set \
                         publishNotReadyAddresses"
                    )
                },
            ),
            Reason::NotSearched if service.is_empty() && !fact.untried.is_empty() => (
                format!("{asks} for a short name without the search list"),
                format!(
                    "the resolver tried {name} only as it is written, and got NXDOMAIN. It did not try {}. nginx does \
                     that, and musl with ndots 0: use the full name",
                    list(fact.untried.iter())
                ),
            ),
            Reason::NotSearched if self.relation.is_none() => (
                format!("{asks} for a short name without the search list"),
                say!(
                    case,
                    "the resolver tried {name} only as it is written, which [does|did] not exist \
                     (NXDOMAIN). nginx does that: use the full name of the Service, with its \
                     namespace and the cluster's domain"
                ),
            ),
            Reason::NotSearched => (
                format!("{asks} for a short name without the search list"),
                format!(
                    "Service {service} exists, but the resolver tried {name} only as it is \
                     written. nginx does that, and musl for names with at least ndots dots: use \
                     {suggestion}"
                ),
            ),
            Reason::UnknownToDns => (
                say!(case, "the cluster's DNS [does|did] not know a Service that [exists|existed]"),
                say!(
                    case,
                    "the API server [has|had] Service {service}, but {server} [answers|answered] that {name} \
                     [does|did] not exist (NXDOMAIN)"
                ),
            ),
            _ => return None,
        })
    }

    /// The same for the other reasons.
    fn of_resolver(&self, reason: Reason) -> (String, String) {
        let Self {
            case,
            fact,
            asks,
            gets,
            name,
            server,
            ..
        } = self;
        let examples = list(fact.examples.iter().map(|of| format!("\"{of}\"")));
        let examples = if examples.is_empty() {
            examples
        } else {
            format!(", such as {examples}")
        };
        let names = if fact.qname.is_empty() {
            format!("many names{examples}")
        } else {
            name.clone()
        };
        match reason {
            Reason::OutsideResolver => (
                say!(
                    case,
                    "{asks} a resolver that [does|did] not know cluster names"
                ),
                say!(
                    case,
                    "{name} was asked at {server}, which [is|was] not the cluster's DNS. {}{}",
                    if fact.host_network {
                        format!(
                            "The pod has hostNetwork{}",
                            case.advice(": set its dnsPolicy to ClusterFirstWithHostNet")
                        )
                    } else {
                        format!(
                            "Its resolv.conf lacks the cluster's search domains, as with \
                             dnsPolicy Default or None{}",
                            case.advice(
                                ": use ClusterFirst, or with hostNetwork \
                                 ClusterFirstWithHostNet"
                            )
                        )
                    },
                    if self.relation == Some(Relation::OtherNamespace) {
                        format!(
                            ". The Service is in another namespace, so also ask for {}",
                            self.suggestion
                        )
                    } else {
                        String::new()
                    }
                ),
            ),
            Reason::WrongDomain => (
                format!("{asks} for a Service in the wrong cluster domain"),
                say!(
                    case,
                    "{name} [does|did] not exist (NXDOMAIN), and {}{}",
                    fact.domain.as_ref().map_or_else(
                        || "most clusters have the domain cluster.local".to_owned(),
                        |domain| format!("this cluster's domain is {domain}")
                    ),
                    if fact.form == NameForm::Short {
                        format!(
                            ". The pod's search list has another{}",
                            case.advice(": correct the kubelet's clusterDomain")
                        )
                    } else {
                        case.advice(". End the name with that domain, or with \".svc\"")
                            .to_owned()
                    }
                ),
            ),
            Reason::SearchStopped if fact.stopped_at.as_deref() == Some(".") => (
                format!("{gets} no address, because the search ends too early"),
                format!(
                    "the search list has the domain \".\", at which some resolvers give up. For {name}, no query {} was seen{}",
                    self.untried(),
                    case.advice(
                        ". Remove that domain from the node's resolv.conf or the pod's dnsConfig"
                    )
                ),
            ),
            Reason::SearchStopped => (
                format!("{gets} an empty answer that ends the search too early"),
                say!(
                    case,
                    "the search domain {} [answers|answered] {name} with no address instead of NXDOMAIN, \
                     so the resolver [stops|stopped] before it tries the name itself (musl behaves this \
                     way){advice}",
                    fact.stopped_at.as_deref().unwrap_or_default(),
                    advice = case.advice(&format!(
                        ". Remove that domain from the node's resolv.conf, or set ndots to 1 in \
                         the pod's dnsConfig. {WITH_NDOTS_1}"
                    ))
                ),
            ),
            Reason::Truncated => (
                format!("{gets} truncated answers, with no retry over TCP"),
                say!(
                    case,
                    "the answer of {server} for {names} [is|was] too large for UDP and [has|had] no \
                     records, and the resolver [does|did] not ask again over TCP. musl retries over \
                     TCP since 1.2.4 (Alpine 3.18)"
                ),
            ),
            Reason::Malformed => (
                format!("{asks} for an invalid host name"),
                say!(
                    case,
                    "{name} [has|had] {}{}",
                    fact.flaw.map_or("", flaw),
                    case.advice(": give the application only the host name")
                ),
            ),
            Reason::InHostsFile => (
                format!("{asks} DNS for a name in /etc/hosts"),
                say!(
                    case,
                    "{name} [is|was] in the pod's /etc/hosts, but the application [ignores|ignored] that file and {server} [has|had] no address for it. \
                     The resolver of nginx does that, and Go's without /etc/nsswitch.conf before Go 1.16"
                ),
            ),
            Reason::Sometimes => (
                format!("{gets} an address for a name only sometimes"),
                self.sometimes(),
            ),
            Reason::ManyNames => (
                format!("{gets} no address for many different names"),
                say!(
                    case,
                    "{server} [has|had] none for {names}: {}",
                    fact.answer.label()
                ),
            ),
            Reason::Probe => (
                format!("{gets} no address for an optional name"),
                format!("programs ask for {name} to learn where they run"),
            ),
            Reason::Late => (
                "a name got an address only after a few tries".to_owned(),
                format!("{name} appeared seconds after the first lookup"),
            ),
            _ => (format!("{gets} no address for a name"), self.not_found()),
        }
    }

    /// The part of the search that is missing.
    fn untried(&self) -> String {
        let domains = (!self.fact.untried.is_empty())
            .then(|| format!("with {}", list(self.fact.untried.iter())));
        let itself = self
            .fact
            .only_searched
            .then(|| "without a search domain".to_owned());
        domains
            .into_iter()
            .chain(itself)
            .collect::<Vec<_>>()
            .join(" or ")
    }

    fn sometimes(&self) -> String {
        let Self {
            fact, name, server, ..
        } = self;
        let times = fact.recoveries;
        match fact.resolved_by.filter(|other| Some(*other) != fact.server) {
            Some(other) => format!(
                "{name} got no address and then one, {times} times. The last failure came from \
                 {server}, and the last address from {}. Unless the record comes and goes, these \
                 servers disagree: list only nameservers that know the same names in resolv.conf",
                other.ip()
            ),
            None if fact.disagreeing().is_some() => {
                format!(
                    "{server} answered {name} without an address and then with one, {times} times"
                )
            }
            None => format!(
                "{server} answered {name} without an address and then with one, {times} times. \
                 Either the record comes and goes, or the server's replicas or upstream \
                 servers disagree. CoreDNS picks an upstream server at random, so forward a \
                 private domain only to servers that know it"
            ),
        }
    }

    fn not_found(&self) -> String {
        let Self {
            case,
            fact,
            name,
            service,
            server,
            ..
        } = self;
        // A name may exist under a part of the search that was left out.
        let is_partial = fact.only_searched || fact.searched && !fact.untried.is_empty();
        let answer = match fact.answer {
            NoAddress::Nxdomain if is_partial => format!(
                "each try got NXDOMAIN, but no answer {} was seen",
                self.untried()
            ),
            answer => answer.label().to_owned(),
        };
        let tried = if is_partial {
            ""
        } else if fact.searched {
            ", with any search domain or without"
        } else {
            ""
        };
        let of_service = match self.relation {
            Some(Relation::Nothing)
                if fact.form != NameForm::Short || !fact.qname.contains('.') =>
            {
                ". No namespace has a Service with that name".to_owned()
            }
            Some(Relation::Namesake) => {
                format!(". If Service {service} was meant, use {}", self.suggestion)
            }
            Some(Relation::Alias) => match fact.found.as_ref().and_then(|of| of.alias.as_deref()) {
                Some(target) if target.parse::<IpAddr>().is_ok() => format!(
                    ". The externalName of Service {service} is the IP address {target}, which DNS takes for a name"
                ),
                Some(target) => format!(
                    ". Service {service} is an alias, and its externalName \"{target}\" has no address"
                ),
                None => format!(". Service {service} is an alias: check its externalName"),
            },
            Some(Relation::Same) if fact.answer == NoAddress::Empty => {
                format!(
                    ". Service {service} has no address of the family that the application asks \
                     for"
                )
            }
            Some(Relation::Same) => format!(
                ". Service {service} has just changed, and DNS servers remember NXDOMAIN for up \
                 to 30 s"
            ),
            _ => String::new(),
        };
        say!(
            case,
            "{server} [has|had] no address for {name}{tried}: {answer}{of_service}"
        )
    }

    fn commands(&self, reason: Reason) -> Vec<Command> {
        let Self { case, fact, .. } = *self;
        let service = Some(self.service).filter(|of| *of != REDACTED);
        let of_service = |verb| service.and_then(|service| Command::of_object(verb, service, ""));
        if let Some((address, namespace)) =
            pod_record(&fact.qname).filter(|_| reason == Reason::NoRecord)
        {
            let (namespace, selector) = (argument(namespace), format!("status.podIP={address}"));
            return vec![
                Command::kubectl("get configmap -n kube-system coredns -o yaml"),
                Command::kubectl(&format!(
                    "get pods -n {namespace} --field-selector {selector}"
                )),
            ];
        }
        let command = match reason {
            Reason::OtherNamespace | Reason::Misspelled | Reason::NotSearched => {
                of_service("get service")
            }
            Reason::NotReady | Reason::NoRecord => of_service("describe service"),
            Reason::UnknownToDns => return plugin::show_dns_log(case.evidence),
            Reason::OutsideResolver => {
                Command::of_pod("get pod", &fact.pod, " -o jsonpath='{.spec.dnsPolicy}'")
            }
            Reason::WrongDomain | Reason::SearchStopped => {
                Command::check("cat /etc/resolv.conf").in_debug_container(&fact.pod)
            }
            Reason::NotFound if self.relation == Some(Relation::Alias) => of_service("get service"),
            // Otherwise the agent has searched the Services already.
            Reason::NotFound
                if fact.form != NameForm::Outside
                    && fact.found.is_none()
                    && fact.qname != REDACTED
                    && case.evidence.counters.is_in_cluster() =>
            {
                let first = fact.qname.split('.').next().unwrap_or_default();
                Some(Command::kubectl(&format!(
                    "get services -A | grep -F -e {}",
                    argument(first)
                )))
            }
            _ => None,
        };
        Vec::from_iter(command)
    }
}
