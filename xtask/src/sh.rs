//! Running other programs, and what every verb needs to know of its surroundings.

use std::{
    env, fs,
    io::Write as _,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitCode, ExitStatus, Stdio},
    sync::mpsc,
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};

/// Makes the tests' Go programs use less CPU time: they collect garbage less often, and no second thread looks for work.
pub const FRUGAL_GO: [(&str, &str); 2] = [("GOGC", "400"), ("GOMAXPROCS", "1")];

/// Says on stderr what is being done; stdout is for data.
pub fn step(text: impl AsRef<str>) {
    eprintln!("xtask: {}", text.as_ref());
}

/// Prints the error, if there is one.
pub fn exit_code(done: Result<()>) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// The workspace's folder.
pub fn root() -> PathBuf {
    // At run time first: the checkout may have been moved since xtask was compiled.
    let here = env::var_os("CARGO_MANIFEST_DIR")
        .map_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")), PathBuf::from);
    // The packages under `tests/` call this too, and are one level deeper.
    here.ancestors()
        .find(|folder| folder.join("Cargo.lock").is_file())
        .or_else(|| here.parent())
        .map_or_else(|| here.clone(), Path::to_path_buf)
}

/// Everything is built under here, whatever the user's cargo settings are: paths in messages and
/// in the tests count on it.
pub fn target() -> PathBuf {
    root().join("target")
}

/// The cargo that runs this xtask, in the workspace's folder.
pub fn cargo() -> Command {
    like_cargo(&cargo_path())
}

/// The same for a program that runs cargo.
pub fn like_cargo(program: &Path) -> Command {
    let mut cargo = Command::new(program);
    cargo
        .current_dir(root())
        .env("CARGO_TARGET_DIR", target())
        // The build of the product must not see the switch that opens nightly features: build
        // scripts of common crates probe for them.
        .env_remove("RUSTC_BOOTSTRAP");
    // The cargo that started xtask sets these of xtask's own package; ring's build script looks at
    // them, and would make everything above it anew whenever cargo is called now here, now there.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&name);
        }
    }
    cargo
}

pub fn cargo_path() -> PathBuf {
    env::var_os("CARGO").map_or_else(|| PathBuf::from(env!("CARGO")), PathBuf::from)
}

/// Makes a command independent of the toolchain that rustup chose for this xtask.
pub fn without_rustup(command: &mut Command) -> &mut Command {
    command
        .env_remove("RUSTUP_TOOLCHAIN")
        // rustup and cargo put their own toolchain's libraries here.
        .env_remove("LD_LIBRARY_PATH")
}

/// Where cargo keeps what it downloads.
pub fn cargo_home() -> Result<PathBuf> {
    let home = env::var_os("CARGO_HOME").map(PathBuf::from);
    home.or_else(|| Some(PathBuf::from(env::var_os("HOME")?).join(".cargo")))
        .context("neither CARGO_HOME nor HOME is set")
}

/// The SHA-256 of some bytes, in hexadecimal.
pub fn sha256(bytes: &[u8]) -> Result<String> {
    let mut child = Command::new("sha256sum")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .context("failed to start sha256sum")?;
    // It writes nothing before it has read everything.
    if let Some(mut input) = child.stdin.take() {
        input.write_all(bytes)?;
    }
    let output = child.wait_with_output()?;
    let text = String::from_utf8(output.stdout)?;
    let sum = text.split_whitespace().next();
    Ok(sum.context("sha256sum gave no sum")?.to_owned())
}

pub fn is_root() -> Result<bool> {
    // The owner of a process's folder in /proc is its effective user.
    let me = fs::metadata("/proc/self").context("failed to read /proc/self; mount /proc")?;
    Ok(me.uid() == 0)
}

/// Where a program is, in `PATH` and the administrator's folders that a user's `PATH` may lack.
pub fn which(program: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path)
        .chain(["/usr/sbin", "/sbin"].map(PathBuf::from))
        .map(|folder| folder.join(program))
        .find(|candidate| candidate.is_file())
}

/// The command as one would type it.
pub fn shown(command: &Command) -> String {
    std::iter::once(command.get_program())
        .chain(command.get_args())
        .map(|word| word.to_string_lossy().into_owned())
        .collect::<Vec<_>>()
        .join(" ")
}

/// Runs a command with our own input and output.
pub fn run(command: &mut Command) -> Result<()> {
    let status = command
        .status()
        .with_context(|| format!("failed to start `{}`", shown(command)))?;
    checked(command, status)
}

/// Runs a command and returns what it wrote on stdout.
pub fn output(command: &mut Command) -> Result<String> {
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("failed to start `{}`", shown(command)))?;
    ensure!(
        output.status.success(),
        "`{}` failed ({}): {}",
        shown(command),
        output.status,
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Runs a command and shows what it wrote only if it fails.
pub fn quietly(command: &mut Command) -> Result<()> {
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("failed to start `{}`", shown(command)))?;
    if !output.status.success() {
        for text in [&output.stdout, &output.stderr] {
            eprint!("{}", String::from_utf8_lossy(text));
        }
    }
    checked(command, output.status)
}

/// Runs a command and ends it when the time is up.
pub fn status_within(command: &mut Command, limit: Duration) -> Result<ExitStatus> {
    let mut child = command
        .stdin(Stdio::null())
        .spawn()
        .with_context(|| format!("failed to start `{}`", shown(command)))?;
    let (pid, (ended, status)) = (child.id(), mpsc::channel());
    thread::spawn(move || ended.send(child.wait()));
    if let Ok(status) = status.recv_timeout(limit) {
        return Ok(status?);
    }
    quietly(Command::new("sh").args(["-c", &format!("kill -KILL {pid}")]))?;
    status.recv()??;
    bail!("`{}` took more than {limit:?}", shown(command));
}

fn checked(command: &Command, status: ExitStatus) -> Result<()> {
    ensure!(status.success(), "`{}` failed ({status})", shown(command));
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_command_that_hangs_is_ended() {
        let start = Instant::now();
        let limit = Duration::from_millis(100);
        let error = status_within(Command::new("sleep").arg("60"), limit).unwrap_err();
        assert_eq!(error.to_string(), "`sleep 60` took more than 100ms");
        assert!(start.elapsed() < Duration::from_secs(10));
    }

    #[test]
    fn command_error_includes_exit_status_and_stderr() {
        let error = output(Command::new("sh").args(["-c", "echo no >&2; exit 3"])).unwrap_err();
        assert!(error.to_string().contains("exit status: 3): no"), "{error}");
    }
}
