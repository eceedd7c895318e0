//! The state directory (`--state-dir`): a directory on a bpf file system that one agent holds. Its content
//! outlives that agent.
//!
//! ```text
//! DIR/schema-N/maps/NAME            the maps: what was counted, and what is under way
//! DIR/schema-N/replaced/NAME-N      maps of another shape, until their counters are in the new ones ([`carry`])
//! DIR/schema-N/links/BUILD/NAME     the attachments: counting goes on when an agent ends
//! DIR/schema-N/programs/BUILD/NAME  the programs: the next agent of the same build takes them over
//! DIR/schema-N/memory               the owners of the counters (`engine/memory.rs`), see [`blob`]
//! DIR/schema-N/observations         the evidence of the latest faults (`history/observations.rs`), likewise
//! DIR/schema-N/past                 a day of calls (`aggregate/past.rs`), if there is no history file; likewise
//! DIR/findings                      what was wrong, and when (`history/`), see [`blob`]
//! DIR/findings_seen                 when an agent last looked, likewise
//! DIR/resets                        how often any of it was unusable
//! DIR/going-N                       what is being removed
//! ```
//!
//! `N` is [`SCHEMA`]. `BUILD` identifies the object, its settings and its maps: an agent of another build or with other
//! flags takes the maps over and replaces the programs. Everything stays until [`StateDir::detach_all`] or the next boot.
//! Without an agent, the programs count only until their [`lease`] ends.

mod add;
pub mod blob;
mod carry;
mod fit;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    fs::{self, File},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use aya::programs::links::PinnedLink;
use rustix::{
    fs::{FlockOperation, flock, major, minor, statfs},
    mount::{MountFlags, mount},
    process::geteuid,
};
use tracer_common::SCHEMA;

use super::lease;

/// Where the system has its bpf file system.
pub const BPFFS: &str = "/sys/fs/bpf";
/// `BPF_FS_MAGIC` (include/uapi/linux/magic.h).
const BPF_FS_MAGIC: u64 = 0xcafe_4a11;

/// The prefix of tracer's own folders. Other software may pin something beside them.
const SCHEMA_PREFIX: &str = "schema-";
/// Folders get such a name before they are removed, so that no agent continues with one that is half removed.
const GOING_PREFIX: &str = "going-";
/// The map that names the build whose programs count.
const SWITCH: &str = "ACTIVE";
/// The name under which the number of resets is stored.
const RESETS: &str = "resets";

/// Where the history of findings is. It does not depend on the maps, so it is not in their folder.
const FINDINGS: [&str; 2] = ["findings", "findings_seen"];

/// The state directory. It stays locked until this is dropped.
#[derive(Debug)]
pub struct StateDir {
    root: PathBuf,
    folder: PathBuf,
    /// How often there was state that could not be used.
    resets: u64,
    _lock: File,
}

/// Where one build pins its programs and their attachments.
#[derive(Clone, Debug)]
pub struct Pins {
    folder: PathBuf,
    build: String,
}

impl StateDir {
    /// Creates and locks the folder, and first mounts a bpf file system at `/sys/fs/bpf` if there is none. Returns `None` if
    /// it cannot mount one, or may not use the folder or its content; the agent then runs without a state directory.
    pub fn open(path: &Path) -> Result<Option<Self>> {
        if fs::read_to_string("/proc/self/attr/current").is_ok_and(|label| is_of_one_pod(&label)) {
            tracing::warn!(
                "counters will not survive a restart, because SELinux would keep the next pod from opening or removing \
                 them: set the chart's value seLinuxOptions.type=spc_t"
            );
            return Ok(None);
        }
        if path.starts_with(BPFFS)
            && !is_bpffs(Path::new(BPFFS))
            && let Err(error) = mount("bpf", BPFFS, "bpf", MountFlags::empty(), c"mode=0700")
        {
            tracing::warn!(
                "counters will not survive a restart: no state directory {}, because the agent cannot mount a bpf file system at {BPFFS}: {error}",
                path.display()
            );
            return Ok(None);
        }
        match Self::hold(path) {
            // A restart would be refused in the same way.
            Err(error) if is_forbidden(&error) => {
                tracing::warn!("{}", without_state(&error));
                Ok(None)
            }
            held => held.map(Some),
        }
    }

    fn hold(path: &Path) -> Result<Self> {
        let mut folders = fs::DirBuilder::new();
        // Nobody else may change what is counted, or hold the lock.
        folders.recursive(true).mode(0o700);
        folders.create(path).with_context(|| {
            format!(
                "cannot make the state directory {}: use one that can be written, or --state-dir none",
                path.display()
            )
        })?;
        if !is_bpffs(path) {
            bail!(
                "the state directory {} is not on a bpf file system: use one below {BPFFS}, or --state-dir none",
                path.display()
            );
        }
        if let Some(why) = unsafe_folder(&fs::metadata(path)?) {
            bail!("the state directory {} is {why}", path.display());
        }
        let lock = take(path)?;
        // Before any change, so that an agent with more rights finds the state as it was.
        check_access(path)?;
        let mut state = Self {
            root: path.to_owned(),
            folder: path.join(format!("{SCHEMA_PREFIX}{SCHEMA}")),
            resets: 0,
            _lock: lock,
        };
        state.remove_other_schemas(path)?;
        state.remove_if_idle()?;
        for folder in ["maps", "replaced", "links", "programs"] {
            let folder = state.folder.join(folder);
            fs::create_dir_all(&folder)
                .with_context(|| format!("cannot make the folder {}", folder.display()))?;
        }
        Ok(state)
    }

    /// Removes the state of versions that are older than the first supported layout, or newer than this one.
    fn remove_other_schemas(&mut self, path: &Path) -> Result<()> {
        sweep(path)?;
        let read = blob::read(&path.join(RESETS)).unwrap_or_default();
        let read = read.and_then(|bytes| Some(u64::from_ne_bytes(bytes.try_into().ok()?)));
        self.resets = read.unwrap_or_default();
        for entry in named(path, SCHEMA_PREFIX)? {
            if entry != self.folder {
                discard(&entry)?;
                self.note_reset();
                tracing::warn!(
                    "the counters restart at 0: this version cannot continue those in {}",
                    entry.display()
                );
            }
        }
        Ok(())
    }

    /// Removes the programs and their maps if their lease has ended. The findings and their evidence stay.
    fn remove_if_idle(&mut self) -> Result<()> {
        sweep(&self.folder)?;
        if lease::take_over(&self.maps().join(lease::MAP))? {
            return Ok(());
        }
        // The maps go last. While they are there, the next agent starts this again.
        for name in ["links", "programs", "replaced", "memory"] {
            remove(&self.folder.join(name))?;
        }
        discard(&self.maps())?;
        self.note_reset();
        tracing::warn!(
            "the counters restart at 0, because no agent ran for over {} minutes",
            lease::LENGTH.as_secs() / 60
        );
        Ok(())
    }

    /// Pins all maps that are expected, with the shape that is expected. Returns their ids, which identify
    /// this set of maps.
    pub fn fit_maps(&self, expected: &mut BTreeMap<String, aya_obj::Map>) -> Result<Vec<u32>> {
        let maps = self.maps();
        let is_new = entries(&maps)?.is_empty();
        let fitted = fit::fit(&maps, &self.replaced(), expected)?;
        if !is_new && !fitted.missing.is_empty() {
            tracing::info!(
                "the state directory had no map {}: empty ones are made",
                fitted.missing.join(", ")
            );
        }
        if fitted.has_new_switch {
            // Programs that check another switch would count beside the new ones.
            for kind in ["links", "programs"] {
                for build in entries(&self.folder.join(kind))? {
                    remove(&build)?;
                }
            }
        }
        Ok(fitted.ids)
    }

    /// Adds the counters of the maps that were replaced to those of the new ones. To be called when no other build
    /// counts any more.
    pub fn take_over_replaced(&mut self) -> Result<()> {
        let mut taken = BTreeSet::new();
        let mut lost = Vec::new();
        // Two passes: a program that was about to count in an old map has done so by the second pass.
        for is_last in [false, true] {
            for path in entries(&self.replaced())? {
                let file = path.file_name().unwrap_or_default().to_string_lossy();
                let name = file.rsplit_once('-').map_or(&*file, |(name, _)| name);
                match carry::carry(name, &path, &self.maps().join(name)) {
                    Ok(true) => _ = taken.insert(name.to_owned()),
                    // The second time may succeed.
                    Err(_) if !is_last => {}
                    // Without these counters, the agent would conclude that each pod's keys were removed, and would add
                    // their counts a second time when they come back.
                    Err(why) if fit::is_denied(&*why) => {
                        return Err(why).with_context(|| {
                            format!(
                                "cannot carry over the counters of {name}; the next start tries again"
                            )
                        });
                    }
                    Err(why) => lost.push(format!("{name}: {why:#}")),
                    Ok(false) => {}
                }
                if is_last {
                    remove(&path)?;
                }
            }
        }
        if !taken.is_empty() {
            let taken: Vec<String> = taken.into_iter().collect();
            tracing::info!(
                "counters carried over to maps of another size or layout: {}",
                taken.join(", ")
            );
        }
        if !lost.is_empty() {
            self.note_reset();
            tracing::warn!("counters restart at 0: {}", lost.join("; "));
        }
        Ok(())
    }

    /// How often there was state that could not be used, in this folder's life.
    pub fn resets(&self) -> u64 {
        self.resets
    }

    /// Counts a reset: some of the state could not be used.
    pub fn note_reset(&mut self) {
        self.resets += 1;
        if let Err(error) = blob::write(&self.root.join(RESETS), &self.resets.to_ne_bytes()) {
            tracing::error!("the next agent will not know of this reset: {error:#}");
        }
    }

    /// The maps' folder.
    pub fn maps(&self) -> PathBuf {
        self.folder.join("maps")
    }

    fn replaced(&self) -> PathBuf {
        self.folder.join("replaced")
    }

    /// Where the build with this fingerprint has its programs.
    pub fn pins(&self, fingerprint: u64) -> Result<Pins> {
        let pins = Pins {
            folder: self.folder.clone(),
            build: format!("{fingerprint:016x}"),
        };
        for kind in ["links", "programs"] {
            let folder = pins.folder.join(kind).join(&pins.build);
            fs::create_dir_all(&folder)
                .with_context(|| format!("cannot make the folder {}", folder.display()))?;
        }
        Ok(pins)
    }

    /// The state that the last agent saved, if any.
    pub fn memory(&self) -> Result<Option<Vec<u8>>> {
        blob::read(&self.folder.join("memory"))
    }

    /// Saves state for the next agent.
    pub fn remember(&self, memory: &[u8]) -> Result<()> {
        blob::write(&self.folder.join("memory"), memory)
    }

    /// Where the history of findings is: its file, that of the time at which an agent last looked, and that of the past of the calls.
    pub fn findings(&self) -> [PathBuf; 3] {
        let [findings, seen] = FINDINGS.map(|name| self.root.join(name));
        [findings, seen, self.folder.join("past")]
    }

    /// Where the evidence of the latest faults is. Every version removes this folder when it detaches.
    pub fn observations(&self) -> PathBuf {
        self.folder.join("observations")
    }

    /// Takes everything out of the kernel that any agent left there. `None`: there was nothing.
    pub fn detach_all(path: &Path) -> Result<Option<Contents>> {
        if !path.exists() {
            return Ok(None);
        }
        if !is_bpffs(path) {
            bail!(
                "{} is not on a bpf file system: no agent has its state there",
                path.display()
            );
        }
        let _lock = take(path)?;
        let contents = Contents::of(path)?;
        for entry in named(path, SCHEMA_PREFIX)? {
            discard(&entry)?;
        }
        sweep(path)?;
        for name in [RESETS].into_iter().chain(FINDINGS) {
            remove(&path.join(name))?;
            remove(&path.join(format!("{name}_new")))?;
        }
        if entries(path)?.is_empty() {
            fs::remove_dir(path).with_context(|| format!("cannot remove {}", path.display()))?;
        }
        Ok(Some(contents))
    }
}

/// Fails if this process may not open something that an agent has pinned in the state directory.
pub fn check_access(path: &Path) -> Result<()> {
    let mut paths = named(path, SCHEMA_PREFIX)?;
    paths.extend(FINDINGS.iter().chain(&[RESETS]).map(|name| path.join(name)));
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(entries(&path)?);
        } else if path.exists() {
            // This is only `BPF_OBJ_GET`, so it opens maps and programs too.
            match PinnedLink::from_pin(&path)
                .with_context(|| format!("cannot open {}", path.display()))
            {
                Err(error) if is_forbidden(&error) => return Err(error),
                _ => {}
            }
        }
    }
    Ok(())
}

/// True for the SELinux label of a confined container with categories of its own, as on Bottlerocket.
fn is_of_one_pod(label: &str) -> bool {
    let parts: Vec<&str> = label.split(':').collect();
    matches!(parts[..], [_, _, "container_t", "s0", categories] if categories.contains(','))
}

fn is_forbidden(error: &anyhow::Error) -> bool {
    let mut causes = error
        .chain()
        .filter_map(|of| of.downcast_ref::<io::Error>());
    causes.any(|cause| cause.kind() == io::ErrorKind::PermissionDenied)
}

/// What follows from a forbidden state directory, and what to set.
pub fn without_state(error: &anyhow::Error) -> String {
    format!(
        "{error:#}. An agent with these rights counts from 0 at each start, and leaves earlier agents' counters and programs \
         in the kernel. With SELinux, as on Bottlerocket, set the chart's value seLinuxOptions.type=spc_t. With AppArmor, \
         set appArmorProfile=Unconfined"
    )
}

/// Why a folder cannot be trusted; `None` if it can.
pub fn unsafe_folder(found: &fs::Metadata) -> Option<&'static str> {
    (found.uid() != geteuid().as_raw() || found.mode() & 0o022 != 0)
        .then_some("another user's, or others may write in it: remove it, or use another one")
}

/// What a state directory holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, schemars::JsonSchema)]
pub struct Contents {
    /// The version of the maps; `None` if there are none.
    pub schema: Option<u32>,
    /// The number of maps.
    pub maps: usize,
    /// The number of attachments. They count for ten minutes without an agent.
    pub links: usize,
}

impl Contents {
    /// Lists the content of a state directory, which this process need not hold.
    pub fn of(path: &Path) -> Result<Self> {
        let mut contents = Self::default();
        for entry in named(path, SCHEMA_PREFIX)? {
            let name = entry.file_name().unwrap_or_default().to_string_lossy();
            contents.schema = name
                .strip_prefix(SCHEMA_PREFIX)
                .and_then(|n| n.parse().ok());
            contents.maps += entries(&entry.join("maps"))?.len();
            for build in entries(&entry.join("links"))? {
                contents.links += entries(&build)?.len();
            }
        }
        Ok(contents)
    }
}

impl Pins {
    /// Where a program is pinned.
    pub fn program(&self, name: &str) -> PathBuf {
        self.folder.join("programs").join(&self.build).join(name)
    }

    /// Where its attachment is.
    pub fn link(&self, name: &str) -> PathBuf {
        self.folder.join("links").join(&self.build).join(name)
    }

    /// Removes the programs and attachments of other builds. Call it once this build's programs are active.
    pub fn relieve_all(&self) -> Result<()> {
        for kind in ["links", "programs"] {
            for build in entries(&self.folder.join(kind))? {
                if build.file_name().is_none_or(|name| *name != *self.build) {
                    remove(&build)?;
                }
            }
        }
        Ok(())
    }

    /// Unpins a program and its attachment. It is no error if they are not pinned.
    pub fn unpin(&self, name: &str) -> io::Result<()> {
        for path in [self.link(name), self.program(name)] {
            match fs::remove_file(path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Locks the folder.
fn take(path: &Path) -> Result<File> {
    let folder = File::open(path)
        .with_context(|| format!("cannot open the state directory {}", path.display()))?;
    if flock(&folder, FlockOperation::NonBlockingLockExclusive).is_err() {
        let mut who = String::from("another agent");
        if let Some(pid) = holder(path) {
            let _ = write!(who, ", process {pid},");
        }
        bail!(
            "{who} holds the state directory {}: stop it, or give this one its own --state-dir and --api",
            path.display()
        );
    }
    Ok(folder)
}

/// The process that has locked a folder, if it is in this PID namespace.
pub fn holder(path: &Path) -> Option<u32> {
    let folder = fs::metadata(path).ok()?;
    let (major, minor) = (major(folder.dev()), minor(folder.dev()));
    find_holder(
        &fs::read_to_string("/proc/locks").ok()?,
        &format!("{major:02x}:{minor:02x}:{}", folder.ino()),
    )
}

/// Finds the holder in `/proc/locks`. A line looks like `1: FLOCK  ADVISORY  WRITE 4711 00:1f:12345 0 EOF`. The line of a
/// process that waits for the lock has `->` after the number (fs/locks.c, `lock_get_status`).
pub(crate) fn find_holder(locks: &str, file: &str) -> Option<u32> {
    locks.lines().find_map(|line| {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let [_, "FLOCK", _, _, pid, on, ..] = fields.as_slice() else {
            return None;
        };
        (*on == file).then(|| pid.parse().ok()).flatten()
    })
}

/// The entries of a folder; empty if the folder does not exist.
fn entries(folder: &Path) -> Result<Vec<PathBuf>> {
    let read = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        read => read.with_context(|| format!("cannot read the folder {}", folder.display()))?,
    };
    read.map(|entry| Ok(entry?.path()))
        .collect::<io::Result<_>>()
        .with_context(|| format!("cannot read the folder {}", folder.display()))
}

/// The entries of a folder whose names begin with `prefix`.
fn named(folder: &Path, prefix: &str) -> Result<Vec<PathBuf>> {
    let mut found = entries(folder)?;
    found.retain(|entry| {
        let name = entry.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with(prefix)
    });
    Ok(found)
}

/// Removes a folder of the state directory in one step, as seen by the next agent.
fn discard(folder: &Path) -> Result<()> {
    let going = (0..=u16::MAX)
        .map(|n| folder.with_file_name(format!("{GOING_PREFIX}{n}")))
        .find(|path| !path.exists())
        .unwrap_or_default();
    match fs::rename(folder, &going) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error).with_context(|| format!("cannot rename {}", folder.display())),
        Ok(()) => remove(&going),
    }
}

/// Finishes the removals that a killed agent had begun.
fn sweep(folder: &Path) -> Result<()> {
    named(folder, GOING_PREFIX)?
        .iter()
        .try_for_each(|entry| remove(entry))
}

fn remove(path: &Path) -> Result<()> {
    let removed = if path.is_dir() {
        fs::remove_dir_all(path)
    } else {
        fs::remove_file(path)
    };
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot remove {}", path.display()))
        }
        _ => Ok(()),
    }
}

/// True if this is on a bpf file system.
pub fn is_bpffs(path: &Path) -> bool {
    statfs(path).is_ok_and(|s| s.f_type as u64 == BPF_FS_MAGIC)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_confined_container_with_categories_pins_nothing() {
        assert!(is_of_one_pod("system_u:system_r:container_t:s0:c12,c345\0"));
        for label in [
            "system_u:system_r:spc_t:s0:c12,c345",
            "system_u:system_r:container_t:s0-s0:c0.c1023",
            "system_u:system_r:container_t:s0",
            "unconfined\n",
        ] {
            assert!(!is_of_one_pod(label), "{label}");
        }
    }

    #[test]
    fn lock_holder_is_found_and_waiters_are_ignored() {
        let locks = "1: POSIX  ADVISORY  WRITE 10 00:1f:7 0 EOF\n\
                     2: FLOCK  ADVISORY  WRITE 11 00:1f:8 0 EOF\n\
                     3: FLOCK  ADVISORY  WRITE 12 00:1f:7 0 EOF\n\
                     3: -> FLOCK  ADVISORY  WRITE 13 00:1f:7 0 EOF\n";
        assert_eq!(find_holder(locks, "00:1f:7"), Some(12));
        assert_eq!(find_holder(locks, "00:1f:9"), None);
    }
}
