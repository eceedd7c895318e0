//! Suggestions for a subject that was not found.

use tracer_model::typo;

use crate::api::{Api, Resource, objects::Object};

/// An object of this type with a similar name. `None` if the name exists, or if the user may not list the type.
pub async fn name(
    api: &Api,
    resource: Resource,
    namespace: Option<&str>,
    typed: &str,
) -> Option<String> {
    let all: Vec<Object> = api.first_page(&resource.all(namespace), &[]).await.ok()?;
    typo::closest(typed, all.into_iter().map(|object| object.metadata.name))
}

pub async fn namespace(api: &Api, typed: &str) -> Option<String> {
    let meant = name(api, Resource::NAMESPACES, None, typed).await?;
    Some(format!("the namespace {meant}"))
}

/// A similar name, else a similar namespace.
pub async fn object(api: &Api, resource: Resource, within: &str, typed: &str) -> Option<String> {
    match name(api, resource, Some(within), typed).await {
        None => namespace(api, within).await,
        meant => meant,
    }
}
