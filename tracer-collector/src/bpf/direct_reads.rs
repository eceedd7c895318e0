//! Lets the programs read kernel memory without a call of a helper, on Linux 6.2 and later.
//!
//! The kernel function `bpf_rdonly_cast` turns an address into a pointer that a program may read through. The verifier
//! replaces the call by a move, and the kernel catches faults. The library that loads the object does not link kernel
//! functions, so the object calls [`CAST_PLACEHOLDER`] instead (`read_fast` in `tracer-ebpf/src/util.rs`). On other kernels
//! the placeholder stays, in code that the verifier knows to be dead.

use anyhow::Result;
use tracer_common::programs::CAST_PLACEHOLDER;

use super::{btf::Btf, elf, test_settings::is_without};

const FUNCTION: &str = "bpf_rdonly_cast";
/// The type that addresses are cast to. It has 16 bytes and no pointers, so the verifier treats every read as a
/// plain number.
const BYTES: &str = "in6_addr";

/// `BPF_JMP | BPF_CALL`, and the source register `BPF_PSEUDO_KFUNC_CALL` (include/uapi/linux/bpf.h).
const CALL: u64 = 0x85;
const OF_KERNEL: u64 = 0x2000;

/// The ids in the kernel's BTF that a cast needs.
#[derive(Clone, Copy, Debug)]
pub struct Cast {
    function: u32,
    /// The value of the global `CAST_TYPE`.
    pub to_type: u32,
}

impl Cast {
    /// `None` if the kernel lacks the function.
    pub fn find(btf: &Btf) -> Option<Self> {
        if is_without(FUNCTION) {
            return None;
        }
        Some(Self {
            function: btf.function_id(FUNCTION)?,
            to_type: btf.structure_id(BYTES)?,
        })
    }

    /// The object with calls of the function instead of the placeholder.
    pub fn linked(self, object: &[u8]) -> Result<Vec<u8>> {
        let placeholder = with_number(CALL, CAST_PLACEHOLDER).to_le_bytes();
        elf::replaced(
            object,
            |found| *found == placeholder,
            self.call().to_le_bytes(),
        )
    }

    const fn call(self) -> u64 {
        with_number(CALL | OF_KERNEL, self.function)
    }
}

/// An instruction with this immediate operand.
const fn with_number(instruction: u64, number: u32) -> u64 {
    instruction | (number as u64) << 32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bpf::elf::OBJECT;

    #[test]
    fn every_placeholder_becomes_a_call_of_the_kernels_function() {
        let count = |object: &[u8], instruction: u64| {
            memchr::memmem::find_iter(object, &instruction.to_le_bytes()).count()
        };
        let cast = Cast {
            function: 70_001,
            to_type: 7,
        };
        let placeholder = with_number(CALL, CAST_PLACEHOLDER);
        let found = count(OBJECT, placeholder);
        assert!(found > 10, "{found}");
        let linked = cast.linked(OBJECT).unwrap();
        assert_eq!(count(&linked, placeholder), 0);
        assert_eq!(count(&linked, cast.call()), found);
    }
}
