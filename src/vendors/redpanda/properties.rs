//! Redpanda's properties, as a tree whose leaves are texts. Reading one removes it, so that those
//! which nobody has read can be judged at the end.

use serde_json::{Map, Value};
use yaml_rust2::parser::{Event, Parser};

use super::refusal;
use ottla_base::common::Failure;

/// Redpanda's own properties are nested five deep.
const DEPTH_MAX: usize = 16;
/// The name of a leaf repeats the keys above it, so long ones would multiply.
const KEY_BYTES_MAX: usize = 128;
const NODES_MAX: usize = 10_000;

/// A path has the form `redpanda.kafka_api[0].port`, and the empty one is the root.
#[derive(Default)]
pub(super) struct Properties(Value);

impl Properties {
    /// Merges the YAML `text` into what is at `path`.
    pub fn merge_yaml(&mut self, path: &str, text: &str) -> Result<(), String> {
        let text = if text.is_empty() { "null" } else { text };
        let mut reader = YamlReader { parser: Parser::new_from_str(text), node_count: 0 };
        while let Some(value) = reader.next_value(0)? {
            self.merge(path, value)?;
        }
        Ok(())
    }

    pub fn merge(&mut self, path: &str, value: Value) -> Result<(), String> {
        let mut node = &mut self.0;
        for (depth, step) in steps(path).enumerate() {
            node = match (step.parse::<usize>(), node) {
                _ if depth >= DEPTH_MAX => return Err("the name has too many parts".to_owned()),
                (Ok(index), node) => {
                    let mut items = into_items(node.take());
                    items.extend((index == items.len()).then_some(Value::Null));
                    *node = items.into();
                    node.get_mut(index).ok_or("the list is shorter than the index")?
                }
                (_, node @ (Value::Null | Value::Object(_))) => &mut node[step],
                _ => return Err(format!("what is above `{step}` is no mapping")),
            };
        }
        merge_values(node, value)
    }

    fn find(&mut self, path: &str) -> Option<&mut Value> {
        steps(path).try_fold(&mut self.0, |node, step| match step.parse::<usize>() {
            Ok(index) => node.get_mut(index),
            Err(_) => node.get_mut(step),
        })
    }

    pub fn contains(&mut self, path: &str) -> bool {
        self.find(path).is_some_and(|node| !node.is_null())
    }

    pub fn take(&mut self, path: &str) -> Value {
        self.find(path).map(Value::take).unwrap_or_default()
    }

    pub fn take_text(&mut self, path: &str) -> Result<Option<String>, Failure> {
        match self.take(path) {
            Value::Null => Ok(None),
            Value::String(text) => Ok(Some(text)),
            _ => Err(refusal(path, "it is not a single value")),
        }
    }

    pub fn take_switch(&mut self, path: &str) -> Result<Option<bool>, Failure> {
        let parse = |text: String| {
            parse_switch(&text).ok_or_else(|| refusal(path, "it is neither true nor false"))
        };
        self.take_text(path)?.map(parse).transpose()
    }

    pub fn take_texts(&mut self, path: &str) -> Result<Vec<String>, Failure> {
        self.entries(path).iter().filter_map(|entry| self.take_text(entry).transpose()).collect()
    }

    /// The paths of a list's entries. A single entry may be written without its list.
    pub fn entries(&mut self, path: &str) -> Vec<String> {
        let Some(node) = self.find(path) else { return Vec::new() };
        let items = into_items(node.take());
        let paths = (0..items.len()).map(|index| format!("{path}[{index}]")).collect();
        *node = items.into();
        paths
    }

    /// The path and the text of each leaf that is left.
    pub fn remainder(&self) -> Vec<(String, &str)> {
        let (mut leaves, mut nodes) = (Vec::new(), vec![(String::new(), &self.0)]);
        while let Some((path, node)) = nodes.pop() {
            match node {
                Value::String(text) => leaves.push((path.replacen('.', "", 1), text.as_str())),
                Value::Array(items) => nodes.extend(items.iter().map(|it| (path.clone(), it))),
                Value::Object(members) => {
                    nodes.extend(members.iter().map(|(key, it)| (format!("{path}.{key}"), it)));
                }
                _ => {}
            }
        }
        leaves
    }
}

pub(super) fn parse_switch(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

pub(super) fn into_items(value: Value) -> Vec<Value> {
    match value {
        Value::Null => Vec::new(),
        Value::Array(items) => items,
        item => vec![item],
    }
}

fn steps(path: &str) -> impl Iterator<Item = &str> {
    path.split(['.', '[', ']']).filter(|step| !step.is_empty())
}

/// A mapping keeps its other members, so that no source drops the restrictions of another.
fn merge_values(node: &mut Value, value: Value) -> Result<(), String> {
    match (node, value) {
        (Value::Object(members), Value::Object(others)) => {
            for (key, value) in others {
                merge_values(members.entry(key).or_insert(Value::Null), value)?;
            }
        }
        (Value::Object(_), Value::Null) => {}
        (Value::Object(members), _) if !members.contains_key("address") => {
            return Err("a mapping of properties is expected".to_owned());
        }
        (node, value) => *node = value,
    }
    Ok(())
}

/// The crate's own loader bounds neither the depth nor what aliases expand to.
struct YamlReader<'a> {
    parser: Parser<std::str::Chars<'a>>,
    node_count: usize,
}

impl YamlReader<'_> {
    /// Returns `None` at the end of a list, a mapping or the text.
    fn next_value(&mut self, depth: usize) -> Result<Option<Value>, String> {
        let (event, line) = loop {
            match self.parser.next_token().map_err(|error| error.to_string())? {
                (Event::StreamStart | Event::DocumentStart | Event::DocumentEnd, _) => {}
                (event, marker) => break (event, marker.line()),
            }
        };
        self.node_count += 1;
        if depth > DEPTH_MAX || self.node_count > NODES_MAX {
            return Err(format!("line {line} is beyond {DEPTH_MAX} levels or {NODES_MAX} nodes"));
        }
        Ok(Some(match event {
            Event::Scalar(text, ..) if ["", "~", "null"].contains(&text.as_str()) => Value::Null,
            Event::Scalar(text, ..) => text.into(),
            Event::SequenceStart(..) => {
                let items = std::iter::from_fn(|| self.next_value(depth + 1).transpose());
                items.collect::<Result<_, _>>()?
            }
            Event::MappingStart(..) => {
                let mut members = Map::new();
                while let Some(key) = self.next_value(depth + 1)? {
                    let key = key.as_str().filter(|key| key.len() <= KEY_BYTES_MAX);
                    let key = key.ok_or_else(|| format!("a key from line {line} on is no name"))?;
                    let value = self.next_value(depth + 1)?.unwrap_or_default();
                    merge_values(members.entry(key).or_insert(Value::Null), value)?;
                }
                members.into()
            }
            Event::Alias(_) => return Err(format!("line {line} has an alias; write its value")),
            _ => return Ok(None),
        }))
    }
}
