//! The keywords of all drafts as the rules that `validator.rs` applies. A subschema is its index in
//! the [`Graph`], so a `$ref` means the same for records as for compatibility.

use std::cmp::Ordering;
use std::collections::{HashMap, HashSet};
use std::fmt::Write;

use indexmap::IndexSet;

use super::formats::{Format, Formats};
use super::graph::{Graph, Keyword, Subschema};
use super::keywords::{Content, Kind};
use crate::decimal::Decimal;
use crate::document::Json;
use crate::limits::{Budget, excerpt};
use crate::{Result, SchemaError, java};
use ottla_base::common::CompactSort;

#[derive(Default)]
pub struct Rules {
    pub subschemas: Vec<RuleSet>,
    /// By name, then by resource. The name of a `$recursiveAnchor` is empty.
    pub dynamic_anchors: HashMap<String, HashMap<usize, usize>>,
    pub formats: Formats,
    /// Whether any rule asks which children the others have evaluated.
    pub has_unevaluated: bool,
}

pub struct RuleSet {
    /// It is the same for the subschemas under one `$id`.
    pub resource: usize,
    pub rules: Vec<Rule>,
}

pub enum Rule {
    /// With what a message calls it.
    Assertion(Assertion, String),
    /// With a trigger, only an object that has this property needs the others.
    Required {
        names: Vec<String>,
        trigger: Option<String>,
    },
    AllOf(Vec<usize>),
    AnyOf(Vec<usize>),
    OneOf(Vec<usize>),
    Not(usize),
    Condition {
        test: usize,
        then: Option<usize>,
        otherwise: Option<usize>,
    },
    Dependent {
        key: String,
        subschema: usize,
    },
    DynamicReference {
        anchor: String,
        fallback: usize,
    },
    Properties(Box<Properties>),
    PropertyNames(usize),
    Items {
        prefix: Vec<usize>,
        rest: Option<usize>,
    },
    Contains {
        subschema: usize,
        min: usize,
        max: usize,
    },
    Unevaluated(Kind, usize),
}

pub struct Properties {
    pub declared: HashMap<String, usize>,
    pub patterns: Vec<(String, usize)>,
    pub additional: Option<usize>,
}

/// A rule about the value as a whole.
pub enum Assertion {
    Never,
    Type {
        kinds: Vec<Kind>,
        takes_fractions: bool,
    },
    /// Each as its [`identity`].
    Values(HashSet<String>),
    /// Of a number, or of the size of another kind.
    Bound {
        kind: Kind,
        limit: Decimal,
        allows: fn(Ordering) -> bool,
    },
    MultipleOf(Decimal),
    Pattern(String),
    Format(Format),
    UniqueItems,
}

impl Rules {
    pub fn new(graph: &Graph) -> Result<Self> {
        let mut this = Self::default();
        let mut resources = IndexSet::new();
        for (index, subschema) in graph.subschemas.iter().enumerate() {
            let resource = resources.insert_full(&subschema.base).0;
            if let Some(name) = dynamic_anchor(subschema) {
                this.dynamic_anchors.entry(name.to_owned()).or_default().insert(resource, index);
            }
            let mut rules = Vec::new();
            if *subschema.json == Json::Bool(false) {
                rules.push(Rule::Assertion(Assertion::Never, "nothing is allowed here".into()));
            }
            for keyword in &subschema.keywords {
                if let Some(assertion) = this.assertion(graph, subschema, keyword)? {
                    let title = format!("it breaks {}: {}", keyword.name, keyword.value.excerpt());
                    rules.push(Rule::Assertion(assertion, title));
                }
                rules.extend(rule(graph, subschema, keyword));
                rules.extend(dependencies(keyword));
            }
            rules.extend(properties(subschema));
            rules.extend(items(subschema));
            rules.compact_sort_by_key(|rule| matches!(rule, Rule::Unevaluated(..)));
            rules.shrink_to_fit();
            this.has_unevaluated |= matches!(rules.last(), Some(Rule::Unevaluated(..)));
            this.subschemas.push(RuleSet { resource, rules });
        }
        Ok(this)
    }

    fn assertion(
        &mut self,
        graph: &Graph,
        subschema: &Subschema,
        keyword: &Keyword,
    ) -> Result<Option<Assertion>> {
        let Keyword { name, value, kind, .. } = *keyword;
        let mut budget = Budget::default();
        Ok(Some(match (name, value) {
            ("type", _) => {
                let names = value.strings().unwrap_or_else(|| Vec::from_iter(value.string()));
                let names = IndexSet::<_>::from_iter(names);
                let kinds = names.iter().copied().filter_map(Kind::of_type).collect();
                Assertion::Type { kinds, takes_fractions: names.contains("number") }
            }
            ("const", _) => Assertion::Values([identity(value, &mut budget)?].into()),
            ("enum", _) => Assertion::Values(
                value.children().map(|it| identity(it, &mut budget)).collect::<Result<_>>()?,
            ),
            ("minContains" | "maxContains", _) => return Ok(None),
            ("multipleOf", Json::Number(text)) => Assertion::MultipleOf(decimal(text)?),
            (_, Json::Number(text)) => {
                Assertion::Bound { kind, limit: decimal(text)?, allows: relation(name, subschema) }
            }
            ("pattern", Json::String(pattern)) => Assertion::Pattern(pattern.clone()),
            // Since 2019-09 a format is only an annotation.
            ("format", Json::String(name)) if !graph.is_modern => {
                return Ok(self.formats.add(name).map(Assertion::Format));
            }
            ("uniqueItems", Json::Bool(true)) => Assertion::UniqueItems,
            _ => return Ok(None),
        }))
    }
}

fn relation(bound: &str, subschema: &Subschema) -> fn(Ordering) -> bool {
    let is_set = |flag| subschema.json.get(flag) == Some(&Json::Bool(true));
    match bound {
        "exclusiveMinimum" => Ordering::is_gt,
        "exclusiveMaximum" => Ordering::is_lt,
        "minimum" if is_set("exclusiveMinimum") => Ordering::is_gt,
        "maximum" if is_set("exclusiveMaximum") => Ordering::is_lt,
        _ if bound.starts_with("min") => Ordering::is_ge,
        _ => Ordering::is_le,
    }
}

fn rule(graph: &Graph, subschema: &Subschema, keyword: &Keyword) -> Option<Rule> {
    let all = || keyword.targets.iter().map(|it| it.1).collect();
    let first = keyword.targets.first().map(|it| it.1);
    let count = |name| {
        let count = subschema.json.get(name).and_then(Json::number::<f64>);
        count.filter(|_| graph.is_modern).map(|count| count as usize)
    };
    Some(match keyword.name {
        "$ref" | "allOf" => Rule::AllOf(all()),
        "$dynamicRef" | "$recursiveRef" => {
            // It is dynamic only if its plain target has the anchor that it names.
            let fragment = keyword.value.string()?.split_once('#').map(|parts| parts.1);
            match dynamic_anchor(&graph.subschemas[first?]).filter(|it| Some(*it) == fragment) {
                Some(name) => Rule::DynamicReference { anchor: name.to_owned(), fallback: first? },
                None => Rule::AllOf(all()),
            }
        }
        "required" => Rule::Required { names: names(keyword.value), trigger: None },
        "anyOf" => Rule::AnyOf(all()),
        "oneOf" => Rule::OneOf(all()),
        "not" => Rule::Not(first?),
        "if" => Rule::Condition {
            test: first?,
            then: target(subschema, "then"),
            otherwise: target(subschema, "else"),
        },
        "propertyNames" => Rule::PropertyNames(first?),
        "contains" => Rule::Contains {
            subschema: first?,
            min: count("minContains").unwrap_or(1),
            max: count("maxContains").unwrap_or(usize::MAX),
        },
        "unevaluatedItems" | "unevaluatedProperties" => Rule::Unevaluated(keyword.kind, first?),
        _ => return None,
    })
}

fn dependencies(keyword: &Keyword) -> Vec<Rule> {
    let mut rules = Vec::new();
    let members = keyword.value.members().filter(|_| keyword.name.starts_with("depend"));
    let Some(members) = members else { return rules };
    for (key, list) in members.iter().filter(|(_, value)| value.items().is_some()) {
        rules.push(Rule::Required { names: names(list), trigger: Some(key.clone()) });
    }
    for &(key, subschema) in &keyword.targets {
        rules.push(Rule::Dependent { key: key.to_owned(), subschema });
    }
    rules
}

fn properties(subschema: &Subschema) -> Option<Rule> {
    subschema.keywords.iter().find(|it| it.kind == Kind::Object)?;
    let owned = |name| targets(subschema, name).iter().map(|(key, it)| (key.to_string(), *it));
    Some(Rule::Properties(Box::new(Properties {
        declared: owned("properties").collect(),
        patterns: owned("patternProperties").collect(),
        additional: target(subschema, "additionalProperties"),
    })))
}

fn items(subschema: &Subschema) -> Option<Rule> {
    subschema.keywords.iter().find(|it| it.kind == Kind::Array)?;
    let is_old_tuple = |it: &Keyword| it.name == "items" && it.content == Content::SchemaList;
    let [prefix, rest] = if subschema.keywords.iter().any(is_old_tuple) {
        ["items", "additionalItems"]
    } else {
        ["prefixItems", "items"]
    };
    let prefix = targets(subschema, prefix).iter().map(|it| it.1).collect();
    Some(Rule::Items { prefix, rest: target(subschema, rest) })
}

fn targets<'a>(subschema: &'a Subschema, name: &str) -> &'a [(&'a str, usize)] {
    subschema.keywords.iter().find(|it| it.name == name).map_or(&[], |it| &it.targets)
}

fn target(subschema: &Subschema, name: &str) -> Option<usize> {
    targets(subschema, name).first().map(|it| it.1)
}

fn dynamic_anchor<'a>(subschema: &Subschema<'a>) -> Option<&'a str> {
    let is_recursive = subschema.json.get("$recursiveAnchor") == Some(&Json::Bool(true));
    subschema.json.string_at("$dynamicAnchor").or(is_recursive.then_some(""))
}

fn names(list: &Json) -> Vec<String> {
    list.children().filter_map(Json::string).map(str::to_owned).collect()
}

pub fn decimal(text: &str) -> Result<Decimal> {
    Decimal::parse(text)
        .ok_or_else(|| SchemaError::new(format!("the number {} is out of range", excerpt(text))))
}

/// A text that exactly the equal values share, such as `1` and `1.0`.
pub fn identity(value: &Json, budget: &mut Budget) -> Result<String> {
    let mut text = String::new();
    write_identity(value, &mut text);
    budget.spend(text.len())?;
    Ok(text)
}

fn write_identity(value: &Json, out: &mut String) {
    match value {
        Json::Null => out.push_str("null"),
        Json::Bool(flag) => _ = write!(out, "{flag}"),
        Json::Number(text) => {
            out.push_str(&Decimal::parse(text).map_or_else(|| text.clone(), |it| it.to_string()));
        }
        Json::String(text) => java::write_string(out, text),
        Json::Array(items) => {
            out.push('[');
            items.iter().for_each(|item| write_identity(item, out));
        }
        Json::Object(members) => {
            out.push('{');
            let mut members = Vec::from_iter(members.iter());
            members.sort_unstable_by_key(|(key, _)| *key);
            for (key, value) in members {
                java::write_string(out, key);
                write_identity(value, out);
            }
        }
    }
    out.push(';');
}
