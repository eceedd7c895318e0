//! Cells of the grid of cards, and their lookalikes.

use super::traffic::load;

fn causes(answers: &tracer_diagnosis::Answers) -> Vec<&'static str> {
    let findings = answers.verdict().unwrap().findings;
    findings.iter().map(|finding| finding.cause).collect()
}

#[test]
fn a_full_table_explains_a_silent_gateway_but_no_unknown_host() {
    let mut answers = load("cards/gateway-with-full-table-fails-lookups");
    assert_eq!(causes(&answers), ["neighbour-table-full"]);
    for node in &mut answers.observations {
        for event in &mut node.observation.events {
            event.peer = None;
        }
    }
    assert!(causes(&answers).contains(&"next-hop-unreachable"));
}

/// node1's tunnel was created again, with another MAC address. Its oldest trace has the former one.
#[test]
fn an_old_reading_of_a_device_does_not_make_an_entry_wrong() {
    for is_read_again in [true, false] {
        let mut answers = load("cards/loss-after-new-tunnel");
        let mut nodes = answers.observations.iter_mut();
        let node = nodes.find(|node| node.name == "node1").unwrap();
        let facts = &mut node.observation.snapshot.node_facts;
        facts.neighbours = facts.traces.last().unwrap().neighbours.clone();
        assert!(
            facts
                .neighbours
                .interfaces
                .iter()
                .any(|of| of.device == "br-int")
        );
        for trace in facts.traces.iter_mut().filter(|_| !is_read_again) {
            trace.neighbours = facts.neighbours.clone();
        }
        assert_eq!(causes(&answers), ["lost-between-nodes"]);
    }
}
