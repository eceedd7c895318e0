//! A test that modules do not import each other in cycles, and that imports go down where a crate has layers.
//!
//! An import is any path that begins with `crate::`, `super::` or `self::`, in a `use` or in the code. A parent that
//! calls its child by name alone (`child::run()`) does not count, and neither do tests.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use crate::sh;

/// A crate's folder, and its modules by layer: highest first, several in a layer with spaces between them. A
/// module includes what is below it, unless that has a layer of its own. Without layers only cycles are an error.
const CRATES: &[(&str, &[&str])] = &[
    (
        "tracer/src",
        &[
            "commands",
            "top agent",
            "history",
            "client promql",
            "config",
            "output keep_alive",
        ],
    ),
    (
        "tracer-collector/src",
        &[
            "fuzz",
            "engine doctor",
            "export",
            "aggregate",
            "hooks",
            "pods",
            "moment",
            "bpf settings",
            "host",
            "sys",
        ],
    ),
    ("tracer-diagnosis/src", DIAGNOSIS),
    (
        "tracer-model/src",
        &[
            "observation watch each",
            "recording history question peer_rows",
            "snapshot rule",
            "looked_up",
            "facts peer_counts",
            "trace",
            "event",
            "owner data_path directory flow hook neighbour_limits neighbours nodes platform",
            "change past",
            "fails name_pattern protocol range setting text time typo",
        ],
    ),
    (
        "kubectl-tracer/src",
        &[
            "commands",
            "watch",
            "ask mcp notices",
            "agents question",
            "subject directory",
            "api",
            "args output interrupt",
            "help explain",
            "error flags",
        ],
    ),
    (
        "tracer-top/src",
        &[
            "live",
            "overview screen",
            "answer table column grid held_log numbers plain rates",
        ],
    ),
    ("tracer-common/src", &[]),
    ("tracer-ebpf/src", &[]),
    ("tests/reference/src", &[]),
    ("tests/standin-apiserver/src", &[]),
    ("xtask/src", &[]),
    ("tests/cluster/src", &[]),
    ("tests/score/src", &[]),
];

/// The layers of `tracer-diagnosis`, in the same form. They are the stages of the judge, the last first.
const DIAGNOSIS: &[&str] = &[
    "query::saved",
    "timeline",
    "complaint",
    "calls query::node_recording query::tracing render::explain recordings",
    "query notice",
    "render::text",
    "render",
    "link::changes",
    "verdict",
    "verdict::calls verdict::complaint verdict::finding verdict::proof",
    "verdict::lookup verdict::route",
    "judge",
    "link",
    "corrections",
    "causes",
    "locate",
    "symptoms",
    "evidence",
    // The table of drop reasons names programs.
    "causes::command::line cause_id thresholds words",
];

/// Crates that must build on macOS and Windows, and stay free of Kubernetes and the terminal.
const PORTABLE: [&str; 2] = ["tracer-model", "tracer-diagnosis"];
/// What they must not depend on, not even through another crate.
const NOT_PORTABLE: [&str; 9] = [
    "aya",
    "clap",
    "crossterm",
    "kube",
    "nix",
    "ratatui",
    "rustix",
    "tokio",
    "tonic",
];

/// Modules by path (`vm::layer`), and which modules each of them imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

#[test]
fn imports_go_down_and_never_in_cycles() {
    for (folder, layers) in CRATES {
        let mut sources = BTreeMap::new();
        let module = folder.split_once("/src/").map_or("", |(_, module)| module);
        read(&sh::root().join(folder), module, &mut sources);
        assert!(!sources.is_empty(), "{folder} has no modules");
        let mut imports = imports(&sources);
        // As in a crate's root, its own imports are for the modules below it.
        imports.remove(module);
        if let Some(cycle) = cycle(&imports) {
            panic!("{folder}: modules import each other: {cycle}");
        }
        let wrong = upward(&imports, layers);
        assert!(wrong.is_empty(), "{folder}: {}", wrong.join("\n"));
    }
}

#[test]
fn the_model_and_the_diagnosis_need_no_kernel_cluster_or_terminal() {
    for package in PORTABLE {
        let mut cargo = sh::cargo();
        cargo.args([
            "tree",
            "--frozen",
            "--edges=normal,build",
            "--prefix=none",
            "--package",
            package,
        ]);
        let tree = sh::output(&mut cargo).unwrap();
        let names: BTreeSet<&str> = tree
            .lines()
            .filter_map(|line| line.split(' ').next())
            .collect();
        assert!(names.contains("serde"), "{tree}");
        for name in NOT_PORTABLE {
            assert!(
                !names.contains(name),
                "{package} depends on {name}; see `cargo tree --package {package} --invert {name}`"
            );
        }
    }
}

/// Reads a folder's modules, and those below it. The crate's root has the empty path.
fn read(folder: &Path, above: &str, sources: &mut BTreeMap<String, String>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        let module = match name {
            "lib" | "main" | "mod" => above.to_owned(),
            name if above.is_empty() => name.to_owned(),
            name => format!("{above}::{name}"),
        };
        if path.is_dir() {
            read(&path, &module, sources);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            *sources.entry(module).or_default() += &fs::read_to_string(&path).unwrap();
        }
    }
}

fn imports(sources: &BTreeMap<String, String>) -> Imports {
    let mut code = BTreeMap::new();
    let mut tests = Vec::new();
    for (module, source) in sources {
        code.insert(module.as_str(), without_tests(module, source, &mut tests));
    }
    let is_test = |module: &str| tests.iter().any(|test| is_within(module, test));
    code.retain(|module, _| !module.is_empty() && !is_test(module));
    let imported = |module: &str, code: &str| {
        let paths = paths(code).into_iter();
        paths
            .filter_map(|path| target(&path, module, sources))
            .filter(|other| other != module && !is_test(other))
            .collect()
    };
    code.iter()
        .map(|(module, code)| ((*module).to_owned(), imported(module, code)))
        .collect()
}

/// A module's code without comments and what is for tests only; notes which modules are.
fn without_tests(module: &str, source: &str, tests: &mut Vec<String>) -> String {
    let mut code = String::new();
    let mut lines = source.lines();
    while let Some(line) = lines.next() {
        let item = line.trim_start();
        if !(item.starts_with("#[cfg(test)]") || item.starts_with("#[cfg(any(test")) {
            code += line.split("//").next().unwrap_or_default();
            code.push('\n');
            continue;
        }
        // The item ends where a line with its indentation does so.
        let indentation = &line[..line.len() - item.len()];
        for line in lines.by_ref() {
            let Some(rest) = line.strip_prefix(indentation) else {
                continue;
            };
            if let Some((_, name)) = rest.split_once("mod ")
                && let Some(name) = name.strip_suffix(';')
            {
                tests.push(
                    format!("{module}::{name}")
                        .trim_start_matches(':')
                        .to_owned(),
                );
            }
            if rest.starts_with('}') || !rest.starts_with([' ', '#']) && rest.ends_with([';', '}'])
            {
                break;
            }
        }
    }
    code
}

/// The paths in some code that begin with `crate::`, `super::` or `self::`; `super::{a, b::c}` gives two. The path in
/// `pub(in crate::a)` is no import.
fn paths(code: &str) -> Vec<String> {
    let is_path = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
    let mut found = Vec::new();
    // What stands before each open brace.
    let mut trees: Vec<String> = Vec::new();
    let mut before = "";
    for piece in code.split_inclusive(|c| !is_path(c)) {
        let path = piece.trim_end_matches(|c| !is_path(c));
        let begins = ["crate::", "super::", "self::"].map(|start| path.starts_with(start));
        let is_import = !trees.is_empty() || begins.contains(&true);
        // `a::X as Y` has two more words.
        let is_visibility = before == "in" && piece.ends_with(')');
        if is_import && !is_visibility && !path.is_empty() && path != "as" && before != "as" {
            let whole = trees.last().cloned().unwrap_or_default() + path;
            let list = if piece.ends_with('{') {
                &mut trees
            } else {
                &mut found
            };
            list.push(whole);
        }
        if piece.ends_with('}') {
            trees.pop();
        }
        if !path.is_empty() {
            before = path;
        }
    }
    found
}

/// The module that a path in another module leads to: `vm::layer` for `super::layer::Layers` in `vm::kernel`.
fn target(path: &str, module: &str, sources: &BTreeMap<String, String>) -> Option<String> {
    let mut names: Vec<&str> = module.split("::").collect();
    for name in path.split("::") {
        match name {
            "crate" => names.clear(),
            "super" => drop(names.pop()),
            "self" | "" => {}
            name => names.push(name),
        }
    }
    let mut ends = (1..=names.len()).rev().map(|end| names[..end].join("::"));
    ends.find(|module| sources.contains_key(module))
}

/// Modules that import each other in a circle, if there are any.
fn cycle(imports: &Imports) -> Option<String> {
    let mut left = imports.clone();
    loop {
        let before = left.len();
        // Who imports nothing that is left is in no cycle.
        let names: BTreeSet<String> = left.keys().cloned().collect();
        left.retain(|_, imported| !imported.is_disjoint(&names));
        if left.len() == before {
            break;
        }
    }
    let mut walk = vec![left.keys().next()?];
    loop {
        let next = left[*walk.last()?].iter().find(|m| left.contains_key(*m))?;
        let before = walk.iter().position(|module| *module == next);
        walk.push(next);
        if let Some(before) = before {
            let names: Vec<&str> = walk[before..].iter().map(|name| name.as_str()).collect();
            return Some(names.join(" -> "));
        }
    }
}

/// A line for each import of a higher layer, and for each module without a layer.
fn upward(imports: &Imports, layers: &[&str]) -> Vec<String> {
    if layers.is_empty() {
        return Vec::new();
    }
    let layer = |module: &str| {
        let named = layers.iter().enumerate().flat_map(|(layer, modules)| {
            modules
                .split_whitespace()
                .map(move |module| (module, layer))
        });
        let above = named.filter(|(above, _)| is_within(module, above));
        above
            .max_by_key(|(above, _)| above.len())
            .map(|(_, layer)| layer)
    };
    let mut wrong = Vec::new();
    for (module, imported) in imports {
        let Some(own) = layer(module) else {
            wrong.push(format!("{module} has no layer in xtask/src/imports.rs"));
            continue;
        };
        let higher = imported.iter().filter(|other| layer(other) < Some(own));
        wrong.extend(higher.map(|other| format!("{module} imports {other}, of a higher layer")));
    }
    wrong
}

/// True for a module and those below it.
fn is_within(module: &str, above: &str) -> bool {
    module
        .strip_prefix(above)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// Of these modules and their sources.
fn imports_of(sources: &[(&str, &str)]) -> Imports {
    let own = |(module, source): &(&str, &str)| ((*module).to_owned(), (*source).to_owned());
    imports(&sources.iter().map(own).collect())
}

#[test]
fn imports_are_found_in_uses_and_in_code() {
    let found = imports_of(&[
        (
            "",
            "use crate::a::X;\nmod a;\n#[cfg(test)]\nmod only_tests;\n",
        ),
        (
            "a",
            "use crate::{\n    b::{self, c::{X as Y, Z}},\n    Root,\n};\n// crate::e\nfn f() {\n    crate::d::g();\n}\n\
             #[cfg(test)]\nmod tests {\n    use crate::e;\n}\n",
        ),
        (
            "b",
            "#[cfg(any(test, fuzzing))]\npub(crate) fn f() {\n    crate::a::f();\n}\nuse self::c::X;\n",
        ),
        (
            "b::c",
            "use super::super::d::{\n    X as Y,\n};\npub(crate) use crate::e::*;\n",
        ),
        (
            "d",
            "pub(in crate::e) fn g() {\n    for x in crate::b::list() {}\n}\n",
        ),
        ("e", ""),
        ("only_tests", "use crate::a;\n"),
    ]);
    let of = |module: &str| found[module].iter().map(String::as_str).collect::<Vec<_>>();
    assert_eq!(of("a"), ["b", "b::c", "d"]);
    assert_eq!(of("b"), ["b::c"]);
    assert_eq!(of("b::c"), ["d", "e"]);
    assert_eq!(of("d"), ["b"]);
    assert!(!found.contains_key("only_tests") && !found.contains_key(""));
}

#[test]
fn a_cycle_is_named() {
    let mut sources = vec![
        ("a", "use crate::b;\n"),
        ("b", "use crate::{c, d};\n"),
        ("c", "use super::b::X;\n"),
        ("d", ""),
    ];
    assert_eq!(cycle(&imports_of(&sources)).unwrap(), "b -> c -> b");
    sources[2].1 = "";
    assert_eq!(cycle(&imports_of(&sources)), None);
}

#[test]
fn an_import_of_a_higher_layer_is_named() {
    let found = imports_of(&[
        ("a", "use crate::b;\n"),
        ("a::low", ""),
        ("b", "use crate::{a::low, c};\n"),
        ("c", "use crate::a;\n"),
    ]);
    assert!(upward(&found, &[]).is_empty());
    let wrong = upward(&found, &["a", "b c", "a::low"]);
    assert_eq!(wrong, ["c imports a, of a higher layer"]);
    let wrong = upward(&found, &["a", "b"]);
    assert!(
        wrong.contains(&"c has no layer in xtask/src/imports.rs".to_owned()),
        "{wrong:?}"
    );
}
