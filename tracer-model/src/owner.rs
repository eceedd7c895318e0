//! The owner of a failure: a pod, or what stands for something that is not a pod.

mod workload;

use std::{
    borrow::Cow,
    cmp::Ordering,
    fmt,
    hash::{Hash, Hasher},
    sync::{Arc, LazyLock},
};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::text::printable;
pub use workload::workload_by_name;

/// Namespace label of named network namespaces.
const NETNS: &str = "(netns)";
/// Namespace label of everything on the host.
const HOST: &str = "(host)";
/// Pod label of the host's kernel.
const KERNEL: &str = "(kernel)";
/// Both labels of what is over a limit.
const OTHER: &str = "(other)";
/// Both labels of what has no known owner.
const UNKNOWN: &str = "(unknown)";

/// The owner of a failure. Metrics, API, events and the state directory show it as two labels, `namespace` and `pod`.
/// For owners that are not pods, the namespace is a word in parentheses, which no name in Kubernetes contains.
///
/// Two owners are equal if their labels are. The uid does not count: a pod that has the name of its predecessor
/// continues its series.
#[derive(Clone, Debug)]
pub enum Owner {
    /// A pod.
    Pod {
        /// Its Kubernetes namespace.
        namespace: String,
        /// Its name.
        name: String,
        /// Its uid, where known.
        uid: Option<String>,
    },
    /// A network namespace with a name under `/run/netns` that is not a pod's.
    NetworkNamespace {
        /// Its name.
        name: String,
        /// Distinguishes it from an earlier namespace with this name, where its cookie is known.
        uid: Option<String>,
    },
    /// A systemd unit of the host, or another cgroup there.
    HostUnit(String),
    /// The host's kernel: failures on the host that do not belong to a process.
    Kernel,
    /// Everything that is over a limit, such as `--max-pods`.
    Other,
    /// Failures without a known owner.
    Unknown,
    /// Something that is not a pod and that only another version of tracer knows. Its labels are kept.
    Unrecognized {
        /// The word in parentheses.
        namespace: String,
        /// The other label.
        name: String,
    },
}

/// What an [`Owner`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnerKind {
    /// A pod.
    Pod,
    /// A named network namespace.
    NetworkNamespace,
    /// A unit or the kernel of the host.
    Host,
    /// Everything that is over a limit.
    Other,
    /// No owner is known.
    Unknown,
    /// Only another version of tracer knows it.
    Unrecognized,
}

impl OwnerKind {
    fn of_labels(namespace: &str, pod: &str) -> Self {
        match (namespace, pod) {
            (NETNS, _) => Self::NetworkNamespace,
            (HOST, _) => Self::Host,
            (OTHER, OTHER) => Self::Other,
            (UNKNOWN, UNKNOWN) => Self::Unknown,
            _ if namespace.starts_with('(') => Self::Unrecognized,
            _ => Self::Pod,
        }
    }
}

/// An owner as snapshots, facts and findings refer to it: by `NS/NAME`. That text is a key. Decisions use this type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnerRef<'a> {
    /// What it is.
    pub kind: OwnerKind,
    /// The label `namespace`.
    pub namespace: &'a str,
    /// The label `pod`.
    pub name: &'a str,
}

impl<'a> OwnerRef<'a> {
    /// Reads `NS/NAME`.
    pub fn of(key: &'a str) -> Self {
        let (namespace, name) = key.split_once('/').unwrap_or((key, ""));
        Self {
            kind: OwnerKind::of_labels(namespace, name),
            namespace,
            name,
        }
    }

    /// True for a pod.
    pub fn is_pod(self) -> bool {
        self.kind == OwnerKind::Pod
    }

    /// True for a unit or the kernel of the host.
    pub fn is_host(self) -> bool {
        self.kind == OwnerKind::Host
    }

    /// False for `(unknown)`.
    pub fn is_known(self) -> bool {
        self.kind != OwnerKind::Unknown
    }
}

impl Owner {
    /// The owner with these labels, without a uid. A name may come from a file (a network namespace's, a cgroup's) and
    /// contain anything. Here it becomes one line of plain text, before anything shows it.
    pub fn new(namespace: &str, pod: &str) -> Arc<Self> {
        let text = |name| printable(name).into_owned();
        Arc::new(Self::from_labels(text(namespace), text(pod), None))
    }

    /// The network namespace with this name under `/run/netns`.
    pub fn network_namespace(name: &str) -> Arc<Self> {
        Self::new(NETNS, name)
    }

    /// The same with the namespace's cookie, which the kernel never reuses. It serves as the uid.
    pub fn network_namespace_with_cookie(name: &str, cookie: u64) -> Arc<Self> {
        Arc::new(Self::NetworkNamespace {
            name: printable(name).into_owned(),
            uid: Some(format!("netns-{cookie}")),
        })
    }

    /// The host's unit with this name.
    pub fn host_unit(name: &str) -> Arc<Self> {
        Self::new(HOST, name)
    }

    /// [`Self::Unknown`], without an allocation for each.
    pub fn unknown() -> Arc<Self> {
        static SHARED: LazyLock<Arc<Owner>> = LazyLock::new(|| Arc::new(Owner::Unknown));
        SHARED.clone()
    }

    /// [`Self::Other`], without an allocation for each.
    pub fn other() -> Arc<Self> {
        static SHARED: LazyLock<Arc<Owner>> = LazyLock::new(|| Arc::new(Owner::Other));
        SHARED.clone()
    }

    /// [`Self::Kernel`], without an allocation for each.
    pub fn kernel() -> Arc<Self> {
        static SHARED: LazyLock<Arc<Owner>> = LazyLock::new(|| Arc::new(Owner::Kernel));
        SHARED.clone()
    }

    /// The owner with these labels, unchanged. Only a pod and a named network namespace have a uid.
    pub fn from_labels(namespace: String, pod: String, uid: Option<String>) -> Self {
        match OwnerKind::of_labels(&namespace, &pod) {
            OwnerKind::Pod => Self::Pod {
                namespace,
                name: pod,
                uid,
            },
            OwnerKind::NetworkNamespace => Self::NetworkNamespace { name: pod, uid },
            // A unit with this name has the same labels, and so the same series.
            OwnerKind::Host if pod == KERNEL => Self::Kernel,
            OwnerKind::Host => Self::HostUnit(pod),
            OwnerKind::Other => Self::Other,
            OwnerKind::Unknown => Self::Unknown,
            OwnerKind::Unrecognized => Self::Unrecognized {
                namespace,
                name: pod,
            },
        }
    }

    /// The label `namespace`: a Kubernetes namespace, or a word in parentheses.
    pub fn namespace(&self) -> &str {
        self.labels().0
    }

    /// The label `pod`: the name of the pod, or of what is not a pod.
    pub fn pod(&self) -> &str {
        self.labels().1
    }

    /// The uid of the pod or named network namespace, where known.
    pub fn uid(&self) -> Option<&str> {
        match self {
            Self::Pod { uid, .. } | Self::NetworkNamespace { uid, .. } => uid.as_deref(),
            _ => None,
        }
    }

    /// True if labels and uid are equal. Pods of a StatefulSet that follow each other differ only in their uids.
    pub fn is_same(&self, other: &Self) -> bool {
        self == other && self.uid() == other.uid()
    }

    /// True if the owner is a pod.
    pub fn is_pod(&self) -> bool {
        matches!(self, Self::Pod { .. })
    }

    fn labels(&self) -> (&str, &str) {
        match self {
            Self::Pod {
                namespace, name, ..
            }
            | Self::Unrecognized { namespace, name } => (namespace, name),
            Self::NetworkNamespace { name, .. } => (NETNS, name),
            Self::HostUnit(name) => (HOST, name),
            Self::Kernel => (HOST, KERNEL),
            Self::Other => (OTHER, OTHER),
            Self::Unknown => (UNKNOWN, UNKNOWN),
        }
    }
}

impl PartialEq for Owner {
    fn eq(&self, other: &Self) -> bool {
        self.labels() == other.labels()
    }
}

impl Eq for Owner {}

impl Hash for Owner {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.labels().hash(state);
    }
}

impl PartialOrd for Owner {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Owner {
    fn cmp(&self, other: &Self) -> Ordering {
        self.labels().cmp(&other.labels())
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace(), self.pod())
    }
}

/// An owner in the state directory. Earlier and later versions of tracer read it too, so its fields must stay.
#[derive(Serialize, Deserialize)]
struct StoredOwner<'a> {
    namespace: Cow<'a, str>,
    pod: Cow<'a, str>,
    uid: Option<Cow<'a, str>>,
}

impl Serialize for Owner {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let stored = StoredOwner {
            namespace: self.namespace().into(),
            pod: self.pod().into(),
            uid: self.uid().map(Into::into),
        };
        stored.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Owner {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = StoredOwner::deserialize(deserializer)?;
        Ok(Self::from_labels(
            stored.namespace.into_owned(),
            stored.pod.into_owned(),
            stored.uid.map(Cow::into_owned),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_files_become_plain_text() {
        let owner = Owner::new("(host)", "a\nb\u{1b}[31m\u{202e}.service");
        assert_eq!(owner.pod(), "a\\nb\\u{1b}[31m\\u{202e}.service");
        assert_eq!(
            Owner::new("shop", "cart-7d9f").to_string(),
            "shop/cart-7d9f"
        );
    }

    /// What earlier versions of tracer have written.
    #[derive(Serialize)]
    struct OldOwner {
        namespace: &'static str,
        pod: &'static str,
        uid: Option<&'static str>,
    }

    #[test]
    fn each_owner_is_stored_as_before_and_read_again() {
        let pod = Owner::Pod {
            namespace: "shop".to_owned(),
            name: "cart".to_owned(),
            uid: Some("1".to_owned()),
        };
        let newer = Owner::Unrecognized {
            namespace: "(vm)".to_owned(),
            name: "a".to_owned(),
        };
        let owners = [
            (pod, "shop", "cart", Some("1")),
            (
                (*Owner::network_namespace("hub")).clone(),
                "(netns)",
                "hub",
                None,
            ),
            (
                (*Owner::network_namespace_with_cookie("hub", 7)).clone(),
                "(netns)",
                "hub",
                Some("netns-7"),
            ),
            (
                Owner::HostUnit("ssh.service".to_owned()),
                "(host)",
                "ssh.service",
                None,
            ),
            (Owner::Kernel, "(host)", "(kernel)", None),
            (Owner::Other, "(other)", "(other)", None),
            (Owner::Unknown, "(unknown)", "(unknown)", None),
            (newer, "(vm)", "a", None),
        ];
        for (owner, namespace, pod, uid) in owners {
            let old = OldOwner {
                namespace,
                pod,
                uid,
            };
            let old = rmp_serde::to_vec_named(&old).unwrap();
            assert_eq!(rmp_serde::to_vec_named(&owner).unwrap(), old, "{owner}");
            let read: Owner = rmp_serde::from_slice(&old).unwrap();
            assert_eq!(format!("{read:?}"), format!("{owner:?}"));
            assert_eq!(owner.is_pod(), namespace == "shop");
            let key = owner.to_string();
            let referred = OwnerRef::of(&key);
            assert_eq!((referred.namespace, referred.name), (namespace, pod));
            assert_eq!(
                [referred.is_pod(), referred.is_host(), !referred.is_known()],
                ["shop", "(host)", "(unknown)"].map(|of| of == namespace)
            );
        }
    }
}
