//! Who watches the node meanwhile.

use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use aya::Ebpf;
use rustix::process::Signal;
use serde::Serialize;
use tests::bench::empty::Hooks;
use tests::bench::switch::Switch;
use tests::bench::{builds, loaded};
use tests::process::{Collected, Reaped, collect};
use tests::wait;
use tests::{Agent, Lab, eventually};

/// What `bpftrace` is given: the same two things as tracer counts, lookups and neighbours, by network
/// namespace; with tracepoints, which every kernel has.
const SCRIPT: &str = r"
tracepoint:net:net_dev_queue {
  $skb = (struct sk_buff *)args->skbaddr;
  if ($skb->protocol != 0x8 && $skb->protocol != 0xdd86) { return; }
  $udp = (struct udphdr *)($skb->head + $skb->transport_header);
  if ($udp->dest == 0x3500) { @queries[$skb->dev->nd_net.net->ns.inum] = count(); }
  if ($udp->source == 0x3500) { @answers[$skb->dev->nd_net.net->ns.inum] = count(); }
}
tracepoint:neigh:neigh_create { @creates[str(args->dev)] = count(); }
";

/// One of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Watcher {
    /// Shows the noise: its ratios should be 1.
    Nobody,
    Tracer,
    /// The agent's programs return as soon as they see that they are not to count. This leaves what the kernel takes to
    /// call them, and a look at each packet's ports.
    TracerHooks,
    Tcpdump,
    /// The same without text: it only copies the packets.
    TcpdumpWrite,
    Tshark,
    /// DNS-OARC's tool for capturing DNS traffic.
    Dnscap,
    Bpftrace,
    /// Of bcc: Debian's `libbpf-tools`. It needs no kprobes, as others of bcc do.
    Tcpstates,
    /// The agent that `TRACER_BASELINE` names.
    Baseline,
    /// Programs that return at once, on the agent's hooks.
    Empty,
    /// Copies all packets of the web server.
    TcpdumpHttp,
    /// Also of `libbpf-tools`. It sees only the changes of state of connections, and no packets.
    Tcplife,
}

/// How a program shows that it watches.
#[derive(Clone, Copy, Debug)]
enum Sign {
    /// It prints a line there.
    Stderr(&'static str),
    /// And there.
    Stdout(&'static str),
    /// It prints nothing until it has seen much; its programs are loaded.
    Programs,
    /// It prints nothing; its namespace has a packet socket.
    PacketSocket,
}

/// It is killed on drop.
pub enum Running {
    Nobody,
    Agent(Agent),
    Program(Reaped),
    Empty { _programs: Ebpf },
}

impl Watcher {
    /// Those of `cargo xtask bench beside`.
    pub const ALL: [Self; 9] = [
        Self::Nobody,
        Self::Tracer,
        Self::TracerHooks,
        Self::Tcpdump,
        Self::TcpdumpWrite,
        Self::Tshark,
        Self::Dnscap,
        Self::Bpftrace,
        Self::Tcpstates,
    ];

    /// For people: what is run.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Nobody => "nobody",
            Self::Tracer => "tracer agent",
            Self::TracerHooks => "tracer's hooks, counting nothing",
            Self::Tcpdump => "tcpdump -ni any udp port 53",
            Self::TcpdumpWrite => "tcpdump -ni any -w /dev/null udp port 53",
            Self::Tshark => "tshark -ni any -f 'udp port 53'",
            Self::Dnscap => "dnscap -Np -i any -w -",
            Self::Bpftrace => "bpftrace: queries, neighbours",
            Self::Tcpstates => "tcpstates (bcc): TCP, no DNS",
            Self::Baseline => "baseline agent",
            Self::Empty => "empty programs on tracer's hooks",
            Self::TcpdumpHttp => "tcpdump -ni any -w /dev/null tcp port 80",
            Self::Tcplife => "tcplife (bcc)",
        }
    }

    /// True for tracer, and for those that it takes many rounds to distinguish from it.
    pub const fn is_close(self) -> bool {
        matches!(
            self,
            Self::Nobody
                | Self::Tracer
                | Self::TracerHooks
                | Self::TcpdumpWrite
                | Self::TcpdumpHttp
        )
    }

    /// True if it can be run on this machine.
    pub fn is_here(self) -> bool {
        self.command().is_none_or(|(mut command, _)| {
            command
                .arg("--version")
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .status()
                .is_ok()
        })
    }

    /// Returns the reason if it cannot run here. A program must still run a second after its start.
    pub fn try_out(self, lab: &Lab) -> Result<()> {
        if self == Self::Baseline {
            ensure!(builds::all().len() > 1, "TRACER_BASELINE is not set");
        }
        let Some((mut command, _)) = self.command() else {
            return Ok(());
        };
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        let mut child = Reaped(lab.hub.run(|| command.spawn())?);
        std::thread::sleep(Duration::from_secs(1));
        if let Some(status) = child.0.try_wait()? {
            let log = std::io::read_to_string(child.0.stderr.take().context("stderr is piped")?)?;
            bail!("{status}: {}", log.trim().replace('\n', "; "));
        }
        Ok(())
    }

    /// What runs it.
    fn command(self) -> Option<(Command, Sign)> {
        let (program, arguments, sign): (_, &[&str], _) = match self {
            Self::Nobody | Self::Tracer | Self::TracerHooks | Self::Baseline | Self::Empty => {
                return None;
            }
            Self::Tcpdump => (
                "tcpdump",
                &["-ni", "any", "udp", "port", "53"],
                Sign::Stderr("listening"),
            ),
            Self::TcpdumpWrite => (
                "tcpdump",
                &["-ni", "any", "-w", "/dev/null", "udp", "port", "53"],
                Sign::Stderr("listening"),
            ),
            Self::TcpdumpHttp => (
                "tcpdump",
                &["-ni", "any", "-w", "/dev/null", "tcp", "port", "80"],
                Sign::Stderr("listening"),
            ),
            Self::Tcplife => ("tcplife", &[], Sign::Programs),
            Self::Tshark => (
                "tshark",
                &["-ni", "any", "-f", "udp port 53"],
                Sign::Stderr("Capturing"),
            ),
            Self::Dnscap => (
                "dnscap",
                &["-Np", "-i", "any", "-w", "-"],
                Sign::PacketSocket,
            ),
            Self::Bpftrace => ("bpftrace", &["-e", SCRIPT], Sign::Stdout("Attaching")),
            Self::Tcpstates => ("tcpstates", &[], Sign::Programs),
        };
        let mut command = Command::new(program);
        command.args(arguments);
        Some((command, sign))
    }

    /// Starts it where all lookups pass: in the hub's namespace, as on a node.
    pub fn start(self, lab: &Lab) -> Result<Running> {
        let Some((mut command, sign)) = self.command() else {
            return Ok(match self {
                Self::Tracer => Running::Agent(Agent::start(&[])),
                Self::TracerHooks => {
                    let others = loaded();
                    let agent = Agent::start(&[]);
                    Switch::since(&others)?.set(false)?;
                    Running::Agent(agent)
                }
                Self::Baseline => {
                    let all = builds::all();
                    let baseline = all.get(1).context("TRACER_BASELINE is not set")?;
                    Running::Agent(builds::start(baseline, &["--node", "lab"]))
                }
                Self::Empty => Running::Empty {
                    _programs: hooks()?.attach_empty()?,
                },
                _ => Running::Nobody,
            });
        };
        command.stdin(Stdio::null()).stderr(Stdio::piped());
        command.stdout(match sign {
            Sign::Stdout(_) => Stdio::piped(),
            _ => Stdio::null(),
        });
        let others = loaded();
        let child = lab.hub.run(|| command.spawn());
        let mut child = Reaped(child.with_context(|| format!("cannot run {}", self.name()))?);
        let said: Collected = match sign {
            Sign::Stdout(_) => collect(child.0.stdout.take().context("stdout is piped")?),
            _ => collect(child.0.stderr.take().context("stderr is piped")?),
        };
        eventually(Duration::from_secs(20), || {
            let said = said.text();
            let watches = match sign {
                Sign::Stderr(word) | Sign::Stdout(word) => said.contains(word),
                Sign::Programs => !loaded().is_subset(&others),
                Sign::PacketSocket => {
                    std::fs::read_to_string(format!("/proc/{}/net/packet", child.0.id()))
                        .is_ok_and(|table| table.lines().count() > 1)
                }
            };
            wait::ensure(watches, || format!("{}: {said}", self.name()))
        });
        // The last bit of its start is silent.
        std::thread::sleep(Duration::from_millis(if self.is_close() {
            50
        } else {
            500
        }));
        Ok(Running::Program(child))
    }
}

/// The hooks of the agent under test. The first call starts one to find them.
fn hooks() -> Result<&'static Hooks> {
    static HOOKS: OnceLock<Hooks> = OnceLock::new();
    if let Some(hooks) = HOOKS.get() {
        return Ok(hooks);
    }
    let others = loaded();
    let agent = Agent::start(&[]);
    let hooks = Hooks::since(&others)?;
    agent.stop_cleanly();
    Ok(HOOKS.get_or_init(|| hooks))
}

impl Running {
    /// Ends it; what was measured beside one that had ended before is worth nothing.
    pub fn stop(mut self) -> Result<()> {
        match &mut self {
            Self::Nobody | Self::Empty { .. } => Ok(()),
            Self::Agent(agent) => {
                let (status, _) = agent.stop(Signal::TERM);
                ensure!(
                    status.success(),
                    "it ended badly ({status}):\n{}",
                    agent.stderr()
                );
                Ok(())
            }
            Self::Program(child) => {
                let ended = child.0.try_wait()?;
                ensure!(
                    ended.is_none(),
                    "it had ended before it was stopped ({ended:?})"
                );
                child.signal(Signal::TERM);
                child.wait(Duration::from_secs(10));
                Ok(())
            }
        }
    }
}
