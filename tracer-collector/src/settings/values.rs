//! Types of the settings' values. Each is checked while it is parsed, so that the error can name the flag or the line of
//! the file.

use std::{path::PathBuf, str::FromStr};

use clap::ValueEnum;
use serde::Deserialize;

/// `sun_path` of `struct sockaddr_un` holds 108 bytes, one of them NUL.
const MAX_SOCKET_PATH: usize = 107;

/// Parses the path after `unix:`.
pub fn socket_path(path: &str) -> Result<PathBuf, String> {
    if !path.starts_with('/') {
        return Err("the path of a socket must begin with /, as in unix:/run/tracer.sock".into());
    }
    if path.len() > MAX_SOCKET_PATH {
        let len = path.len();
        return Err(format!(
            "the path of a socket may have {MAX_SOCKET_PATH} bytes, this one has {len}"
        ));
    }
    Ok(path.into())
}

/// Changes to the drop reasons that count as failures: names as in the metrics, with true for reasons that count and
/// false for those that do not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DropReasons(pub Vec<(String, bool)>);

impl FromStr for DropReasons {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        let change = |name: &str| {
            let (name, is_failure) = match name.strip_prefix('-') {
                Some(name) => (name, false),
                None => (name, true),
            };
            let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
            if name.is_empty() || !name.chars().all(plain) {
                return Err(format!(
                    "expected names such as tcp_close or -no_socket, with commas between, not \
                     {name:?}"
                ));
            }
            Ok((name.to_owned(), is_failure))
        };
        s.split(',').map(change).collect::<Result<_, _>>().map(Self)
    }
}

/// Source of pod names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Pods {
    /// The best available source.
    #[default]
    Auto,
    /// The Kubernetes API server.
    Kubernetes,
    /// The container runtime.
    Cri,
    /// Named network namespaces and systemd units.
    Local,
    /// A TOML file.
    File(PathBuf),
    /// No source: pods have no names.
    None,
}

impl FromStr for Pods {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        match s {
            "auto" => Ok(Self::Auto),
            "kubernetes" => Ok(Self::Kubernetes),
            "cri" => Ok(Self::Cri),
            "local" => Ok(Self::Local),
            "none" => Ok(Self::None),
            _ => match s.strip_prefix("file:") {
                Some("") => Err("file: needs a path, as in file:/etc/tracer/pods.toml".into()),
                Some(path) => Ok(Self::File(path.into())),
                None => Err("expected auto, kubernetes, cri, local, file:PATH or none".into()),
            },
        }
    }
}

/// What the agent watches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Collect {
    /// Also TCP connections, their requests, and datagrams
    #[default]
    All,
    /// Only neighbour tables, DNS lookups and their dropped packets
    Basic,
}

/// Which pods have Prometheus series.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PodSeries {
    /// Every pod with traffic
    #[default]
    All,
    /// DNS servers, and a pod from its first failure until 10 minutes after its last
    Failing,
}

/// The container runtime's socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CriEndpoint(pub PathBuf);

impl FromStr for CriEndpoint {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        // The kubelet and crictl also accept the path with or without the scheme.
        let path = s.strip_prefix("unix:").unwrap_or(s);
        let path = path.strip_prefix("//").unwrap_or(path);
        if s.contains("://") && !s.starts_with("unix:") || !path.starts_with('/') {
            return Err(
                "expected unix:///PATH, such as unix:///run/containerd/containerd.sock".into(),
            );
        }
        socket_path(path).map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error<T: FromStr<Err = String> + std::fmt::Debug>(s: &str) -> String {
        s.parse::<T>().unwrap_err()
    }

    #[test]
    fn pod_source_values_are_parsed() {
        assert_eq!("file:/a b".parse(), Ok(Pods::File("/a b".into())));
        assert_eq!("auto".parse(), Ok(Pods::Auto));
        assert!(error::<Pods>("file:").contains("needs a path"));
        assert!(error::<Pods>("k8s").starts_with("expected auto"));
    }

    #[test]
    fn runtimes_are_reached_by_a_socket() {
        let expected = CriEndpoint("/run/crio/crio.sock".into());
        for good in [
            "unix:///run/crio/crio.sock",
            "unix:/run/crio/crio.sock",
            "/run/crio/crio.sock",
        ] {
            assert_eq!(good.parse(), Ok(expected.clone()));
        }
        for bad in [
            "",
            "unix:",
            "run/crio.sock",
            "tcp://127.0.0.1:1",
            "npipe:////./pipe/x",
        ] {
            assert!(
                error::<CriEndpoint>(bad).starts_with("expected unix:///PATH"),
                "{bad}"
            );
        }
        let long = format!("unix:///{}", "a".repeat(107));
        assert!(error::<CriEndpoint>(&long).ends_with("this one has 108"));
    }

    #[test]
    fn drop_reasons_are_names() {
        let DropReasons(changes) = "tcp_close,-no_socket".parse().unwrap();
        let expected = [("tcp_close", true), ("no_socket", false)];
        assert!(
            changes
                .iter()
                .map(|(name, on)| (name.as_str(), *on))
                .eq(expected)
        );
        for bad in ["", ",", "a,", "A", "a b", "--a", "-"] {
            assert!(error::<DropReasons>(bad).contains("-no_socket"), "{bad}");
        }
    }
}
