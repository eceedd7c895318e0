//! `--agent`: the address at which a command finds the agent's API.

use std::{fmt, path::PathBuf, str::FromStr};

use hyper::Uri;
use tracer_collector::settings::socket_path;

use super::values::DEFAULT_SOCKET;

/// Address of an agent's API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentAddr {
    /// A socket in the file system.
    Unix(PathBuf),
    /// TCP. As in a URL, an IPv6 address is in brackets.
    Http {
        /// Name or address.
        host: String,
        /// Port.
        port: u16,
    },
}

impl Default for AgentAddr {
    fn default() -> Self {
        Self::Unix(DEFAULT_SOCKET.into())
    }
}

impl fmt::Display for AgentAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix:{}", path.display()),
            Self::Http { host, port } => write!(f, "http://{host}:{port}"),
        }
    }
}

impl FromStr for AgentAddr {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        if let Some(path) = s.strip_prefix("unix:") {
            return socket_path(path).map(Self::Unix);
        }
        http_addr(s).ok_or_else(|| "expected unix:PATH or http://HOST:PORT".into())
    }
}

fn http_addr(s: &str) -> Option<AgentAddr> {
    let uri: Uri = s.parse().ok()?;
    let authority = uri.authority()?;
    let plain = uri.scheme_str() == Some("http")
        && uri.path() == "/"
        && uri.query().is_none()
        && !authority.as_str().contains('@');
    let host = authority.host();
    (plain && !host.is_empty()).then_some(AgentAddr::Http {
        host: host.into(),
        port: authority.port_u16()?,
    })
}
