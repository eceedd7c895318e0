//! The core of the agent: kernel → ring and maps → decode → attribute → aggregate → export. `tracer agent` runs it behind
//! its services; `tracer top` runs it in its own process if no agent answers.
//!
//! Two workers share the resolver, which knows the pods. The [`collector`] reads the counters and publishes reports. The
//! [`reader`] turns the ring's records into events. Some events then pass through the [`port_holders`] thread, and most
//! through the [`peer_names`] thread. Another thread collects facts that may explain failures ([`node_facts`]), and one
//! follows DNS [`names`] through their search lists. [`locks`] lists all locks and their order.

mod blocked;
mod clues;
mod collector;
mod connects;
mod conntrack_full;
mod conntrack_holders;
pub mod destinations;
pub mod each;
mod expected;
mod flows;
mod follow_ups;
mod last_owner;
mod lifecycle;
mod locks;
pub(crate) mod memory;
mod names;
pub mod node_facts;
mod pace;
mod peer_names;
mod peer_sums;
mod port_holders;
mod pressure;
mod probes;
pub mod reader;
mod reports;
mod rest;
mod round_trip;
mod service_state;
pub mod traces;
mod translated;

use std::{
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, atomic::AtomicU64},
    thread,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result, anyhow, bail};
use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::CancellationToken;
use tracer_common::Hook;
use tracer_model::{
    facts::Onset, hook::State, observation::LONGEST_ATTEMPT, recording::Recording,
    snapshot::Snapshot,
};

use self::{
    collector::{Collector, Parts},
    each::Each,
    expected::Declarations,
    flows::Flows,
    locks::lock,
    node_facts::{Looker, Questions, Watcher},
    peer_sums::PeerSums,
    probes::Probes,
    reader::Reader,
    reports::Reports,
    traces::Traces,
};
use crate::{
    aggregate::{Aggregate, past::Table, peers::Peers},
    bpf::{
        btf::{self, Btf},
        cgroup_names::Names,
        load::{self, HookStatus, Loaded, Parameters},
        offsets::Offsets,
        reasons::Reasons,
        shared::Node,
        state::StateDir,
        test_settings,
    },
    export::{
        assessment::Assessment,
        events::{Follower, Hub},
        exposition::{Exposition, Latest},
        findings::OpenFinding,
        metrics::{self, FailingPods},
        negotiate::Format,
        report::{AgentInfo, NodeReport},
        to_snapshot::{self, Detail},
    },
    host::capabilities,
    pods::{Ask, Host, Resolver, kubernetes::Directory},
    settings::{Collect, PodSeries, Settings},
    sys,
};

/// The agent is not ready if its figures are older than this.
const READ_AGE: Duration = Duration::from_secs(30);

/// The running engine. It serves the data that its workers publish, and has no figures of its own. [`Self::stop`] ends it.
pub struct Engine {
    agent: Arc<AgentInfo>,
    /// The port of `--listen`.
    port: u16,
    reports: Reports,
    flows: Arc<Mutex<Flows>>,
    peer_sums: Arc<Mutex<PeerSums>>,
    past: Arc<Mutex<Table>>,
    /// `None` if names must not be shown.
    looked_up: Option<Arc<Mutex<names::Log>>>,
    resolver: Arc<Mutex<Resolver>>,
    declarations: Mutex<Declarations>,
    exposition: Latest,
    /// `None` if all pods have series.
    failing_pods: Option<Mutex<FailingPods>>,
    hub: Arc<Hub>,
    findings: watch::Sender<Arc<Vec<OpenFinding>>>,
    assessment: Mutex<Arc<Assessment>>,
    onsets: Mutex<Vec<Onset>>,
    traces: Traces,
    looker: Looker,
    questions: Arc<Questions>,
    each: Each,
    directory: Option<Arc<Directory>>,
    stop: CancellationToken,
    /// Cancelled once a worker has ended: after `stop`, or because it panicked.
    worker_ended: CancellationToken,
    workers: Mutex<Option<Workers>>,
}

struct Workers {
    reader: JoinHandle<()>,
    collector: thread::JoinHandle<()>,
}

impl Engine {
    /// Loads and attaches the programs, and begins to count. If an earlier agent left a state directory, it continues there.
    /// Needs a tokio runtime.
    pub fn start(settings: &Settings, mut state: Option<StateDir>) -> Result<Arc<Self>> {
        capabilities::check()?;
        // First, so that a wrong setting is reported before the slow steps.
        let mut resolver = Resolver::new(settings)?;
        let functions = load::functions();
        test_settings::warn();
        let btf = Btf::open(btf::VMLINUX)?;
        let (offsets, mut reasons) = (Offsets::resolve(&btf), Reasons::resolve(&btf));
        let node = Node::find(settings.shared_kernel, &btf)?;
        drop(btf);
        if let Some(node) = node {
            tracing::info!("shared kernel: {node}");
            resolver.set_host(Host::Inode(node.netns));
        }
        reasons.apply(&settings.drop_reasons.0);
        let memory = state.as_mut().and_then(memory::recall);
        let (mut programs, mut maps) = Loaded::load(
            &parameters(settings, node),
            &offsets,
            &reasons,
            functions,
            true,
            state.as_mut(),
        )?;
        check_hooks(&programs)?;
        if programs.is_attached(Hook::Cgroups)
            && let Some(names) = maps.take_cgroups()
        {
            resolver.follow_cgroups(Names::of(names));
        }
        // Not earlier, because one of the programs identifies the pods' network namespaces.
        resolver.refresh(Ask::Regularly);
        let ring = maps.take_ring().context("the eBPF ring is taken already")?;
        let hints = maps
            .take_hints()
            .context("the eBPF arrays are taken already")?;
        let answers = maps
            .take_answers()
            .context("the eBPF ring of answers is taken already")?;
        let (watched_since, started) = (SystemTime::now(), Instant::now());
        let reasons = Arc::new(reasons);
        let resolver = Arc::new(Mutex::new(resolver));
        let probe = if settings.tracing {
            programs
                .load_traces(&offsets)
                .inspect_err(|why| tracing::info!("this agent cannot trace packets: {why:#}"))
        } else {
            Err(anyhow!("tracing is switched off"))
        };
        let flows = maps.take_flows().context("the flows are taken already")?;
        let past = Arc::<Mutex<Table>>::default();
        let flows = Arc::new(Mutex::new(Flows::new(
            flows,
            resolver.clone(),
            past.clone(),
            settings.window,
        )));
        let peer_sums = maps
            .take_peer_sums()
            .context("the sums are taken already")?;
        let peer_sums = PeerSums::new(peer_sums, resolver.clone(), past.clone(), settings.window);
        let peer_sums = Arc::new(Mutex::new(peer_sums));
        let each = maps
            .take_each()
            .context("the single calls are taken already")?;
        let hub = Arc::<Hub>::default();
        let undecodable = Arc::<AtomicU64>::default();
        let (facts, node_facts) = watch::channel(Arc::default());
        let (name_report, names) = watch::channel(names::first_report(memory.as_ref()));
        let (findings, shown) = watch::channel(Arc::default());
        let mut reader = Reader::new(settings, reasons.clone(), resolver.clone(), hub.clone());
        let peers = Peers::start(&settings.pods, &settings.node)?;
        let directory = peers.directory();
        let traces = Traces::start(
            probe,
            traces::Names {
                resolver: resolver.clone(),
                reasons: reasons.clone(),
                directory: directory.clone(),
            },
        );
        let declarations = Declarations::new(resolver.clone(), &settings.expected).into();
        reader.name_peers(hub.clone(), directory.clone(), node_facts.clone())?;
        let translations = maps.take_translations();
        reader.use_translations(translations.clone());
        let mut collector = Collector::new(Parts {
            agent: AgentInfo {
                node: settings.node.clone(),
                shared_kernel: node,
                reads_headers: settings.reads_headers && settings.collect == Collect::All,
                dns_ports: settings.dns_ports.clone(),
                window: settings.window,
                since: memory.as_ref().map_or(watched_since, |saved| saved.since),
                watched_since,
                started,
                hooks: programs.hooks.clone(),
                failure_reasons: reasons.names_of_failures(),
                reasons,
                state_resets: state.as_ref().map_or(0, StateDir::resets),
            },
            probes: Probes::new(programs, maps),
            resolver: resolver.clone(),
            peers,
            flows: flows.clone(),
            peer_sums: peer_sums.clone(),
            aggregate: Aggregate::new(settings.window, settings.max_pods),
            hub: hub.clone(),
            node_facts: node_facts.clone(),
            names,
            findings: shown,
            undecodable: undecodable.clone(),
            state,
        });
        if let Some(memory) = memory {
            collector.restore(memory, settings.window, settings.max_pods);
        }
        collector.collect();

        let parts = each::Parts {
            redact_names: settings.redact_names,
            translations: translations.clone(),
            reports: collector.reports(),
            facts: node_facts,
            hub: hub.clone(),
            resolver: resolver.clone(),
            directory: directory.clone(),
        };
        let each = Each::start(each, parts)?;
        let looked_up =
            (!settings.redact_names).then(|| Arc::new(names::Log::new(settings.window).into()));
        let follower = names::Parts {
            log: looked_up.clone(),
            answers,
            translations,
            clues: reader.clues(),
            reports: collector.reports(),
            hub: hub.clone(),
            resolver: resolver.clone(),
            directory: directory.clone(),
            past: past.clone(),
            report: name_report,
        };
        follower.start(settings)?;
        let hints = Arc::new(hints);
        let looker = Looker {
            hints: hints.clone(),
            node: settings.node.as_str().into(),
            hub: hub.clone(),
            resolver: resolver.clone(),
            directory: directory.clone(),
            window: settings.window,
        };
        let questions = Arc::new(Questions::new()?);
        let watcher = Watcher {
            questions: questions.clone(),
            reports: collector.reports(),
            hub: hub.clone(),
            resolver: resolver.clone(),
            directory: directory.clone(),
            hints,
            flows: flows.clone(),
            facts,
            has_only_namespaces: settings.pods == crate::settings::Pods::Local,
        };
        watcher.start()?;
        let (reports, requests) = Reports::new(collector.reports());
        let (stop, worker_ended) = (CancellationToken::new(), CancellationToken::new());
        let reading = reader::run(reader, ring, undecodable, stop.clone())?;
        let ended = worker_ended.clone().drop_guard();
        let collector = thread::Builder::new()
            .name("tracer-collect".to_owned())
            .spawn(move || {
                let _ended = ended;
                collector.run(&requests);
            })
            .context("cannot start a thread")?;
        let ended = worker_ended.clone().drop_guard();
        let reader = tokio::spawn(async move {
            let _ended = ended;
            reading.await;
        });
        // Reading the kernel's types used memory that the allocator would keep.
        sys::trim_memory();
        Ok(Arc::new(Self {
            agent: reports.latest().agent.clone(),
            port: settings.metrics_port,
            failing_pods: (settings.pod_series == PodSeries::Failing)
                .then(|| FailingPods::new(reports.latest()).into()),
            reports,
            flows,
            peer_sums,
            past,
            looked_up,
            resolver,
            declarations,
            exposition: Latest::default(),
            hub,
            findings,
            assessment: Mutex::default(),
            onsets: Mutex::default(),
            traces,
            looker,
            questions,
            each,
            directory,
            stop,
            worker_ended,
            workers: Mutex::new(Some(Workers { reader, collector })),
        }))
    }

    /// Ends the workers. The programs are detached, unless there is a state directory.
    pub async fn stop(self: Arc<Self>) {
        self.stop.cancel();
        let Some(workers) = lock(&self.workers).take() else {
            return;
        };
        if let Err(error) = workers.reader.await {
            tracing::error!("the ring's reader ended badly: {error}");
        }
        self.reports.stop();
        // If the collector panicked, the next agent continues with the last saved state, as after a kill.
        if workers.collector.join().is_err() {
            tracing::error!("the collector ended badly");
        }
    }

    /// The node's name.
    pub fn node(&self) -> &str {
        &self.agent.node
    }

    /// Returns once a worker has ended. Before [`Self::stop`], this is a failure, and the log has its reason.
    pub async fn broken(&self) {
        self.worker_ended.cancelled().await;
    }

    /// Cancelled when the engine stops.
    pub fn stopping(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Follows packets on request.
    pub const fn traces(&self) -> &Traces {
        &self.traces
    }

    /// Reads the node on request.
    pub const fn looker(&self) -> &Looker {
        &self.looker
    }

    /// Follows single calls on request.
    pub const fn each(&self) -> &Each {
        &self.each
    }

    /// A day of the calls of each workload. Counting waits while this is held.
    pub fn past(&self) -> MutexGuard<'_, Table> {
        lock(&self.past)
    }

    /// The state of each hook.
    pub fn hooks(&self) -> &[HookStatus] {
        &self.agent.hooks
    }

    /// Why the engine is not ready, if it is not: a pod source has not answered yet, or the kernel's counters could not be
    /// read for some time. Never waits for the collector.
    pub fn not_ready(&self) -> Option<String> {
        let report = self.reports.latest();
        let age = report.read_age();
        if age > READ_AGE {
            return Some(format!(
                "the kernel's counters could not be read for {} s; the log says why",
                age.as_secs()
            ));
        }
        let mut sources = report.sources.iter();
        let silent = sources.find(|source| source.age.is_none() && !source.idle)?;
        Some(format!("pod source {}: {}", silent.name, silent.reason))
    }

    /// What Prometheus scrapes. Blocks while the counters are read.
    pub fn metrics(&self, format: Format, scraper: Option<IpAddr>) -> Result<Arc<Exposition>> {
        let report = self.reports.fresh()?;
        // Locked until the text is made, so that this scraper gets the text of its own selection.
        let mut pods = self.failing_pods.as_ref().map(lock);
        let selection = pods.as_mut().map(|pods| pods.scrape(&report, scraper));
        // A concurrent scrape may have brought a later reading.
        let report = selection
            .as_ref()
            .map_or(report, |selected| selected.report.clone());
        let assessment = lock(&self.assessment).clone();
        let render = || metrics::render(&report, &assessment, selection.as_deref(), format);
        let exposition = self.exposition.of(report.at, format, render);
        // The text was built from pieces, whose memory the allocator would keep.
        sys::trim_memory();
        exposition
    }

    /// The latest report, however old it is. Never waits for the collector.
    pub fn report(&self) -> Arc<NodeReport> {
        self.reports.latest()
    }

    /// A report whose counters are at most about a second old. May block while they are read.
    pub fn recent_report(&self) -> Arc<NodeReport> {
        let latest = self.reports.latest();
        if latest.at.elapsed() < reports::COLLECT_INTERVAL {
            return latest;
        }
        self.reports.fresh().unwrap_or(latest)
    }

    /// When a failure last occurred that does not repeat a recent one.
    pub fn last_news(&self) -> Option<Instant> {
        self.hub.last_news()
    }

    /// What `top`, `why` and `doctor` read. Blocks while the counters are read.
    pub fn snapshot_now(&self) -> Result<Snapshot> {
        self.fresh_snapshot(Detail::All)
    }

    /// Adds the names that pods have looked up. Only an answer to a user may have them.
    pub fn add_names(&self, snapshot: &mut Snapshot) {
        let is_replaced = |owner: &Arc<_>| lock(&self.resolver).is_replaced(owner);
        snapshot.looked_up = self
            .looked_up
            .as_ref()
            .map(|log| lock(log).all(is_replaced))
            .into();
    }

    fn fresh_snapshot(&self, detail: Detail) -> Result<Snapshot> {
        let mut report = if self.questions.await_facts() {
            self.reports.ask()?
        } else {
            self.reports.fresh()?
        };
        if self.catch_up() {
            report = self.reports.fresh()?;
        }
        Ok(self.whole_snapshot(&report, detail))
    }

    /// The figures and the events that a verdict reads. Blocks while the counters are read.
    pub fn recording(&self) -> Result<Recording> {
        self.recording_with(Detail::ForVerdicts)
    }

    /// The same, with the neighbour entries of all pods.
    pub fn recording_for_top(&self) -> Result<Recording> {
        self.recording_with(Detail::ForTop)
    }

    fn recording_with(&self, detail: Detail) -> Result<Recording> {
        let mut recording = Recording::of(self.fresh_snapshot(detail)?);
        let since = Duration::from_secs_f64(recording.snapshot.window_seconds + LONGEST_ATTEMPT);
        self.hub
            .look_back(since, |event| recording.events.push(event.clone()));
        Ok(recording)
    }

    /// After a pause of the agent, blocks until the events from the pause have been read. True if it had to wait.
    pub fn catch_up(&self) -> bool {
        let time = self.report().pauses.time_to_catch_up();
        time.inspect(|time| thread::sleep(*time)).is_some()
    }

    /// The snapshot that the history judges.
    pub fn snapshot_of(&self, report: &NodeReport) -> Snapshot {
        self.whole_snapshot(report, Detail::ForVerdicts)
    }

    /// True if the table of calls has more than names. The programs of two hooks follow connections, and both must run.
    pub fn counts_calls(&self) -> bool {
        let runs = |hook: Hook| {
            matches!(
                self.agent.hooks[hook as usize].state,
                State::Attached | State::Degraded
            )
        };
        runs(Hook::Tcp) && runs(Hook::Dns)
    }

    fn whole_snapshot(&self, report: &NodeReport, detail: Detail) -> Snapshot {
        let mut snapshot = to_snapshot::snapshot(report, detail);
        snapshot.node_facts.onsets.clone_from(&lock(&self.onsets));
        snapshot.node_facts.traces = self.traces.recent();
        report.pauses.correct(&mut snapshot, &self.hub, self.port);
        if self.counts_calls() {
            let (flows, omitted) = lock(&self.flows).now();
            (snapshot.flows, snapshot.flows_omitted) = (flows.into(), omitted);
            snapshot.connects_by_server = lock(&self.flows).connects().into();
            lock(&self.peer_sums).fill(&mut snapshot);
        }
        if let Some(directory) = &self.directory {
            snapshot.node_facts.lifecycle =
                lifecycle::of(&snapshot, &self.resolver, directory, self.agent.window);
        }
        snapshot.node_facts.expected =
            lock(&self.declarations).now(&snapshot, self.directory.as_deref());
        snapshot
    }

    /// Sets the start times of faults that snapshots show.
    pub fn show_onsets(&self, onsets: Vec<Onset>) {
        *lock(&self.onsets) = onsets;
    }

    /// Sets the open findings that the metrics show. The caller is the code that judges the reports.
    pub fn show_findings(&self, findings: Vec<OpenFinding>) {
        self.findings.send_if_modified(|shown| {
            let is_new = **shown != findings;
            if is_new {
                *shown = findings.into();
            }
            is_new
        });
    }

    /// Sets which failures the metrics show as harmless.
    pub fn show_assessment(&self, assessment: Assessment) {
        *lock(&self.assessment) = assessment.into();
    }

    /// The label `peer` of an address: the name of its node if that is known, else the address.
    pub fn peer_name(&self, address: IpAddr) -> String {
        let node = self
            .directory
            .as_ref()
            .and_then(|directory| directory.node(address));
        node.unwrap_or_else(|| address.to_string())
    }

    /// A reader of the events of the last `since` that are still held, and of all new ones.
    pub fn follow(&self, since: Option<Duration>) -> Follower {
        self.hub.follow(since)
    }
}

/// Logs the hooks that do not run, or not fully. An error if no hook can count anything.
fn check_hooks(programs: &Loaded) -> Result<()> {
    let wanted = programs
        .hooks
        .iter()
        .filter(|hook| hook.state != State::Off);
    let impaired = || wanted.clone().filter(|hook| !hook.reason.is_empty());
    for status in impaired() {
        tracing::warn!(
            "hook {} is {}: {}",
            status.hook.name(),
            status.state.name(),
            status.reason
        );
    }
    if !programs.counts() {
        let why = impaired().map(|hook| format!("{}: {}", hook.hook.name(), hook.reason));
        bail!(
            "no hook can run on this node ({}); see `tracer doctor`",
            why.collect::<Vec<_>>().join("; ")
        );
    }
    Ok(())
}

/// The settings of the eBPF programs.
fn parameters(settings: &Settings, node: Option<Node>) -> Parameters {
    let follows_calls = settings.collect == Collect::All;
    Parameters {
        node,
        event_rate: settings.event_rate,
        dns_ports: settings.dns_ports.clone(),
        dns_timeout: settings.dns_timeout,
        dns_slow: settings.dns_slow,
        silent_ports: settings.silent_ports.clone(),
        silent_after: settings.silent_after,
        reads_headers: settings.reads_headers,
        follows_calls,
    }
}
