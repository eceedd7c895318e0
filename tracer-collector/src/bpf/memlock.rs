//! `RLIMIT_MEMLOCK`: kernels before 5.11 count the memory of maps and programs against this limit; later ones count it
//! against the memory cgroup. aya raises the limit if the process is allowed to.

use anyhow::Error;
use rustix::{
    io::Errno,
    process::{Resource, getrlimit},
};

use super::{
    features::Features,
    obstacle::{self, Obstacle},
};

/// The limit's name in getrlimit(2).
pub const NAME: &str = "RLIMIT_MEMLOCK";

/// Adds advice about the limit to an error, if the limit is why the kernel refused.
pub fn explain(error: Error, features: &Features) -> Error {
    let limit = getrlimit(Resource::Memlock).current;
    match limit.filter(|_| features.charges_memlock() && is_refusal(&error)) {
        Some(limit) => obstacle::error(
            Obstacle::MemoryLimit,
            format!("{}: {error:#}", advice(limit)),
        ),
        None => error,
    }
}

fn is_refusal(error: &Error) -> bool {
    error.chain().any(|cause| {
        let cause = cause.downcast_ref::<std::io::Error>();
        cause.and_then(std::io::Error::raw_os_error) == Some(Errno::PERM.raw_os_error())
    })
}

/// `limit` in bytes.
fn advice(limit: u64) -> String {
    format!(
        "{NAME} is {} KiB, which this kernel (before 5.11) counts maps against, and the process may not raise it: \
         CAP_SYS_RESOURCE, or LimitMEMLOCK=infinity in the unit of the agent or of the container runtime",
        limit / 1024
    )
}
