//! A schema as a registry takes and returns it, and the fetching of those that it refers to.

use std::collections::HashSet;

use ottla_schema::{Import, Origin, Schema, SchemaType, TEXT_BYTES_MAX};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::client::registry::RegistryClient;
use crate::console::serialization_exception;
use crate::{ToolError, ToolResult, ensure};

const IMPORTS_MAX: usize = 10_000;

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Definition {
    pub schema_type: SchemaType,
    pub schema: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub references: Option<Vec<Reference>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Value>,
    #[serde(skip_serializing)]
    pub rule_set: Value,
    #[serde(skip_serializing)]
    pub id: Option<i32>,
    #[serde(skip_serializing)]
    pub guid: Option<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Reference {
    name: String,
    subject: String,
    version: i32,
}

enum Step {
    Fetch(Reference),
    /// It lies below the steps for its own references, so that it is listed after them.
    Import(Import),
}

pub fn subject_route(subject: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    format!("/subjects/{}", utf8_percent_encode(subject, RESERVED))
}

impl Definition {
    pub fn fetch(
        client: &mut RegistryClient,
        route: &str,
        body: Option<&Value>,
    ) -> ToolResult<Self> {
        serde_json::from_value(client.call(route, body)?).map_err(|error| {
            ToolError::message(format!("The registry's answer to {route} is no schema: {error}"))
        })
    }

    /// Defaults and names are left for the registry to judge.
    pub fn parse(&self, client: &mut RegistryClient) -> ToolResult<Schema> {
        Schema::parse(self.schema_type, &self.schema, &self.imports(client)?, Origin::Stored)
            .map_err(|error| serialization_exception(&format!("Invalid schema: {error}")).into())
    }

    fn imports(&self, client: &mut RegistryClient) -> ToolResult<Vec<Import>> {
        let steps_for =
            |list: Option<Vec<Reference>>| list.into_iter().flatten().rev().map(Step::Fetch);
        let mut steps = Vec::from_iter(steps_for(self.references.clone()));
        let (mut imports, mut names, mut bytes) = (Vec::new(), HashSet::new(), 0);
        while let Some(step) = steps.pop() {
            match step {
                Step::Import(import) => imports.push(import),
                Step::Fetch(reference) if !names.insert(reference.name.clone()) => {}
                Step::Fetch(Reference { name, subject, version }) => {
                    // Old records may need a deleted version, but the latest one (-1) must be live.
                    let query = if version > 0 { "?deleted=true" } else { "" };
                    let route = format!("{}/versions/{version}{query}", subject_route(&subject));
                    let Self { schema, references, .. } = Self::fetch(client, &route, None)?;
                    let sizes = references
                        .iter()
                        .flatten()
                        .map(|it| size_of::<Step>() + it.name.len() + it.subject.len());
                    bytes += schema.len() + sizes.sum::<usize>();
                    ensure(
                        names.len() <= IMPORTS_MAX && bytes <= TEXT_BYTES_MAX,
                        format!(
                            "References exceed {IMPORTS_MAX} schemas or {TEXT_BYTES_MAX} bytes."
                        ),
                    )?;
                    steps.push(Step::Import(Import { name, text: schema.into() }));
                    steps.extend(steps_for(references));
                }
            }
        }
        Ok(imports)
    }
}
