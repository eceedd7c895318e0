//! Memory mappings: of eBPF arrays, and of the binary itself.

use std::{
    borrow::Borrow,
    io,
    marker::PhantomData,
    ops::Range,
    os::fd::{AsFd as _, AsRawFd as _},
    ptr, slice,
};

use aya::{
    Pod,
    maps::{Array, IterableMap as _, MapData},
};
use rustix::param::page_size;

/// Reads a part of an eBPF array without a system call for each value. The part counts as resident memory until this is
/// dropped.
pub struct ArrayView<V> {
    mapping: *mut libc::c_void,
    /// The bytes of the array that are mapped.
    bytes: Range<usize>,
    values: PhantomData<V>,
}

impl<V: Pod> ArrayView<V> {
    /// Fails unless the array was created with `BPF_F_MMAPABLE`.
    pub fn new(array: &Array<impl Borrow<MapData>, V>, indexes: Range<u32>) -> io::Result<Self> {
        const { assert!(size_of::<V>().is_multiple_of(8), "the kernel pads values") };
        let [start, end] = [indexes.start, indexes.end].map(|at| at as usize * size_of::<V>());
        let bytes = start - start % page_size()..end;
        // SAFETY: the kernel chooses an unused address, and refuses pages beyond the array.
        let mapping = unsafe {
            libc::mmap(
                ptr::null_mut(),
                bytes.len(),
                libc::PROT_READ,
                libc::MAP_SHARED,
                array.map().fd().as_fd().as_raw_fd(),
                bytes.start as libc::off_t,
            )
        };
        if mapping == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        Ok(Self {
            mapping,
            bytes,
            values: PhantomData,
        })
    }

    /// As with a lookup, a program may change the value while it is copied. Panics outside the mapped part.
    pub fn get(&self, index: u32) -> V {
        let start = index as usize * size_of::<V>();
        assert!(self.bytes.start <= start && start + size_of::<V>() <= self.bytes.end);
        // SAFETY: the value is mapped and aligned, and every bit pattern is valid for a `Pod` type.
        unsafe {
            let value = self.mapping.byte_add(start - self.bytes.start);
            value.cast::<V>().read_volatile()
        }
    }
}

impl<V> Drop for ArrayView<V> {
    fn drop(&mut self) {
        // SAFETY: nothing refers to the mapping, because values are copied.
        unsafe { libc::munmap(self.mapping, self.bytes.len()) };
    }
}

/// Unmaps the pages of the binary's code and constants, and marks them as the first to be reclaimed. They stay in the page
/// cache, so those that are needed again return without a read from the disk.
pub fn release_binary() {
    // SAFETY: the kernel passes the address and the number of the program headers, which stay mapped.
    let headers = unsafe {
        let first = libc::getauxval(libc::AT_PHDR) as *const libc::Elf64_Phdr;
        slice::from_raw_parts(first, libc::getauxval(libc::AT_PHNUM) as usize)
    };
    let Some(own) = headers.iter().find(|header| header.p_type == libc::PT_PHDR) else {
        return;
    };
    let base = headers.as_ptr() as usize - own.p_vaddr as usize;
    let is_constant = |header: &&libc::Elf64_Phdr| {
        header.p_type == libc::PT_LOAD && header.p_flags & libc::PF_W == 0
    };
    for segment in headers.iter().filter(is_constant) {
        let start = base + segment.p_vaddr as usize;
        let end = start + segment.p_filesz as usize;
        let pages = start.next_multiple_of(page_size())..end - end % page_size();
        for advice in [libc::MADV_COLD, libc::MADV_DONTNEED] {
            // SAFETY: these pages are never written, so the file has their content. After an error they stay mapped.
            unsafe { libc::madvise(pages.start as *mut _, pages.len(), advice) };
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs::File, hint::black_box, os::unix::fs::FileExt as _};

    use super::*;

    /// So large that using its neighbours does not map its middle.
    static CONSTANT: [u8; 5 << 20] = [7; 5 << 20];

    fn is_mapped(byte: &u8) -> bool {
        let (mut entry, page) = ([0; 8], ptr::from_ref(byte).addr() / page_size());
        let pages = File::open("/proc/self/pagemap").unwrap();
        pages.read_exact_at(&mut entry, 8 * page as u64).unwrap();
        u64::from_ne_bytes(entry) >> 63 == 1
    }

    #[test]
    fn released_constants_return_when_they_are_read() {
        let byte = &CONSTANT[CONSTANT.len() / 2];
        for _ in 0..2 {
            assert_eq!(*black_box(byte), 7);
            assert!(is_mapped(byte));
            release_binary();
            assert!(!is_mapped(byte));
        }
    }
}
