//! One virtual machine: without privileges, network or disk. It sees the host's files, read-only,
//! by 9P; what it writes stays in its memory. A guest cannot be suspended: its
//! 9P device does not work after it wakes up.

use std::{
    fs,
    io::{ErrorKind, Read as _},
    path::Path,
    process::{Child, ChildStdin, Command, Stdio},
    sync::mpsc::{Receiver, RecvTimeoutError, channel},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};

use super::{board::Board, kernel::Kernel, layer::Layers};
use crate::sh;

/// A guest that fills its memory is what we want to see fail, not the host.
const MEMORY: &str = "2500";

/// How QEMU runs the guest's instructions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Accel {
    /// By the processor.
    Kvm,
    /// By translation: some ten times slower.
    Tcg,
}

impl Accel {
    /// As QEMU wants it, with the processor of that name where it emulates one.
    fn arguments(self, emulated: &str) -> [&str; 4] {
        match self {
            Self::Kvm => ["-accel", "kvm", "-cpu", "host"],
            // Both processors in turn: with a thread for each, one may trip over code that the kernel patches on the
            // other, as it does for each hook that comes or goes ("Oops: int3").
            Self::Tcg => ["-accel", "tcg,thread=single", "-cpu", emulated],
        }
    }
}

/// A running machine; killed on drop.
#[derive(Debug)]
pub struct Machine {
    child: Child,
    output: Receiver<Vec<u8>>,
    complaints: Option<JoinHandle<String>>,
    started: Instant,
}

/// QEMU's command but for its serial lines and shared files; more may be put on the kernel's
/// command line.
pub fn qemu(
    layers: &Layers,
    accel: Accel,
    kernel: &Kernel,
    initrd: &Path,
    more: &str,
) -> Result<Command> {
    let board = Board::of(layers.arch)?;
    let mut qemu = layers.host.command(board.qemu.program)?;
    for folder in layers.host.firmware(Path::new(qemu.get_program())) {
        qemu.arg("-L").arg(folder);
    }
    let has_hosts_tsc = accel == Accel::Tcg
        && layers.arch == crate::arch::Arch::AMD64
        && cfg!(target_arch = "x86_64");
    let cpus = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let clock = tsc_parameter(&cpus)
        .filter(|_| has_hosts_tsc)
        .unwrap_or_default();
    qemu.args(["-machine", board.machine])
        .args(accel.arguments(board.processor))
        .args(["-smp", &layers.cpus.to_string(), "-m", MEMORY])
        .args(["-nodefaults", "-no-user-config", "-nic", "none"])
        .args(["-display", "none", "-monitor", "none"])
        // With `panic=-1` a panic ends the machine.
        .arg("-no-reboot")
        .arg("-kernel")
        .arg(&kernel.image)
        .arg("-initrd")
        .arg(initrd)
        .arg("-append")
        // An emulated machine, or one whose host is busy, is slow: what looks for processors that
        // stand still would find them. Clearing each allocation slows the verifier.
        .arg(format!(
            "{} panic=-1 nokaslr nowatchdog rcupdate.rcu_cpu_stall_suppress=1 \
             sysrq_always_enabled=1 loglevel=5 init_on_alloc=0 {clock} {more}",
            board.parameters
        ));
    Ok(qemu)
}

/// Tells the guest the frequency of the host's time stamp counter, which is half its BogoMIPS. A guest that waits for a CPU while
/// it measures that itself can get a clock that runs twenty times too fast.
fn tsc_parameter(cpuinfo: &str) -> Option<String> {
    let line = cpuinfo.lines().find(|line| line.starts_with("bogomips"))?;
    let bogomips: f64 = line.split_once(':')?.1.trim().parse().ok()?;
    Some(format!("tsc_early_khz={:.0}", bogomips * 500.0))
}

/// Its serial lines: the kernel's console into a file, and one for the tests to QEMU's stdout.
pub fn lines(qemu: &mut Command, layers: &Layers, console: &Path) -> Result<()> {
    qemu.arg("-serial")
        .arg(format!("file:{}", console.display()))
        .args(["-chardev", "stdio,id=tests,signal=off"])
        .args(Board::of(layers.arch)?.line);
    Ok(())
}

/// A folder that the guest sees under this name.
pub fn share(qemu: &mut Command, name: &str, folder: &Path) -> Result<()> {
    let path = folder
        .to_str()
        .filter(|path| !path.contains(','))
        .with_context(|| format!("{}: QEMU takes no such path", folder.display()))?;
    qemu.arg("-virtfs").arg(format!(
        "local,path={path},mount_tag={name},security_model=none,readonly=on,multidevs=remap"
    ));
    Ok(())
}

/// Starts it. Its output is QEMU's stdout, its input QEMU's stdin.
pub fn start(qemu: &mut Command) -> Result<Machine> {
    let mut child = qemu
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("failed to start `{}`", sh::shown(qemu)))?;
    let mut output = child.stdout.take().context("QEMU has no output")?;
    let mut complaints = child.stderr.take().context("QEMU has no stderr")?;
    let complaints = thread::spawn(move || {
        let mut text = Vec::new();
        // What could not be read is no more than a worse message.
        let _ = complaints.read_to_end(&mut text);
        String::from_utf8_lossy(&text).trim().to_owned()
    });
    let (sender, receiver) = channel();
    // Ends with the machine.
    thread::spawn(move || {
        let mut bytes = [0; 4096];
        while let Ok(read @ 1..) = output.read(&mut bytes) {
            if sender.send(bytes[..read].to_vec()).is_err() {
                break;
            }
        }
    });
    Ok(Machine {
        child,
        output: receiver,
        complaints: Some(complaints),
        started: Instant::now(),
    })
}

impl Machine {
    /// Its next output, as text with plain line ends.
    pub fn more(&mut self, limit: Duration) -> Result<Option<String>> {
        let bytes = self.bytes(limit)?;
        Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).replace('\r', "")))
    }

    /// Its next output; `None` once it has ended, an error if it is silent for too long.
    pub fn bytes(&mut self, limit: Duration) -> Result<Option<Vec<u8>>> {
        let start = self.age();
        while let Some(left) = limit.checked_sub(self.age().saturating_sub(start)) {
            match self.output.recv_timeout(left) {
                Ok(bytes) => return Ok(Some(bytes)),
                Err(RecvTimeoutError::Disconnected) => return Ok(None),
                Err(RecvTimeoutError::Timeout) => {}
            }
        }
        bail!("silent for {limit:?}")
    }

    /// After the end of its output: how QEMU itself failed, with its messages. If only the guest ends, QEMU has not failed.
    pub fn failure(&mut self) -> Result<Option<String>> {
        let status = self.child.wait().context("failed to wait for QEMU")?;
        if status.success() {
            return Ok(None);
        }
        let said = self.complaints.take().and_then(|thread| thread.join().ok());
        let said = said.unwrap_or_default();
        Ok(Some(format!("QEMU ended ({status}): {said}")))
    }

    /// Its input; `None` after the first call.
    pub fn input(&mut self) -> Option<ChildStdin> {
        self.child.stdin.take()
    }

    /// How long it has run, without the time that it waited for a CPU: on a busy host a machine is slow, not hung.
    pub fn age(&self) -> Duration {
        let waited = cpu_wait(self.child.id());
        self.started.elapsed().saturating_sub(waited)
    }
}

/// The longest time that a thread of this process has waited for a CPU; zero if the kernel does not report it.
fn cpu_wait(pid: u32) -> Duration {
    let threads = fs::read_dir(format!("/proc/{pid}/task"));
    let waits = threads.into_iter().flatten().filter_map(|thread| {
        run_delay(&fs::read_to_string(thread.ok()?.path().join("schedstat")).ok()?)
    });
    waits.max().unwrap_or_default()
}

/// The second field of `schedstat` (Documentation/scheduler/sched-stats.rst).
fn run_delay(schedstat: &str) -> Option<Duration> {
    let nanoseconds = schedstat.split_whitespace().nth(1)?.parse().ok()?;
    Some(Duration::from_nanos(nanoseconds))
}

/// The log of a machine's kernel. A machine that never began has no such file.
pub fn said(console: &Path) -> Result<String> {
    match fs::read(console) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).replace('\r', "")),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(error).with_context(|| format!("failed to read {}", console.display())),
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guest_gets_the_frequency_of_the_hosts_clock() {
        let parameter = tsc_parameter("cpu MHz\t: 800.0\nbogomips\t: 5192.28\n");
        assert_eq!(parameter.as_deref(), Some("tsc_early_khz=2596140"));
        assert_eq!(tsc_parameter("BogoMIPS\t: 50.00\n"), None);
    }

    #[test]
    fn qemu_failure_includes_its_stderr() {
        let limit = Duration::from_secs(10);
        let mut qemu = Command::new("sh");
        qemu.args(["-c", "echo 'no such machine' >&2; exit 1"]);
        let mut machine = start(&mut qemu).unwrap();
        assert_eq!(machine.more(limit).unwrap(), None);
        assert_eq!(
            machine.failure().unwrap().as_deref(),
            Some("QEMU ended (exit status: 1): no such machine")
        );
        let mut machine = start(Command::new("sh").args(["-c", "echo up"])).unwrap();
        assert_eq!(machine.more(limit).unwrap().as_deref(), Some("up\n"));
        assert_eq!(machine.more(limit).unwrap(), None);
        assert_eq!(machine.failure().unwrap(), None);
    }

    #[test]
    fn a_silent_machine_is_given_up() {
        let mut machine = start(Command::new("sleep").arg("60")).unwrap();
        let error = machine.more(Duration::from_millis(50)).unwrap_err();
        assert_eq!(error.to_string(), "silent for 50ms");
    }

    #[test]
    fn the_wait_for_a_cpu_is_read_from_schedstat() {
        let delay = run_delay("7000000 2000000000 31\n");
        assert_eq!(delay, Some(Duration::from_secs(2)));
        assert_eq!(run_delay(""), None);
    }

    #[test]
    fn missing_console_log_reads_as_empty() {
        assert_eq!(said(Path::new("/nowhere/console.log")).unwrap(), "");
    }
}
