//! What must be true of the eBPF object before it goes into the binary: the kernel's verifier and
//! tracer's loader would find out too, but on a user's machine.

use std::{collections::BTreeSet, fmt};

use anyhow::{Context as _, Result, bail, ensure};
use object::{
    Architecture, Endianness, Object as _, ObjectSection as _, ObjectSymbol as _, RelocationTarget,
    SectionKind, SymbolKind,
    build::elf::{Builder, Section, SectionData},
    elf,
    read::elf::{ElfFile64, ElfSection64},
};
use tracer_common::{
    maps::MAPS,
    programs::{Attachment, PROGRAMS},
    trace,
};

/// Prefix of the maps that aya-log adds to programs that log.
const LOG_MAPS: &str = "AYA_";

/// Licences that the kernel's `license_is_gpl_compatible` takes.
const LICENCES: &[&str] = &[
    "GPL",
    "GPL v2",
    "GPL and additional rights",
    "Dual BSD/GPL",
    "Dual MIT/GPL",
    "Dual MPL/GPL",
];

/// What the object holds, for people.
#[derive(Debug)]
pub struct Summary {
    bytes: usize,
    instructions: u64,
    programs: usize,
    maps: usize,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} bytes, {} programs of {} instructions in all, {} maps",
            self.bytes, self.programs, self.instructions, self.maps
        )
    }
}

/// The object without its DWARF, which is four fifths of it and which neither the loader nor the
/// kernel reads; they have BTF. The linker's own output keeps it.
pub fn strip(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut object = Builder::read(bytes).context("the object cannot be read")?;
    for section in &mut object.sections {
        let name = section.name.to_string();
        section.delete = match name.strip_prefix(".rel") {
            // Nobody relocates type information.
            Some(relocated) => relocated.starts_with(".debug_") || relocated.starts_with(".BTF"),
            None => name.starts_with(".debug_"),
        };
    }
    object.delete_orphans();
    // LLVM keeps the names of sections among those of symbols; the writer wants them apart.
    let apart = |section: &Section| matches!(section.data, SectionData::SectionString);
    if !object.sections.iter().any(apart) {
        let names = object.sections.add();
        names.name = ".shstrtab".into();
        names.sh_type = elf::SHT_STRTAB;
        names.sh_addralign = 1;
        names.data = SectionData::SectionString;
    }
    let mut stripped = Vec::new();
    object
        .write(&mut stripped)
        .context("the object cannot be written")?;
    Ok(stripped)
}

/// Compares the object with the lists of programs and maps in tracer-common, and looks for what the kernel would refuse.
pub fn check(bytes: &[u8]) -> Result<Summary> {
    let all = PROGRAMS
        .iter()
        .map(|info| (info.program, info.at))
        .chain(trace::PROGRAMS);
    let sections: Vec<String> = all.clone().map(|(_, at)| section(at)).collect();
    let sections = sections.iter().map(String::as_str);
    let programs = all.map(|(name, _)| name).zip(sections);
    let maps: Vec<&str> = MAPS.iter().map(|map| map.name).chain(trace::MAPS).collect();
    check_for(bytes, &programs.collect::<Vec<_>>(), &maps)
}

/// The kind of section in which a program is, by which the loader knows the program's type. None of these types is given
/// registers, whose layout aya's library has by architecture: one object is for all architectures of a byte order
/// (docs/reference/kernels.md, arm64).
fn section(at: Attachment) -> String {
    match at {
        Attachment::Tracepoint(name) => format!("raw_tp/{name}"),
        Attachment::Nothing => "raw_tp".to_owned(),
        Attachment::Ingress => "cgroup_skb/ingress".to_owned(),
        Attachment::Egress => "cgroup_skb/egress".to_owned(),
        Attachment::SocketCall(call) => format!("cgroup/{call}"),
        Attachment::FunctionEnd(name) => format!("fexit/{name}"),
    }
}

fn check_for(bytes: &[u8], programs: &[(&str, &str)], maps: &[&str]) -> Result<Summary> {
    let file = ElfFile64::<Endianness>::parse(bytes).context("it is no 64-bit ELF file")?;
    ensure!(
        file.architecture() == Architecture::Bpf,
        "it is built for {:?}, not for BPF",
        file.architecture()
    );
    ensure!(
        file.is_little_endian() == cfg!(target_endian = "little"),
        "its byte order is not this machine's"
    );
    check_licence(&file)?;
    ensure!(
        file.section_by_name(".BTF").is_some(),
        "it has no .BTF section: bpf-linker ran without --btf, or the crate has no debug information"
    );

    let present = defined(&file)?;
    let mut wrong = Vec::new();
    for (program, kind) in programs {
        match present.iter().find(|symbol| symbol.name == *program) {
            None => wrong.push(format!("program {program} is missing")),
            Some(symbol) if !is_of_kind(&symbol.section, kind) => {
                wrong.push(format!(
                    "program {program} is in section {}, not {kind}",
                    symbol.section
                ));
            }
            Some(_) => {}
        }
    }
    for symbol in present.iter().filter(|symbol| symbol.is_program()) {
        if !programs.iter().any(|(name, _)| *name == symbol.name) {
            wrong.push(format!(
                "program {} is not in the list (tracer-common/src/programs.rs)",
                symbol.name
            ));
        }
    }
    let found: BTreeSet<&str> = present
        .iter()
        .filter(|symbol| symbol.section == "maps" || symbol.section == ".maps")
        .map(|symbol| symbol.name.as_str())
        .collect();
    for map in maps.iter().filter(|map| !found.contains(*map)) {
        wrong.push(format!("map {map} is missing"));
    }
    for map in &found {
        if !maps.contains(map) && !map.starts_with(LOG_MAPS) {
            wrong.push(format!(
                "map {map} is not in the list (tracer-common/src/maps.rs)"
            ));
        }
    }

    wrong.extend(panics(&file));
    let mut instructions = 0;
    for section in file
        .sections()
        .filter(|section| section.kind() == SectionKind::Text)
    {
        instructions += section.size() / 8;
        wrong.extend(bad_calls(&file, &section)?);
    }
    if !wrong.is_empty() {
        bail!("{}", wrong.join("; "));
    }
    Ok(Summary {
        bytes: bytes.len(),
        instructions,
        programs: programs.len(),
        maps: found.len(),
    })
}

fn check_licence(file: &ElfFile64) -> Result<()> {
    let section = file
        .section_by_name("license")
        .context("it has no section `license`; the kernel would refuse GPL-only helpers")?;
    let data = section.data().context("its licence cannot be read")?;
    let licence = String::from_utf8_lossy(data);
    let licence = licence.trim_end_matches('\0');
    ensure!(
        LICENCES.contains(&licence),
        "its licence `{licence}` is not compatible with the GPL"
    );
    Ok(())
}

/// A name that the object defines.
struct Symbol {
    name: String,
    section: String,
    is_function: bool,
}

impl Symbol {
    /// Functions that programs share are in the section `.text`.
    fn is_program(&self) -> bool {
        self.is_function && self.section != ".text"
    }
}

fn defined(file: &ElfFile64) -> Result<Vec<Symbol>> {
    let mut symbols = Vec::new();
    for symbol in file.symbols() {
        if let Some(index) = symbol.section_index() {
            symbols.push(Symbol {
                name: symbol.name()?.to_owned(),
                section: file.section_by_index(index)?.name()?.to_owned(),
                is_function: symbol.kind() == SymbolKind::Text,
            });
        }
    }
    Ok(symbols)
}

/// `raw_tp` and `raw_tp/kfree_skb` are both of the kind `raw_tp`.
fn is_of_kind(section: &str, kind: &str) -> bool {
    section
        .strip_prefix(kind)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// What is left of `core`'s panics: the verifier refuses a call that does not return.
fn panics(file: &ElfFile64) -> Option<String> {
    let left: Vec<&str> = file
        .symbols()
        .filter_map(|symbol| symbol.name().ok())
        .filter(|name| name.contains("4core9panicking"))
        .collect();
    (!left.is_empty()).then(|| {
        format!(
            "a panic is left that the compiler could not rule out, such as an unchecked index: {}",
            left.join(", ")
        )
    })
}

/// Calls that lead nowhere, because the linker did not find what is called.
fn bad_calls(file: &ElfFile64, section: &ElfSection64<'_, '_, Endianness>) -> Result<Vec<String>> {
    const CALL: u8 = 0x85;
    const LOAD_64: u8 = 0x18; // the only instruction of two slots

    let name = section.name()?;
    let mut bad = Vec::new();
    let mut relocated = BTreeSet::new();
    for (offset, relocation) in section.relocations() {
        relocated.insert(offset);
        if let RelocationTarget::Symbol(index) = relocation.target() {
            let symbol = file.symbol_by_index(index)?;
            if symbol.is_undefined() {
                bad.push(format!("{} in {name} is undefined", symbol.name()?));
            }
        }
    }
    let data = section.data()?;
    let mut at = 0;
    while let Some(instruction) = data.get(at..at + 8) {
        let operation = instruction[0];
        let immediate = i32::from_ne_bytes(instruction[4..8].try_into()?);
        // No source register: a helper, and there is no helper 0. Else a function of the object,
        // and -1 is a place that was never filled in.
        let helper = instruction[1] == 0;
        let nowhere = immediate == -1 || (helper && immediate == 0);
        if operation == CALL && nowhere && !relocated.contains(&(at as u64)) {
            bad.push(format!(
                "a call to nothing at instruction {} of {name}",
                at / 8
            ));
        }
        at += if operation == LOAD_64 { 16 } else { 8 };
    }
    Ok(bad)
}

#[cfg(test)]
mod tests;
