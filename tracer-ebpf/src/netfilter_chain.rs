//! Reads the name of an nftables chain at a hook of a pod's network namespace. User space runs this program, because netlink
//! shows a pod's rules only to a process inside it.

use core::ffi::c_void;

use aya_ebpf::programs::RawTracePointContext;

use crate::{layout::*, netns::net_of_file, util::read};

/// `NF_HOOK_OP_NF_TABLES`. Before Linux 5.14, that byte is padding.
const OF_NFTABLES: u8 = 1;

/// The arguments are a file descriptor of the namespace and its inode number; 0 for ARP or 1 for IPv6; the hook; the index
/// among the hook's functions; 0 for the table's name or 1 for the chain's; and an offset. Returns four bytes of that name,
/// or 0.
#[unsafe(no_mangle)]
#[unsafe(link_section = "raw_tp")]
pub fn netfilter_chain(ctx: *mut c_void) -> u32 {
    name(&RawTracePointContext::new(ctx)).unwrap_or_default()
}

#[inline(always)]
fn name(ctx: &RawTracePointContext) -> Option<u32> {
    let word = |place: usize| ctx.arg::<u64>(place) as u32;
    let hooks = if word(2) == 0 {
        OFF_NET_ARP_HOOKS.load()
    } else {
        OFF_NET_IPV6_HOOKS.load()
    };
    if hooks == ABSENT || OFF_NFT_CHAIN_NAME.load() == ABSENT {
        return None;
    }
    let entries = read::<u64>(net_of_file(word(0), word(1))?, hooks + 8 * word(3))?;
    let count = read::<u16>(entries, 0)? as u32;
    (word(4) < count).then_some(())?;
    // As `nf_hook_entries_get_hook_ops` (include/linux/netfilter.h): the array of operations follows the count and the pairs
    // of pointers.
    let operations = read::<u64>(entries, 8 + 16 * count + 8 * word(4))?;
    (read::<u8>(operations, OFF_NF_HOOK_OPS_FAMILY.load() + 1)? == OF_NFTABLES).then_some(())?;
    let chain = read::<u64>(operations, OFF_NF_HOOK_OPS_PRIVATE.load())?;
    let name = if word(5) == 0 {
        read::<u64>(
            read(chain, OFF_NFT_CHAIN_TABLE.load())?,
            OFF_NFT_TABLE_NAME.load(),
        )?
    } else {
        read(chain, OFF_NFT_CHAIN_NAME.load())?
    };
    read(name, word(6))
}
