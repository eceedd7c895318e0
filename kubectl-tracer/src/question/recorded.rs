//! Finds the subject in a recording, without a cluster.

use std::collections::BTreeSet;

use anyhow::{Result, bail, ensure};
use tracer_diagnosis::{Answers, words};
use tracer_model::{
    directory::{Directory, Selection},
    owner::workload_by_name,
    question::is_named_like_pod_of,
    typo,
};

use super::{Placed, Question};
use crate::{
    args::Args,
    error::refuse,
    output::say,
    subject::{Subject, names},
};

/// Replaces the recording's question by that of the command line, if it has one.
pub fn ask(args: &Args, answers: &mut Answers) -> Result<()> {
    let Some(question) = find(args, answers)? else {
        return Ok(());
    };
    let own = &answers.subject;
    ensure!(
        !answers.is_for_one_question,
        "this recording has only the evidence about {own}; leave out the subject"
    );
    let warning = (!answers.scope.asks_all_nodes()).then(|| {
        format!("the recording was made for {own}, so it may lack nodes that matter here")
    });
    (answers.subject, answers.scope) = (
        question.subject.to_string(),
        question.scope().with(&answers.directory),
    );
    answers.check_recorded()?;
    if let Some(warning) = warning {
        say(warning);
    }

    // Both describe the subject for which it was made.
    answers.directory.needs_ready_pod = false;
    answers.directory.callers.clear();
    Ok(())
}

/// `None` for the recording's own question. A recording has no context, so all its namespaces are searched.
fn find(args: &Args, answers: &Answers) -> Result<Option<Question>> {
    let contents = Contents::of(answers);
    let mut namespaces = contents.namespaces();
    namespaces.insert("default");
    let mut tried = Vec::new();
    for named in names::meanings(args)? {
        let mut subjects = Vec::new();
        for namespace in &namespaces {
            match Subject::named(args, named, namespace)? {
                Some(subject) if subject.to_string() != answers.subject => subjects.push(subject),
                _ => return Ok(None),
            }
        }
        subjects.dedup();
        if matches!(
            subjects[0],
            Subject::Selector { .. } | Subject::Ingress { .. }
        ) {
            refuse!("a recording has no labels and no Ingresses. Name a workload or a Service");
        }
        let mut found: Vec<Question> = subjects
            .iter()
            .filter_map(|subject| contents.question(subject))
            .collect();
        match &found[..] {
            [] => tried.extend(subjects),
            [_] => return Ok(found.pop()),
            [one, other, ..] => refuse!(
                "the recording has {} and {}. Choose with -n",
                one.subject,
                other.subject
            ),
        }
    }
    let hint = typo::hint(tried.iter().find_map(|subject| contents.similar(subject)));
    bail!(
        "the recording of {} does not have this subject{hint}",
        answers.subject
    )
}

/// The names in a recording. Pods and Services are `NS/NAME`.
#[derive(Default)]
struct Contents {
    nodes: BTreeSet<String>,
    pods: BTreeSet<String>,
    services: BTreeSet<String>,
    /// Pairs of a Service and one of its pods.
    backends: BTreeSet<(String, String)>,
}

impl Contents {
    fn of(answers: &Answers) -> Self {
        let (mut all, directory) = (Self::default(), &answers.directory);
        all.nodes.extend(answers.nodes.asked.iter().cloned());
        all.pods.extend(answers.scope.pods().map(str::to_owned));
        all.pods
            .extend(directory.pods.iter().map(|state| state.pod.clone()));
        all.services.clone_from(answers.scope.services());
        all.services
            .extend(directory.services.iter().map(|port| port.service.clone()));
        for endpoints in &directory.endpoints {
            let service = &endpoints.service;
            all.services.insert(service.clone());
            all.backends.extend(
                endpoints
                    .pods
                    .iter()
                    .map(|pod| (service.clone(), pod.clone())),
            );
        }
        for answer in &answers.observations {
            let (snapshot, events) = (&answer.observation.snapshot, &answer.observation.events);
            all.pods.extend(snapshot.pods.iter().map(words::name));
            all.pods
                .extend(snapshot.flows.iter().map(|flow| flow.pod.clone()));
            for peer in events.iter().filter_map(|event| event.peer.as_ref()) {
                all.pods.extend(peer.pod.clone());
                all.services.extend(peer.service.clone());
                all.backends
                    .extend(peer.service.clone().zip(peer.pod.clone()));
            }
        }
        all
    }

    fn namespaces(&self) -> BTreeSet<&str> {
        let names = self.pods.iter().chain(&self.services);
        names
            .filter_map(|name| Some(name.split_once('/')?.0))
            .collect()
    }

    /// `None` if the recording does not have the subject.
    fn question(&self, subject: &Subject) -> Option<Question> {
        let pods: Vec<&String> = match subject {
            Subject::Cluster => Vec::new(),
            Subject::Node(name) if self.nodes.contains(name) => Vec::new(),
            Subject::Namespace(name) if self.namespaces().contains(name.as_str()) => Vec::new(),
            Subject::Pod {
                namespace, name, ..
            } => vec![self.pods.get(&format!("{namespace}/{name}"))?],
            Subject::Service { namespace, name } => {
                let asked = self.services.get(&format!("{namespace}/{name}"))?;
                let own = self.backends.iter().filter(|(service, _)| service == asked);
                own.map(|(_, pod)| pod).collect()
            }
            Subject::Workload {
                kind,
                namespace,
                name,
            } => {
                let workload = format!("{}/{namespace}/{name}", kind.name);
                let own: Vec<&String> = self
                    .pods
                    .iter()
                    .filter(|pod| is_named_like_pod_of(&workload, pod))
                    .collect();
                (!own.is_empty()).then_some(own)?
            }
            _ => return None,
        };
        let placed = |pod: &String| Placed {
            node: None,
            pod: Some(pod.clone()),
        };
        let selection = |(service, pod): &(String, String)| Selection {
            service: service.clone(),
            pod: pod.clone(),
        };
        Some(Question {
            subject: subject.clone(),
            pods: pods.into_iter().map(placed).collect(),
            workloads: Vec::new(),
            directory: Directory {
                selections: self.backends.iter().map(selection).collect(),
                ..Directory::default()
            },
        })
    }

    /// A similar name of the same type, else a similar namespace.
    fn similar(&self, subject: &Subject) -> Option<String> {
        let pods = self.pods.iter().map(String::as_str);
        let (typed, known): (&String, Vec<&str>) = match subject {
            Subject::Node(name) => return typo::closest(name, &self.nodes).cloned(),
            Subject::Namespace(name) => (name, Vec::new()),
            Subject::Pod { name, .. } => (name, pods.collect()),
            Subject::Workload { name, .. } => (name, pods.filter_map(workload_by_name).collect()),
            Subject::Service { name, .. } => {
                (name, self.services.iter().map(String::as_str).collect())
            }
            _ => return None,
        };
        let namespace = subject.namespace()?;
        let names = known
            .into_iter()
            .filter_map(|name| name.strip_prefix(namespace)?.strip_prefix('/'));
        typo::closest(typed, names).map(str::to_owned).or_else(|| {
            typo::closest(namespace, self.namespaces())
                .map(|meant| format!("the namespace {meant}"))
        })
    }
}
