//! Chooses the answer to a request.

use std::io;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use hyper::{Method, Request, Response, body::Incoming};
use serde_json::{Value, json};

use crate::{
    discovery, exec, list,
    request::Seen,
    response::{self, Body, failure},
    state::{Fault, Shared, State},
    store,
};

/// The approximate size of a response's status line and headers.
const HEAD_BYTES: usize = 110;
const EXPIRED: &str = "too old resource version";

/// An error closes the connection.
pub async fn serve(
    shared: Shared,
    mut request: Request<Incoming>,
    has_certificate: bool,
) -> io::Result<Response<Body>> {
    let upgrade = hyper::upgrade::on(&mut request);
    let seen = Seen::read(request, has_certificate).await?;
    let (refusal, fault, delay) = {
        let mut state = shared.lock();
        if state.is_down {
            return Err(io::Error::other("down"));
        }
        state.requests.push(seen.clone());
        let refusal = refusal(&mut state, &seen);
        let fault = state.faults.pop_front_if(|_| refusal.is_none());
        (refusal, fault, state.delay)
    };
    if !delay.is_zero() {
        tokio::time::sleep(delay).await;
    }
    let mut response = match (refusal, fault) {
        (Some(refusal), _) => refusal,
        (_, Some(Fault::Status(code))) => failure(code, fault_message(code)),
        (_, Some(Fault::HalfAnswer)) => {
            return Ok(response::half(answer(&mut shared.lock(), &seen)));
        }
        (_, Some(Fault::HangUp)) => return Err(io::Error::other("hang-up")),
        (_, None) => match seen.resource().1[..] {
            ["pods", pod, "exec"] => exec::start(shared.clone(), pod, &seen, upgrade),
            [plural] if seen.value("watch") == Some(true) => {
                return Ok(watch(shared, plural, &seen));
            }
            _ => answer(&mut shared.lock(), &seen),
        },
    };
    let encoding = seen.headers.get("accept-encoding");
    if encoding.is_some_and(|value| value == "gzip") && !shared.lock().is_uncompressed {
        response::compress(&mut response)?;
    }
    shared.lock().sent += HEAD_BYTES + response.body().len();
    Ok(response::complete(response))
}

/// The answer of the gateway, or the failure of a request that the user may not make.
fn refusal(state: &mut State, seen: &Seen) -> Option<Response<Bytes>> {
    if let Some((code, body)) = state.gateway.as_ref().and_then(|gateway| gateway(seen)) {
        return Some(response::text(code, body));
    }
    let path = seen.uri.path();
    let is_get = seen.method == Method::GET;
    let verb = if is_get { "get" } else { "create" };
    let lacks_verb = state.exec_verbs.is_some_and(|all| !all.contains(&verb));
    let gate = state.gate.as_mut();
    let code = gate.and_then(|gate| gate(seen, state.running));
    let code = code.or((lacks_verb && path.ends_with("/exec")).then_some(403))?;
    Some(failure(code, &format!("{path} is refused")))
}

fn fault_message(code: u16) -> &'static str {
    match code {
        403 => "pods is forbidden: User \"lab\" cannot list resource \"pods\"",
        410 => EXPIRED,
        // Clients must escape these control characters.
        _ => "an error\u{1b}[31m that\nis not plain",
    }
}

/// A watch ignores the namespace and the selectors.
fn watch(shared: Shared, plural: &str, seen: &Seen) -> Response<Body> {
    let from: u64 = seen.value("resourceVersion").unwrap_or_default();
    let head = response::object(&json!({}));
    let Some(mut lines) = shared.lock().store.watch(plural, from) else {
        let error = store::event("ERROR", &response::status(410, EXPIRED));
        return response::complete(head.map(|_| error));
    };
    let lines = stream::poll_fn(move |context| lines.poll_recv(context));
    head.map(|_| response::cut_off(lines.inspect(move |line| shared.lock().sent += line.len())))
}

/// The answer to any request that needs no stream.
fn answer(state: &mut State, seen: &Seen) -> Response<Bytes> {
    let path = seen.uri.path();
    let fixed = state.paths.get(path).cloned();
    if let Some(found) = fixed.or_else(|| discovery::answer(path)) {
        return response::object(&found);
    }
    let (namespace, parts) = seen.resource();
    match (seen.method.as_str(), &parts[..]) {
        ("POST", ["selfsubjectaccessreviews"]) if state.exec_verbs.is_some() => {
            let verb = &seen.body["spec"]["resourceAttributes"]["verb"];
            let is_allowed = state
                .exec_verbs
                .into_iter()
                .flatten()
                .any(|allowed| verb == allowed);
            response::object(&json!({"status": {"allowed": is_allowed}}))
        }
        // Kubernetes has ServiceCIDRs only since 1.33.
        (_, ["" | "selfsubjectaccessreviews" | "servicecidrs"]) => failure(404, "no such path"),
        ("GET", ["pods", _, "log"]) => response::text(200, "the log\n".to_owned()),
        ("GET", [plural]) => response::text(200, list::page(state, plural, namespace, seen)),
        ("POST", [plural]) => create(state, plural, seen),
        (method, [plural, name]) => {
            let Some(position) = find(state, plural, namespace, name) else {
                return failure(404, &format!("{plural} \"{name}\" not found"));
            };
            let mut object = state.store.all(plural)[position].clone();
            response::object(&match method {
                "DELETE" => state.store.remove(plural, position),
                "PATCH" => {
                    merge(&mut object, &seen.body);
                    state.store.put(plural, Some(position), object)
                }
                _ => object,
            })
        }
        _ => failure(404, "no such path"),
    }
}

fn find(state: &State, plural: &str, namespace: Option<&str>, name: &str) -> Option<usize> {
    let is_it =
        |object: &Value| object["metadata"]["name"] == name && list::is_in(object, namespace);
    state.store.position(plural, is_it)
}

fn create(state: &mut State, plural: &str, seen: &Seen) -> Response<Bytes> {
    let (namespace, mut object) = (seen.resource().0, seen.body.clone());
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    if find(state, plural, namespace, name).is_some() {
        return failure(409, &format!("{plural} \"{name}\" already exists"));
    }
    object["metadata"]["namespace"] = namespace.into();
    if plural == "pods" {
        object["status"] = state.status_of_new_pods.clone();
    }
    let object = state.store.put(plural, None, object);
    state.created.push(object.clone());
    response::object(&object)
}

/// Applies a JSON merge patch.
fn merge(target: &mut Value, patch: &Value) {
    match patch.as_object() {
        Some(fields) => {
            for (key, value) in fields {
                merge(&mut target[key], value);
            }
        }
        None => target.clone_from(patch),
    }
}
