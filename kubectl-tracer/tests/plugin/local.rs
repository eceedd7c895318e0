//! Versions, completion, causes, and the script that runs the plugin from a checkout.

use std::{fs, os::unix::fs::symlink};

use serde_json::Value;

use crate::{
    cluster::{Ended, node, service, with_nodes},
    standin::{End, PLUGIN, Reply, agent},
};

const VERSION: &str = env!("TRACER_VERSION");
const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/kubectl-tracer");

#[test]
fn causes_are_explained_without_a_cluster() {
    let cluster = with_nodes(0);
    assert!(
        cluster
            .text("explain critical[conntrack-full]:")
            .starts_with("conntrack-full\n")
    );
    assert!(cluster.text("explain").contains("  conntrack-full\n"));
    cluster.run("explain conntrack").fails(2, "conntrack-full");
    assert_eq!(cluster.count(""), 0);
}

#[test]
fn each_command_has_its_own_help_with_examples() {
    let cluster = with_nodes(0);
    let usage = cluster.text("--help");
    let commands = usage
        .lines()
        .skip_while(|line| *line != "Commands:")
        .skip(1);
    let commands: Vec<&str> = commands
        .map_while(|line| line.split_whitespace().next())
        .collect();
    assert!(commands.len() >= 9, "{usage}");
    for command in commands {
        let help = cluster.text(&format!("{command} --help"));
        assert!(
            help.contains(&format!("Examples:\n  kubectl tracer {command}")),
            "{help}"
        );
        assert_eq!(help, cluster.text(&format!("help {command}")));
    }
    assert_eq!(cluster.count(""), 0);
}

#[test]
fn version_asks_one_agent_of_each_image() {
    let (cluster, mut newer) = (with_nodes(2), agent("n3", "10.0.0.3"));
    newer["spec"]["containers"][0]["image"] = "registry/tracer:2".into();
    cluster.add("pods", [newer]);
    cluster
        .answer_with(|exec| Reply::new(format!("tracer 0.{}.0\n", &exec.pod[1..]), End::Code(0)));
    let ended = cluster
        .run("version")
        .assert(0, "but agents run 0.1.0 and 0.3.0.");
    assert_eq!(
        ended.stdout,
        format!(
            "plugin: {VERSION}\nagents: 0.1.0 on 2 nodes (registry/tracer:1)\nagents: 0.3.0 on 1 node (registry/tracer:2)\n\
             context: test ({})\n",
            cluster.address
        )
    );
    assert_eq!(cluster.execs(), ["n1: --version", "n3: --version"]);
    let json: Value = serde_json::from_str(&cluster.text("version --client -o json")).unwrap();
    tracer_reference::schema::assert_fits("version", [&json]);
    assert_eq!(json["plugin"], env!("CARGO_PKG_VERSION"));
    assert_eq!(
        cluster
            .run("version --context none")
            .assert(1, "no context")
            .stdout,
        cluster.text("--version")
    );
}

#[test]
fn version_groups_agents_by_digest_and_shows_pinned_images_in_full() {
    let cluster = with_nodes(0);
    let digest = |digit: &str| format!("@sha256:{}", digit.repeat(64));
    // The image in the pod's spec, and the digest of the one that runs.
    let images = [
        (format!("registry:5000/tracer{}", digest("a")), "a"),
        (format!("registry:5000/tracer:1{}", digest("b")), "b"),
        ("registry:5000/tracer:1".to_owned(), "c"),
        ("registry:5000/tracer:1".to_owned(), "d"),
    ];
    for (n, (image, digit)) in images.iter().enumerate() {
        let mut pod = agent(&format!("n{n}"), &format!("10.0.1.{n}"));
        pod["spec"]["containers"][0]["image"] = image.as_str().into();
        pod["status"]["containerStatuses"][0]["imageID"] =
            format!("registry:5000/tracer{}", digest(digit)).into();
        cluster.add("pods", [pod]);
    }
    cluster
        .answer_with(|exec| Reply::new(format!("tracer 9.{}.0\n", &exec.pod[1..]), End::Code(0)));
    let shown = cluster.run("version").assert(0, "").stdout;
    for (n, (image, _)) in images.iter().enumerate() {
        let line = format!("agents: 9.{n}.0 on 1 node ({image})\n");
        assert!(shown.contains(&line), "{line}{shown}");
    }
}

#[test]
fn version_warns_only_of_another_version_or_commit() {
    let (cluster, version) = (with_nodes(1), env!("CARGO_PKG_VERSION"));
    let knows_commit = VERSION != version;
    for (agent, differs) in [
        (VERSION.to_owned(), false),
        (version.to_owned(), false),
        (format!("{version} (00000000)"), knows_commit),
    ] {
        let printed = format!("tracer {agent}\n");
        cluster.answer_with(move |_| Reply::new(printed.clone(), End::Code(0)));
        let ended = cluster.run("version").assert(0, "");
        assert!(ended.stdout.contains(&format!("agents: {agent} on 1 node")));
        assert_eq!(ended.stderr.contains("warning"), differs, "{agent}");
    }
}

#[test]
fn kubectl_gets_candidates_and_a_directive() {
    let cluster = with_nodes(1);
    cluster.add("nodes", [node("n1", "True")]);
    cluster.add("services", [service("prices")]);
    let program = cluster.path("kubectl_complete-tracer");
    symlink(PLUGIN, &program).unwrap();
    for (line, expected) in [
        ("w", "why :4"),
        ("why we", "web-1 web-2 :4"),
        ("why dep", "deployment/ :6"),
        ("why svc/", "svc/prices :4"),
        ("why service ", "prices :4"),
        ("why tracer/", "tracer/n1 :4"),
        ("why -n tracer n1", "n1 :4"),
        ("top --node ", "n1 :4"),
        ("why --context=t", "test :4"),
        ("why -o y", "yaml :4"),
        ("why --node-", "--node-timeout :4"),
        ("why --kubeconfig ", ":0"),
        ("why --context none ca", ":4"),
        ("explain conntrack-fu", "conntrack-full :4"),
    ] {
        let output = cluster
            .command(program.to_str().unwrap())
            .args(line.split(' '))
            .output()
            .unwrap();
        assert_eq!(
            Ended::of(output)
                .assert(0, "")
                .stdout
                .lines()
                .collect::<Vec<_>>()
                .join(" "),
            expected,
            "{line}"
        );
    }
    let script = cluster.write("script", &cluster.text("completion"));
    symlink(PLUGIN, cluster.path("kubectl-tracer")).unwrap();
    let output = cluster
        .command("/bin/sh")
        .arg(script)
        .arg("doc")
        .env("PATH", cluster.path(""))
        .output()
        .unwrap();
    assert_eq!(Ended::of(output).stdout, "doctor\n:4\n");
}

#[test]
fn script_runs_the_binary_of_its_checkout_and_never_itself() {
    let cluster = with_nodes(0);
    fs::create_dir(cluster.path("deploy")).unwrap();
    let copy = cluster.path("deploy/kubectl-tracer");
    symlink(SCRIPT, &copy).unwrap();
    let run = |binary: &str| {
        Ended::of(
            cluster
                .command("sh")
                .arg(&copy)
                .arg("--version")
                .env("KUBECTL_TRACER_BIN", binary)
                .output()
                .unwrap(),
        )
    };
    run("").fails(1, "cargo install");
    run(copy.to_str().unwrap()).fails(1, "cargo install");
    assert!(run(PLUGIN).stdout.contains(VERSION));
    fs::create_dir_all(cluster.path("target/debug")).unwrap();
    symlink(PLUGIN, cluster.path("target/debug/kubectl-tracer")).unwrap();
    assert!(run("").stdout.contains(VERSION));
}
