use std::time::SystemTime;

use super::{api::PodSandbox, *};

const WHY: &str = "no answer";

fn state(outcome: Outcome, pods: usize) -> RuntimeState {
    let sandbox = |n: usize| {
        let id = n.to_string();
        let item = PodSandbox {
            id: id.clone(),
            ..PodSandbox::default()
        };
        (id, Sandbox::of(&item, SystemTime::now()))
    };
    RuntimeState {
        answered: (outcome == Outcome::Answered).then(Instant::now),
        pods: (0..pods).map(sandbox).collect(),
        outcome,
        ..RuntimeState::default()
    }
}

fn why(states: &[RuntimeState]) -> Option<String> {
    awaited(
        &states.iter().collect::<Vec<_>>(),
        &Endpoint::if_there(None),
    )
}

/// For example, Debian's containerd answers at once and has no pods, because the kubelet uses the containerd of k3s.
#[test]
fn empty_pod_list_is_not_trusted_until_other_runtimes_answer() {
    let empty = || state(Outcome::Answered, 0);
    let failed = || state(Outcome::Failed(WHY.to_owned()), 0);
    assert!(why(&[empty(), state(Outcome::Untried, 0)]).is_some());
    assert_eq!(why(&[empty(), failed()]).as_deref(), Some(WHY));
    assert_eq!(why(&[state(Outcome::Answered, 1), failed()]), None);
    // A runtime without a listener at its socket is gone, and a server that does not speak CRI has no pods.
    for outcome in [
        Outcome::Absent,
        Outcome::Refused(WHY.to_owned()),
        Outcome::NoCri(WHY.to_owned()),
    ] {
        assert_eq!(why(&[empty(), state(outcome.clone(), 0)]), None);
        assert!(why(&[state(outcome, 0)]).is_some());
    }
}

#[test]
fn runtime_with_pods_is_the_one_in_use() {
    let gone = RuntimeState {
        answered: Some(Instant::now()),
        ..state(Outcome::Refused(WHY.to_owned()), 0)
    };
    let count = |states: &[&RuntimeState]| in_use(states).count();
    assert_eq!(count(&[&gone, &state(Outcome::Answered, 2)]), 1);
    assert_eq!(count(&[&gone, &state(Outcome::Answered, 0)]), 2);
    assert_eq!(count(&[&state(Outcome::Untried, 0)]), 0);
}
