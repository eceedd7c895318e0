//! `record --redact`: one set of pseudonyms for the recordings of all nodes, and for the lines between them.

use std::collections::BTreeSet;

use anyhow::Result;
use tracer_diagnosis::{Answer, words};
use tracer_model::{
    directory::Directory,
    event::question::REDACTED,
    nodes::{NoAnswer, Nodes},
    question::Scope,
    recording::{Raw, redact::Redactor},
};

use crate::{
    question::{Placed, Question},
    subject::Subject,
};

pub fn recording(redactor: &mut Redactor, text: &str) -> Result<String> {
    let mut raw = Raw::parse(text)?;
    redactor.recording(&mut raw)?;
    raw.to_file()
}

/// The subject as text, and the words of the question.
pub fn question(redactor: &mut Redactor, question: &Question) -> (String, Vec<String>) {
    let mut pair =
        |kind, namespace, name| (redactor.name("ns", namespace), redactor.name(kind, name));
    let subject = match &question.subject {
        Subject::Pod {
            namespace, name, ..
        } => {
            let (namespace, name) = pair("pod", namespace, name);
            Subject::Pod {
                namespace,
                name,
                node: None,
            }
        }
        Subject::Service { namespace, name } => {
            let (namespace, name) = pair("service", namespace, name);
            Subject::Service { namespace, name }
        }
        Subject::Ingress {
            namespace,
            name,
            services,
        } => {
            let (namespace, name) = pair("service", namespace, name);
            let services = services.iter().map(|of| redactor.name("service", of));
            Subject::Ingress {
                namespace,
                name,
                services: services.collect(),
            }
        }
        Subject::Workload {
            kind,
            namespace,
            name,
        } => {
            let (namespace, name) = pair("workload", namespace, name);
            Subject::Workload {
                kind,
                namespace,
                name,
            }
        }
        Subject::Selector {
            selector,
            namespace,
        } => Subject::Selector {
            selector: redactor.name("label", selector),
            namespace: namespace.as_ref().map(|name| redactor.name("ns", name)),
        },
        Subject::Node(name) => Subject::Node(redactor.node(name)),
        Subject::Namespace(name) => Subject::Namespace(redactor.name("ns", name)),
        Subject::Cluster => Subject::Cluster,
    };
    let pod = |placed: &Placed| Placed {
        node: None,
        pod: placed
            .pod
            .as_ref()
            .map(|pod| redactor.namespaced("pod", pod)),
    };
    let pods = question.pods.iter().map(pod).collect();
    let workloads = question.workloads.iter().filter_map(|of| {
        let (kind, name) = of.split_once('/')?;
        Some(format!("{kind}/{}", redactor.namespaced("workload", name)))
    });
    let redacted = Question {
        subject,
        pods,
        workloads: workloads.collect(),
        directory: Directory::default(),
    };
    (redacted.subject.to_string(), redacted.words())
}

/// The pods of the subject that these nodes have had, and that it recognises only by their names.
pub fn deleted_pods(scope: &Scope, answers: &[Answer]) -> Vec<String> {
    let mut all = BTreeSet::new();
    for snapshot in answers.iter().map(|of| &of.observation.snapshot) {
        all.extend(snapshot.pods.iter().map(words::name));
        all.extend(snapshot.flows.iter().map(|of| of.pod.clone()));
        all.extend(
            snapshot
                .addresses
                .former
                .iter()
                .map(|of| of.last_owner.clone()),
        );
    }
    all.retain(|pod| scope.is_specific() && scope.has_pod(pod));
    for pod in scope.pods() {
        all.remove(pod);
    }
    all.into_iter().collect()
}

pub fn nodes(redactor: &mut Redactor, nodes: &mut Nodes) {
    for unanswered in &mut nodes.unanswered {
        // An error can quote anything: addresses, names of pods and of users.
        if let NoAnswer::Unreachable(error) | NoAnswer::NoRoute(error) | NoAnswer::Failed(error) =
            &mut unanswered.reason
        {
            REDACTED.clone_into(error);
        }
    }
    let unanswered = nodes.unanswered.iter_mut().map(|of| &mut of.node);
    for node in unanswered
        .chain(&mut nodes.asked)
        .chain(&mut nodes.left_out)
    {
        *node = redactor.node(node);
    }
}
