//! Spoils a JSON value, so that a self-check can show that a comparison notices.

use serde_json::{Value, json};

/// Returns variants of `value` that each differ from it in one place, for testing comparisons.
pub fn mutations(value: &Value) -> Vec<Value> {
    match value {
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(name, inner)| {
                mutations(inner).into_iter().map(move |inner| {
                    let mut fields = fields.clone();
                    fields.insert(name.clone(), inner);
                    Value::Object(fields)
                })
            })
            .collect(),
        Value::Array(elements) => {
            let mut variants = vec![Value::Array([elements.as_slice(), &[Value::Null]].concat())];
            if let Some(first) = elements.first() {
                let rest = &elements[1..];
                variants.extend(
                    mutations(first).into_iter().map(|c| Value::Array([&[c], rest].concat())),
                );
            }
            variants
        }
        Value::Null => vec![json!("not null")],
        Value::Bool(boolean) => vec![json!(!boolean), Value::Null],
        Value::Number(_) => vec![json!(987_654), Value::Null],
        Value::String(_) => vec![json!("changed"), Value::Null],
    }
}
