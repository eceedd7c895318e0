use serde_json::{Value, json};

use super::*;

/// True if `new` has everything that `old` has. A newer agent writes more fields.
fn includes(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            (old.iter()).all(|(name, old)| new.get(name).is_some_and(|new| includes(new, old)))
        }
        (Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| includes(new, old))
        }
        _ => new == old,
    }
}

#[test]
fn unknown_values_from_other_versions_round_trip() {
    let recording = include_str!("../../../tracer-diagnosis/recordings/node/overflow.recording");
    let text = recording.lines().nth(1).unwrap();
    let newer = [
        (r#""family":"ipv4""#, r#""family":"ipv8""#),
        (r#""pressure":"critical""#, r#""pressure":"boiling""#),
        (r#""name":"neigh""#, r#""name":"quic""#),
        (r#""state":"attached""#, r#""state":"paused""#),
        (r#""signal":"neighbour""#, r#""signal":"quic""#),
        (r#""cause":"ipv4_table_full""#, r#""cause":"no_route""#),
    ];
    let compact = serde_json::from_str::<Value>(text).unwrap().to_string();
    let unknown = newer
        .iter()
        .fold(compact.clone(), |text, (known, unknown)| {
            assert!(text.contains(known), "{known}");
            text.replace(known, unknown)
        });
    for text in [compact, unknown] {
        let old: Value = serde_json::from_str(&text).unwrap();
        let snapshot: Snapshot = serde_json::from_str(&text).unwrap();
        assert!(includes(&serde_json::to_value(&snapshot).unwrap(), &old));
    }
}

/// The snapshot of the oldest stored format.
fn oldest() -> Value {
    let recording = include_str!("../recording/format-1.recording");
    serde_json::from_str(recording.lines().nth(1).unwrap()).unwrap()
}

#[test]
fn a_list_that_was_not_collected_differs_from_an_empty_one_also_in_json() {
    let mut json = oldest();
    (json["flows"], json["datagrams"]) = (json!([]), Value::Null);
    let snapshot = Snapshot::from_stored(json).unwrap();
    assert_eq!(
        snapshot.not_collected().unwrap(),
        "connects that wait, delivered datagrams, lookups by server"
    );
    let written = json!(snapshot);
    assert_eq!(written["flows"], json!([]));
    for missing in [
        "connects_by_server",
        "datagrams",
        "lookups_by_server",
        "looked_up",
    ] {
        assert_eq!(written.get(missing), None, "{missing}");
    }
}

#[test]
fn stored_figures_without_a_time_count_as_recent() {
    let mut json = oldest();
    json.as_object_mut().unwrap().remove("watched_since");
    let earlier = json["since"].clone();
    (json["hooks"][0]["lost"], json["hooks"][1]["lost"]) = (json!(7), json!(7));
    json["hooks"][1]["last_lost"] = earlier;
    json["total"]["dns"]["truncated"] = json!(9);
    json["pods"][0]["dns"]["truncated"] = json!(4);
    json["pods"][1]["dns"]["truncated"] = json!(5);
    json["pods"][1]["dns"]["recent_truncated"] = json!(0);
    let snapshot = Snapshot::from_stored(json).unwrap();
    assert_eq!(snapshot.watched_since, snapshot.since);
    assert_eq!(
        [0, 1, 2].map(|hook| snapshot.hooks[hook].last_lost),
        [Some(snapshot.time), Some(snapshot.since), None]
    );
    assert_eq!(snapshot.total.dns.recent_truncated, 9);
    let of_pods = [0, 1].map(|pod| snapshot.pods[pod].figures.dns.recent_truncated);
    assert_eq!(of_pods, [4, 0]);
}

#[test]
fn stored_json_of_another_shape_is_an_error() {
    for json in [
        json!(7),
        json!([]),
        json!({"pods": [7], "total": {"dns": []}}),
    ] {
        assert!(Snapshot::from_stored(json).is_err());
    }
}
