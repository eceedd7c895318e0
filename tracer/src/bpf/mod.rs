//! The eBPF programs: what the kernel offers them, their loader, their maps, and the state that outlives an agent.

pub mod address;
pub mod btf;
pub mod cgroup_names;
pub mod cgroup_programs;
pub mod direct_reads;
mod elf;
mod exchange;
pub mod features;
mod linkage;
pub mod load;
pub mod maps;
pub mod mechanisms;
pub mod memlock;
pub mod neighbour_entry;
pub mod netfilter_chain;
pub mod netns_cookie;
mod object_maps;
pub mod obstacle;
pub mod offsets;
pub mod reasons;
pub mod refusal;
mod run;
pub mod shared;
pub mod socket_programs;
pub mod state;
pub mod test_settings;
pub mod trace;
