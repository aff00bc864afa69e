//! The drafts, and the table of the keywords that constrain a value.

use crate::document::Json;

#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub enum Draft {
    V4,
    V6,
    V7,
    /// 2019-09 and 2020-12, which Confluent reads alike.
    Modern,
}

impl Draft {
    pub fn of(document: &Json) -> Option<Self> {
        Self::at(document.string_at("$schema")?)
    }

    /// The draft whose meta-schema has this URL.
    pub fn at(url: &str) -> Option<Self> {
        let url = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"))?;
        match url.strip_suffix('#').unwrap_or(url).strip_prefix("json-schema.org/")? {
            "schema" | "draft-04/schema" => Some(Self::V4),
            "draft-06/schema" => Some(Self::V6),
            "draft-07/schema" => Some(Self::V7),
            "draft/2019-09/schema" | "draft/2020-12/schema" => Some(Self::Modern),
            _ => None,
        }
    }
}

/// What a keyword is about. The keywords of one kind form one part of a subschema.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    Anything,
    Nothing,
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
    Const,
    Enum,
    Not,
    Condition,
    Reference,
    AllOf,
    AnyOf,
    OneOf,
}

impl Kind {
    pub fn of_type(name: &str) -> Option<Self> {
        Some(match name {
            "null" => Self::Null,
            "boolean" => Self::Boolean,
            "integer" | "number" => Self::Number,
            "string" => Self::String,
            "array" => Self::Array,
            "object" => Self::Object,
            _ => return None,
        })
    }

    pub fn of_value(value: &Json) -> Self {
        match value {
            Json::Null => Self::Null,
            Json::Bool(_) => Self::Boolean,
            Json::Number(_) => Self::Number,
            Json::String(_) => Self::String,
            Json::Array(_) => Self::Array,
            Json::Object(_) => Self::Object,
        }
    }

    pub fn has_branches(self) -> bool {
        matches!(self, Self::AllOf | Self::AnyOf | Self::OneOf)
    }
}

/// What a keyword holds.
#[derive(Clone, Copy, PartialEq)]
pub enum Content {
    Value,
    Values,
    Flag,
    Number,
    Count,
    Text,
    Names,
    Types,
    Schema,
    SchemaList,
    SchemaMap,
    /// A map to lists of names or to schemas.
    Dependencies,
}

/// The row of a keyword, if the draft has it. Two keywords have two forms, hence `value`.
pub fn definition(name: &str, value: &Json, draft: Draft) -> Option<(Kind, Content)> {
    use Draft::{Modern, V4, V6, V7};
    let (since, kind, content) = match name {
        "type" => (V4, Kind::Anything, Content::Types),
        "$ref" => (V4, Kind::Reference, Content::Text),
        "$dynamicRef" | "$recursiveRef" => (Modern, Kind::Anything, Content::Text),
        "const" => (V6, Kind::Const, Content::Value),
        "enum" => (V4, Kind::Enum, Content::Values),
        "not" => (V4, Kind::Not, Content::Schema),
        "if" | "then" | "else" => (V7, Kind::Condition, Content::Schema),
        "allOf" => (V4, Kind::AllOf, Content::SchemaList),
        "anyOf" => (V4, Kind::AnyOf, Content::SchemaList),
        "oneOf" => (V4, Kind::OneOf, Content::SchemaList),
        "minimum" | "maximum" | "multipleOf" => (V4, Kind::Number, Content::Number),
        "exclusiveMinimum" | "exclusiveMaximum" if draft == V4 => (V4, Kind::Number, Content::Flag),
        "exclusiveMinimum" | "exclusiveMaximum" => (V6, Kind::Number, Content::Number),
        "minLength" | "maxLength" => (V4, Kind::String, Content::Count),
        "format" if draft == Modern => (Modern, Kind::Anything, Content::Text),
        "pattern" | "format" => (V4, Kind::String, Content::Text),
        "readOnly" | "writeOnly" => (Modern, Kind::Anything, Content::Flag),
        "items" if value.items().is_some() => (V4, Kind::Array, Content::SchemaList),
        "dependencies" if draft == Modern => return None,
        "items" | "additionalItems" => (V4, Kind::Array, Content::Schema),
        "prefixItems" => (Modern, Kind::Array, Content::SchemaList),
        "unevaluatedItems" => (Modern, Kind::Array, Content::Schema),
        "contains" => (V6, Kind::Array, Content::Schema),
        "minItems" | "maxItems" => (V4, Kind::Array, Content::Count),
        "minContains" | "maxContains" if value.number::<f64>().is_some() => {
            (V4, Kind::Array, Content::Count)
        }
        "uniqueItems" => (V4, Kind::Array, Content::Flag),
        "properties" | "patternProperties" => (V4, Kind::Object, Content::SchemaMap),
        "additionalProperties" => (V4, Kind::Object, Content::Schema),
        "unevaluatedProperties" => (Modern, Kind::Object, Content::Schema),
        "propertyNames" => (V6, Kind::Object, Content::Schema),
        "required" => (V4, Kind::Object, Content::Names),
        "minProperties" | "maxProperties" => (V4, Kind::Object, Content::Count),
        "dependencies" => (V4, Kind::Object, Content::Dependencies),
        "dependentRequired" => (Modern, Kind::Object, Content::Dependencies),
        "dependentSchemas" => (Modern, Kind::Object, Content::SchemaMap),
        _ => return None,
    };
    (draft >= since).then_some((kind, content))
}

/// What else a value would have to be for Confluent's Java clients to load the schema.
pub fn unmet_demand_of_java(name: &str, value: &Json, draft: Draft) -> Option<&'static str> {
    match name {
        "title" | "description" => Content::Text.unmet_demand(value),
        "readOnly" | "writeOnly" if draft == Draft::V7 => Content::Flag.unmet_demand(value),
        "minContains" | "maxContains" => None,
        _ if draft < Draft::Modern && definition(name, value, draft)?.1 == Content::Count => {
            value.number::<i32>().is_none().then_some("an integer of 32 bits")
        }
        _ => None,
    }
}

pub fn is_schema(value: &Json) -> bool {
    matches!(value, Json::Bool(_) | Json::Object(_))
}

impl Content {
    /// What a value would have to be, unless it is that.
    pub fn unmet_demand(self, value: &Json) -> Option<&'static str> {
        let is_type = |value: &Json| value.string().and_then(Kind::of_type).is_some();
        let is_dependency = |value: &Json| is_schema(value) || value.strings().is_some();
        let (is_list, is_map) = (value.items().is_some(), value.members().is_some());
        let number = value.number::<f64>().filter(|number| !number.is_nan());
        let (is_met, demand) = match self {
            Self::Value => return None,
            Self::Values => (is_list, "an array"),
            Self::Flag => (matches!(value, Json::Bool(_)), "true or false"),
            // `Infinity` would be stored as a string.
            Self::Number => (number.is_some() && !value.excerpt().starts_with('"'), "a number"),
            Self::Count => (number.is_some_and(|it| it.fract() == 0.0), "an integer"),
            Self::Text => (value.string().is_some(), "a string"),
            Self::Names => (value.strings().is_some(), "an array of strings"),
            Self::Types => (
                is_type(value) || is_list && value.children().all(is_type),
                "null, boolean, integer, number, string, array or object, or an array of these",
            ),
            Self::Schema => (is_schema(value), "a schema"),
            Self::SchemaList => (is_list && value.children().all(is_schema), "an array of schemas"),
            Self::SchemaMap => (is_map && value.children().all(is_schema), "an object of schemas"),
            Self::Dependencies => (
                is_map && value.children().all(is_dependency),
                "an object of schemas or arrays of strings",
            ),
        };
        (!is_met).then_some(demand)
    }
}
