//! Fetches schemas from a registry, and parses them with those that they refer to.

use ottla_registry::{ApiError, Definition};
use ottla_schema::{Origin, Schema};
use serde_json::Value;

use crate::client::registry::RegistryClient;
use crate::console::serialization_exception;
use crate::{ToolError, ToolResult};

impl From<ApiError> for ToolError {
    fn from(error: ApiError) -> Self {
        Self::message(error.message)
    }
}

pub fn fetch(
    client: &mut RegistryClient,
    route: &str,
    body: Option<&Value>,
) -> ToolResult<Definition> {
    serde_json::from_value(client.call(route, body)?).map_err(|error| {
        ToolError::message(format!("The registry's answer to {route} is no schema: {error}"))
    })
}

/// Defaults and names are left for the registry to judge.
pub fn parse(client: &mut RegistryClient, definition: &Definition) -> ToolResult<Schema> {
    let imports = definition.imports(|route| fetch(client, route, None))?;
    Schema::parse(definition.schema_type, &definition.schema, &imports, Origin::Stored)
        .map_err(|error| serialization_exception(&format!("Invalid schema: {error}")).into())
}
