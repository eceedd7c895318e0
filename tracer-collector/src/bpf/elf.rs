//! The eBPF object, and the positions of its sections, so that it can be patched before it is loaded.

use std::{collections::HashMap, ops::Range};

use anyhow::{Context as _, Result};
use object::{
    LittleEndian, Object as _, ObjectSection as _, ObjectSymbol, SectionKind, read::elf::ElfFile64,
};

/// The object; `cargo xtask build` makes it.
pub static OBJECT: &[u8] = aya::include_bytes_aligned!(concat!(env!("OUT_DIR"), "/tracer-ebpf.o"));

const READ_ONLY: &str = ".rodata";

/// The byte range of a section in the object.
pub fn section(object: &[u8], name: &str) -> Result<Range<usize>> {
    let file = parse(object)?;
    let range = file
        .section_by_name(name)
        .and_then(|section| section.file_range())
        .with_context(|| format!("the eBPF object has no section {name}"))?;
    checked(object, range)
}

/// The byte ranges of the sections with instructions.
pub fn code(object: &[u8]) -> Result<Vec<Range<usize>>> {
    parse(object)?
        .sections()
        .filter(|section| section.kind() == SectionKind::Text)
        .filter_map(|section| section.file_range())
        .map(|range| checked(object, range))
        .collect()
}

/// The byte range of each read-only global in the object.
pub fn read_only_globals(object: &[u8]) -> Result<HashMap<&str, Range<usize>>> {
    let file = parse(object)?;
    let data = file.section_by_name(READ_ONLY).map(|rodata| rodata.index());
    let start = section(object, READ_ONLY)?.start as u64;
    let globals = file.symbols().filter(ObjectSymbol::is_global);
    globals
        .filter(|symbol| symbol.section_index() == data)
        .map(|symbol| {
            Ok((
                symbol.name()?,
                checked(object, (start + symbol.address(), symbol.size()))?,
            ))
        })
        .collect()
}

/// A copy of the object in which `by` replaces each instruction that `is_wanted` accepts.
pub fn replaced(
    object: &[u8],
    is_wanted: impl Fn(&[u8; 8]) -> bool,
    by: [u8; 8],
) -> Result<Vec<u8>> {
    let code = code(object)?;
    let mut object = object.to_vec();
    for section in code {
        // The second half of a 16-byte instruction has the opcode 0, so it cannot be mistaken for another instruction.
        for instruction in object[section].as_chunks_mut().0 {
            if is_wanted(instruction) {
                *instruction = by;
            }
        }
    }
    Ok(object)
}

/// A copy of the object that does not say which source line each instruction has. Only the verifier's log and `bpftool` show
/// these lines. aya copies those of all functions for each function, which takes more memory than the running agent needs.
pub fn without_source_lines(object: &[u8]) -> Result<Vec<u8>> {
    /// `line_info_len` in `struct btf_ext_header` (Documentation/bpf/btf.rst).
    const LENGTH_OF_LINES: Range<usize> = 20..24;
    let extension = section(object, ".BTF.ext")?;
    let mut object = object.to_vec();
    let length = object[extension].get_mut(LENGTH_OF_LINES);
    length.context("the eBPF object is cut off")?.fill(0);
    Ok(object)
}

fn parse(object: &[u8]) -> Result<ElfFile64<'_, LittleEndian>> {
    ElfFile64::parse(object).context("cannot read the eBPF object")
}

/// Fails if the object ends before the section does.
fn checked(object: &[u8], (start, len): (u64, u64)) -> Result<Range<usize>> {
    let range = start as usize..start.saturating_add(len) as usize;
    object
        .get(range.clone())
        .context("the eBPF object is cut off")?;
    Ok(range)
}

#[cfg(test)]
mod tests {
    use aya_obj::Object;

    use super::*;

    #[test]
    fn functions_lose_their_source_lines_and_keep_their_types() {
        let with = Object::parse(OBJECT).unwrap();
        let without = Object::parse(&without_source_lines(OBJECT).unwrap()).unwrap();
        assert!(with.functions.keys().eq(without.functions.keys()));
        for (with, without) in with.functions.values().zip(without.functions.values()) {
            assert_ne!(with.line_info.len(), 0, "{}", with.name);
            assert_eq!(without.line_info.len(), 0, "{}", with.name);
            assert_eq!(
                with.func_info.func_info_bytes(),
                without.func_info.func_info_bytes()
            );
        }
    }
}
