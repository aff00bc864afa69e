//! The types of a schema. They refer to each other by index, because they may form cycles.

use indexmap::{IndexMap, IndexSet};

use crate::document::{Json, Members};

pub type TypeId = usize;

#[derive(Default)]
pub struct Type {
    /// The full name, or a word such as `int` or `array`. It is unique in a union.
    pub name: String,
    pub kind: Kind,
    pub annotations: Annotations,
}

#[derive(Default)]
pub enum Kind {
    #[default]
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeId),
    Map(TypeId),
    Union(IndexMap<String, TypeId>),
    Record {
        fields: Fields,
        is_error: bool,
    },
    Enum {
        symbols: IndexSet<String>,
        default: Option<String>,
    },
    Fixed(usize),
}

pub type Fields = IndexMap<String, Field>;

pub struct Field {
    pub type_id: TypeId,
    pub default: Option<Json>,
    /// `None` is ascending.
    pub order: Option<String>,
    pub annotations: Annotations,
}

#[derive(Default)]
pub struct Annotations {
    pub doc: Option<String>,
    /// Those of a type are full names. One that leaves the type's namespace for none has a dot first.
    pub aliases: IndexSet<String>,
    pub properties: Members,
}

impl Kind {
    pub fn primitive(name: &str) -> Option<Self> {
        Some(match name {
            "null" => Self::Null,
            "boolean" => Self::Boolean,
            "int" => Self::Int,
            "long" => Self::Long,
            "float" => Self::Float,
            "double" => Self::Double,
            "bytes" => Self::Bytes,
            "string" => Self::String,
            _ => return None,
        })
    }
}

impl Type {
    pub fn is_named(&self) -> bool {
        matches!(self.kind, Kind::Record { .. } | Kind::Enum { .. } | Kind::Fixed(_))
    }

    pub fn keyword(&self) -> &str {
        match self.kind {
            Kind::Record { .. } => "record",
            Kind::Enum { .. } => "enum",
            Kind::Fixed(_) => "fixed",
            _ => &self.name,
        }
    }

    /// What messages call it.
    pub fn description(&self) -> String {
        if self.is_named() {
            format!("{} {}", self.keyword(), self.name)
        } else {
            self.name.clone()
        }
    }
}

/// The namespace of a full name, which is empty if it has none.
pub fn namespace(name: &str) -> &str {
    name.rsplit_once('.').map_or("", |(namespace, _)| namespace)
}

pub fn simple_name(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(_, simple)| simple)
}
