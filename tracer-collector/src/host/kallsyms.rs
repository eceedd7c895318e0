//! The addresses of kernel functions, from /proc/kallsyms. They are zero without CAP_SYSLOG (or with
//! kernel.kptr_restrict=2).

use std::{
    collections::BTreeMap,
    fs::File,
    io::{BufRead, BufReader},
    ops::Range,
    thread::{self, JoinHandle},
};

use anyhow::{Context as _, Result, anyhow, bail};
use memchr::memchr2;

const PATH: &str = "/proc/kallsyms";

/// Address ranges of functions, by name. A function without its own symbol in this kernel is missing.
pub type Ranges = BTreeMap<&'static str, Range<u64>>;

/// The file, read in a thread of its own, because the kernel takes 50 ms to write its lines for each reader.
pub struct Reading(std::io::Result<JoinHandle<Result<Ranges>>>);

impl Reading {
    /// Starts to look for the functions with these names.
    pub fn of(names: Vec<&'static str>) -> Self {
        Self(thread::Builder::new().spawn(move || {
            let file = File::open(PATH).with_context(|| format!("cannot open {PATH}"))?;
            ranges_in(BufReader::new(file), &names)
        }))
    }

    /// Waits for the thread, and returns the ranges.
    pub fn ranges(self) -> Result<Ranges> {
        let thread = self.0.context("cannot start a thread")?;
        let read = thread.join();
        read.unwrap_or_else(|_| Err(anyhow!("{PATH} was not read to its end")))
    }
}

/// Finds the ranges of these functions in a text like /proc/kallsyms. Each line has an address, a kind, a name and, for a
/// module's symbol, the module's name, separated by blanks.
pub(crate) fn ranges_in(mut text: impl BufRead, names: &[&'static str]) -> Result<Ranges> {
    let mut starts = BTreeMap::new();
    // Every address that may end a function is needed, because a module's symbols are not sorted. The addresses are kept as
    // text, because only a few are needed as numbers: there are two hundred thousand, and parsing them would delay each
    // start.
    let mut addresses: Vec<Address> = Vec::new();
    // Most symbols differ from all names in their first letter.
    let mut is_initial = [false; 256];
    for initial in names.iter().filter_map(|name| name.bytes().next()) {
        is_initial[initial as usize] = true;
    }
    let mut line = Vec::new();
    while text
        .read_until(b'\n', &mut line)
        .with_context(|| format!("cannot read {PATH}"))?
        > 0
    {
        let is_own = !matches!(*line, [.., b']', b'\n']);
        // BPF programs come after all modules. The time that the kernel needs to list them grows with the square of their
        // number.
        if !is_own && line.ends_with(b"[bpf]\n") {
            break;
        }
        // After the address: a blank, the kind, a blank and the name.
        if let Some((address, [_, _, _, rest @ ..])) = line.split_first_chunk() {
            let address = Address::from_be_bytes(*address);
            if matches!(rest, [initial, ..] if is_initial[*initial as usize]) {
                let name = &rest[..memchr2(b'\t', b'\n', rest).unwrap_or(rest.len())];
                if let Some(wanted) = names.iter().find(|wanted| wanted.as_bytes() == name) {
                    starts.entry(*wanted).or_insert(address);
                }
            }
            // The kernel's own symbols come first, sorted by address. So reading can stop after the end of the last wanted
            // function.
            if !is_own || !starts.is_empty() {
                addresses.push(address);
            }
            if is_own && starts.len() == names.len() && starts.values().all(|at| *at < address) {
                break;
            }
        }
        line.clear();
    }
    if starts.values().any(|address| *address == HIDDEN) {
        bail!("{PATH} hides the addresses: CAP_SYSLOG is missing, or kernel.kptr_restrict is 2");
    }
    // They are nearly sorted, and the stable sort is fastest for that.
    #[expect(clippy::stable_sort_primitive)]
    addresses.sort();
    let mut ranges = Ranges::new();
    for (name, start) in starts {
        // A function ends where the next symbol begins.
        let after = addresses.get(addresses.partition_point(|address| *address <= start));
        let end = after.copied().map_or(Some(u64::MAX), number);
        let bounds = number(start).zip(end);
        let (start, end) = bounds.with_context(|| format!("{PATH} has no address of {name}"))?;
        ranges.insert(name, start..end);
    }
    Ok(ranges)
}

/// The bytes of sixteen hexadecimal digits (`%px` in `s_show`, kernel/kallsyms.c), which compare as their numbers do.
type Address = u128;

const HIDDEN: Address = Address::from_be_bytes([b'0'; 16]);

fn number(address: Address) -> Option<u64> {
    let address = address.to_be_bytes();
    // The kernel writes lower-case digits. Upper-case digits would sort differently.
    let is_digit = |byte: &u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    if !address.iter().all(is_digit) {
        return None;
    }
    u64::from_str_radix(str::from_utf8(&address).ok()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINES: &str = "\
ffffffff81000100 T ___neigh_create
ffffffff81000400 t neigh_periodic_work
ffffffff81000300 t other
ffffffff81000900 T last	[module]
";

    #[test]
    fn the_symbols_of_bpf_programs_are_not_read() {
        let text = format!("{LINES}ffffffffc0000000 t bpf_prog_1\t[bpf]\nunread");
        let mut rest = text.as_bytes();
        assert_eq!(ranges_in(&mut rest, &["none", "last"]).unwrap().len(), 1);
        assert_eq!(rest, b"unread");
    }

    #[test]
    fn a_function_ends_where_the_next_begins() {
        let names = ["___neigh_create", "neigh_periodic_work", "none", "last"];
        let ranges = ranges_in(LINES.as_bytes(), &names).unwrap();
        assert_eq!(ranges["last"].start, 0xffff_ffff_8100_0900);
        assert_eq!(
            ranges["___neigh_create"],
            0xffff_ffff_8100_0100..0xffff_ffff_8100_0300
        );
        assert_eq!(
            ranges["neigh_periodic_work"],
            0xffff_ffff_8100_0400..0xffff_ffff_8100_0900
        );
        assert!(!ranges.contains_key("none"));
    }
}
