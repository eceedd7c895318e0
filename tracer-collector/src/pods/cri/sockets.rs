//! Where container runtimes listen.

use std::{
    fs,
    os::unix::fs::{FileTypeExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    time::SystemTime,
};

use crate::settings::CriEndpoint;

/// Where runtimes listen, the most common first: containerd; CRI-O; the containerd of k3s and RKE2, of MicroK8s and of
/// k0s; cri-dockerd on its own and in k3s.
const SOCKETS: [&str; 7] = [
    "/run/containerd/containerd.sock",
    "/run/crio/crio.sock",
    "/run/k3s/containerd/containerd.sock",
    "/var/snap/microk8s/common/run/containerd.sock",
    "/run/k0s/containerd.sock",
    "/run/cri-dockerd.sock",
    "/run/k3s/cri-dockerd/cri-dockerd.sock",
];
/// Where a debug pod (`kubectl debug node/NAME`) has the node's files.
const DEBUG_POD: &str = "/host";

/// True in a debug pod, if the node has a container runtime.
pub fn is_debug_pod() -> bool {
    let mut sockets = SOCKETS.iter();
    sockets.any(|path| file(Path::new(&format!("{DEBUG_POD}{path}"))).is_some())
}

/// Where the runtimes of the node may be.
#[derive(Clone, Debug)]
pub struct Endpoint {
    pub(super) sockets: Vec<PathBuf>,
    /// True if the user has selected this source. It is then a fault if no runtime answers.
    pub(super) wanted: bool,
}

impl Endpoint {
    /// For a user who has selected this source. It is then a fault if no runtime answers.
    pub fn wanted(given: Option<&CriEndpoint>) -> Self {
        Self {
            wanted: true,
            ..Self::if_there(given)
        }
    }

    /// For a node that may have no runtime, which is not a fault. But if the user names a socket, it must answer.
    pub fn if_there(given: Option<&CriEndpoint>) -> Self {
        if let Some(socket) = given {
            return Self {
                sockets: vec![socket.0.clone()],
                wanted: true,
            };
        }
        let in_debug_pod = SOCKETS.map(|path| PathBuf::from(format!("{DEBUG_POD}{path}")));
        Self {
            sockets: SOCKETS
                .map(PathBuf::from)
                .into_iter()
                .chain(in_debug_pod)
                .collect(),
            wanted: false,
        }
    }

    /// The message if there is no socket.
    pub(super) fn nothing_there(&self) -> String {
        let all = self
            .sockets
            .iter()
            .filter(|path| !path.starts_with(DEBUG_POD));
        let all: Vec<String> = all.map(|path| path.display().to_string()).collect();
        format!("no container runtime's socket at {}", all.join(", "))
    }
}

/// Identity of a socket's file. A runtime creates a new file each time it starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SocketFile {
    device: u64,
    inode: u64,
    made: Option<SystemTime>,
}

/// The socket at `path`. `None` if there is none, or if one of the paths in `before` leads to the same socket.
pub(super) fn find(path: &Path, before: &[PathBuf]) -> Option<SocketFile> {
    let file = file(path)?;
    let is_same = |other: &PathBuf| self::file(other) == Some(file);
    (!before.iter().any(is_same)).then_some(file)
}

fn file(path: &Path) -> Option<SocketFile> {
    let metadata = fs::metadata(path).ok()?;
    metadata.file_type().is_socket().then(|| SocketFile {
        device: metadata.dev(),
        inode: metadata.ino(),
        made: metadata.modified().ok(),
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::{fs::symlink, net::UnixListener};

    use super::*;

    #[test]
    fn symlinked_socket_is_found_once() {
        let folder = tempfile::tempdir().unwrap();
        let [first, second, other] = ["a", "b", "c"].map(|name| folder.path().join(name));
        let listener = UnixListener::bind(&first).unwrap();
        symlink(&first, &second).unwrap();
        let found = find(&first, &[]);
        assert!(found.is_some());
        assert_eq!(find(&second, &[]), found);
        assert_eq!(find(&second, std::slice::from_ref(&first)), None);
        assert_eq!(find(&other, &[]), None);
        fs::write(&other, "").unwrap();
        assert_eq!(find(&other, &[]), None, "no socket");
        drop(listener);
    }

    #[test]
    fn a_debug_pod_finds_the_nodes_sockets() {
        let all = Endpoint::if_there(None);
        for path in ["/run/crio/crio.sock", "/host/run/crio/crio.sock"] {
            assert!(all.sockets.contains(&path.into()), "{path}");
        }
        assert!(
            !all.nothing_there().contains("/host/"),
            "{}",
            all.nothing_there()
        );
    }
}
