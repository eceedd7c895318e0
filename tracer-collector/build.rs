//! Puts the eBPF object into the binary: the one in git, or the one that TRACER_EBPF names.

use std::{env, fs, path::PathBuf};

fn main() {
    println!("cargo::rerun-if-env-changed=TRACER_EBPF");
    // Relative to this package, where cargo runs this program: clones that share a target folder share the program too.
    let object = env::var_os("TRACER_EBPF").unwrap_or_else(|| "bpf/tracer-ebpf.o".into());
    let object = PathBuf::from(object);
    println!("cargo::rerun-if-changed={}", object.display());
    let Ok(bytes) = fs::read(&object) else {
        println!(
            "cargo::error=cannot read the eBPF object {}",
            object.display()
        );
        return;
    };
    let Some(out) = env::var_os("OUT_DIR") else {
        println!("cargo::error=cargo sets no OUT_DIR");
        return;
    };
    if let Err(error) = fs::write(PathBuf::from(out).join("tracer-ebpf.o"), bytes) {
        println!("cargo::error=cannot write the eBPF object: {error}");
    }
}
