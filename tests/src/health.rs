//! Reads the state in the JSON of a verdict.

use serde_json::Value;

/// True if no call was seen to fail. The state is `unknown` for a pod that has made and got no call.
pub fn has_no_failure(verdict: &Value) -> bool {
    verdict["health"] == "fine" || verdict["health"] == "unknown"
}

/// True if no finding needs action, although calls may have failed. Those give `warning`.
pub fn has_no_fault(verdict: &Value) -> bool {
    has_no_failure(verdict) || verdict["health"] == "warning" && verdict["doubts"].is_array()
}

/// True if a finding needs action.
pub fn has_fault(verdict: &Value) -> bool {
    verdict["health"].is_string() && !has_no_fault(verdict)
}
