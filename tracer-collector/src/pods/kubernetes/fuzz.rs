//! [`crate::fuzz`]: objects that an API server sends.

use super::{directory, names::is_plain, nodes, object};

/// A pod, a node, or an object that has an address.
pub fn kubernetes(bytes: &[u8]) -> bool {
    let mut understood = nodes::fuzz(bytes) | directory::fuzz(bytes);
    if let Ok(pod) = serde_json::from_slice::<object::PodObject>(bytes)
        && let Some(pod) = object::read(&pod)
    {
        let owner = &pod.record.owner;
        for name in [owner.namespace(), owner.pod()] {
            assert!(is_plain(name, 253), "{name:?}");
        }
        understood = true;
    }
    understood
}
