//! Asks the kernel with bpf(2) whether it lets programs read its memory.

use std::{
    io,
    mem::size_of,
    os::fd::{FromRawFd as _, OwnedFd},
};

/// `struct bpf_insn` (include/uapi/linux/bpf.h).
#[repr(C)]
struct Instruction {
    code: u8,
    /// The destination, and from the fifth bit on the source.
    registers: u8,
    offset: i16,
    immediate: i32,
}

const fn instruction(code: u8, registers: u8, immediate: i32) -> Instruction {
    Instruction {
        code,
        registers,
        offset: 0,
        immediate,
    }
}

/// Reads eight bytes of the kernel's memory to the stack.
const READER: [Instruction; 7] = [
    instruction(0xbf, 0xa1, 0),  // r1 = r10
    instruction(0x07, 0x01, -8), // r1 += -8
    instruction(0xb7, 0x02, 8),  // r2 = 8
    instruction(0xb7, 0x03, 0),  // r3 = 0
    instruction(0x85, 0, 113),   // call bpf_probe_read_kernel
    instruction(0xb7, 0, 0),     // r0 = 0
    instruction(0x95, 0, 0),     // exit
];

/// The first part of `union bpf_attr` for `BPF_PROG_LOAD`.
#[repr(C)]
struct ProgLoad {
    prog_type: u32,
    insn_cnt: u32,
    insns: u64,
    license: u64,
    log: [u64; 2],
    kern_version: u32,
    prog_flags: u32,
}

/// True if the kernel loads a program that reads its memory, as tracer's programs do; false if it
/// loads none that does. Any other refusal is an error.
pub fn can_read_kernel() -> io::Result<bool> {
    const BPF_PROG_LOAD: libc::c_int = 5;
    const RAW_TRACEPOINT: u32 = 17;
    let attributes = ProgLoad {
        prog_type: RAW_TRACEPOINT,
        insn_cnt: READER.len() as u32,
        insns: READER.as_ptr() as u64,
        license: c"GPL".as_ptr() as u64,
        log: [0; 2],
        kern_version: 0,
        prog_flags: 0,
    };
    // SAFETY: the kernel only reads the attributes and what they point to, and only during the call.
    let program = unsafe {
        libc::syscall(
            libc::SYS_bpf,
            BPF_PROG_LOAD,
            &raw const attributes,
            size_of::<ProgLoad>(),
        )
    };
    if program >= 0 {
        // SAFETY: the kernel has just opened it for this call; nobody else closes it.
        drop(unsafe { OwnedFd::from_raw_fd(program as i32) });
        return Ok(true);
    }
    match io::Error::last_os_error() {
        // The program is valid, so this can only mean the helper or the program type.
        error if error.raw_os_error() == Some(libc::EINVAL) => Ok(false),
        error => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// A mistake in the program would look like a kernel under lockdown.
    #[test]
    fn only_lockdown_keeps_the_program_from_reading() {
        let can_read = can_read_kernel().unwrap_or_else(|why| {
            // As `tests::skip`: libtest captures `eprintln!`.
            let line = format!("\nSKIPPED only_lockdown_keeps_the_program_from_reading: {why}\n");
            io::Write::write_all(&mut io::stderr(), line.as_bytes()).unwrap();
            true
        });
        if !can_read {
            let lockdown = fs::read_to_string("/sys/kernel/security/lockdown").unwrap_or_default();
            assert!(lockdown.contains("[confidentiality]"), "{lockdown:?}");
        }
    }
}
