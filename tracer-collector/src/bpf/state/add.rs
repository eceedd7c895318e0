//! Adds the counters of an entry to an entry of another map, in which programs count at the same time. An eBPF program does
//! this, because user space can only overwrite. The same run subtracts them from the old map, so each counter is in one of
//! the two maps at any moment, even if the agent is killed.

use std::{
    io,
    ops::Range,
    os::fd::{AsRawFd as _, OwnedFd},
};

use anyhow::{Context as _, Result, ensure};
use aya::maps::{MapData, MapType};

use crate::sys::{self, BytesMap, add_words};

/// Bytes of a counter.
const WORD: usize = size_of::<u64>();

/// Adds entries of one map to entries of another.
pub struct Adder<'a> {
    old: &'a BytesMap,
    new: &'a BytesMap,
    /// The bytes of the new map's values that are counters.
    counters: Range<usize>,
    program: OwnedFd,
    /// The program's input: a map with one value.
    given: BytesMap,
    layout: Layout,
    /// False if a seccomp filter forbids running the program.
    can_run: bool,
}

impl<'a> Adder<'a> {
    /// `counters`: the bytes of the new map's values that are counters.
    pub fn new(old: &'a BytesMap, new: &'a BytesMap, counters: Range<usize>) -> Result<Self> {
        ensure!(
            [old.value_size, counters.start, counters.end].map(|n| n % WORD) == [0; 3],
            "its counters are no words"
        );
        let layout = Layout::of(old, new);
        let size = u32::try_from(layout.end)?;
        let given = aya_obj::Map::new_from_params(MapType::Array as u32, 4, size, 1, 0);
        let given = BytesMap::new(MapData::create(given, "given", None)?)?;
        let instructions = instructions(&layout, (old, new, &given), counters.clone());
        let program = sys::load_program(&instructions).context("cannot load a program")?;
        // All zeros: it adds nothing.
        let run = sys::run_program(&program, &[]);
        if let Err(error) = &run {
            tracing::debug!("counters are added by user space: {error}");
        }
        Ok(Self {
            old,
            new,
            counters,
            program,
            given,
            layout,
            can_run: run.is_ok(),
        })
    }

    /// `old` and `new` are each a key and a value. Adds the counters of `new` to the new map, and subtracts the value of
    /// `old` from the old map. Returns false, and changes nothing, if one of the maps lacks its key.
    pub fn add(&self, old: (&[u8], &[u8]), new: (&[u8], &[u8])) -> io::Result<bool> {
        if !self.can_run {
            return self.overwrite(old.0, new);
        }
        let mut given = vec![0; self.layout.end];
        for (at, part) in [
            (0, new.0),
            (self.layout.old_key, old.0),
            (self.layout.new_value, new.1),
            (self.layout.old_value, old.1),
        ] {
            given[at..at + part.len()].copy_from_slice(part);
        }
        self.given.put(&[0; 4], &given, 0)?;
        Ok(sys::run_program(&self.program, &[])? == 1)
    }

    /// Like [`Self::add`], but without a program. Counts that reach this entry in the same microsecond are lost. If the
    /// agent is killed between the two writes, the entry counts twice.
    fn overwrite(&self, old_key: &[u8], (key, value): (&[u8], &[u8])) -> io::Result<bool> {
        let mut there = match self.new.get(key) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            there => there?,
        };
        add_words(
            &mut there[self.counters.clone()],
            &value[self.counters.clone()],
        );
        self.new.put(key, &there, 0)?;
        let nothing = vec![0; self.old.get(old_key)?.len()];
        self.old.put(old_key, &nothing, 0)?;
        Ok(true)
    }
}

/// The offsets of the parts of the program's input, and its end. The new key is at offset 0.
struct Layout {
    old_key: usize,
    new_value: usize,
    old_value: usize,
    end: usize,
}

impl Layout {
    fn of(old: &BytesMap, new: &BytesMap) -> Self {
        let old_key = new.key_size.next_multiple_of(WORD);
        let new_value = old_key + old.key_size.next_multiple_of(WORD);
        let old_value = new_value + new.value_size.next_multiple_of(WORD);
        Self {
            old_key,
            new_value,
            old_value,
            end: old_value + old.value_size,
        }
    }
}

/// Registers (include/uapi/linux/bpf.h).
const R0: u8 = 0;
const R1: u8 = 1;
const R2: u8 = 2;
const R6: u8 = 6;
const R7: u8 = 7;

/// What a 64-bit load gives: `BPF_PSEUDO_MAP_FD`, `BPF_PSEUDO_MAP_VALUE`.
const MAP: u8 = 1;
const MAP_VALUE: u8 = 2;

fn instructions(
    layout: &Layout,
    (old, new, given): (&BytesMap, &BytesMap, &BytesMap),
    counters: Range<usize>,
) -> Vec<u64> {
    let load = |to, kind, map: &BytesMap| {
        let fd = map.fd().as_raw_fd();
        [instruction(0x18, to, kind, 0, fd), 0]
    };
    // r0 = bpf_map_lookup_elem(map, given + key)
    let look_up = |map, key: usize| {
        let mut code = load(R1, MAP, map).to_vec();
        code.push(instruction(0xbf, R2, R6, 0, 0)); // r2 = r6
        code.push(instruction(0x07, R2, 0, 0, key as i32)); // r2 += key
        code.push(instruction(0x85, 0, 0, 0, 1)); // call
        code
    };
    let exit = instruction(0x95, 0, 0, 0, 0);

    let mut change = Vec::new();
    let mut add = |given_at: usize, is_less: bool, to, at: usize| {
        change.push(instruction(0x79, R1, R6, given_at as i16, 0)); // r1 = given[given_at]
        if is_less {
            change.push(instruction(0x87, R1, 0, 0, 0)); // r1 = -r1
        }
        change.push(instruction(0xdb, to, R1, at as i16, 0)); // lock to[at] += r1
    };
    for at in (0..old.value_size).step_by(WORD) {
        add(layout.old_value + at, true, R7, at);
    }
    for at in counters.step_by(WORD) {
        add(layout.new_value + at, false, R0, at);
    }
    change.extend([instruction(0xb7, R0, 0, 0, 1), exit]); // return 1

    let mut code = load(R6, MAP_VALUE, given).to_vec();
    code.extend(look_up(old, layout.old_key));
    let find_new = look_up(new, 0);
    // If a key is missing, jump to the last instruction, which returns 0.
    let rest = 1 + find_new.len() + 1 + change.len();
    code.push(instruction(0x15, R0, 0, rest as i16, 0)); // if r0 == 0
    code.push(instruction(0xbf, R7, R0, 0, 0)); // r7 = r0
    code.extend(find_new);
    code.push(instruction(0x15, R0, 0, change.len() as i16, 0)); // if r0 == 0
    code.extend(change);
    code.push(exit);
    code
}

/// One `struct bpf_insn`.
const fn instruction(code: u8, to: u8, from: u8, offset: i16, immediate: i32) -> u64 {
    code as u64
        | ((from << 4 | to) as u64) << 8
        | (offset as u16 as u64) << 16
        | (immediate as u32 as u64) << 32
}
