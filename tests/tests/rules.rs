//! The alerting rules and their runbooks. `promtool` evaluates the cases in `tests/rules`.
//!
//! These tests run without a sandbox, so they start no server and send no packet.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tests::dashboard;
use tests::process::{Ended, run};
use tests::prometheus::{promtool, recipes};

/// A `promtool` that needs longer hangs.
const LIMIT: Duration = Duration::from_mins(10);

fn workspace(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

fn rule_files() -> [PathBuf; 2] {
    ["recording", "alerts"]
        .map(|name| workspace(&format!("deploy/helm/tracer/files/rules/{name}.yaml")))
}

fn with_extension(folder: &str, extension: &str) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = fs::read_dir(workspace(folder))
        .unwrap_or_else(|e| panic!("{folder}: {e}"))
        .map(|entry| entry.expect("folders can be read").path())
        .filter(|path| path.extension() == Some(OsStr::new(extension)))
        .collect();
    found.sort();
    assert!(!found.is_empty(), "no file in {folder}");
    found
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

fn succeed(command: &mut Command) -> Ended {
    let ended = run(command, LIMIT);
    assert!(
        ended.status.success(),
        "{command:?}:\n{}\n{}",
        ended.stdout,
        ended.stderr
    );
    ended
}

fn rules() -> Vec<Value> {
    let files = rule_files().map(|path| yaml(&path));
    let groups = files.iter().flat_map(|file| list(&file["groups"]));
    let all: Vec<Value> = groups.flat_map(|of| list(&of["rules"])).cloned().collect();
    assert!(all.len() > 40, "few rules: {all:?}");
    all
}

fn alerts() -> Vec<Value> {
    let mut all = rules();
    all.retain(|rule| rule["alert"].is_string());
    all
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("no text: {value}"))
}

/// Runs the cases of `tests/rules` that are wanted, by the name of their file and their content.
fn cases_hold(is_wanted: impl Fn(&Path, &Value) -> bool) {
    for file in with_extension("tests/rules", "yaml") {
        let mut test = yaml(&file);
        let cases = test["tests"].as_array_mut().expect("cases");
        cases.retain(|case| is_wanted(&file, case));
        if cases.is_empty() {
            continue;
        }
        println!("{}", file.display());
        // All intervals together would take five times as long.
        if let Ok(interval) = std::env::var("TRACER_RULE_INTERVAL") {
            test["evaluation_interval"] = json!(interval);
        }
        each_case_holds(test, |_| true);
    }
}

/// True for the cases of the first tier: those of the default rules, of recorded values, and of the texts of alerts.
/// [`each_alert_fires_with_its_text_and_is_quiet_in_a_basic_case`] checks that they cover every alert.
fn is_basic(file: &Path, case: &Value) -> bool {
    file.ends_with("recommended.yaml")
        || file.ends_with("values.yaml")
        || case["alert_rule_test"].is_array()
}

#[test]
fn promtool_accepts_the_rules_and_the_basic_cases_hold() {
    succeed(
        promtool()
            .args(["check", "rules", "--lint=all", "--lint-fatal"])
            .args(rule_files()),
    );
    cases_hold(is_basic);
}

#[test]
#[ignore = "slow: promtool evaluates the rules at thousands of steps"]
fn the_other_cases_hold() {
    cases_hold(|file, case| !is_basic(file, case));
}

/// Azure's managed Prometheus runs rules no more often.
#[test]
#[ignore = "slow: repeats all cases about DNS"]
fn dns_alerts_fire_if_rules_run_once_a_minute() {
    let mut test = yaml(&workspace("tests/rules/dns.yaml"));
    test["evaluation_interval"] = json!("1m");
    each_case_holds(test, |_| true);
}

#[test]
fn each_recipe_of_the_manual_is_tested() {
    let file = yaml(&workspace("tests/rules/recipes.yaml"));
    let checks = list(&file["tests"][0]["promql_expr_test"]).iter();
    let tested: Vec<&str> = checks.map(|of| text(&of["expr"]).trim()).collect();
    assert_eq!(recipes(), tested);
}

#[test]
fn the_value_of_each_recording_rule_is_tested() {
    let file = yaml(&workspace("tests/rules/values.yaml"));
    let cases = list(&file["tests"]).iter();
    let checks = cases.flat_map(|case| list(&case["promql_expr_test"]));
    let with_value = checks.filter(|of| !list(&of["exp_samples"]).is_empty());
    let tested: BTreeSet<&str> = with_value.flat_map(|of| words(&of["expr"])).collect();
    for name in rules().iter().filter_map(|rule| rule["record"].as_str()) {
        assert!(
            tested.contains(name),
            "tests/rules/values.yaml lacks {name}"
        );
    }
}

/// A misspelled name in the selection would silently lose an alert, or make a filter match nothing.
#[test]
fn recommended_set_names_only_rules_and_causes_that_exist() {
    let selection = yaml(&workspace("deploy/helm/tracer/files/recommended.yaml"));
    let file = yaml(&workspace("deploy/prometheus/recommended.yaml"));
    let groups = list(&file["groups"]).iter();
    let rules: Vec<&Value> = groups.flat_map(|of| list(&of["rules"])).collect();
    let names = |key| rules.iter().filter_map(move |rule| rule.get(key)).map(text);
    assert_eq!(names("alert").count(), list(&selection["alerts"]).len());

    let known: BTreeSet<&str> = names("alert").chain(names("record")).collect();
    for word in rules.iter().flat_map(|rule| words(&rule["expr"])) {
        let is_rule = word.starts_with("Tracer") || word.contains(":tracer_");
        assert!(!is_rule || known.contains(word), "{word} is not in the set");
    }
    let causes = read(&workspace("docs/causes.md"));
    let filters = rules.iter().filter(|rule| rule.get("alert").is_some());
    let lists = filters.flat_map(|rule| text(&rule["expr"]).split("cause=~\"").skip(1));
    let used: BTreeSet<&str> = lists
        .filter_map(|rest| rest.split('"').next())
        .flat_map(|list| list.split('|'))
        .collect();
    assert!(used.contains("port-closed"), "{used:?}");
    for cause in used {
        assert!(causes.contains(&format!("# {cause}\n")), "{cause}");
    }
}

fn yaml(path: &Path) -> Value {
    serde_saphyr::from_str(&read(path)).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn words(value: &Value) -> impl Iterator<Item = &str> {
    let words = text(value).split(|c| !is_name(c));
    words.filter(|word| !word.is_empty())
}

/// Removes the rules that cannot have a result, because the case has none of the series that they read.
fn with_input(groups: &[Value], case: &Value) -> Vec<Value> {
    // A rule with one of these words may have a result with any input.
    let mut known = BTreeSet::from([
        "ALERTS",
        "__name__",
        "absent",
        "absent_over_time",
        "scalar",
        "vector",
    ]);
    let input = list(&case["input_series"]).iter();
    known.extend(input.filter_map(|of| words(&of["series"]).next()));
    let reads =
        |rule: &Value, known: &BTreeSet<&str>| words(&rule["expr"]).any(|of| known.contains(of));
    let mut count = 0;
    while count < known.len() {
        count = known.len();
        for rule in groups.iter().flat_map(|group| list(&group["rules"])) {
            if let Some(name) = rule["record"].as_str()
                && !known.contains(name)
                && reads(rule, &known)
            {
                known.insert(name);
            }
        }
    }
    let mut groups = groups.to_vec();
    for group in &mut groups {
        let rules = group["rules"].as_array_mut().expect("rules");
        rules.retain(|rule| reads(rule, &known));
    }
    groups
}

/// Gives each case only the rules that have input, because promtool also spends time on the others at every step.
fn each_case_holds(mut test: Value, is_wanted: impl Fn(&Value) -> bool) {
    let files = list(&test["rule_files"]).iter();
    let files = files.map(|path| yaml(&workspace("tests/rules").join(text(path))));
    let groups: Vec<Value> = files
        .flat_map(|of| list(&of["groups"]).to_vec())
        .filter(is_wanted)
        .collect();
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let write = |name: String, content: &Value| {
        let file = folder.path().join(name);
        fs::write(&file, content.to_string()).expect("files can be written");
        file
    };
    let mut command = promtool();
    command.args(["test", "rules"]);
    for (number, case) in list(&test["tests"].take()).iter().enumerate() {
        let rules = json!({"groups": with_input(&groups, case)});
        test["rule_files"] = json!([write(format!("rules-{number}.yaml"), &rules)]);
        test["tests"] = json!([case]);
        command.arg(write(format!("case-{number}.yaml"), &test));
    }
    succeed(&mut command);
}

#[test]
fn each_alert_fires_with_its_text_and_is_quiet_in_a_basic_case() {
    let mut cases = Vec::new();
    for file in with_extension("tests/rules", "yaml") {
        let test = yaml(&file);
        let all = list(&test["tests"]).iter();
        cases.extend(all.filter(|case| is_basic(&file, case)).cloned());
    }
    let checks = |key: &'static str| cases.iter().flat_map(move |case| list(&case[key]));
    for alert in alerts() {
        let name = text(&alert["alert"]);
        let of_alert = checks("alert_rule_test").filter(|of| of["alertname"] == name);
        let mut expected = of_alert.flat_map(|of| list(&of["exp_alerts"]));
        let fires = expected.any(|of| {
            let is_same = |label: &&str| of["exp_labels"][label] == alert["labels"][label];
            ["scope", "severity"].iter().all(is_same)
                && !of.to_string().contains("error expanding template")
        });
        assert!(fires, "{name} with {} fires in no case", alert["labels"]);
        let is_quiet = checks("promql_expr_test")
            .any(|of| covers(text(&of["expr"]), name) && list(&of["exp_samples"]).is_empty());
        assert!(is_quiet, "{name} is quiet in no case");
    }
}

/// Whether an expression on `ALERTS` selects this alert, by name or by the beginning of it.
fn covers(expression: &str, name: &str) -> bool {
    expression.contains(&format!("alertname=\"{name}\""))
        || expression
            .split_once("alertname=~\"")
            .and_then(|(_, rest)| rest.split_once('"'))
            .is_some_and(|(patterns, _)| {
                patterns
                    .split('|')
                    .any(|pattern| match pattern.strip_suffix(".*") {
                        Some(beginning) => name.starts_with(beginning),
                        None => pattern == name,
                    })
            })
}

#[test]
fn each_alert_has_severity_scope_and_runbook() {
    let runbooks: BTreeSet<String> = with_extension("docs/runbooks", "md")
        .iter()
        .map(|path| path.file_stem().expect("a name").display().to_string())
        .filter(|name| name != "README")
        .collect();
    let index = read(&workspace("docs/runbooks/README.md"));
    let mut named = BTreeSet::new();
    for alert in alerts() {
        let name = text(&alert["alert"]).to_owned();
        let (labels, annotations) = (&alert["labels"], &alert["annotations"]);
        let severity = text(&labels["severity"]);
        assert!(
            ["critical", "warning", "info"].contains(&severity),
            "{name}: {severity}"
        );
        let scope = text(&labels["scope"]);
        assert!(
            ["pod", "workload", "node", "cluster"].contains(&scope),
            "{name}: {scope}"
        );
        assert!(
            text(&annotations["runbook_url"]).ends_with(&format!("/docs/runbooks/{name}.md")),
            "{name}: {annotations}"
        );
        let told = format!(
            "{}{}",
            text(&annotations["summary"]),
            text(&annotations["description"])
        );
        let subject: &[&str] = match scope {
            "pod" => &["$labels.namespace", "$labels.pod", "$labels.node"],
            "workload" => &["$labels.namespace", "$labels.subject"],
            "node" => &["$labels.node"],
            _ => &[],
        };
        for label in subject {
            let peer = *label == "$labels.node" && told.contains("$labels.peer");
            assert!(told.contains(label) || peer, "{name} does not tell {label}");
        }
        let row = format!("| [{name}]({name}.md) |");
        let row = index.lines().find(|line| line.starts_with(&row));
        let row = row.unwrap_or_else(|| panic!("{name} is not in docs/runbooks/README.md"));
        assert!(row.contains(severity), "{name} is {severity}: {row}");
        named.insert(name);
    }
    assert_eq!(named, runbooks, "alerts, and pages in docs/runbooks");
}

/// Of a metric's name.
fn is_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || c == ':'
}

#[test]
fn rules_and_dashboard_use_only_existing_metrics() {
    let documented = read(&workspace("docs/reference/metrics.md"));
    let all = rules();
    let recorded: BTreeSet<&str> = all.iter().filter_map(|of| of["record"].as_str()).collect();
    let dashboard = dashboard::read();
    let panels = [false, true].map(|closed| dashboard::panels(&dashboard, closed));
    let targets = panels.iter().flatten().flat_map(|of| list(&of["targets"]));
    let queries = all.iter().chain(targets);
    for word in queries.flat_map(|of| words(&of["expr"])) {
        if word.contains(":tracer_") {
            assert!(recorded.contains(word), "{word} is recorded by no rule");
        } else if word.starts_with("tracer_") {
            let family = ["_bucket", "_sum", "_count"].map(|end| word.trim_end_matches(end));
            let is_documented = |name: &&str| documented.contains(&format!("`{name}`"));
            assert!(family.iter().any(is_documented), "{word} is no metric");
        }
    }
}

/// Google's managed Prometheus refuses such queries.
#[test]
fn no_query_of_the_dashboard_matches_metric_names_by_pattern() {
    assert!(!dashboard::read().to_string().contains("__name__"));
}

/// A number of callers that pages in a small cluster is normal in a large one. The case is too long for a file.
#[test]
#[ignore = "slow: promtool evaluates the series of 1,000 nodes"]
fn dead_endpoint_callers_page_only_above_baseline_on_1000_nodes() {
    let series = |series: String, values: &str| json!({"series": series, "values": values});
    let mut input: Vec<Value> = (0..1000)
        .map(|n| series(format!("tracer_build_info{{node=\"n{n}\"}}"), "1x95"))
        .collect();
    let caller = |namespace: &str, n: u32, values: &str| {
        let labels = format!(
            "node=\"n{n}\",namespace=\"{namespace}\",pod=\"p\",destination=\"{namespace}-{}:80\"",
            n % 50
        );
        let metric = "tracer_pod_dead_endpoint_attempts_total";
        series(format!("{metric}{{{labels}}}"), values)
    };
    // 19 with old addresses at any time; later 25 more, which is not much, and then 70, with others.
    input.extend((0..19).map(|n| caller("shop", n, "0+10x95")));
    input.extend((0..25).map(|n| caller("bank", n, "_x62 3+10x12 _x20")));
    input.extend((0..70).map(|n| caller("mesh", n, "_x80 3+10x15")));
    let page = "ALERTS{alertname=\"TracerDeadEndpointTrafficWidespread\",alertstate=\"firing\"}";
    let count = |at: &str, of: &str, value: Option<u32>| {
        let samples: Vec<Value> = value
            .map(|value| json!({"labels": "{}", "value": value}))
            .into_iter()
            .collect();
        json!({"expr": format!("count({of})"), "eval_time": at, "exp_samples": samples})
    };
    let ever = format!("max_over_time({page}[2h])");
    let groups = [
        "tracer-nodes",
        "tracer-pods",
        "tracer-cluster",
        "tracer-dead-endpoints",
    ];
    let test = json!({
        "rule_files": rule_files(),
        "evaluation_interval": "1m",
        "group_eval_order": groups,
        "tests": [{
            "interval": "1m",
            "input_series": input,
            "promql_expr_test": [
                count("80m", &ever, None),
                count("87m", page, Some(1)),
                count("95m", page, Some(1)),
            ],
        }],
    });
    each_case_holds(test, |group| groups.contains(&text(&group["name"])));
}
