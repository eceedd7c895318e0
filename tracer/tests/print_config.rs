//! `tracer agent --print-config` needs no root, and starts nothing.

use std::{
    fs,
    process::{Command, Output},
};

fn print(file: &[u8], flags: &[&str]) -> Output {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("tracer.toml");
    fs::write(&path, file).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_tracer"));
    command.env_clear().env("TRACER_WINDOW", "30s");
    command
        .args(["agent", "--print-config", "--config"])
        .arg(path)
        .args(flags);
    command.output().unwrap()
}

#[test]
fn each_setting_has_its_value_and_origin() {
    // With a byte order mark and the line ends of Windows.
    let file = "\u{feff}window = \"20s\"\r\ndns-port = [53, 5353]\r\ndns-slow = \"2s\"\r\nbearer-token = \"s3cret\"";
    let output = print(file.as_bytes(), &["--dns-slow", "3s"]);
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    let rows: Vec<Vec<&str>> = text
        .lines()
        .map(|line| line.split_whitespace().collect())
        .collect();
    for row in [
        ["dns-slow", "3s", "flag"],
        ["window", "30s", "TRACER_WINDOW"],
        ["dns-port", "53,5353", "file"],
        ["silent-port", "6443,2379", "default"],
        ["tracing", "true", "default"],
        ["log-events", "false", "default"],
    ] {
        assert!(rows.contains(&row.to_vec()), "{row:?}: {text}");
    }
    assert!(!text.contains("s3cret"), "{text}");
}

#[test]
fn a_wrong_setting_is_a_usage_error() {
    for (file, words) in [
        (&b"max-pods = 0"[..], "max-pods"),
        (b"dns_port = 53", "line 1"),
        (b"\xff\xfea\0", "UTF-8"),
    ] {
        let output = print(file, &[]);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(2) && error.contains(words),
            "{output:?}"
        );
        assert!(output.stdout.is_empty());
    }
}
