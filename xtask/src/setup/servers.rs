//! The real servers and client libraries of the end-to-end tests (`tests/src/real.rs`). They are unpacked and not installed,
//! so that no service starts.

use anyhow::Result;

use super::root_folder;
use crate::apt;

const PACKAGES: &[&str] = &[
    "dash",
    "nginx",
    "haproxy",
    "redis-server",
    "postgresql",
    "mariadb-server-core",
    "mariadb-client-core",
    "python3-grpcio",
    "python3-psycopg2",
    "python3-redis",
];

/// PostgreSQL does not run as root.
const USERS: &[(&str, &str)] = &[
    (
        "etc/passwd",
        "root:x:0:0::/tmp:/bin/sh\nnobody:x:65534:65534::/tmp:/bin/sh\n",
    ),
    ("etc/group", "root:x:0:\nnogroup:x:65534:\n"),
];

/// Fetches them unless they are in the cache. Without apt, their tests are skipped.
pub fn ensure() -> Result<()> {
    if apt::exists() {
        root_folder::ensure("real-servers", PACKAGES, USERS)?;
    }
    Ok(())
}
