//! Asks the nodes to which the subject sends datagrams. A sender may get no sign of a drop there, so no failure leads to them.

use anyhow::Result;
use tracer_diagnosis::{
    Answers, Lead,
    calls::{
        to::To,
        view::{Direction, Transport, View},
    },
};

use super::{
    Inquiry, Observed, SERVER_NODES, judge::judge, leads, requests::Observe, survey::Survey,
};
use crate::question::unique;

/// Most nodes and Services that are looked up.
const MOST_LEADS: usize = 4 * SERVER_NODES;

impl Inquiry<'_> {
    /// The peers must have their names: see [`Self::describe_peers`].
    pub async fn ask_udp_servers(
        &mut self,
        survey: &mut Survey<'_>,
        mut answers: Answers,
        to: Option<To>,
    ) -> Result<Answers> {
        let mut snapshots = (answers.observations.iter()).map(|of| &of.observation.snapshot);
        if snapshots.all(|of| of.datagrams.is_empty()) {
            return Ok(answers);
        }
        let view = judge(&mut answers, move |all| all.calls(to.as_ref())).await??;
        let mut nodes = leads::nodes(self.api, &self.agents, &servers(&view)).await;
        nodes.retain(|node| !survey.was_asked(node));
        // Those that are left out are reported as missing.
        survey.want(&nodes);
        nodes.truncate(SERVER_NODES);
        let mut observed = Observed::new(answers);
        if self.args.is_on("--each") {
            observed.pool = None;
        }
        if !nodes.is_empty() && self.agents.find(&nodes).await.is_ok() {
            let request = Observe::new(self.question);
            (survey.ask(&self.agents, &nodes, &request, self.limit(), &mut observed)).await?;
            observed.answers.nodes = survey.nodes().await;
            observed.sort(&survey.split().0);
        }
        Ok(observed.answers)
    }
}

/// Where the datagrams of the first rows go.
fn servers(view: &View) -> Vec<Lead> {
    let rows = view.rows.iter();
    let rows =
        rows.filter(|row| row.transport == Transport::Udp && row.direction == Direction::Out);
    let ends = rows.flat_map(|row| row.receivers.iter().chain(&row.called));
    let leads = ends.flat_map(|end| {
        let nodes = end.holders.iter().filter_map(|of| of.node.clone());
        (nodes.map(Lead::Node)).chain(end.service.clone().map(Lead::Service))
    });
    let mut leads = unique(leads);
    leads.truncate(MOST_LEADS);
    leads
}
