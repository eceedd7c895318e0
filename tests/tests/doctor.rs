//! `tracer doctor` reports the node as it is, and names what is missing.

use std::fs;
use std::path::Path;

use serde_json::Value;
use tests::cgroup::{self, Cgroup};
use tests::cgroup_program::{ExclusiveProgram, NAME};
use tests::doctor::{Doctor, WITHOUT_PROGRAMS, run_doctor};
use tests::host::{HostLock, Settings};
use tests::leftovers::Leftovers;
use tests::neigh::{FIRST_SILENT, burst};
use tests::rights::{Command, ForAnyone, without_command, words};
use tests::unseen::has_drop_reasons;
use tests::{Agent, Family, Lab, Thresholds};

/// Words for a shell: no cgroup2 is mounted any more.
const WITHOUT_CGROUP2: &str = "while read -r _ where type _; do \
     if [ \"$type\" = cgroup2 ]; then umount --lazy \"$where\"; fi; \
     done </proc/self/mounts";

/// In a mount namespace of its own, after this script.
fn after(script: &str) -> [String; 6] {
    let script = format!("{script}\nexec \"$@\"");
    ["unshare", "--mount", "sh", "-ec", &script, "sh"].map(str::to_owned)
}

fn text<'a>(value: &'a Value, field: &str) -> &'a str {
    value[field].as_str().expect("it is text")
}

/// Words for a shell: from here on in this cgroup, which is the root of the only cgroup2 that is mounted.
fn with_root_at(cgroup: &Cgroup, mount: &Path) -> String {
    format!(
        "echo 0 >{}/cgroup.procs; exec unshare --cgroup sh -ec '{}; mount -t cgroup2 none {}; \
         exec \"$@\"' sh \"$@\"",
        cgroup.path().display(),
        WITHOUT_CGROUP2,
        mount.display()
    )
}

fn assert_filter_is_blamed(doctor: &Doctor, command: &str) {
    assert_eq!(doctor.json["seccomp_filter"], true);
    assert_eq!(doctor.named("capabilities", "CAP_BPF")["held"], true);
    for hook in ["neigh", "dns"] {
        let (_, reason) = doctor.hook(hook);
        for word in ["seccomp", command] {
            assert!(reason.contains(word), "{word} in {reason}");
        }
    }
    assert!(doctor.next().contains("seccomp"), "{}", doctor.next());
}

fn without_root() {
    let copy = ForAnyone::copy();
    let doctor = Doctor::ask(&words(&copy.wrapper(&[])), &[]);
    assert!(!doctor.will_do());
    for hook in doctor.json["hooks"].as_array().expect("it is a list") {
        assert_eq!(hook["state"], "unavailable", "{hook}");
        let reason = text(hook, "reason");
        assert!(reason.contains("CAP_BPF and CAP_PERFMON missing"), "{hook}");
    }
    assert_eq!(doctor.json["next"][0]["command"], "sudo tracer doctor");
}

fn without_btf() {
    let wrapper = after("mount -t tmpfs none /sys/kernel/btf");
    let doctor = Doctor::ask(&words(&wrapper), &[]);
    assert!(!doctor.will_do());
    assert_eq!(doctor.json["btf"]["ok"], false);
    assert!(text(&doctor.json["btf"], "detail").contains("CONFIG_DEBUG_INFO_BTF"));
    assert!(doctor.hook("neigh").1.contains("BTF"));
    assert!(doctor.next().contains("CONFIG_DEBUG_INFO_BTF"));
}

fn without_loading_programs() {
    let doctor = without_command(Command::ProgLoad, || Doctor::ask(&[], &[]));
    assert!(!doctor.will_do());
    assert_filter_is_blamed(&doctor, "BPF_PROG_LOAD");
}

fn without_cgroup2() {
    let wrapper = after(WITHOUT_CGROUP2);
    let doctor = Doctor::ask(&words(&wrapper), &[]);
    assert!(!doctor.will_do());
    let layout = text(&doctor.json["cgroups"], "layout");
    assert!(matches!(layout, "v1" | "none"), "{layout}");
    assert_eq!(doctor.json["cgroups"]["ok"], false);
    let (state, reason) = doctor.hook("dns");
    assert_eq!(state, "unavailable");
    assert!(reason.contains("cgroup2"), "{reason}");
    assert!(doctor.hook("neigh").0 != "unavailable");
}

/// At a cgroup of the test's own, which doctor takes for the root.
fn with_an_exclusive_program() {
    let cgroup = Cgroup::make("occupied");
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let wrapper = after(&with_root_at(&cgroup, folder.path()));
    let wrapper = words(&wrapper);
    let _occupied = ExclusiveProgram::attach(cgroup.path());
    let doctor = Doctor::ask(&wrapper, &[]);
    assert!(!doctor.will_do());
    let (state, reason) = doctor.hook("dns");
    assert_eq!(state, "unavailable");
    for word in [NAME, "egress", "BPF_F_ALLOW_MULTI"] {
        assert!(reason.contains(word), "{word}: {reason}");
    }
    assert!(!reason.contains("ingress"), "{reason}");
}

fn with_kptr_restrict(lock: &mut HostLock) {
    let path = "/proc/sys/kernel/kptr_restrict".to_owned();
    let _settings = Settings::set(lock, &[(path, "2".to_owned())]);
    let doctor = Doctor::ask(&[], &[]);
    assert!(doctor.will_do());
    for hook in ["gc", "drops"] {
        let (state, reason) = doctor.hook(hook);
        assert_eq!(state, "degraded", "{hook}");
        assert!(reason.contains("kptr_restrict"), "{hook}: {reason}");
        // Every event is counted where the kernel gives drop reasons: no alert.
        let impaired = hook == "drops" && !has_drop_reasons();
        assert_eq!(doctor.named("hooks", hook)["impaired"], impaired, "{hook}");
    }
    let command = "sysctl -w kernel.kptr_restrict=1";
    assert!(doctor.next().contains(command), "{}", doctor.next());
}

/// Nothing would end unanswered lookups, so no lookup is counted. The agent reports the same states.
fn without_test_runs() {
    let states = [
        ("neigh", "degraded"),
        ("dns", "unavailable"),
        ("tcp", "degraded"),
        ("gc", "attached"),
    ];
    without_command(Command::ProgTestRun, || {
        let doctor = Doctor::ask(&[], &[]);
        assert!(!doctor.will_do());
        assert_filter_is_blamed(&doctor, "BPF_PROG_TEST_RUN");
        let mut agent = Agent::launch(&[], &[]);
        agent.wait_ready();
        let metrics = agent.metrics();
        for (hook, state) in states {
            assert_eq!(doctor.hook(hook).0, state, "{hook}");
            let is = [("hook", hook), ("state", state)];
            assert_eq!(metrics.count("tracer_hook_state", &is), 1, "{hook}");
        }
        let errors = agent.stderr();
        assert!(!errors.contains("cannot read"), "{errors}");
        agent.stop_cleanly();
    });
}

/// Doctor reads the settings of the machine, and these change some.
mod alone {
    use super::*;

    #[test]
    fn doctor_reports_the_nodes_hooks_settings_and_full_table() {
        let mut lab = Lab::new();
        let before = Leftovers::now();
        let pod = lab.pod("greedy", 1, 1);
        let limits = Thresholds::set(lab.lock(), [32, 64, 64]);
        burst(&pod, Family::V4, FIRST_SILENT, 150);
        let full = Doctor::ask(&WITHOUT_PROGRAMS, &[]);
        drop(limits);
        let table = &full.json["tables"][0];
        assert_eq!(table["limits"], serde_json::json!([32, 64, 64]), "{table}");
        let advice = &table["advice"];
        assert!(text(advice, "reason").contains("refused"), "{advice}");
        let high = advice["gc_thresh"][2].as_u64().expect("it is a number");
        assert!(high >= 2 * 64, "{advice}");
        let line = format!("sysctl -w net.ipv4.neigh.default.gc_thresh3={high}");
        assert_eq!(advice["sysctl"][2], line);

        let doctor = Doctor::ask(&[], &[]);
        let json = &doctor.json;
        assert!(doctor.will_do(), "{json:#}");
        tracer_reference::schema::assert_fits("doctor", [json, &full.json]);
        for hook in json["hooks"].as_array().expect("it is a list") {
            let (state, reason) = (text(hook, "state"), text(hook, "reason"));
            assert_eq!(state == "attached", reason.is_empty(), "{hook}");
        }
        let settings = json["settings"].as_array().expect("it is a list");
        assert!(settings.len() >= 4, "{settings:?}");
        for setting in settings {
            let path = Path::new("/proc/sys").join(text(setting, "name").replace('.', "/"));
            let value = fs::read_to_string(path).ok();
            let shown = setting["value"].as_i64().map(|value| value.to_string());
            assert_eq!(
                shown.as_deref(),
                value.as_deref().map(str::trim),
                "{setting}"
            );
        }
        assert_eq!(Path::new(text(&json["cgroup2"], "detail")), cgroup::mount());
        before.assert_none_new();
    }

    #[test]
    fn doctor_names_what_keeps_the_agent_from_running() {
        let _lock = HostLock::take();
        without_root();
        without_btf();
        without_loading_programs();
        let ended = run_doctor(&WITHOUT_PROGRAMS, &[]);
        assert_eq!(ended.status.code(), Some(1), "{ended:#?}");
        assert!(ended.stdout.contains("CAP_BPF"), "{ended:#?}");
    }

    #[test]
    #[ignore = "slow: loads the programs five times"]
    fn doctor_names_what_degrades_or_disables_a_hook() {
        let mut lock = HostLock::take();
        without_cgroup2();
        with_an_exclusive_program();
        with_kptr_restrict(&mut lock);
        without_test_runs();
    }
}
