//! What users get to read about a failed request to the API server.

use std::error::Error;

use kube::{client::AuthError, config::KubeconfigError};
use tracer_model::text::printable;

/// Limit for a server's text about a failure, in characters.
const MAX_REASON: usize = 300;

/// The text for users about a failure. Part of it may be the server's own words.
pub fn describe(why: &anyhow::Error) -> String {
    if let Some(why) = why.chain().find_map(without_secrets) {
        return why;
    }
    // The client's errors quote their causes, but not always the root cause.
    let (what, cause) = (why.to_string(), why.root_cause().to_string());
    let why = if what.contains(&cause) {
        what
    } else {
        format!("{what}: {cause}")
    };
    printable(&why).chars().take(MAX_REASON).collect()
}

/// True if the server denies a right.
pub fn is_denied(why: &anyhow::Error) -> bool {
    why.chain().any(|cause| {
        let error = cause.downcast_ref();
        matches!(error, Some(kube::Error::Api(status)) if status.is_forbidden())
    })
}

/// A text without secrets for a failure to get credentials. The client's own text is not safe: it quotes the lines of a
/// file around a mistake, and the command line and the output of a credential program.
fn without_secrets(cause: &(dyn Error + 'static)) -> Option<String> {
    if let Some(KubeconfigError::Parse(mistake)) = cause.downcast_ref() {
        let place = mistake.location().map_or_else(String::new, |place| {
            format!(": see line {}, column {}", place.line(), place.column())
        });
        return Some(format!("it is no kubeconfig{place}"));
    }
    let program = "the credential program of the kubeconfig";
    match cause.downcast_ref()? {
        AuthError::AuthExecRun { out, .. } => Some(format!("{program} failed: {}", out.status)),
        AuthError::AuthExecParse(_) => Some(format!("{program} gave no ExecCredential")),
        AuthError::AuthExec(_) | AuthError::ParseTokenKey(_) => {
            Some(format!("{program} gave no credentials"))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use anyhow::anyhow;
    use kube::config::Kubeconfig;

    use super::*;

    #[test]
    fn kubeconfig_error_shows_only_line_and_column() {
        let text = "kind: Config\nusers:\n- name: lab\n  user:\n    token: [SECRET]\n";
        let why = anyhow!(Kubeconfig::from_yaml(text).unwrap_err());
        assert_eq!(describe(&why), "it is no kubeconfig: see line 5, column 12");
    }

    #[test]
    fn credential_program_output_is_not_shown_in_errors() {
        let out = Command::new("sh")
            .args(["-c", "echo SECRET; echo SECRET >&2; exit 3"])
            .output()
            .unwrap();
        let error = AuthError::AuthExecRun {
            cmd: "sh SECRET".to_owned(),
            out: Box::new(out),
        };
        let why = anyhow!(kube::Error::Auth(error)).context("cannot ask");
        assert_eq!(
            describe(&why),
            "the credential program of the kubeconfig failed: exit status: 3"
        );
        let why = anyhow!(kube::Error::Auth(AuthError::AuthExec("SECRET".to_owned())));
        assert!(!describe(&why).contains("SECRET"));
    }
}
