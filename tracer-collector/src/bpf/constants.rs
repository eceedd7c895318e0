//! Sets the constants of the eBPF object: its read-only globals, and the instructions that load them. See
//! `tracer-ebpf/src/constant.rs`.

use std::collections::HashMap;

use anyhow::{Context as _, Result, ensure};
use tracer_common::programs::{CONSTANT_PLACEHOLDER, constant_id};

use super::elf;

/// `BPF_LD | BPF_IMM | BPF_DW` (include/uapi/linux/bpf.h). Each half of this 16-byte instruction ends with four bytes of its
/// immediate value.
const LOAD: u8 = 0x18;

/// The object with these values. The other constants keep their defaults.
pub fn set(object: &[u8], values: &[(&str, &[u8])]) -> Result<Vec<u8>> {
    let globals = elf::read_only_globals(object)?;
    let mut changed = object.to_vec();
    for (name, value) in values {
        let place = globals.get(name);
        let place = place.with_context(|| format!("the eBPF object has no global {name}"))?;
        ensure!(place.len() == value.len(), "{name} has another size");
        changed[place.clone()].copy_from_slice(value);
    }
    let word = |bytes: &[u8]| std::array::from_fn(|i| bytes.get(i).copied().unwrap_or(0));
    let words: HashMap<u32, [u8; 8]> = (globals.into_iter())
        .map(|(name, place)| (constant_id(name), word(&changed[place])))
        .collect();
    for section in elf::code(object)? {
        let code = changed[section].as_chunks_mut::<8>().0;
        for second in 1..code.len() {
            if let [.., low, high] = &mut code[..=second]
                && let Some(id) = placeholder(*low, *high)
            {
                let word = words.get(&id).context("a constant has no global")?;
                low[4..].copy_from_slice(&word[..4]);
                high[4..].copy_from_slice(&word[4..]);
            }
        }
    }
    Ok(changed)
}

/// The id of the constant that this 16-byte instruction loads, if it loads one.
fn placeholder(low: [u8; 8], high: [u8; 8]) -> Option<u32> {
    let number = |half| (u64::from_le_bytes(half) >> 32) as u32;
    (low[0] == LOAD && number(high) == CONSTANT_PLACEHOLDER).then(|| number(low))
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::bpf::elf::OBJECT;

    /// The immediate values of all 16-byte instructions.
    fn numbers(object: &[u8]) -> Vec<u64> {
        let half = |bytes: [u8; 8]| u64::from_le_bytes(bytes) >> 32;
        let sections = elf::code(object).unwrap().into_iter();
        let pairs = sections.flat_map(|section| object[section].as_chunks().0.windows(2));
        let loads = pairs.filter(|pair| pair[0][0] == LOAD);
        loads
            .map(|load| half(load[1]) << 32 | half(load[0]))
            .collect()
    }

    #[test]
    fn each_placeholder_gets_the_value_or_the_default_of_its_constant() {
        let build = 0x1122_3344_5566_7788_u64;
        let changed = set(OBJECT, &[("BUILD", &build.to_le_bytes())]).unwrap();
        let mut found = HashSet::new();
        for (before, after) in numbers(OBJECT).into_iter().zip(numbers(&changed)) {
            if before >> 32 == u64::from(CONSTANT_PLACEHOLDER) {
                found.insert((before as u32, after));
            } else {
                assert_eq!(before, after);
            }
        }
        let expected = [
            ("BUILD", build),
            ("OFF_SOCK_NET", u32::MAX.into()),
            ("SILENT_PORTS", 6443 + (2379 << 16)),
        ];
        for (name, value) in expected {
            assert!(found.contains(&(constant_id(name), value)), "{name}");
        }
    }

    #[test]
    fn no_two_globals_have_the_same_id() {
        let globals = elf::read_only_globals(OBJECT).unwrap();
        let ids: HashSet<u32> = globals.keys().copied().map(constant_id).collect();
        assert_eq!(ids.len(), globals.len());
    }

    #[test]
    fn an_unknown_name_and_a_wrong_size_are_errors() {
        assert!(set(OBJECT, &[("NO_SUCH", &[0; 4])]).is_err());
        assert!(set(OBJECT, &[("BUILD", &[0; 4])]).is_err());
    }
}
