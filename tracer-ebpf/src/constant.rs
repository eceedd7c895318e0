//! Values that user space sets before it loads the programs.
//!
//! Each is a read-only global that holds its default. Programs do not read the global: the loader writes the value into the
//! instructions (`tracer-collector/src/bpf/constants.rs`). The verifier would also know the value of a global, but it would
//! not remove the memory read.

use tracer_common::programs::CONSTANT_PLACEHOLDER;

/// See the module. `ID`: [`tracer_common::programs::constant_id`] of its name.
#[repr(transparent)]
pub struct Constant<T, const ID: u32>(pub T);

/// Declares constants.
macro_rules! constants {
    ($($(#[$doc:meta])* $name:ident: $type:ty = $default:expr;)*) => {$(
        $(#[$doc])*
        #[unsafe(no_mangle)]
        pub static $name: $crate::constant::Constant<
            $type,
            { tracer_common::programs::constant_id(stringify!($name)) },
        > = $crate::constant::Constant($default);
    )*};
}
pub(crate) use constants;

impl<T, const ID: u32> Constant<T, ID> {
    const PLACEHOLDER: u64 = (CONSTANT_PLACEHOLDER as u64) << 32 | ID as u64;

    /// The first eight bytes of the value, padded with zeros.
    #[inline(always)]
    fn word() -> u64 {
        let word: u64;
        // Not `pure`: LLVM would keep the value for its next use, and the programs have no stack space for that.
        // SAFETY: it only sets a register.
        #[cfg(target_arch = "bpf")]
        unsafe {
            core::arch::asm!(
                "{word} = {placeholder} ll",
                word = out(reg) word,
                placeholder = const Self::PLACEHOLDER,
                options(nomem, nostack),
            );
        }
        // Lints run for the host target, which has no such instruction.
        #[cfg(not(target_arch = "bpf"))]
        {
            word = core::hint::black_box(Self::PLACEHOLDER);
        }
        word
    }
}

impl<const ID: u32> Constant<u32, ID> {
    #[inline(always)]
    pub fn load(&self) -> u32 {
        let word = Self::word();
        // SAFETY: the loader has written a four-byte value. The hint saves the instructions that would clear the upper half.
        unsafe { core::hint::assert_unchecked(word <= u32::MAX as u64) };
        word as u32
    }
}

impl<const ID: u32> Constant<u64, ID> {
    #[inline(always)]
    pub fn load(&self) -> u64 {
        Self::word()
    }
}

impl<const N: usize, const ID: u32> Constant<[u16; N], ID> {
    /// True if the port is in the list, which ends at the first 0. The verifier removes the code for the unused entries.
    #[inline(always)]
    pub fn contains(&self, port: u16) -> bool {
        let mut i = 0;
        while i < N {
            let known = if i < 4 {
                (Self::word() >> (16 * i)) as u16
            } else {
                // SAFETY: within the array; volatile, because user space sets it.
                unsafe { (&raw const self.0[i]).read_volatile() }
            };
            if known == 0 {
                break;
            }
            if known == port {
                return true;
            }
            i += 1;
        }
        false
    }
}
