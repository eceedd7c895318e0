//! The software bill of materials (SBOM) of one binary, as CycloneDX 1.5: <https://cyclonedx.org/docs/1.5/json/>.
//! A scanner of the binary would find neither the crates nor the static C libraries.

use serde_json::{Value, json};

/// The file's name, beside the licenses in each archive.
pub const FILE: &str = "sbom.cdx.json";

/// The name of its copy beside a `.tar.gz` archive.
pub fn name(archive: &str) -> String {
    archive.replace(".tar.gz", ".cdx.json")
}

/// The entry of a crate.
pub fn of_crate(name: &str, version: &str, license: Option<&str>) -> Value {
    let mut entry = of_library(name, license);
    entry["version"] = version.into();
    entry["purl"] = format!("pkg:cargo/{name}@{}", version.replace('+', "%2B")).into();
    entry
}

/// The entry of any library.
pub fn of_library(name: &str, license: Option<&str>) -> Value {
    // Old crates separate alternatives by a slash, which SPDX does not allow.
    let licenses = license.map(|of| json!({"expression": of.replace('/', " OR ")}));
    json!({"type": "library", "name": name, "licenses": Vec::from_iter(licenses)})
}

/// The document. It has no date and no serial number, so that a release is reproducible.
pub fn document(program: &str, version: &str, components: &[Value]) -> String {
    let document = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": {"type": "application", "name": program, "version": version}},
        "components": components,
    });
    format!("{document:#}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crate_gets_a_valid_package_url_and_license() {
        let entry = of_crate("toml", "1.0.0+spec-1.1.0", Some("MIT/Apache-2.0"));
        assert_eq!(entry["purl"], "pkg:cargo/toml@1.0.0%2Bspec-1.1.0");
        assert_eq!(entry["licenses"][0]["expression"], "MIT OR Apache-2.0");
    }
}
