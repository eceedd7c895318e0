//! Attaches a program by its descriptor alone, which aya cannot do. The attachment ends when the returned descriptor is
//! closed. The numbers are those of include/uapi/linux/bpf.h.

use std::{
    ffi::CString,
    io,
    os::fd::{AsRawFd as _, BorrowedFd, FromRawFd as _, OwnedFd, RawFd},
};

const BPF_RAW_TRACEPOINT_OPEN: u32 = 17;
const BPF_LINK_CREATE: u32 = 28;

/// Attaches to a raw tracepoint.
pub fn to_tracepoint(program: BorrowedFd<'_>, name: &str) -> io::Result<OwnedFd> {
    #[repr(C)]
    struct Open {
        name: u64,
        program: RawFd,
        _pad: u32,
    }
    let name = CString::new(name)?;
    let open = Open {
        name: name.as_ptr() as u64,
        program: program.as_raw_fd(),
        _pad: 0,
    };
    // SAFETY: these are the command's attributes, and the name lives until it returns.
    unsafe { create(BPF_RAW_TRACEPOINT_OPEN, &open) }
}

/// Attaches to the packets that reach or leave the sockets of a cgroup.
pub fn to_cgroup(
    program: BorrowedFd<'_>,
    cgroup: BorrowedFd<'_>,
    is_egress: bool,
) -> io::Result<OwnedFd> {
    // The third is `BPF_CGROUP_INET_INGRESS` (0) or `BPF_CGROUP_INET_EGRESS` (1).
    let attributes = [program.as_raw_fd(), cgroup.as_raw_fd(), is_egress.into(), 0];
    // SAFETY: these are the command's attributes.
    unsafe { create(BPF_LINK_CREATE, &attributes) }
}

/// # Safety
///
/// The command must only read these attributes, and return a new descriptor.
unsafe fn create<T>(command: u32, attributes: &T) -> io::Result<OwnedFd> {
    // SAFETY: the caller guarantees that the command only reads the attributes.
    match unsafe {
        libc::syscall(
            libc::SYS_bpf,
            command,
            &raw const *attributes,
            size_of::<T>(),
        )
    } {
        ..0 => Err(io::Error::last_os_error()),
        // SAFETY: the descriptor is new, so nothing else owns it.
        descriptor => Ok(unsafe { OwnedFd::from_raw_fd(descriptor as RawFd) }),
    }
}
