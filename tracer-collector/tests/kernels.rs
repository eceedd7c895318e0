//! Checks what tracer finds in the BTF of kernels that the tests need not boot: which programs can run there, where the
//! fields are, and what the drop reasons are called. `btf/` has the fixtures and their origins; `snapshots/` has the
//! expected results, one file per kernel.

use std::{fmt::Write as _, fs, path::PathBuf};

use tracer_collector::bpf::{
    btf::Btf, features::PROGRAMS, load::expected, offsets::Offsets, reasons::Reasons,
};
use tracer_common::Hook;

/// The fixtures, by kernel and architecture.
fn fixtures() -> Vec<(String, PathBuf)> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/btf");
    let mut found: Vec<(String, PathBuf)> = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "btf"))
        .map(|path| (path.file_stem().unwrap().to_str().unwrap().into(), path))
        .collect();
    found.sort();
    found
}

/// All that the resolver finds in a kernel, as readable text.
fn report(btf: &Btf) -> String {
    let offsets = Offsets::resolve(btf);
    let mut text = String::new();
    for hook in Hook::ALL {
        let name = hook.name();
        match offsets.why_not(hook) {
            None => writeln!(text, "hook {name}: every field is there"),
            Some(why) => writeln!(text, "hook {name} cannot run: {why}"),
        }
        .unwrap();
    }
    let dns = expected(Hook::Dns, &offsets).mechanism;
    writeln!(text, "hook dns attaches to {dns}").unwrap();
    let features = &offsets.features;
    for program in PROGRAMS {
        if let Some(why) = features.why_not(program.program) {
            writeln!(text, "program {} cannot run: {why}", program.program).unwrap();
        }
    }
    writeln!(
        text,
        "drop reasons: {}; cookie from the making of a namespace: {}",
        features.drop_reasons, features.net_cookie
    )
    .unwrap();
    writeln!(
        text,
        "maps count against RLIMIT_MEMLOCK: {}; a warning at load: {}",
        features.charges_memlock(),
        features.warns_of_maps()
    )
    .unwrap();
    let functions: Vec<&str> = features.functions().collect();
    writeln!(text, "functions: {}", functions.join(" ")).unwrap();
    let reasons = Reasons::resolve(btf).names_of_failures();
    for (number, name) in reasons {
        writeln!(text, "reason {number} {name}").unwrap();
    }
    let mut globals = offsets.globals;
    globals.sort_unstable();
    for (global, value) in globals {
        match value {
            u32::MAX => writeln!(text, "{global} absent"),
            value => writeln!(text, "{global} {value}"),
        }
        .unwrap();
    }
    text
}

#[test]
fn every_kernel_is_understood() {
    let fixtures = fixtures();
    assert!(fixtures.len() >= 17, "fixtures are missing: {fixtures:?}");
    for (kernel, path) in fixtures {
        let btf = Btf::open(&path).unwrap();
        insta::assert_snapshot!(kernel, report(&btf));
    }
}

/// Before 5.10.28, detaching an fexit freed the code that tasks sleeping in the function return to. Such kernels lack the
/// type `bpf_tramp_image`.
#[test]
fn no_fexit_where_to_detach_it_may_crash_the_node() {
    const SINCE: &[u8] = b"\0bpf_tramp_image\0";
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/btf/5.10.251-amd64.btf");
    let mut bytes = fs::read(fixture).unwrap();
    let ends = |btf: &Btf| {
        let expected = expected(Hook::Dns, &Offsets::resolve(btf));
        (expected.mechanism.contains("fexit"), expected.not_seen)
    };
    assert_eq!(ends(&Btf::open(fixture).unwrap()), (true, String::new()));
    let at = bytes.windows(SINCE.len()).position(|name| name == SINCE);
    bytes[at.unwrap() + 1] = b'x';
    let older = tempfile::NamedTempFile::new().unwrap();
    fs::write(older.path(), bytes).unwrap();
    let (has, not_seen) = ends(&Btf::open(older.path()).unwrap());
    assert!(!has && not_seen.contains("may crash"), "{has}, {not_seen}");
}
