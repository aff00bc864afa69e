//! The keywords that hold no schema. A reader may only loosen them.

use std::collections::HashSet;

use super::keywords::Kind;
use super::shapes::Shape;
use crate::Result;
use crate::decimal::Decimal;
use crate::document::Json;
use crate::faults::Faults;
use crate::limits::Budget;

/// Each with the start of its error types.
const BOUNDS: &[(&str, &str)] = &[
    ("maximum", "MAXIMUM"),
    ("minimum", "MINIMUM"),
    ("exclusiveMaximum", "EXCLUSIVE_MAXIMUM"),
    ("exclusiveMinimum", "EXCLUSIVE_MINIMUM"),
    ("maxLength", "MAX_LENGTH"),
    ("minLength", "MIN_LENGTH"),
    ("maxItems", "MAX_ITEMS"),
    ("minItems", "MIN_ITEMS"),
    ("maxContains", "MAX_CONTAINS"),
    ("minContains", "MIN_CONTAINS"),
    ("maxProperties", "MAX_PROPERTIES"),
    ("minProperties", "MIN_PROPERTIES"),
];

pub fn contrast(ours: &str, theirs: &str) -> String {
    format!("has {ours} where the writer's schema has {theirs}")
}

/// Compares two shapes of one kind.
pub fn compare(
    reader: &Shape,
    writer: &Shape,
    faults: &mut Faults,
    budget: &mut Budget,
) -> Result<()> {
    // This pays for the names of properties too.
    for keyword in reader.keywords.iter().chain(&writer.keywords) {
        keyword.targets.iter().try_for_each(|(key, _)| budget.spend_on(key))?;
        for value in keyword.value.children().chain([keyword.value]) {
            budget.spend_on(value.string().unwrap_or_default())?;
        }
    }
    let mut refuse = |keyword: &str, error_type: &str| {
        let [ours, theirs] = [reader, writer]
            .map(|shape| shape.value(keyword).map_or("none".to_owned(), Json::excerpt));
        faults.add(&[keyword], error_type, &contrast(&ours, &theirs));
    };
    for (keyword, stem) in BOUNDS {
        let change = match (number(reader, keyword), number(writer, keyword)) {
            (Some(_), None) => "ADDED",
            (Some(ours), Some(theirs)) if ours < theirs && stem.contains("MAX") => "DECREASED",
            (Some(ours), Some(theirs)) if ours > theirs && stem.contains("MIN") => "INCREASED",
            _ => continue,
        };
        refuse(keyword, &format!("{stem}_{change}"));
    }
    match (number(reader, "multipleOf"), number(writer, "multipleOf")) {
        (Some(_), None) => refuse("multipleOf", "MULTIPLE_OF_ADDED"),
        (Some(ours), Some(theirs)) if !theirs.is_multiple_of(&ours, budget)? => {
            let change = if ours.is_multiple_of(&theirs, budget)? { "EXPANDED" } else { "CHANGED" };
            refuse("multipleOf", &format!("MULTIPLE_OF_{change}"));
        }
        _ => {}
    }
    match (reader.value("pattern"), writer.value("pattern")) {
        (Some(_), None) => refuse("pattern", "PATTERN_ADDED"),
        (Some(ours), Some(theirs)) if ours != theirs => refuse("pattern", "PATTERN_CHANGED"),
        _ => {}
    }
    let is_unique = |shape: &Shape| shape.value("uniqueItems") == Some(&Json::Bool(true));
    if is_unique(reader) && !is_unique(writer) {
        refuse("uniqueItems", "UNIQUE_ITEMS_ADDED");
    }
    if reader.is_integer && !writer.is_integer {
        faults.add(&[], "TYPE_NARROWED", &contrast("integer", "number"));
    }
    compare_values(reader, writer, faults, budget)
}

fn compare_values(
    reader: &Shape,
    writer: &Shape,
    faults: &mut Faults,
    budget: &mut Budget,
) -> Result<()> {
    let [ours, theirs] = [reader, writer].map(|it| it.values.iter().collect::<HashSet<_>>());
    let Some(index) = writer.values.iter().position(|it| !ours.contains(it)) else { return Ok(()) };
    let keyword = writer.keywords[0];
    let list = keyword.value.items().filter(|_| writer.kind == Kind::Enum);
    let value = list.map_or(keyword.value, |list| &list[index]);
    budget.spend(value.text()?.len())?;
    let error_type =
        if ours.is_subset(&theirs) { "ENUM_ARRAY_NARROWED" } else { "ENUM_ARRAY_CHANGED" };
    let description = format!("lacks the value {} of the writer's schema", value.excerpt());
    faults.add(&[keyword.name], error_type, &description);
    Ok(())
}

fn number(shape: &Shape, keyword: &str) -> Option<Decimal> {
    let is_implied =
        keyword == "minContains" && shape.is_modern && shape.value("contains").is_some();
    match shape.value(keyword) {
        Some(Json::Number(text)) => Decimal::parse(text),
        _ => is_implied.then_some("1").and_then(Decimal::parse),
    }
}
