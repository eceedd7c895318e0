//! Chooses the nodes for a question, and asks them: first those of the subject, then along the chain of failures, and
//! those of its main servers.

mod changes;
mod corefile;
mod declared;
mod former;
pub mod judge;
pub mod leads;
mod names;
mod pace;
pub mod past;
mod patience;
mod peers;
mod policies;
mod reader;
pub mod readiness;
pub mod requests;
mod routes;
mod share;
pub mod states;
pub mod survey;
pub mod suspects;
mod trace;
mod udp_servers;

use std::{collections::HashMap, sync::Once, time::Duration};

use anyhow::Result;
use tokio::time::Instant;
use tracer_diagnosis::{Answer, Answers, Lead, evidence::pool::Pool};
use tracer_model::{nodes::NoAnswer, observation::Observation};

use self::{
    judge::judge,
    names::Names,
    requests::Observe,
    survey::{Collector, Limit, Survey},
};
use crate::{
    agents::{Agent, Agents},
    api::Api,
    args::Args,
    output::say,
    question::{Question, unique},
    subject::{Subject, is_name},
};

/// Above this, there may be no time to ask all nodes.
pub const MANY_NODES: usize = 200;
/// Most rounds that follow leads.
const MOST_ROUNDS: usize = 6;
/// Most nodes that leads add to a question. Twice as many leads are looked up in a round.
pub const FURTHER_NODES: usize = 32;
/// Most nodes that are asked only because the subject has working connections to their pods.
const SERVER_NODES: usize = 8;
/// Most bytes of all observations.
const MAX_BYTES: usize = 48 << 20;
pub const NODE_TIMEOUT: Duration = Duration::from_secs(15);
pub const TIME_LIMIT: Duration = Duration::from_mins(1);

/// A question on its way to the nodes.
pub struct Inquiry<'a> {
    pub api: &'a Api,
    pub args: &'a Args,
    pub agents: Agents<'a>,
    pub question: &'a Question,
    pub started: Instant,
}

/// The observations so far, and the leads that came with them.
struct Observed {
    answers: Answers,
    hints: Vec<Lead>,
    /// `None` keeps the events as they are.
    pool: Option<Pool>,
}

impl Collector<(Observation, Vec<Lead>)> for Observed {
    async fn take(
        &mut self,
        agent: &Agent,
        (observation, hints): (Observation, Vec<Lead>),
    ) -> Result<Result<(), NoAnswer>> {
        let (name, addresses) = (agent.node.clone(), agent.addresses.clone());
        let mut answer = Answer::new(name, addresses, observation);
        if let Some(pool) = &mut self.pool {
            answer.compact(pool);
        }
        self.answers.observations.push(answer);
        self.hints.extend(hints);
        Ok(Ok(()))
    }
}

impl Observed {
    fn new(answers: Answers) -> Self {
        Self {
            answers,
            hints: Vec::new(),
            pool: Some(Pool::default()),
        }
    }

    /// Answers arrive in any order, and the verdict must not depend on it.
    fn sort(&mut self, asked: &[String]) {
        let places: HashMap<&String, usize> = asked.iter().zip(0..).collect();
        self.answers
            .observations
            .sort_by_cached_key(|answer| places.get(&answer.name).copied());
    }
}

impl<'a> Inquiry<'a> {
    pub fn survey(&self) -> Survey<'a> {
        Survey::new(
            self.api,
            self.args.duration("--node-timeout").unwrap_or(NODE_TIMEOUT),
        )
    }

    /// The limits of `why`.
    pub fn limit(&self) -> Limit {
        self.part_of_limit(1.0)
    }

    fn part_of_limit(&self, part: f64) -> Limit {
        let time = self.args.duration("--time-limit").unwrap_or(TIME_LIMIT);
        Limit {
            time: Some(self.started + time.mul_f64(part)),
            bytes: (MAX_BYTES as f64 * part) as usize,
        }
    }

    /// The nodes of the subject, in the order in which they are asked. It also finds their agents.
    pub async fn first_nodes(&mut self) -> Result<Vec<String>> {
        let mut nodes = self.question.nodes();
        if self.question.subject.is_on_all_nodes() {
            self.agents.find_all().await?;
            self.agents.any_running()?;
            nodes = unique(nodes.into_iter().chain(self.agents.nodes()));
        } else {
            self.agents.find(&nodes).await?;
            if self.agents.running().next().is_none() {
                self.agents.find_all().await?;
                self.agents.any_running()?;
            }
        }
        Ok(self.sorted(nodes).await)
    }

    /// The nodes without a pod of a workload that may have its failures: those of its deleted pods, and those of the callers of
    /// its Services. A large cluster is searched for callers only if the question is about the Service.
    async fn other_nodes(&mut self) -> Result<Vec<String>> {
        // `--trace` repeats the question.
        static SAID: Once = Once::new();
        let Subject::Workload { namespace, .. } = &self.question.subject else {
            return Ok(Vec::new());
        };
        let scope = self.question.scope();
        if let Some(service) = scope.own_services().first() {
            self.agents.find_all().await?;
            if self.agents.nodes().len() <= MANY_NODES {
                return Ok(self.agents.nodes());
            }
            let name = service.rsplit('/').next().unwrap_or_default();
            SAID.call_once(|| {
                say(format!(
                    "with more than {MANY_NODES} nodes, calls that reach no pod may be missing. To ask all nodes, name \
                     the Service: svc/{name}"
                ));
            });
        }
        let mut nodes = former::nodes(self.api, namespace, &scope).await;
        self.agents.find(&nodes).await?;
        // A node may have been removed together with its pods.
        nodes.retain(|node| self.agents.on(node).is_some());
        Ok(nodes)
    }

    async fn sorted(&self, nodes: Vec<String>) -> Vec<String> {
        if nodes.len() <= MANY_NODES {
            return nodes;
        }
        let is_service = matches!(
            self.question.subject,
            Subject::Service { .. } | Subject::Ingress { .. }
        );
        let first = if is_service {
            self.question.nodes()
        } else {
            Vec::new()
        };
        suspects::first(self.api, &self.agents, self.args, first, &nodes).await
    }

    /// Collects the observations. If the only node is silent, up to `witnesses` others are asked whether they can reach it.
    pub async fn observe(&mut self, survey: &mut Survey<'_>, witnesses: usize) -> Result<Answers> {
        let question = self.question;
        let answers = Answers {
            subject: question.subject.to_string(),
            scope: question.scope(),
            were_asked_at_once: true,
            directory: question.directory.clone(),
            ..Answers::default()
        };
        let mut observed = Observed::new(answers);
        if self.args.is_on("--each") {
            observed.pool = None;
        }
        let mut request = Observe::new(question);
        let mut nodes = self.first_nodes().await?;
        nodes = unique(nodes.into_iter().chain(self.other_nodes().await?));
        if question.subject.is_on_one_node() {
            survey
                .ask(&self.agents, &nodes, &request, self.limit(), &mut observed)
                .await?;
            if survey
                .reason(&nodes[0])
                .is_some_and(|reason| !matches!(reason, NoAnswer::OlderAgent))
            {
                self.agents.find_all().await?;
                nodes = self.sorted(self.agents.nodes()).await;
                survey.want(&nodes);
                nodes.truncate(witnesses);
            }
        }
        request.share_among(nodes.len());
        // A large question keeps a third of its time and size for the leads. The remaining nodes get what is left.
        let part = if nodes.len() > MANY_NODES {
            2.0 / 3.0
        } else {
            1.0
        };
        survey
            .ask(
                &self.agents,
                &nodes,
                &request,
                self.part_of_limit(part),
                &mut observed,
            )
            .await?;
        // All pods of a workload may be on nodes that are down.
        if observed.answers.observations.is_empty()
            && !question.subject.is_on_one_node()
            && !survey.nodes().await.down().is_empty()
        {
            self.agents.find_all().await?;
            nodes = self.sorted(self.agents.nodes()).await;
            nodes.truncate(FURTHER_NODES);
        }
        self.follow_leads(survey, &request, &mut observed).await?;
        survey
            .ask(&self.agents, &nodes, &request, self.limit(), &mut observed)
            .await?;
        observed.answers.nodes = survey.nodes().await;
        observed.sort(&survey.split().0);
        let services = self.read_states(&mut observed.answers, &[]).await?;
        self.follow_routes(survey, &request, &mut observed, services)
            .await?;
        Ok(observed.answers)
    }

    /// Reads the objects on the failing paths, and these Services before the others. Returns the names of all Services.
    async fn read_states(&self, answers: &mut Answers, first: &[String]) -> Result<Vec<String>> {
        let mut involved = judge(answers, Answers::involved).await?;
        involved.services = unique(first.iter().cloned().chain(involved.services));
        let is_cluster = self.question.subject == Subject::Cluster;
        Box::pin(states::read(
            self.api,
            is_cluster,
            &involved,
            &mut answers.directory,
        ))
        .await;
        Ok(involved.services)
    }

    async fn follow_leads(
        &mut self,
        survey: &mut Survey<'_>,
        request: &Observe<'_>,
        observed: &mut Observed,
    ) -> Result<()> {
        let (mut followed, mut capacity) = (Vec::new(), FURTHER_NODES);
        let (mut names, mut for_servers) = (Names::new(self.api, self.question), SERVER_NODES);
        // The last round only notes which nodes are left out.
        for round in 0..=MOST_ROUNDS {
            let mut all = observed.hints.clone();
            if self.agents.has_all()
                && self
                    .agents
                    .nodes()
                    .iter()
                    .all(|node| survey.was_asked(node))
            {
                // No lookup can find another agent, but a node without one must be listed as unknown.
                all.retain(|lead| matches!(lead, Lead::Node(_)));
            } else {
                observed.sort(&survey.split().0);
                let leads = judge(&mut observed.answers, Answers::leads).await?;
                all.splice(..0, leads);
            }
            let mut new = Vec::new();
            for lead in all {
                let is_known = matches!(&lead, Lead::Node(node) if survey.was_asked(node));
                if new.len() < 2 * FURTHER_NODES && !is_known && !followed.contains(&lead) {
                    followed.push(lead.clone());
                    new.push(lead);
                }
            }
            let mut nodes = leads::nodes(self.api, &self.agents, &new).await;
            nodes.retain(|node| !survey.was_asked(node));
            survey.want(&nodes);
            nodes.truncate(if round < MOST_ROUNDS { capacity } else { 0 });
            capacity -= nodes.len();
            let answers = &mut observed.answers;
            if answers.scope.is_specific()
                && round < MOST_ROUNDS
                && self.limit().time > Some(Instant::now())
            {
                // A name may lead to a server on a node that has answered, and so to more addresses.
                while names.add(answers.unnamed(), &mut answers.directory).await {}
                let mut servers = unique(answers.nodes_of_servers());
                servers.retain(|node| {
                    is_name(node) && !survey.was_asked(node) && !nodes.contains(node)
                });
                servers.truncate(for_servers);
                for_servers -= servers.len();
                nodes.extend(servers);
            }
            if nodes.is_empty() {
                break;
            }
            if let Err(error) = self.agents.find(&nodes).await {
                say(format!(
                    "the other ends of the failures are left out: {error:#}"
                ));
                break;
            }
            survey
                .ask(&self.agents, &nodes, request, self.limit(), observed)
                .await?;
        }
        Ok(())
    }
}
