//! Reads what `calls` needs beyond a verdict: the names of its peers, and what the nodes know about their addresses.

use std::time::Duration;

use anyhow::Result;
use tokio::time::timeout;
use tracer_diagnosis::{
    Answers,
    calls::{
        period,
        to::{Host, To},
    },
};
use tracer_model::{directory::Directory, flow::Side};

use super::{Inquiry, judge::judge, names::Names, routes};
use crate::{
    question::{Question, unique},
    subject::{Kind, Subject},
};

/// Most nodes that are asked to look.
const MOST_NODES: usize = 16;
/// For the object of `--to`.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Only these select rows at once. An object of another namespace is found only if the rows have their names.
const fn is_address(to: &To) -> bool {
    matches!(to.host, Host::Any | Host::Range(_))
}

impl Inquiry<'_> {
    /// Makes a view of past calls, and then again with the names of its addresses.
    pub async fn name_past_peers(
        &self,
        to: Option<&To>,
        view: impl Fn(Option<&To>, &Directory) -> Result<period::View>,
    ) -> Result<period::View> {
        let mut known = self.question.directory.clone();
        self.add_other_end(to, &mut known).await;
        let unnamed = view(to.filter(|to| is_address(to)), &known)?.unnamed;
        let mut names = Names::new(self.api, self.question);
        names.add(unnamed, &mut known).await;
        known.udp_services.extend(names.udp_services);
        view(to, &known)
    }

    async fn add_other_end(&self, to: Option<&To>, known: &mut Directory) {
        if let Some(to) = to
            && let Ok(Some(found)) = timeout(TIMEOUT, self.read_other_end(to)).await
        {
            known.hosts = unique(known.hosts.drain(..).chain(found.hosts));
            known.services.extend(found.services);
            known.udp_services.extend(found.udp_services);
        }
    }

    pub async fn describe_peers(&self, answers: &mut Answers, to: Option<&To>) -> Result<()> {
        self.add_other_end(to, &mut answers.directory).await;
        let selected = to.filter(|to| is_address(to)).cloned();
        let view = judge(answers, move |all| all.calls(selected.as_ref())).await??;
        let mut names = Names::new(self.api, self.question);
        // The address that is asked for may have no row.
        let asked = to.and_then(|to| match to.host {
            Host::Range(range) => range.host(),
            _ => None,
        });
        let unnamed = asked
            .map(|address| (Side::Client, address))
            .into_iter()
            .chain(view.unnamed());
        names.add(unnamed.collect(), &mut answers.directory).await;
        answers.directory.udp_services.extend(names.udp_services);
        let to = to.cloned();
        let looks = judge(answers, move |all| all.calls(to.as_ref()))
            .await??
            .looks();
        let looks = looks.into_iter().take(MOST_NODES).collect();
        routes::add_looks(self.api, &self.agents, &looks, answers).await;
        Ok(())
    }

    /// The addresses of the object that `--to` names, so that they are found among any number of peers.
    async fn read_other_end(&self, to: &To) -> Option<Directory> {
        let own = self
            .question
            .subject
            .namespace()
            .unwrap_or(self.api.namespace());
        let subject = match (to.service(), &to.host) {
            (Some((namespace, name)), _) => Subject::Service {
                namespace: namespace.unwrap_or(own).to_owned(),
                name: name.to_owned(),
            },
            (
                None,
                Host::Object {
                    kind,
                    namespace,
                    name,
                },
            ) => {
                let (namespace, name) =
                    (namespace.as_deref().unwrap_or(own).to_owned(), name.clone());
                match *kind {
                    "node" | "namespace" => return None,
                    "pod" => Subject::Pod {
                        namespace,
                        name,
                        node: None,
                    },
                    _ => Subject::Workload {
                        kind: Kind::named(kind)?,
                        namespace,
                        name,
                    },
                }
            }
            _ => return None,
        };
        Some(Question::about(subject, self.api).await.ok()?.directory)
    }
}
