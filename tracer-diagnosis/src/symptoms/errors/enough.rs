//! How many errors are a finding. Healthy applications return a few, and scanners and health checks cause more.

use tracer_common::protocol::error::Kind;
use tracer_model::flow::Traffic;

use super::ports::Port;
use crate::evidence::traffic::errors::{Errors, Problem, total};
use crate::thresholds::{
    FEW, NEARLY_ALL, PATTERN, RESTART_GRACE, SMALL_SHARE, STEADY_FAILURES, is_most, ratio,
};

/// The requests or the connections, whichever this problem fails.
pub(super) fn calls(problem: Problem, traffic: &Traffic) -> u64 {
    if problem.is_of_requests() {
        traffic.answers
    } else {
        traffic.connections()
    }
}

/// How many errors like these some traffic has.
pub(super) fn alike(errors: &Errors, traffic: &Traffic) -> u64 {
    let problem = Problem::of(errors.main());
    total(
        traffic
            .errors
            .iter()
            .filter(|of| Problem::of(of.error) == problem),
    )
}

/// For the errors of one client. `seconds`: from the first to the last, if that is known.
pub(super) fn of_client(errors: &Errors, seconds: Option<f64>) -> bool {
    let (failed, calls, answers) = (errors.failed(), errors.calls, errors.flow.traffic.answers);
    // A client that tries one way and then another fails exactly half of its calls.
    let is_majority = failed >= calls || failed > calls.div_ceil(2);
    match (errors.problem, errors.main().kind) {
        (Problem::LoginLeft | Problem::HandshakeLeft, _) => {
            failed >= FEW && answers == 0 && is_majority
        }
        (Problem::Unavailable, _) => is_majority && seconds.is_some_and(|of| of >= RESTART_GRACE),
        // Some clients of Redis log in after the first refusal, on the same connection.
        (Problem::Login, Kind::RedisLogin) => is_majority && failed > answers / 2,
        (Problem::BadRequest | Problem::Login | Problem::TlsToPlain, _) => is_majority,
        _ => is_notable(failed, calls),
    }
}

/// For the errors of a server with a client that is no known pod. Such clients count together.
pub(super) fn of_outside(errors: &Errors, port: &Port) -> bool {
    let failed = alike(errors, &port.outside);
    match errors.problem {
        Problem::ServerError | Problem::Limit => {
            failed >= PATTERN as u64 && is_notable(failed, calls(errors.problem, &port.traffic))
        }
        // Any caller can provoke the others.
        _ => {
            failed >= FEW
                && is_most(failed, port.traffic.calls())
                && port.outside_seconds.is_none_or(|of| of >= STEADY_FAILURES)
        }
    }
}

/// True if one address keeps getting 403 and nothing else, as after a masquerade that an allow list does not expect.
pub(super) fn is_locked_out(errors: &Errors, seconds: Option<f64>) -> bool {
    let main = errors.counts[0];
    (main.error.kind, main.error.code) == (Kind::HttpStatus, 403)
        && main.count >= FEW
        && ratio(main.count, errors.calls) >= NEARLY_ALL
        && seconds >= Some(STEADY_FAILURES)
}

fn is_notable(failed: u64, calls: u64) -> bool {
    failed >= calls || failed >= PATTERN as u64 && ratio(failed, calls) >= SMALL_SHARE
}
