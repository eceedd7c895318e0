//! The images of the cluster. They are made here and imported into each node, because there is no registry.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Result;
use serde_json::json;
use xtask::{arch::Arch, build, disk, dist, setup::unpacked, sh};

use super::programs::Programs;

/// The image of all pods except tracer's: busybox, CoreDNS, and `/bin/xtask` with the test clients and servers.
pub const WORKLOAD: &str = "localhost/workload:1";
/// tracer's binary, in the cluster's folder.
pub const TRACER: &str = "tracer";

/// Writes both images into the folder, and returns their paths.
pub fn make(folder: &Path, programs: &Programs, tracer: &Path) -> Result<[PathBuf; 2]> {
    xtask::setup::ensure_tools(dist::TOOLS)?;
    let stripped = folder.join(TRACER);
    copy_stripped(tracer, &stripped)?;
    let tracer = dist::image(&stripped, &folder.join("dist"))?.archive;
    Ok([workload(&folder.join("workload"), programs)?, tracer])
}

/// Symbols and debug information are most of a debug binary, and would be packed once and unpacked three times.
fn copy_stripped(from: &Path, to: &Path) -> Result<()> {
    let mut strip = Command::new("strip");
    sh::quietly(strip.args(["--strip-all", "-o"]).args([to, from]))
}

fn workload(folder: &Path, programs: &Programs) -> Result<PathBuf> {
    let root = busybox_root(folder)?;
    copy_stripped(&build::cluster_tests(), &root.join("bin/xtask"))?;
    copy_libraries(&root.join("bin/xtask"), &root)?;
    add_program(&programs.folder.join("coredns"), "coredns", &root)?;
    pack(folder, WORKLOAD)
}

/// Creates the root folder of an image with busybox in it, and returns its path.
fn busybox_root(folder: &Path) -> Result<PathBuf> {
    let root = folder.join("root");
    for part in ["bin", "tmp", "etc"] {
        disk::create_dir_all(root.join(part))?;
    }
    let busybox = unpacked::busybox()?;
    disk::copy(&busybox, root.join("bin/busybox"))?;
    let applets = sh::output(Command::new(&busybox).arg("--list"))?;
    for applet in applets.lines().filter(|applet| *applet != "busybox") {
        disk::symlink("busybox", root.join("bin").join(applet))?;
    }
    Ok(root)
}

/// Copies a program and its libraries into the image. It replaces any busybox applet of the same name.
fn add_program(path: &Path, name: &str, root: &Path) -> Result<()> {
    let target = root.join("bin").join(name);
    if target.is_symlink() {
        disk::remove_file(&target)?;
    }
    disk::copy(path, &target)?;
    copy_libraries(&target, root)
}

fn copy_libraries(program: &Path, root: &Path) -> Result<()> {
    // ldd fails for a static program.
    let needed = sh::output(Command::new("ldd").arg(program)).unwrap_or_default();
    for library in dist::libraries(&needed) {
        let target = root.join(library.trim_start_matches('/'));
        disk::create_dir_all(target.with_file_name(""))?;
        disk::copy(&library, target)?;
    }
    Ok(())
}

/// Writes the image as `docker save` does.
fn pack(folder: &Path, name: &str) -> Result<PathBuf> {
    let run = |words: &str| {
        let mut shell = Command::new("sh");
        sh::output(shell.current_dir(folder).args(["-ec", words]))
    };
    let sum = run("tar --owner=0 --group=0 -C root -cf layer.tar .; sha256sum layer.tar")?;
    let digest = sum.split_whitespace().next().unwrap_or_default();
    let config = json!({
        "architecture": Arch::HOST.debian(), "os": "linux",
        // For the sandbox, and for pods that only wait for commands.
        "config": {"Entrypoint": ["/bin/sleep", "2147483647"], "Env": ["PATH=/bin"]},
        "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{digest}")]},
    });
    let manifest = json!([{"Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"]}]);
    disk::write(folder.join("config.json"), config.to_string())?;
    disk::write(folder.join("manifest.json"), manifest.to_string())?;
    run("tar -cf image.tar manifest.json config.json layer.tar; rm -r root layer.tar")?;
    Ok(folder.join("image.tar"))
}
