//! Which pod a failure belongs to. Sources report which pods exist; the resolver joins this with what the kernel knows:
//! cgroup, network namespace and address.

mod cgroups;
pub mod cri;
mod exits;
pub mod file;
mod gone;
mod identity;
mod join;
pub mod kubernetes;
mod leases;
pub mod local;
mod named;
mod namespaces;
mod netns;
pub mod node_addresses;
mod record;
mod resolver;
mod source;

pub use self::{
    gone::GoneAddresses,
    identity::{Host, Identity, NetworkNamespace, When},
    join::SavedPod,
    leases::AddressLease,
    netns::{identify_process, on_new_thread, run_inside},
    record::{Annotated, Declarer, PodRecord},
    resolver::{AddressOwners, NewPod, Resolver},
    source::{Ask, PodSource, SourceStatus},
};
