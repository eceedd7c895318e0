//! Checks JSON against the keywords that our schemas use.
//!
//! The published schemas allow unknown fields, because later versions add some. So a standard validator would not notice an
//! undocumented field. This one refuses it.

use std::collections::BTreeSet;

use serde_json::Value;

/// The schema that a `$ref` names.
fn resolve<'a>(root: &'a Value, reference: &Value) -> &'a Value {
    let pointer = reference.as_str().and_then(|text| text.strip_prefix('#'));
    pointer
        .and_then(|pointer| root.pointer(pointer))
        .expect("references are local")
}

/// The elements of an array, one other value, or nothing for `null`.
fn list(value: &Value) -> &[Value] {
    match value {
        Value::Array(all) => all,
        Value::Null => &[],
        one => std::slice::from_ref(one),
    }
}

/// The error has the path to the first mismatch.
pub fn value(root: &Value, schema: &Value, json: &Value) -> Result<(), String> {
    if *schema == true {
        return Ok(());
    }
    let known = keywords(root, schema, json)?;
    match members(json).find(|(name, _)| !known.contains(name)) {
        Some((name, _)) => Err(format!("{name} is not in the schema")),
        None => Ok(()),
    }
}

/// The fields of an object, or nothing.
fn members(json: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let all = json.as_object().into_iter().flatten();
    all.map(|(name, member)| (name.as_str(), member))
}

/// Returns the fields that the schema describes.
fn keywords<'a>(
    root: &Value,
    schema: &Value,
    json: &'a Value,
) -> Result<BTreeSet<&'a str>, String> {
    let mut known = BTreeSet::new();
    for (name, member) in members(json) {
        let rule = schema["properties"].get(name);
        if let Some(rule) = rule.or_else(|| schema.get("additionalProperties")) {
            value(root, rule, member).map_err(|error| format!("{name}: {error}"))?;
            known.insert(name);
        }
    }
    for (index, item) in json.as_array().into_iter().flatten().enumerate() {
        if let Some(rule) = schema["prefixItems"]
            .get(index)
            .or_else(|| schema.get("items"))
        {
            value(root, rule, item).map_err(|error| format!("{index}: {error}"))?;
        }
    }
    let length = json.as_array().map(|items| items.len() as u64);
    for (keyword, rule) in members(schema) {
        let rules = list(rule);
        let fits = match keyword {
            "$ref" => {
                known.extend(keywords(root, resolve(root, rule), json)?);
                true
            }
            "anyOf" | "oneOf" => {
                let results = rules.iter().map(|rule| keywords(root, rule, json));
                let (fitting, errors): (Vec<_>, Vec<_>) = results.partition(Result::is_ok);
                if fitting.is_empty() {
                    let errors: Vec<_> = errors.into_iter().filter_map(Result::err).collect();
                    return Err(errors.join("; "));
                }
                known.extend(fitting.iter().flatten().flatten());
                keyword == "anyOf" || fitting.len() == 1
            }
            "type" => rules.iter().any(|name| has_type(json, name)),
            "const" => rule == json,
            "enum" => rules.contains(json),
            "required" => {
                let mut names = rules.iter().filter_map(Value::as_str);
                !json.is_object() || names.all(|name| json.get(name).is_some())
            }
            "minItems" => length.is_none() || length >= rule.as_u64(),
            "maxItems" => length <= rule.as_u64(),
            "uniqueItems" => {
                let distinct: BTreeSet<_> = list(json).iter().map(Value::to_string).collect();
                distinct.len() == list(json).len()
            }
            "properties"
            | "additionalProperties"
            | "items"
            | "prefixItems"
            | "$schema"
            | "$defs"
            | "title"
            | "description" => true,
            _ => panic!("the keyword {keyword} is not implemented"),
        };
        if !fits {
            return Err(format!("expected {keyword} {rule}"));
        }
    }
    if *schema == false {
        Err("is not allowed".into())
    } else {
        Ok(known)
    }
}

fn has_type(json: &Value, name: &Value) -> bool {
    match json {
        Value::Null => name == "null",
        Value::Bool(_) => name == "boolean",
        Value::Number(number) => name == "number" || name == "integer" && !number.is_f64(),
        Value::String(_) => name == "string",
        Value::Array(_) => name == "array",
        Value::Object(_) => name == "object",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn missing_unknown_and_mistyped_fields_are_refused() {
        let schema = json!({
            "properties": {"ports": {"items": {"$ref": "#/$defs/port"}}},
            "required": ["kind"],
            "oneOf": [{"properties": {"kind": {"const": "a"}, "of_a": true}}, {"properties": {"kind": {"const": "b"}}}],
            "$defs": {"port": {"type": "integer"}},
        });
        for (json, fits) in [
            (json!({"kind": "a", "of_a": {"x": 1}, "ports": [53]}), true),
            (json!({"kind": "b", "of_a": 1}), false),
            (json!({"kind": "a", "ports": [1.5]}), false),
            (json!({"kind": "c"}), false),
            (json!({}), false),
        ] {
            assert_eq!(
                super::value(&schema, &schema, &json).is_ok(),
                fits,
                "{json}"
            );
        }
    }
}
