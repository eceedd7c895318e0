//! Makes global functions of the eBPF object static, for kernels that do not accept them.
//!
//! The verifier checks a global function once for all callers, and knows only the types of its arguments. Kernels before
//! 5.12 accept no pointers as arguments (`btf_prepare_func_args`, kernel/bpf/btf.c). There such functions are made static,
//! and are checked again for each call. Functions that take only numbers stay global, which works since 5.6.

use anyhow::{Context as _, Result, bail, ensure};
use zerocopy::{
    FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned,
    little_endian::{U16, U32},
};

use super::{elf::section, features::Features};

/// The beginning of `struct btf_header` (include/uapi/linux/btf.h).
#[repr(C)]
#[derive(FromBytes, Immutable, KnownLayout, Unaligned)]
struct Header {
    magic: U16,
    _version: u8,
    _flags: u8,
    len: U32,
    /// The offset of the types, from the end of the header.
    types: U32,
    types_len: U32,
}

/// `struct btf_type`. For some kinds, more data follows it.
#[repr(C)]
#[derive(FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned)]
struct Type {
    _name: U32,
    /// Kind, number of members, and for functions their linkage instead.
    info: U32,
    /// Its size, or the type that it refers to.
    target: U32,
}

/// `BTF_KIND_FUNC`, and the other kinds that are longer than [`Type`].
const INT: u32 = 1;
const ARRAY: u32 = 3;
const STRUCT: u32 = 4;
const UNION: u32 = 5;
const ENUM: u32 = 6;
const FUNC: u32 = 12;
const FUNC_PROTO: u32 = 13;
const VAR: u32 = 14;
const DATASEC: u32 = 15;
const DECL_TAG: u32 = 17;
const ENUM64: u32 = 19;

/// True if the kernel accepts pointers as arguments of global functions. Its BTF does not show that, so this looks for a
/// helper that came one version later.
pub fn takes_globals(features: &Features) -> bool {
    features.has_helper("bpf_for_each_map_elem")
}

/// A copy of the object in which all functions that take or return anything but integers are static.
pub fn without_pointer_globals(object: &[u8]) -> Result<Vec<u8>> {
    let btf = section(object, ".BTF")?;
    let mut object = object.to_vec();
    let btf = &mut object[btf];
    let (header, _) = Header::read_from_prefix(btf).ok().context(CUT)?;
    ensure!(header.magic == 0xeb9f, "it is no BTF");
    let [len, types, types_len] =
        [header.len, header.types, header.types_len].map(|field| field.get() as usize);
    let start = len + types;
    let mut types = btf.get_mut(start..start + types_len).context(CUT)?;
    // Each type with the data that follows it. The first has the id 1.
    let mut all: Vec<(&mut Type, &[u8])> = Vec::new();
    while !types.is_empty() {
        let (of_type, rest) = Type::mut_from_prefix(types).ok().context(CUT)?;
        let (kind, members) = (of_type.kind(), (of_type.info.get() & 0xffff) as usize);
        let more = match kind {
            INT | VAR | DECL_TAG => 4,
            ARRAY => 12,
            STRUCT | UNION | DATASEC | ENUM64 => 12 * members,
            ENUM | FUNC_PROTO => 8 * members,
            0 | 20.. => bail!("unknown kind {kind} of BTF"),
            _ => 0,
        };
        let (own, rest) = rest.split_at_mut_checked(more).context(CUT)?;
        all.push((of_type, own));
        types = rest;
    }
    for place in 0..all.len() {
        if all[place].0.kind() == FUNC && !has_only_integers(&all, all[place].0.target.get()) {
            let info = &mut all[place].0.info;
            info.set(info.get() & !0xffff); // BTF_FUNC_STATIC
        }
    }
    Ok(object)
}

/// `prototype`: the id of a function's type. Each of its parameters is a name and a type.
fn has_only_integers(all: &[(&mut Type, &[u8])], prototype: u32) -> bool {
    let by_id = |id: u32| all.get((id as usize).checked_sub(1)?);
    let is_integer = |id: U32| by_id(id.get()).is_some_and(|(found, _)| found.kind() == INT);
    by_id(prototype).is_some_and(|(signature, parameters)| {
        let parameters = <[[U32; 2]]>::ref_from_bytes(parameters);
        is_integer(signature.target)
            && parameters.is_ok_and(|all| all.iter().all(|[_, id]| is_integer(*id)))
    })
}

impl Type {
    fn kind(&self) -> u32 {
        (self.info.get() >> 24) & 0x1f
    }
}

const CUT: &str = "the BTF is cut off";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bpf::elf::OBJECT;

    #[test]
    fn global_functions_become_static_and_nothing_else_changes() {
        let fixed = without_pointer_globals(OBJECT).unwrap();
        assert_eq!(fixed.len(), OBJECT.len());
        let changed: Vec<(u8, u8)> = OBJECT
            .iter()
            .zip(&fixed)
            .filter(|(before, after)| before != after)
            .map(|(before, after)| (*before, *after))
            .collect();
        // The programs' own functions are global too.
        assert!(changed.len() > 30, "{}", changed.len());
        // BTF_FUNC_GLOBAL, BTF_FUNC_STATIC.
        assert!(
            changed.iter().all(|change| *change == (1, 0)),
            "{changed:?}"
        );
        assert_eq!(without_pointer_globals(&fixed).unwrap(), fixed);
        aya_obj::Object::parse(&fixed).unwrap();
    }

    #[test]
    fn invalid_object_file_is_an_error() {
        for bytes in [&b""[..], &[0; 64], &OBJECT[..OBJECT.len() / 2]] {
            without_pointer_globals(bytes).unwrap_err();
        }
    }
}
