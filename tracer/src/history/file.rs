//! The file of `--history-file` or `--history-dir`, which keeps the history when the machine boots again.

use std::{
    ffi::OsString,
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, Read as _, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};

/// Largest file that is read, in bytes. The agent writes at most a quarter of that.
const SIZE: u64 = 16 << 20;
const NAME: &str = "history.gz";
/// The ends of the names of files beside it.
const NEW: &str = ".new";
const UNREADABLE: &str = ".unreadable";

/// The file in the folder of `--history-dir`. Creates the folder.
pub fn in_folder(folder: &Path) -> PathBuf {
    // Writing the file reports a failure.
    let _ = DirBuilder::new().recursive(true).mode(0o700).create(folder);
    folder.join(NAME)
}

/// The file with the past of the calls that belongs to a history file.
pub fn past(history: &Path) -> PathBuf {
    beside(history, ".past")
}

/// Deletes what tracer has written in the folder of `--history-dir`, and the folder if it is empty then.
pub fn delete(folder: &Path) -> Result<()> {
    let files = [past(&folder.join(NAME)), folder.join(NAME)];
    for path in files
        .iter()
        .flat_map(|file| ["", NEW, UNREADABLE].map(|end| beside(file, end)))
    {
        remove(&path).with_context(|| format!("cannot delete {}", path.display()))?;
    }
    let _ = fs::remove_dir(folder);
    Ok(())
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Reads the file; `None` if there is none.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>> {
    // Looks before it opens, because that alone may have an effect on a device, and a named pipe without a writer never opens.
    let metadata = match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        metadata => metadata?,
    };
    ensure!(metadata.is_file(), "it is no regular file");
    ensure!(metadata.len() <= SIZE, "it is too large");
    let mut bytes = Vec::new();
    File::open(path)?.take(SIZE).read_to_end(&mut bytes)?;
    Ok(Some(bytes))
}

/// Replaces the file, so that whoever reads finds the old one or the new one. Only root may read it, because it exposes the DNS
/// names that pods look up.
pub fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    let new = beside(path, NEW);
    remove(&new)?;
    let mut file = (OpenOptions::new().write(true).create_new(true).mode(0o600)).open(&new)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    // The name reaches the disk as well. Not all file systems can do that.
    let _ = path
        .parent()
        .map(File::open)
        .transpose()
        .map(|folder| folder.map(|folder| folder.sync_all()));
    Ok(())
}

/// Gives another name to a file that is no history. Returns the name. Devices and folders keep theirs: others use them.
pub fn keep_aside(path: &Path) -> Result<PathBuf> {
    ensure!(
        fs::metadata(path)?.is_file(),
        "only a regular file is replaced"
    );
    let aside = beside(path, UNREADABLE);
    fs::rename(path, &aside).context("it cannot be renamed")?;
    Ok(aside)
}

fn beside(path: &Path, end: &str) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(end);
    name.into()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use rustix::fs::{CWD, FileType, Mode, mknodat};

    use super::*;

    #[test]
    fn a_file_is_replaced_as_a_whole_and_private() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("history.gz");
        assert_eq!(read(&path).unwrap(), None);
        // A write that was cut off by a power failure.
        fs::write(folder.path().join("history.gz.new"), "half").unwrap();
        for text in ["one", "two"] {
            write(&path, text.as_bytes()).unwrap();
            assert_eq!(read(&path).unwrap().unwrap(), text.as_bytes());
        }
        assert_eq!(
            fs::metadata(&path).unwrap().permissions().mode() & 0o777,
            0o600
        );
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
        let aside = keep_aside(&path).unwrap();
        assert_eq!(fs::read(aside).unwrap(), b"two");
    }

    #[test]
    fn non_regular_file_is_refused_and_not_renamed() {
        let folder = tempfile::tempdir().unwrap();
        let inner = folder.path().join("folder");
        fs::create_dir(&inner).unwrap();
        let pipe = folder.path().join("pipe");
        mknodat(CWD, &pipe, FileType::Fifo, Mode::RWXU, 0).unwrap();
        for path in [inner, pipe] {
            assert!(read(&path).is_err());
            assert!(keep_aside(&path).is_err());
            assert!(path.exists());
        }
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2);
    }
}
