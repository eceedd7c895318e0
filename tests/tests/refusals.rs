//! An agent that cannot start ends with exit code 1 and one line that names the problem, and leaves nothing behind.

use std::fs;
use std::net::TcpListener;

use tests::Agent;
use tests::agent::run_refused;
use tests::bpffs::BpfFs;
use tests::host::HostLock;
use tests::leftovers::Leftovers;
use tests::rights::{ForAnyone, words};

fn without_root() {
    let copy = ForAnyone::copy();
    let wrapper = copy.wrapper(&[]);
    let wrapper = words(&wrapper);
    run_refused(&wrapper, &[]).assert_refused(1, &["root"]);
    let wrapper = ["unshare", "--user", "--map-root-user"];
    run_refused(&wrapper, &[]).assert_refused(1, &["CAP_BPF", "user namespace"]);
}

fn without_btf() {
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let empty = folder.path().to_str().expect("path is text");
    let script = "mount --bind \"$0\" /sys/kernel/btf && exec \"$@\"";
    let wrapper = ["unshare", "--mount", "sh", "-c", script, empty];
    run_refused(&wrapper, &[]).assert_refused(1, &["BTF"]);
}

fn with_a_port_in_use() {
    let taken = TcpListener::bind(("127.0.0.1", 0)).expect("a port is free");
    let address = taken.local_addr().expect("it has an address").to_string();
    run_refused(&[], &["--listen", &address]).assert_refused(1, &[&address, "in use"]);
}

fn with_a_state_directory_outside_bpffs() {
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let path = folder.path().to_str().expect("path is text");
    run_refused(&[], &["--state-dir", path]).assert_refused(1, &[path, "bpf"]);
}

fn with_a_file_at_the_sockets_path() {
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let file = folder.path().join("precious");
    fs::write(&file, "keep me").expect("file can be written");
    let path = file.to_str().expect("path is text");
    run_refused(&[], &["--api", &format!("unix:{path}")]).assert_refused(1, &[path]);
    let text = fs::read_to_string(&file).expect("the file is still there");
    assert_eq!(text, "keep me");
}

fn with_the_state_or_socket_of_another_agent() {
    let bpffs = BpfFs::mount();
    let path = bpffs.join("tracer");
    let path = path.to_str().expect("path is text");
    let first = Agent::start(&["--state-dir", path]);
    let pid = first.pid().to_string();
    run_refused(&[], &["--state-dir", path]).assert_refused(1, &[path, &pid]);
    let socket = first.socket().display().to_string();
    run_refused(&[], &["--api", &first.address()]).assert_refused(1, &[&socket]);
    assert_eq!(first.snapshot()["node"], "lab", "the first one goes on");
    first.stop_cleanly();
}

/// It looks at all eBPF programs in the kernel.
mod alone {
    use super::*;

    #[test]
    fn a_refused_start_names_the_problem_and_leaves_nothing() {
        let _lock = HostLock::take();
        let before = Leftovers::now();
        without_root();
        without_btf();
        with_a_port_in_use();
        with_a_state_directory_outside_bpffs();
        with_a_file_at_the_sockets_path();
        with_the_state_or_socket_of_another_agent();
        before.assert_none_new();
    }
}
