//! The manual's links lead somewhere, its commands exist, and its generated parts are current.

mod flags;
mod outputs;

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// All pages, with their text.
fn pages() -> Vec<(PathBuf, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut open =
        Vec::from(["README.md", "CHANGELOG.md", "docs", "deploy"].map(|name| root.join(name)));
    let mut pages = Vec::new();
    while let Some(path) = open.pop() {
        if let Ok(entries) = fs::read_dir(&path) {
            open.extend(entries.map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|end| end == "md") {
            let text = fs::read_to_string(&path).unwrap();
            pages.push((path, text));
        }
    }
    pages
}

/// The parts outside of code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    page.split("```").step_by(2)
}

/// The anchors of the headings, as GitHub makes them.
fn anchors(page: &str) -> BTreeSet<String> {
    let headings = prose(page)
        .flat_map(str::lines)
        .filter(|line| line.starts_with('#'));
    headings.map(tracer_reference::markdown::anchor).collect()
}

#[test]
fn links_lead_to_files_and_headings() {
    let (mut checked, mut broken) = (0, Vec::new());
    for (path, page) in pages() {
        let links = prose(&page).flat_map(|text| text.split("](").skip(1));
        let links = links.filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() {
                path.clone()
            } else {
                path.with_file_name(file)
            };
            let has_anchor = || anchors(&fs::read_to_string(&target).unwrap()).contains(anchor);
            if !target.exists() || !anchor.is_empty() && !has_anchor() {
                broken.push(format!("{}: {link}", path.display()));
            }
            checked += 1;
        }
    }
    assert!(checked > 100 && broken.is_empty(), "{checked}: {broken:#?}");
}

/// Users may want to see how a figure was measured, or begin to develop. They need nothing else from there.
#[test]
fn pages_for_users_do_not_depend_on_those_for_developers() {
    let allowed = ["README.md", "benchmarks.md", "cluster.md", "grids.md"];
    for (path, page) in pages() {
        let links = page
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split([')', '#']).next());
        for link in links.filter(|link| !link.contains("://")) {
            let target = link.split_once("dev/").map(|(_, target)| target);
            assert!(
                target.is_none_or(|target| allowed.contains(&target)),
                "{}: {link}",
                path.display()
            );
        }
    }
}

#[test]
fn commands_have_the_flags_that_the_manual_gives_them() {
    let is_of_word = |c: char| c.is_ascii_alphanumeric() || c == '-';
    let (pages, mut checked, mut unknown) = (pages(), 0, Vec::new());
    for command in ["agent", "calls", "doctor", "events", "record", "top", "why"] {
        let help = Command::new(env!("CARGO_BIN_EXE_tracer"))
            .args([command, "--help"])
            .output();
        let help = String::from_utf8(help.unwrap().stdout).unwrap();
        let known: BTreeSet<&str> = help.split(|c| !is_of_word(c)).collect();
        for (path, page) in &pages {
            // The plugin has flags of its own.
            let page = page.replace("kubectl tracer", "");
            for rest in page.split(&format!("tracer {command} ")).skip(1) {
                let arguments = rest.split(['`', '\n', '|', '#', ';']).next().unwrap();
                for flag in arguments
                    .split(|c| !is_of_word(c))
                    .filter(|word| word.starts_with("--") && word.len() > 2)
                {
                    if !known.contains(flag) {
                        unknown.push(format!("{}: {command} {flag}", path.display()));
                    }
                    checked += 1;
                }
            }
        }
    }
    assert!(
        checked > 20 && unknown.is_empty(),
        "{checked}: {unknown:#?}"
    );
}
