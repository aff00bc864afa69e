//! The defaults of fields: which are valid, and what normalization makes of them.

use super::types::{Kind, Type, TypeId};
use crate::document::Json;
use crate::limits::{Budget, deeper};
use crate::{Fidelity, Result, SchemaError, java};

/// Checks the defaults of a type's own fields.
pub fn check(types: &[Type], record: &Type, budget: &mut Budget) -> Result<()> {
    let Kind::Record { fields, .. } = &record.kind else { return Ok(()) };
    for (name, field) in fields {
        if let Some(default) = &field.default
            && !fits(types, field.type_id, default, budget, 0)?
        {
            return Err(SchemaError::new(format!(
                "the default {} of the field {}.{name} does not fit its type, {}",
                default.excerpt(),
                record.name,
                types[field.type_id].description()
            )));
        }
    }
    Ok(())
}

fn fits(
    types: &[Type],
    id: TypeId,
    value: &Json,
    budget: &mut Budget,
    depth: usize,
) -> Result<bool> {
    let depth = deeper(depth)?;
    budget.spend_on(if let Json::Number(digits) = value { digits } else { "" })?;
    Ok(match (&types[id].kind, value) {
        (Kind::Null, Json::Null) | (Kind::Boolean, Json::Bool(_)) => true,
        (Kind::Int, _) => value.number::<i32>().is_some(),
        (Kind::Long, _) => value.number::<i64>().is_some(),
        (Kind::Float | Kind::Double, Json::Number(_)) => true,
        // Java looks at neither symbols nor sizes.
        (Kind::String | Kind::Bytes | Kind::Enum { .. } | Kind::Fixed(_), Json::String(_)) => true,
        (Kind::Array(item), Json::Array(_)) | (Kind::Map(item), Json::Object(_)) => {
            for child in value.children() {
                if !fits(types, *item, child, budget, depth)? {
                    return Ok(false);
                }
            }
            true
        }
        (Kind::Union(branches), _) => {
            for branch in branches.values() {
                if fits(types, *branch, value, budget, depth)? {
                    return Ok(true);
                }
            }
            false
        }
        (Kind::Record { fields, .. }, Json::Object(members)) => {
            for (name, field) in fields {
                budget.spend_on(name)?;
                match members.get(name).or(field.default.as_ref()) {
                    Some(child) if fits(types, field.type_id, child, budget, depth)? => {}
                    _ => return Ok(false),
                }
            }
            true
        }
        _ => false,
    })
}

/// Converts a default to its type, and says whether it could. Java takes a union for its first
/// branch here, and drops a default that it cannot convert.
pub fn normalize(
    types: &[Type],
    id: TypeId,
    value: &mut Json,
    fidelity: Fidelity,
    budget: &mut Budget,
) -> bool {
    let is_faithful = fidelity == Fidelity::Faithful;
    let kind = match &types[id].kind {
        Kind::Union(branches) if !branches.is_empty() => {
            if is_faithful && fits(types, branches[0], value, budget, 0) != Ok(true) {
                return false;
            }
            &types[branches[0]].kind
        }
        kind => kind,
    };
    let is_long = value.number::<i64>().is_some();
    match (kind, value) {
        (Kind::Int | Kind::Long, Json::Number(_)) => return is_long,
        (Kind::Float | Kind::Double, Json::Number(text)) => {
            let is_huge = !is_long && text.bytes().all(|it| it == b'-' || it.is_ascii_digit());
            *text = match (kind, text.parse::<f64>()) {
                (Kind::Float, Ok(number)) if is_faithful && (number as f32).is_infinite() => {
                    return false;
                }
                (Kind::Float, Ok(number)) if !is_huge => java::float_text(number as f32),
                (_, Ok(number)) if !is_huge => java::float_text(number),
                _ => return false,
            };
        }
        (Kind::String | Kind::Enum { .. }, Json::String(_)) => {}
        (Kind::Bytes | Kind::Fixed(_), Json::String(text)) if !is_faithful => {
            *text = java::latin1(text).map(char::from).collect();
        }
        (_, Json::Number(_) | Json::String(_)) => return false,
        (Kind::Array(item), Json::Array(items)) => {
            items.iter_mut().for_each(|child| _ = normalize(types, *item, child, fidelity, budget));
        }
        (Kind::Map(item), Json::Object(members)) => {
            members
                .values_mut()
                .for_each(|child| _ = normalize(types, *item, child, fidelity, budget));
        }
        (Kind::Record { fields, .. }, Json::Object(members)) => {
            for (name, child) in members.iter_mut() {
                if let Some(field) = fields.get(name) {
                    normalize(types, field.type_id, child, fidelity, budget);
                }
            }
        }
        _ => {}
    }
    true
}
