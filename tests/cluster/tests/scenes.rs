//! The two tiers of scenes, as tests. Each starts a cluster of its own (`docs/dev/cluster.md`).

/// A cluster needs the host's cgroups, and both CPUs: tracer correctly reports a server that waits for a CPU as slow.
mod alone {
    use std::process::Command;

    fn play(tier: &str) {
        let mut cluster = Command::new(env!("CARGO_BIN_EXE_cluster-tests"));
        let status = cluster.args(["cluster", "--tier", tier]).status();
        let status = status.expect("the program is built");
        assert!(status.success(), "the scenes ended with {status}");
    }

    #[test]
    fn first_tier() {
        play("first");
    }

    #[test]
    #[ignore = "slow: these scenes disrupt the cluster, so most run one at a time"]
    fn slow_scenes() {
        play("slow");
    }
}
