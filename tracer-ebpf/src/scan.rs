//! Loops over a large array in two levels: a global function ([`crate::util`]) handles one block of indexes, so the verifier
//! walks through only one block. Unlike `bpf_for_each_map_elem`, this works on all kernels and needs no function call for
//! each entry.

/// Indexes in a block.
const BLOCK: u32 = 32;

/// The first index of each block. `len` is a multiple of [`BLOCK`].
#[inline(always)]
pub fn blocks(len: u32) -> impl Iterator<Item = u32> {
    (0..len / BLOCK).map(|block| block * BLOCK)
}

/// The indexes of the block that begins at `first`.
#[inline(always)]
pub fn block(first: u32) -> impl Iterator<Item = u32> {
    // With `+`, LLVM may count from `first`, and the verifier would not see the loop end.
    (0..BLOCK).map(move |offset| first | offset)
}
