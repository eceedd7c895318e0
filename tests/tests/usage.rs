//! Wrong usage and configuration: exit code 2, and one line that names what is wrong. The unit tests of `tracer::config`
//! have more cases.

use tests::agent::run_refused;

#[test]
fn bad_values_are_refused_by_flag_name() {
    for (flag, value) in [
        ("--listen", "here"),
        ("--api", "ftp:x"),
        ("--dns-port", "0"),
        ("--dns-port", "65536"),
        ("--dns-timeout", "soon"),
        ("--dns-timeout", "0s"),
        ("--window", "1.5s"),
        ("--window", "0s"),
        ("--event-rate", "-1"),
        ("--max-pods", "many"),
        ("--pods", "everywhere"),
        ("--node", ""),
        ("--log-format", "xml"),
        ("--log-level", "loud"),
    ] {
        let name = flag.trim_start_matches('-');
        let ended = run_refused(&[], &[&format!("{flag}={value}")]);
        ended.assert_refused(2, &[name]);
    }
}

#[test]
fn kubernetes_without_a_cluster_is_refused_with_what_to_do() {
    let nowhere = ["env", "-u", "KUBECONFIG", "HOME=/nonexistent"];
    run_refused(&nowhere, &["--pods", "kubernetes"]).assert_refused(2, &["pods", "KUBECONFIG"]);
    let lost = ["env", "KUBECONFIG=/nonexistent/config"];
    for pods in ["kubernetes", "auto"] {
        run_refused(&lost, &["--pods", pods]).assert_refused(2, &["KUBECONFIG", "/nonexistent"]);
    }
    let cluster = ["env", "KUBECONFIG=/dev/null"];
    let named = ["--pods", "kubernetes", "--node", "a,b=c"];
    run_refused(&cluster, &named).assert_refused(2, &["--node", "a,b=c"]);
}

#[test]
fn missing_or_invalid_pod_file_is_refused() {
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let path = folder.path().join("pods.toml");
    let pods = format!("file:{}", path.display());
    run_refused(&[], &["--pods", &pods]).assert_refused(2, &["pods.toml", "No such file"]);
    for (text, word) in [
        ("[[pod]]\nnam", "line 2"),
        ("[[pod]]\nnamespace = \"a\"\n", "name"),
        (
            "[[pod]]\nnamespace = \"a\"\nname = \"b\"\nips = [\"1.2.3\"]\n",
            "line 4",
        ),
        ("[[pod]]\nnamespace = \"\"\nname = \"b\"\n", "namespace"),
        // It would pass for a process of the host.
        ("[[pod]]\nnamespace = \"(host)\"\nname = \"b\"\n", "(host)"),
    ] {
        std::fs::write(&path, text).expect("files can be written");
        run_refused(&[], &["--pods", &pods]).assert_refused(2, &["pods.toml", word]);
    }
}
