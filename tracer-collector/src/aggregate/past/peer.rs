//! The key of a row within its workload.

use std::net::{Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};
use tracer_model::{flow::Side, past::Transport};

/// Most rows of a workload for each of these: its clients, its servers, and its names.
pub(super) const MOST_ROWS: usize = 256;

/// The other end of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Peer {
    /// An address.
    Socket {
        /// The end that the workload is.
        side: Side,
        /// What is counted.
        transport: Transport,
        /// The other end's address, with the server's port. `0.0.0.0:0` stands for all peers that got no row.
        at: SocketAddr,
        /// True if a proxy in the client's own pod has accepted the connections.
        via_proxy: bool,
    },
    /// A name that is looked up, as a keyed hash. 0 stands for all names that got no row.
    Name(u64),
}

impl Peer {
    /// An address that is called without a proxy.
    pub const fn server(transport: Transport, at: SocketAddr) -> Self {
        Self::Socket {
            side: Side::Client,
            transport,
            at,
            via_proxy: false,
        }
    }

    pub(super) const fn side(self) -> Option<Side> {
        match self {
            Self::Socket { side, .. } => Some(side),
            Self::Name(_) => None,
        }
    }

    /// The same without its address. Peers that are alike in this may take each other's place.
    pub(super) fn role(mut self) -> Self {
        match &mut self {
            Self::Socket { at, .. } => *at = (Ipv4Addr::UNSPECIFIED, at.port()).into(),
            Self::Name(hash) => *hash = 0,
        }
        self
    }

    /// The row that counts its calls if it gets none.
    pub(super) fn others(self) -> Self {
        let mut others = self.role();
        if let Self::Socket { at, .. } = &mut others {
            at.set_port(0);
        }
        others
    }
}
