//! Reads the running kernel's BTF: offsets of fields, values of enums, indices of arguments.

use std::{
    cell::OnceCell,
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, anyhow, bail};
use btf_rs::{Backend, BtfType, Struct, Type};

/// Where the kernel shows its own BTF.
pub const VMLINUX: &str = "/sys/kernel/btf/vmlinux";
/// The number of buckets in the index of names.
const BUCKETS: usize = 4096;

/// The running kernel's type information. Parsed on demand, meant to be dropped after start.
pub struct Btf {
    types: btf_rs::Btf,
    path: PathBuf,
    /// The ids of the types, by the [`bucket`] of their names. The library would search all 100,000 types for each name.
    ids: OnceCell<Vec<Vec<u32>>>,
}

impl Btf {
    /// Opens `path`, usually [`VMLINUX`].
    pub fn open(path: impl AsRef<Path>) -> Result<Self> {
        let path = path.as_ref();
        if !path.exists() {
            bail!(
                "the kernel shows no BTF at {}: tracer needs a kernel built with \
                 CONFIG_DEBUG_INFO_BTF=y",
                path.display()
            );
        }
        // Mapping the file costs 3 ms and 1 MB. Older kernels refuse to map their BTF, so it is read there.
        let btf = btf_rs::Btf::from_file_with_backend(path, Backend::Mmap)
            .or_else(|_| btf_rs::Btf::from_file(path))
            .with_context(|| format!("cannot read the kernel's BTF at {}", path.display()))?;
        Ok(Self {
            types: btf,
            path: path.to_owned(),
            ids: OnceCell::new(),
        })
    }

    /// The type information of a kernel module, on top of the kernel's. Fails unless the module is loaded.
    pub fn module(&self, name: &str) -> Result<Self> {
        let path = Path::new("/sys/kernel/btf").join(name);
        let btf = btf_rs::Btf::from_split_file(&path, &self.types)
            .with_context(|| format!("cannot read the module's BTF at {}", path.display()))?;
        Ok(Self {
            types: btf,
            path,
            ids: OnceCell::new(),
        })
    }

    /// Byte offset of a member, such as `net`, `ns.inum`. Members of anonymous structures and
    /// unions are found as in C.
    pub fn offset(&self, structure: &str, path: &str) -> Result<u32> {
        let mut bits = 0;
        let mut found = self.structure(structure)?;
        let mut steps = path.split('.').peekable();
        while let Some(step) = steps.next() {
            let (offset, member_type) = self.member(&found, step).with_context(|| {
                format!(
                    "struct {structure} has no member {path} in {}",
                    self.path.display()
                )
            })?;
            bits += offset;
            if steps.peek().is_some() {
                found = self.as_structure(member_type).with_context(|| {
                    format!("struct {structure}: {step} in {path} is no structure")
                })?;
            }
        }
        if bits % 8 != 0 {
            bail!("struct {structure}: {path} is a bit field");
        }
        Ok(bits / 8)
    }

    /// True if a member is a plain number. `atomic64_t` and the like are structures.
    pub fn is_integer(&self, structure: &str, member: &str) -> bool {
        self.structure(structure)
            .ok()
            .and_then(|found| self.member(&found, member))
            .is_some_and(|(_, kind)| match kind {
                Type::Int(_) => true,
                other => other
                    .as_btf_type()
                    .and_then(|t| self.follow(t).ok())
                    .is_some_and(|t| matches!(t, Type::Int(_))),
            })
    }

    /// The id of a function.
    pub fn function_id(&self, name: &str) -> Option<u32> {
        let mut named = self.named(name);
        named.find_map(|(id, kind)| matches!(kind, Type::Func(_)).then_some(id))
    }

    /// The id of a structure.
    pub fn structure_id(&self, name: &str) -> Option<u32> {
        let mut named = self.named(name);
        named.find_map(|(id, kind)| matches!(kind, Type::Struct(_)).then_some(id))
    }

    /// Size of a structure, bytes.
    pub fn size(&self, structure: &str) -> Result<u32> {
        Ok(self.structure(structure)?.size() as u32)
    }

    /// The members of an enum, by name.
    pub fn enumeration(&self, name: &str) -> Result<BTreeMap<String, u32>> {
        let members = self
            .of_name(name)?
            .into_iter()
            .find_map(|t| match t {
                Type::Enum(e) => Some(e.members),
                _ => None,
            })
            .ok_or_else(|| anyhow!("no enum {name} in {}", self.path.display()))?;
        members
            .iter()
            .map(|m| Ok((self.types.resolve_name(m)?, m.val())))
            .collect()
    }

    /// Index of the argument of type `enum ENUMERATION` in the raw arguments of a tracepoint.
    pub fn tracepoint_argument(&self, tracepoint: &str, enumeration: &str) -> Result<u32> {
        let missing = || anyhow!("tracepoint {tracepoint} has no argument enum {enumeration}");
        for (index, parameter) in self.tracepoint(tracepoint)?.iter().enumerate() {
            let Ok(kind) = self.follow(parameter) else {
                continue;
            };
            if let Type::Enum(e) = &kind
                && self.types.resolve_name(e)? == enumeration
            {
                // The first parameter of the prototype is the probe's own `void *`.
                return u32::try_from(index)?.checked_sub(1).ok_or_else(missing);
            }
        }
        Err(missing())
    }

    /// How many raw arguments a tracepoint has.
    pub fn tracepoint_arguments(&self, tracepoint: &str) -> Result<u32> {
        let parameters = self.tracepoint(tracepoint)?.len();
        Ok(u32::try_from(parameters)?.saturating_sub(1)) // without the probe's own `void *`
    }

    /// Parameters of a tracepoint's probe.
    fn tracepoint(&self, tracepoint: &str) -> Result<Vec<btf_rs::Parameter>> {
        let typedef = format!("btf_trace_{tracepoint}");
        let prototype = self
            .of_name(&typedef)?
            .iter()
            .find(|t| matches!(t, Type::Typedef(_)))
            .and_then(Type::as_btf_type)
            .map(|t| self.follow(t))
            .transpose()?;
        match prototype {
            Some(Type::FuncProto(prototype)) => Ok(prototype.parameters),
            _ => Err(anyhow!(
                "no tracepoint {tracepoint} in {}",
                self.path.display()
            )),
        }
    }

    /// Follows pointers, typedefs and qualifiers to the underlying type.
    fn follow(&self, from: &dyn BtfType) -> Result<Type> {
        let mut found = self.types.resolve_chained_type(from)?;
        while matches!(
            found,
            Type::Ptr(_)
                | Type::Typedef(_)
                | Type::Const(_)
                | Type::Volatile(_)
                | Type::Restrict(_)
                | Type::TypeTag(_)
        ) {
            let Some(next) = found.as_btf_type() else {
                break;
            };
            found = self.types.resolve_chained_type(next)?;
        }
        Ok(found)
    }

    fn of_name(&self, name: &str) -> Result<Vec<Type>> {
        let types: Vec<Type> = self.named(name).map(|(_, kind)| kind).collect();
        if types.is_empty() {
            bail!("no type {name} in {}", self.path.display());
        }
        Ok(types)
    }

    /// The types of that name, with their ids.
    fn named(&self, name: &str) -> impl Iterator<Item = (u32, Type)> {
        self.ids.get_or_init(|| self.index())[bucket(name)]
            .iter()
            .filter_map(|id| Some((*id, self.types.resolve_type_by_id(*id).ok()?)))
            .filter(move |(_, kind)| self.name_of(kind).is_some_and(|found| found == name))
    }

    fn index(&self) -> Vec<Vec<u32>> {
        let mut ids = vec![Vec::new(); BUCKETS];
        // Ids count up from 1, without a gap.
        let mut id = 1;
        while let Ok(kind) = &self.types.resolve_type_by_id(id) {
            if let Some(name) = self.name_of(kind) {
                ids[bucket(&name)].push(id);
            }
            id += 1;
        }
        ids
    }

    /// The name of a type, if it is of a kind that is looked up by name.
    fn name_of(&self, kind: &Type) -> Option<String> {
        match kind {
            Type::Struct(_) | Type::Enum(_) | Type::Typedef(_) | Type::Func(_) => {
                self.types.resolve_name(kind.as_btf_type()?).ok()
            }
            _ => None,
        }
    }

    fn structure(&self, name: &str) -> Result<Struct> {
        self.of_name(name)?
            .into_iter()
            .find_map(|t| match t {
                Type::Struct(s) => Some(s),
                _ => None,
            })
            .ok_or_else(|| anyhow!("no struct {name} in {}", self.path.display()))
    }

    fn as_structure(&self, from: Type) -> Option<Struct> {
        match from {
            Type::Struct(s) | Type::Union(s) => Some(s),
            Type::Typedef(_) | Type::Const(_) | Type::Volatile(_) => {
                let next = self.types.resolve_chained_type(from.as_btf_type()?).ok()?;
                self.as_structure(next)
            }
            _ => None,
        }
    }

    /// Bit offset and type of a member.
    fn member(&self, structure: &Struct, name: &str) -> Option<(u32, Type)> {
        for member in &structure.members {
            let kind = self.types.resolve_chained_type(member).ok()?;
            let member_name = self.types.resolve_name(member).unwrap_or_default();
            if member_name == name {
                return Some((member.bit_offset(), kind));
            }
            if member_name.is_empty()
                && let Some(inner) = self.as_structure(kind)
                && let Some((offset, kind)) = self.member(&inner, name)
            {
                return Some((member.bit_offset() + offset, kind));
            }
        }
        None
    }
}

/// A cheap hash: each start computes it for every type, and then looks up only a few hundred.
fn bucket(name: &str) -> usize {
    let bytes = name.as_bytes();
    let [first, .., last] = *bytes else {
        return 0;
    };
    let middle = bytes[bytes.len() / 2];
    (((bytes.len() * 31 + first as usize) * 31 + middle as usize) * 31 + last as usize) % BUCKETS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_btf_error_names_the_kernel_option() {
        let error = Btf::open("/nonexistent/btf").err().map(|e| e.to_string());
        assert!(error.unwrap().contains("CONFIG_DEBUG_INFO_BTF"));
    }
}
