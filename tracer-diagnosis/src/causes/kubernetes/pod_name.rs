//! A name without an address is that of a pod. Kubernetes gives pods no DNS record by their names.

use tracer_model::directory::Directory;

use crate::causes::explanation::VAGUE_NAMES;
use crate::causes::name::unresolved::MISSPELLED;
use crate::causes::prelude::*;

pub const ID: &str = "name-of-a-pod";

pub(super) fn explain<'a>(
    directory: &'a Directory,
    symptom: &Symptom<'a>,
    cause: &Explanation<'a>,
) -> Option<Explanation<'a>> {
    let name = &symptom
        .missing_name
        .filter(|_| cause.id == MISSPELLED || VAGUE_NAMES.contains(&cause.id))?
        .qname;
    let pod = &directory.pod(&symptom.named_pod()?)?.pod;
    let describe = move |case: &Case| {
        Description {
        headline: format!("{} {} DNS for the name of a pod", case.only_pod().unwrap_or("a workload"), case.tense("asks", "asked")),
        why: format!(
            "\"{name}\" {is} the name of the pod {pod}, and a pod's name has no DNS record. A server that registers its host name hands out such a name{}",
            case.advice(": let it register its IP address, or call a Service. A StatefulSet's pods have the names POD.SERVICE"),
            is = case.tense("is", "was")
        ),
        commands: Vec::from_iter(Command::of_pod("get pod", pod, " -o wide")),
        figures: figures([("name", json!(name)), ("named_pod", json!(pod))]),
        ..Description::default()
    }
    };
    Some(Explanation {
        id: ID,
        ..cause.described(describe)
    })
}
