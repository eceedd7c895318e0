//! The JSON Schemas in `docs/reference/json`. The descriptions are the doc comments of the types that tracer serializes.

use schemars::{JsonSchema, Schema, generate::SchemaSettings, transform::RecursiveTransform};
use serde::Serialize;
use serde_json::Value;

use crate::{files, validate};

const FOLDER: &str = "docs/reference/json";

/// `NAME.schema.json` must describe this type, which is the output of `command`. The folder's page must link to it.
pub fn expect<T: JsonSchema>(name: &str, command: &str) {
    let settings = SchemaSettings::draft2020_12().for_serialize();
    let settings = settings.with_transform(RecursiveTransform(tidy));
    let mut schema = settings
        .into_generator()
        .into_root_schema_for::<T>()
        .to_value();
    schema["title"] = name.into();
    schema["description"] = format!("The JSON of {command}.").into();
    files::expect(
        &format!("{FOLDER}/{name}.schema.json"),
        &format!("{schema:#}\n"),
    );
    let page = files::read(&format!("{FOLDER}/README.md"));
    assert!(
        page.contains(&format!("]({name}.schema.json)")),
        "{FOLDER}/README.md has no link to {name}.schema.json"
    );
}

/// Removes what only concerns the Rust types.
fn tidy(schema: &mut Schema) {
    for keyword in ["default", "format", "minimum", "maximum"] {
        schema.remove(keyword);
    }
    if let Some(Value::String(text)) = schema.get_mut("description") {
        *text = text.replace('\n', " ").replace("`None`", "`null`");
    }
}

/// Panics unless all outputs fit the published schema, and it has each of their fields.
#[track_caller]
pub fn assert_fits(name: &str, outputs: impl IntoIterator<Item = impl Serialize>) {
    let schema = files::read(&format!("{FOLDER}/{name}.schema.json"));
    let schema: Value = serde_json::from_str(&schema).expect("a schema is JSON");
    let mut checked = 0;
    for output in outputs {
        let output = serde_json::to_value(output).expect("an output is JSON");
        if let Err(error) = validate::value(&schema, &schema, &output) {
            panic!("the output does not fit {name}.schema.json: {error}\n{output}");
        }
        checked += 1;
    }
    assert!(checked > 0, "there is no output for {name}");
}
