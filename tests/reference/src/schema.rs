//! The JSON Schemas in `docs/reference/json`. The descriptions are the doc comments of the types that tracer serializes.

use schemars::{JsonSchema, Schema, generate::SchemaSettings, transform::RecursiveTransform};
use serde::Serialize;
use serde_json::Value;

use crate::{fields, files, validate};

const FOLDER: &str = "docs/reference/json";

/// `NAME.schema.json` and the page `NAME.md` must describe this type, which is the output of `command`.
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
    let page = format!(
        "<!-- `cargo xtask reference` generates this page from doc comments. -->\n\n# JSON: {name}\n\n\
         The output of {command}. A field with `?` may be missing.\n\
         See also the [schema]({name}.schema.json), and the [rules for all outputs](README.md).\n{}",
        fields::tables(&schema)
    );
    files::expect(&format!("{FOLDER}/{name}.md"), &page);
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
