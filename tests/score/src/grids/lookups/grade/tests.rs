use serde_json::json;

use super::*;

fn truth(group: Group, effect: Effect, producer: Producer) -> Truth {
    let owned = |all: [&str; 2]| all.map(str::to_owned);
    Truth {
        fault: Some(Fault {
            group,
            effect,
            producer,
        }),
        hit_domains: (group == Group::Zone)
            .then(|| "maps.example".to_owned())
            .into_iter()
            .collect(),
        domains: owned(["maps.example", "news.example"]).to_vec(),
        namespace: "cell-1".to_owned(),
        value: "A".to_owned(),
        ceiling: 10,
        clients: vec!["shopfront-a".to_owned()],
        replicas: vec![
            owned(["nameserver-a", "10.244.1.2"]),
            owned(["nameserver-b", "10.244.2.2"]),
        ],
        service: owned(["nameserver", "10.96.1.1"]),
        upstreams: owned(["198.19.0.1", "198.19.0.2"]).to_vec(),
        ..Truth::default()
    }
}

fn grade(truth: &Truth, cause: &str, headline: &str, only: &[(&str, &str)]) -> Grade {
    let entry = |(by, name): &(&str, &str)| json!({"by": by, "names": [name], "text": name});
    let only: Vec<Value> = only.iter().map(entry).collect();
    let finding = json!({"cause": cause, "headline": headline, "why": "", "only": only});
    outcome(
        &json!({"health": "warning", "findings": [finding]}).to_string(),
        truth,
    )
    .grade
}

#[test]
fn named_needs_the_effect_the_producer_and_the_group() {
    let truth = truth(Group::Zone, Effect::Servfail, Producer::ByUpstream);
    for (headline, expected) in [
        (
            "198.19.0.1:53 answers SERVFAIL for *.maps.example",
            Grade::Named,
        ),
        (
            "198.19.0.1:53 answers SERVFAIL for api.maps.example",
            Grade::Partial,
        ),
        ("198.19.0.1:53 fails for maps.example", Grade::Partial),
        (
            "shop/nameserver answers SERVFAIL for maps.example",
            Grade::Partial,
        ),
        (
            "198.19.0.2:53 answers SERVFAIL for maps.example",
            Grade::Wrong,
        ),
        (
            "198.19.0.1:53 answers SERVFAIL for news.example",
            Grade::Wrong,
        ),
    ] {
        assert_eq!(
            grade(&truth, "dns-new", headline, &[]),
            expected,
            "{headline}"
        );
    }
}

#[test]
fn another_group_or_cause_is_wrong() {
    let truth = truth(Group::Replica, Effect::Refused, Producer::ByServer);
    let with = |cause, only| grade(&truth, cause, "shop/nameserver answers REFUSED", &[only]);
    assert_eq!(
        with("dns-new", ("backend", "shop/nameserver-a")),
        Grade::Named
    );
    assert_eq!(
        with("dns-new", ("backend", "shop/nameserver-b")),
        Grade::Wrong
    );
    assert_eq!(with("dns-new", ("zone", "maps.example")), Grade::Wrong);
    assert_eq!(
        with("network-policy", ("backend", "shop/nameserver-a")),
        Grade::Wrong
    );
}

#[test]
fn the_server_of_another_cell_is_wrong() {
    let truth = truth(Group::All, Effect::Refused, Producer::ByServer);
    let with = |headline| grade(&truth, "dns-new", headline, &[]);
    assert_eq!(with("cell-1/nameserver answers REFUSED"), Grade::Named);
    assert_eq!(with("cell-12/nameserver answers REFUSED"), Grade::Wrong);
}

#[test]
fn a_ceiling_needs_its_unit_and_a_close_number() {
    let truth = truth(Group::Rate, Effect::Silence, Producer::ByUpstream);
    let with = |only| grade(&truth, "dns-new", "198.19.0.1 does not answer", &[only]);
    assert_eq!(with(("rate", "above 12 queries a second")), Grade::Named);
    assert_eq!(with(("rate", "above 14 queries a second")), Grade::Wrong);
    assert_eq!(with(("in_flight", "above 10 in flight")), Grade::Wrong);
}

#[test]
fn the_article_is_no_query_type() {
    let truth = truth(Group::QueryType, Effect::Refused, Producer::ByServer);
    let with = |headline| grade(&truth, "dns-new", headline, &[]);
    assert_eq!(with("nameserver refuses A queries"), Grade::Named);
    assert_eq!(with("A lookup at nameserver gets REFUSED"), Grade::Partial);
    assert_eq!(with("nameserver refuses AAAA queries"), Grade::Wrong);
}

#[test]
fn any_warning_in_a_healthy_cell_is_a_false_alarm() {
    let (healthy, fine) = (Truth::default(), r#"{"health": "fine", "findings": []}"#);
    assert_eq!(grade(&healthy, "unknown", "", &[]), Grade::FalseAlarm);
    assert_eq!(outcome(fine, &healthy).grade, Grade::Quiet);
    let faulty = truth(Group::All, Effect::Delay, Producer::ByServer);
    assert_eq!(outcome(fine, &faulty).grade, Grade::Silent);
}
