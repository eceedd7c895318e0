//! Shows a JSON Schema as Markdown: one table for each kind of object, under the path at which it first appears.

use serde_json::Value;

use crate::{
    markdown::{anchor, table},
    validate::{list, members, resolve},
};

/// All tables, each after an empty line.
pub fn tables(root: &Value) -> String {
    let mut page = Page {
        root,
        objects: vec![(String::new(), root)],
        parts: Vec::new(),
    };
    let mut next = 0;
    while let Some((path, object)) = page.objects.get(next).cloned() {
        if !path.is_empty() {
            page.parts.push(format!("\n## `{path}`\n"));
        }
        page.object(&path, object);
        next += 1;
    }
    page.parts.concat()
}

struct Page<'a> {
    root: &'a Value,
    /// The objects found so far, with their paths.
    objects: Vec<(String, &'a Value)>,
    parts: Vec<String>,
}

fn alternatives(schema: &Value) -> impl Iterator<Item = &Value> {
    list(&schema["oneOf"]).iter().chain(list(&schema["anyOf"]))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The field that selects a variant, and its value.
fn tag(schema: &Value) -> Option<(&str, &str)> {
    members(&schema["properties"]).find_map(|(name, field)| Some((name, field["const"].as_str()?)))
}

impl<'a> Page<'a> {
    /// Adds the fields of an object, and then those of its variants.
    fn object(&mut self, path: &str, schema: &'a Value) {
        if let Some((name, value)) = tag(schema) {
            let description = text(&schema["description"]);
            self.parts
                .push(format!("\n### With `{name}` `{value}`\n\n{description}\n"));
        }
        let fields = members(&schema["properties"]).filter(|(_, field)| field["const"].is_null());
        let rows: Vec<_> = fields
            .map(|(name, field)| self.row(path, schema, name, field))
            .collect();
        if !rows.is_empty() {
            self.parts
                .push(format!("\n{}", table(["field", "type", "meaning"], rows)));
        }
        if let Some(reference) = schema.get("$ref") {
            self.object(path, resolve(self.root, reference));
        }
        for (index, variant) in alternatives(schema).enumerate() {
            let mut earlier = alternatives(schema).take(index);
            let twin =
                earlier.find(|other| other["$ref"].is_string() && other["$ref"] == variant["$ref"]);
            match (tag(variant), twin.and_then(tag)) {
                (Some((name, value)), Some((_, twin))) => self.parts.push(format!(
                    "\n### With `{name}` `{value}`\n\n{} It has the fields of `{twin}`.\n",
                    text(&variant["description"])
                )),
                _ => self.object(path, variant),
            }
        }
    }

    fn row(&mut self, path: &str, object: &Value, name: &str, field: &'a Value) -> [String; 3] {
        let mut meaning = vec![text(&field["description"]).to_owned()];
        let mut types = self.types(&format!("{path}.{name}"), field, &mut meaning);
        let is_required = list(&object["required"])
            .iter()
            .any(|required| required == name);
        if !is_required {
            // Such a field is left out instead.
            types.retain(|name| name != "null");
            meaning[0] = meaning[0].replace("`null`", "Missing");
        }
        meaning.retain(|line| !line.is_empty());
        let mark = if is_required { "" } else { "?" };
        [
            format!("`{name}`{mark}"),
            types.join(" or "),
            meaning.join("<br>"),
        ]
    }

    /// The types that a value may have. Adds a line to `meaning` for each value of an enum.
    fn types(&mut self, path: &str, schema: &'a Value, meaning: &mut Vec<String>) -> Vec<String> {
        if let Some(reference) = schema.get("$ref") {
            return self.types(path, resolve(self.root, reference), meaning);
        }
        if schema["properties"].is_object()
            || alternatives(schema).any(|variant| tag(variant).is_some())
        {
            return vec![self.link(path, schema)];
        }
        if let Some(value) = schema["const"].as_str() {
            meaning.push(format!("`{value}`: {}", text(&schema["description"])));
        }
        meaning.extend(
            list(&schema["enum"])
                .iter()
                .map(|value| format!("`{}`", text(value))),
        );
        let mut types: Vec<_> = alternatives(schema)
            .flat_map(|variant| self.types(path, variant, meaning))
            .collect();
        for name in list(&schema["type"]).iter().map(text) {
            let (container, inner) = match name {
                "array" => ("array", &schema["items"]),
                "object" => ("map", &schema["additionalProperties"]),
                _ => (name, &Value::Null),
            };
            let inner = self
                .types(&format!("{path}[]"), inner, meaning)
                .join(" or ");
            types.push(if inner.is_empty() {
                name.to_owned()
            } else {
                format!("{container} of {inner}")
            });
        }
        types.dedup();
        types
    }

    fn link(&mut self, path: &str, object: &'a Value) -> String {
        let known = self
            .objects
            .iter()
            .position(|(_, listed)| *listed == object);
        let index = known.unwrap_or_else(|| {
            self.objects.push((path.to_owned(), object));
            self.objects.len() - 1
        });
        format!("[object](#{})", anchor(&self.objects[index].0))
    }
}
