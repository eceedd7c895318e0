//! A node or the control plane: a container like those of kind, with its own namespaces, cgroups and process 1.

use std::{
    collections::BTreeMap,
    ffi::{CString, OsStr, OsString},
    fmt::Write as _,
    fs::{self, File},
    io::{self, BufRead as _, BufReader, Write as _},
    os::{
        fd::AsRawFd as _,
        unix::{ffi::OsStrExt as _, process::CommandExt as _},
    },
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::{Mutex, PoisonError},
    thread,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use xtask::{build, disk, sh};

use super::{
    cgroups::{self, Cgroup},
    footprint::Footprint,
    wait,
};

pub struct Machine {
    pub name: String,
    /// The ID of its process 1, as seen from outside.
    pub init: u32,
    /// The cluster's folder, which is the working directory of all commands.
    pub folder: PathBuf,
    cgroup: Cgroup,
    path: OsString,
    /// The command line of each daemon, by its name.
    daemons: Mutex<BTreeMap<String, Vec<String>>>,
}

impl Machine {
    /// Starts a machine that runs only process 1. `path` is the `PATH` of its commands.
    pub fn start(footprint: &Footprint, name: &str, path: &OsStr) -> Result<Self> {
        let cgroup = footprint.cgroup.child(name);
        cgroup.create()?;
        let mut unshare = Command::new("unshare");
        unshare
            .args(["--pid", "--net", "--mount", "--uts", "--ipc", "--cgroup"])
            .arg("--fork")
            .arg(build::cluster_tests())
            .args(["cluster-init", name])
            .current_dir(&footprint.folder)
            .stdin(footprint.lifeline.try_clone()?)
            .stdout(Stdio::piped());
        // The cgroups that `unshare` starts in become the root of the new cgroup namespace.
        start_in(&mut unshare, &cgroup.v1, cgroup.v2.clone());
        let mut child = unshare.spawn().context("failed to start unshare")?;
        let mut line = String::new();
        BufReader::new(child.stdout.take().context("no output")?).read_line(&mut line)?;
        thread::spawn(move || child.wait());
        let init = line.trim().parse();
        let init = init.map_err(|_| anyhow!("process 1 of {name} did not start"))?;
        // A cgroup2 that passes controllers on to its children cannot have processes.
        let scope = cgroup.v2.join("init.scope");
        disk::create_dir_all(&scope)?;
        for id in cgroups::processes(&cgroup.v2) {
            disk::write(scope.join("cgroup.procs"), id.to_string())?;
        }
        cgroup.delegate()?;
        Ok(Self {
            name: name.to_owned(),
            init,
            folder: footprint.folder.clone(),
            cgroup,
            path: path.to_owned(),
            daemons: Mutex::default(),
        })
    }

    /// A command on this machine. kubectl and helm act as the cluster's administrator.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        self.command_of("command", program)
    }

    /// A command in the cgroup that systemd would give to `UNIT.service`.
    pub fn command_of(&self, unit: &str, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--target={}", self.init))
            .args(["--pid", "--net", "--mount", "--uts", "--ipc", "--cgroup"])
            .arg("--wd")
            .arg(program)
            // The user's proxies, kubeconfig and settings of tracer must have no effect.
            .env_clear()
            .envs(sh::FRUGAL_GO)
            .env("PATH", &self.path)
            .env("HOME", &self.folder)
            .env("KUBECONFIG", self.folder.join("admin.kubeconfig"));
        start_in(&mut command, &self.cgroup.v1, self.unit(unit));
        command
    }

    /// Runs a shell script that ends at its first failing command, and returns its output.
    pub fn shell(&self, script: &str) -> Result<String> {
        sh::output(self.command("sh").args(["-ec", script]))
    }

    /// Runs a command with this input, such as `nft -f -`.
    pub fn feed(&self, words: &[&str], input: &str) -> Result<()> {
        let mut child = self
            .command(words[0])
            .args(&words[1..])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()?;
        let written = child
            .stdin
            .take()
            .map(|mut to| to.write_all(input.as_bytes()));
        let output = child.wait_with_output()?;
        ensure!(
            output.status.success(),
            "`{}` failed on {}: {}",
            words.join(" "),
            self.name,
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(written.context("no input")??)
    }

    /// The path of one of the machine's files, as seen from outside the machine.
    pub fn file(&self, path: &str) -> PathBuf {
        format!("/proc/{}/root{path}", self.init).into()
    }

    /// Runs a function in its network namespace. A socket stays in the namespace that it was made in.
    pub fn in_network<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let namespace = File::open(format!("/proc/{}/ns/net", self.init))?;
        let enter = || {
            // SAFETY: the descriptor is open, and only this new thread changes its namespace.
            if unsafe { libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNET) } != 0 {
                return Err(io::Error::last_os_error().into());
            }
            work()
        };
        thread::scope(|scope| scope.spawn(enter).join())
            .map_err(|_| anyhow!("a thread panicked"))?
    }

    /// Starts a daemon as a child of process 1. The words of `line` are separated by white space.
    pub fn start_daemon(&self, line: &str) -> Result<()> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let name = words.first().context("no program")?.clone();
        let mut daemons = self.daemons.lock().unwrap_or_else(PoisonError::into_inner);
        daemons.insert(name.clone(), words);
        drop(daemons);
        self.revive_daemon(&name)
    }

    /// Kills a daemon, as a crash would, and waits until it is gone.
    pub fn kill_daemon(&self, name: &str) -> Result<()> {
        let unit = self.unit(name);
        ensure!(unit.exists(), "{} has no daemon {name}", self.name);
        wait::until("the daemon is gone", || {
            cgroups::kill(&unit);
            ensure!(cgroups::processes(&unit).is_empty(), "{name} still runs");
            Ok(())
        })
    }

    /// Starts a daemon again after [`Self::kill_daemon`].
    pub fn revive_daemon(&self, name: &str) -> Result<()> {
        let daemons = self.daemons.lock().unwrap_or_else(PoisonError::into_inner);
        let words = daemons.get(name).context("no such daemon")?;
        let mut options = File::options();
        let log = options.create(true).append(true).open(self.log(name))?;
        sh::run(
            self.command_of(name, "setsid")
                .arg("--fork")
                .args(words)
                .stdin(Stdio::null())
                .stdout(log.try_clone()?)
                .stderr(log),
        )
    }

    /// The last lines of each daemon's log.
    pub fn logs(&self) -> String {
        let daemons = self.daemons.lock().unwrap_or_else(PoisonError::into_inner);
        let mut text = String::new();
        for name in daemons.keys() {
            let log = fs::read_to_string(self.log(name)).unwrap_or_default();
            let _ = writeln!(text, "--- {name} on {}", self.name);
            let lines: Vec<&str> = log.lines().collect();
            for line in &lines[lines.len().saturating_sub(3)..] {
                let _ = writeln!(text, "{line:.300}");
            }
        }
        text
    }

    fn log(&self, daemon: &str) -> PathBuf {
        self.folder.join(format!("{}-{daemon}.log", self.name))
    }

    fn unit(&self, name: &str) -> PathBuf {
        self.cgroup.v2.join(format!("system.slice/{name}.service"))
    }
}

/// Makes a command start in these cgroups, and in a process group that Ctrl-C does not reach.
fn start_in(command: &mut Command, v1: &[PathBuf], v2: PathBuf) {
    // If this fails, the command fails to start too.
    let _ = fs::create_dir_all(&v2);
    let file = |cgroup: &Path| CString::new(cgroup.join("cgroup.procs").as_os_str().as_bytes());
    let cgroups = std::iter::once(v2).chain(v1.iter().cloned());
    let files: Vec<CString> = cgroups.map(|of| file(&of).unwrap_or_default()).collect();
    let enter = move || {
        for file in &files {
            // SAFETY: the path is a C string, and the buffer has the one byte that is written.
            let written = unsafe {
                let procs = libc::open(file.as_ptr(), libc::O_WRONLY | libc::O_CLOEXEC);
                procs >= 0 && libc::write(procs, c"0".as_ptr().cast(), 1) == 1
            };
            if !written {
                return Err(io::Error::last_os_error());
            }
        }
        Ok(())
    };
    // SAFETY: the function only calls open() and write(), which are safe between fork and exec.
    unsafe { command.process_group(0).pre_exec(enter) };
}
