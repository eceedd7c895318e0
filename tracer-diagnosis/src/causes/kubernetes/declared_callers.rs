//! The Service that is asked for gets no call, and an object that is meant to call it names a port that it lacks. An ingress
//! controller or the API server looks that port up itself, so no packet is sent.

use tracer_model::directory::DeclaredCaller;

use super::BadState;
use crate::causes::prelude::*;
use crate::causes::service::not_sent::PORT_MISSING;
use crate::evidence::cluster::Cluster;
use crate::words::argument;

pub fn states<'a>(cluster: &Cluster<'a>) -> impl Iterator<Item = BadState<'a>> + use<'a> {
    let scope = cluster.connections.scope;
    let callers = cluster.directory().callers.iter();
    callers
        .filter(|caller| caller.lacks_port && scope.service() == Some(&caller.service))
        .map(|caller| {
            let explanation =
                Explanation::observed(PORT_MISSING, Hop::Service, Blame::Warning, |_| {
                    describe(caller)
                });
            let symptom = Symptom::of_object(None, None, None, false);
            (
                None,
                (symptom, explanation.of([Object::Name(&caller.service)])),
            )
        })
}

fn describe(declared: &DeclaredCaller) -> Description {
    let DeclaredCaller {
        kind,
        caller,
        service,
        port,
        ..
    } = declared;
    let get = format!("get {}", kind.to_lowercase());
    let show = if caller.contains('/') {
        Command::of_object(&get, caller, " -o yaml")
    } else {
        Some(Command::kubectl(&format!(
            "{} {} -o yaml",
            get,
            argument(caller)
        )))
    };
    Description {
        headline: format!("{kind} {caller} names port {port}, which Service {service} lacks"),
        why: "no call has reached the Service's pods. The caller looks that port up itself, and fails before it sends a packet".to_owned(),
        commands: show.into_iter().chain(Command::of_object("describe service", service, "")).collect(),
        figures: figures([("service", json!(service))]),
        unknown: None,
    }
}
