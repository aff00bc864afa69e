//! Applies the file `masks`, which lists how two correct responses may differ and why.
//!
//! ```text
//! mask    Metadata.clusterId               each broker generates its own
//! sort    Metadata.topics by name          returned in hash order
//! own     ListGroups.groups by groupId     groups of earlier cases expire at any time
//! ```
//!
//! Paths omit array indexes, and `*.port` matches that field in every API.
//!
//! - `mask` ignores the value. Type, nullness and array length must still match.
//! - `sort` orders both arrays by the given fields.
//! - `own` retains only the elements that belong to the current case, and sorts them.

use serde_json::Value;
use std::path::Path;

#[derive(Debug, Clone, PartialEq)]
enum MaskRule {
    Mask,
    SortBy(String),
    OwnBy(String),
}

pub struct Masks {
    rows: Vec<(MaskRule, String)>,
}

impl Masks {
    pub fn load(path: &Path) -> Result<Masks, String> {
        let text = std::fs::read_to_string(path).map_err(|e| format!("{path:?}: {e}"))?;
        let lines = text.lines().filter(|l| !l.starts_with('#') && !l.trim().is_empty());
        let rows: Result<Vec<_>, String> = lines.map(parse_row).collect();
        Ok(Masks { rows: rows? })
    }

    fn rule(&self, api: &str, path: &str) -> Option<&MaskRule> {
        let full = format!("{api}.{path}");
        let matches_path = |row: &str| match row.strip_prefix("*.") {
            Some(suffix) => path == suffix || path.ends_with(&format!(".{suffix}")),
            None => row == full,
        };
        self.rows.iter().find(|(_, row)| matches_path(row)).map(|(rule, _)| rule)
    }

    /// Applies the `own` rules: drops array elements whose key does not start with `case`.
    pub fn filter_by_case(&self, api: &str, case: &str, response: &Value) -> Value {
        let mut response = response.clone();
        for (rule, path) in &self.rows {
            let (MaskRule::OwnBy(key), Some(field)) = (rule, path.strip_prefix(&format!("{api}.")))
            else {
                continue;
            };
            let fields: Vec<&str> = field.split('.').collect();
            retain_case_elements(&mut response, &fields, key, case);
        }
        response
    }

    /// Returns one line per difference between Kafka's response and the other broker's.
    pub fn differences(&self, api: &str, kafka: &Value, other: &Value) -> Vec<String> {
        let mut differences = Vec::new();
        self.compare(api, "", kafka, other, &mut differences);
        differences
    }

    /// Whether two responses differ only in masked fields.
    pub fn covers(&self, api: &str, left: &Value, right: &Value) -> bool {
        let unmasked = Masks { rows: Vec::new() };
        let differences = unmasked.differences(api, left, right);
        differences.iter().all(|line| {
            let path = line.split(':').next().unwrap_or_default();
            self.rule(api, path) == Some(&MaskRule::Mask)
        })
    }

    fn compare(&self, api: &str, path: &str, kafka: &Value, other: &Value, out: &mut Vec<String>) {
        let rule = self.rule(api, path);
        if rule == Some(&MaskRule::Mask) {
            if describe_shape(kafka) != describe_shape(other) {
                out.push(format!(
                    "{path}: Kafka {}, here {}",
                    describe_shape(kafka),
                    describe_shape(other)
                ));
            }
            return;
        }
        match (kafka, other) {
            (Value::Object(left), Value::Object(right)) => {
                for (name, value) in left {
                    let inner =
                        if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                    match right.get(name) {
                        Some(other_value) => self.compare(api, &inner, value, other_value, out),
                        None => out.push(format!("{inner}: missing")),
                    }
                }
                let extra = right.keys().filter(|name| !left.contains_key(*name));
                out.extend(extra.map(|name| format!("{path}.{name}: only here")));
            }
            (Value::Array(left), Value::Array(right)) => {
                let (left, right) = align_arrays(rule, left, right);
                if left.len() != right.len() {
                    let l = abbreviate(&Value::Array(left));
                    let r = abbreviate(&Value::Array(right));
                    out.push(format!("{path}: Kafka {l}, here {r}"));
                    return;
                }
                for (left, right) in left.iter().zip(&right) {
                    self.compare(api, path, left, right, out);
                }
            }
            (left, right) if left != right => {
                out.push(format!("{path}: Kafka {}, here {}", abbreviate(left), abbreviate(right)));
            }
            _ => {}
        }
    }
}

fn retain_case_elements(value: &mut Value, fields: &[&str], key: &str, case: &str) {
    let Some((field, rest)) = fields.split_first() else { return };
    let Some(Value::Array(elements)) = value.get_mut(*field) else { return };
    if rest.is_empty() {
        elements.retain(|e| e[key].as_str().is_some_and(|name| name.starts_with(case)));
    }
    elements.iter_mut().for_each(|element| retain_case_elements(element, rest, key, case));
}

/// Parses `RULE PATH [by KEY] REASON`. The reason is mandatory.
fn parse_row(line: &str) -> Result<(MaskRule, String), String> {
    let args: Vec<&str> = line.split_whitespace().collect();
    let key =
        || args.get(3).map(|key| key.to_string()).ok_or(format!("`{line}`: missing `by KEY`"));
    let (rule, reason_index) = match args.first() {
        Some(&"mask") => (MaskRule::Mask, 2),
        Some(&"sort") => (MaskRule::SortBy(key()?), 4),
        Some(&"own") => (MaskRule::OwnBy(key()?), 4),
        _ => return Err(format!("`{line}`: expected mask, sort or own")),
    };
    match (args.get(1), args.get(reason_index)) {
        (Some(path), Some(_)) => Ok((rule, path.to_string())),
        _ => Err(format!("`{line}`: a row needs a path and a reason")),
    }
}

fn align_arrays(
    rule: Option<&MaskRule>,
    left: &[Value],
    right: &[Value],
) -> (Vec<Value>, Vec<Value>) {
    let mut left = left.to_vec();
    let mut right = right.to_vec();
    let Some(MaskRule::SortBy(key) | MaskRule::OwnBy(key)) = rule else {
        return (left, right);
    };
    // An array of plain values is ordered by the values themselves.
    let keys = |v: &Value| key.split(',').map(|key| v[key].to_string()).collect::<Vec<_>>();
    let sort_key = |v: &Value| if v.is_object() { keys(v) } else { vec![v.to_string()] };
    left.sort_by_key(sort_key);
    right.sort_by_key(sort_key);
    (left, right)
}

/// What a mask leaves to compare. That includes the name of a kept id, and the values for "none".
fn describe_shape(value: &Value) -> String {
    match value {
        Value::String(text) if text.starts_with("${") => value.to_string(),
        Value::String(text) if text.bytes().all(|byte| byte == b'0') => value.to_string(),
        Value::Number(_) if *value == -1 => value.to_string(),
        Value::Null => "null".into(),
        Value::Bool(_) => "a boolean".into(),
        Value::Number(_) => "a number".into(),
        Value::String(_) => "a string".into(),
        Value::Array(elements) => format!("{} elements", elements.len()),
        Value::Object(_) => "an object".into(),
    }
}

fn abbreviate(value: &Value) -> String {
    let text = value.to_string();
    match text.char_indices().nth(300) {
        Some((index, _)) => format!("{}…", &text[..index]),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_mask_keeps_type_nullness_and_length() {
        let masks = Masks {
            rows: vec![
                (MaskRule::Mask, "A.x".into()),
                (MaskRule::SortBy("n".into()), "A.s".into()),
            ],
        };
        #[rustfmt::skip] // columns
        let table = [
            (json!({"x": "a"}),              json!({"x": "b"}),              0),
            (json!({"x": "a"}),              json!({"x": null}),             1),
            (json!({"x": [1]}),              json!({"x": [2]}),              0),
            (json!({"x": [1]}),              json!({"x": [1, 2]}),           1),
            (json!({"y": "a"}),              json!({"y": "b"}),              1),
            (json!({"y": "a"}),              json!({}),                      1),
            (json!({}),                      json!({"y": "a"}),              1),
            (json!({"s": [{"n": 1}, {"n": 2}]}), json!({"s": [{"n": 2}, {"n": 1}]}), 0),
            (json!({"r": [{"n": 1}, {"n": 2}]}), json!({"r": [{"n": 2}, {"n": 1}]}), 2),
        ];
        for (kafka, other, count) in table {
            assert_eq!(masks.differences("A", &kafka, &other).len(), count, "{kafka} {other}");
        }
    }
}
