//! Joins the images of all architectures under one name, and pushes them.

use std::{path::Path, process::Command};

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use crate::{
    arch::Arch,
    disk,
    dist::{files, oci},
    sh,
};

/// Makes one OCI layout of the image archives in a folder.
pub fn join(folder: &Path, version: &str, layout: &Path) -> Result<()> {
    files::empty(layout)?;
    let (index, mut manifests) = (layout.join("index.json"), Vec::new());
    let archives = Arch::RELEASED.map(|arch| folder.join(oci::name(version, arch)));
    for archive in archives.iter().filter(|path| path.exists()) {
        files::untar(archive, layout)?;
        let mut own: Value = serde_json::from_slice(&disk::read(&index)?)?;
        let manifest = own.pointer_mut("/manifests/0").map(Value::take);
        let mut manifest = manifest.with_context(|| format!("{} is empty", archive.display()))?;
        // They have the name for an import on a node.
        if let Some(fields) = manifest.as_object_mut() {
            fields.remove("annotations");
        }
        manifests.push(manifest);
    }
    let list = |of: &[Value]| json!({"schemaVersion": 2, "mediaType": oci::INDEX, "manifests": of});
    let all = oci::described(&oci::blob_of(layout, &list(&manifests))?, oci::INDEX);
    files::write(&index, list(&[all]).to_string())
}

/// Pushes that layout as `REPOSITORY:TAG`.
pub fn push(layout: &Path, name: &str, is_plain_http: bool) -> Result<()> {
    let mut skopeo = Command::new("skopeo");
    skopeo.args(["copy", "--all", "--preserve-digests", "--retry-times=3"]);
    skopeo.args(is_plain_http.then_some("--dest-tls-verify=false"));
    // skopeo would take a colon in the folder's path for the start of a tag.
    skopeo.current_dir(layout);
    sh::quietly(skopeo.args(["oci:.", &format!("docker://{name}")]))
}
