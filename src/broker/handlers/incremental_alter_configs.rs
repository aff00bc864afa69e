//! IncrementalAlterConfigs (key 44): changes individual configs of resources (KIP-339).

use std::collections::{BTreeMap, BTreeSet};

use super::{Call, Handler};
use crate::convert::wire_str;
use crate::error_mapping::Outcome;
use crate::forwarding::{ForwardedHandler, forward};
use crate::{Broker, ControllerApis, error_mapping, loggers};
use ottla_base::common::{BrokerId, CompactSort};
use ottla_base::telemetry::loggers::global;
use ottla_config::BrokerConfig;
use ottla_controller::{
    AlterConfigResult, AlterConfigsParams, ConfigEdit, ConfigEdits, ControllerError,
    InvalidRequestError,
};
use ottla_metadata::ConfigResourceType;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use ottla_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use ottla_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

const LOGGER: i8 = ConfigResourceType::BrokerLogger as i8;

impl Handler<ControllerApis> for IncrementalAlterConfigsRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        if request.resources.iter().any(has_unknown_operation) {
            return Self::error_response(call, ErrorCode::UnknownServerError);
        }
        let stored = request.resources.iter().filter(|it| it.resource_type != LOGGER);
        let params = AlterConfigsParams {
            recipient: call.recipient(controller),
            resources: stored.map(to_config_edits).collect(),
            replaces_all: false,
            validate_only: request.validate_only,
        };
        let mut results = Vec::new();
        if !params.resources.is_empty() {
            match controller.submit(params).await {
                Ok(stored_results) => results = stored_results,
                Err(error) => {
                    return Self::error_response(call, error_mapping::controller_call_code(&error));
                }
            }
        }
        results.extend(alter_loggers(controller.id, request));
        in_request_order(request, results.iter().map(resource_response).collect())
    }
}

impl ForwardedHandler for IncrementalAlterConfigsRequest {
    fn error_response(call: &Call<Self>, code: ErrorCode) -> Self::Response {
        let responses = call.request.resources.iter().map(|resource| {
            AlterConfigsResourceResponse::default()
                .with_error_code(code as i16)
                .with_error_message(None)
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name.clone())
        });
        IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
    }

    /// Only this broker has its loggers, and knows the static configuration that its dynamic
    /// configs must fit (Kafka: `ConfigAdminManager.preprocess`).
    async fn handle_on_broker(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        if request.resources.iter().any(has_unknown_operation) {
            return Self::error_response(call, ErrorCode::UnknownServerError);
        }
        let own = edits_of_type(request, ConfigResourceType::Broker as i8);
        let mut results = rejections_on_broker(broker, &own, false).await;
        results.extend(alter_loggers(broker.id, request));
        let mut rest = call.with_request(request.clone());
        let answered = ResourceOrder::of_results(&results);
        rest.request.resources.retain(|it| !answered.contains(it.resource_type, &it.resource_name));
        let mut responses: Vec<_> = results.iter().map(resource_response).collect();
        if !rest.request.resources.is_empty() {
            responses.extend(forward(broker, &rest).await.responses);
        }
        in_request_order(request, responses)
    }
}

/// Returns the broker resources among `own` that this broker rejects by itself.
pub async fn rejections_on_broker(
    broker: &Broker,
    own: &[ConfigEdits],
    replaces_all: bool,
) -> Vec<AlterConfigResult> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    own.iter().for_each(|edits| *counts.entry(&edits.name).or_default() += 1);
    // This broker's id has many spellings, but a request may have its files opened only once.
    let mut tried = BTreeSet::new();
    let mut rejections = Vec::new();
    for edits in own {
        let check = || edits.check_on_broker(replaces_all, &broker.image(), &broker.config.load());
        let result = match (counts[edits.name.as_str()] == 1).then(check) {
            Some(Ok(None)) => Ok(()),
            Some(Ok(Some(proposed))) if tried.insert(edits.name.is_empty()) => {
                check_files(broker, proposed).await
            }
            Some(Err(error)) => Err(error),
            Some(Ok(Some(_))) | None => Err(InvalidRequestError::DuplicateResource.into()),
        };
        if result.is_err() {
            rejections.push(edits.result(result));
        }
    }
    rejections
}

/// A handler runs only after authorization, so a client without rights cannot make it open a file.
async fn check_files(broker: &Broker, proposed: BrokerConfig) -> Result<(), ControllerError> {
    let check = broker.config_check.clone();
    let result = broker.env.tasks.spawn_blocking(move || check(&proposed)).await;
    let result = result.unwrap_or_else(|error| Err(error.to_string()));
    result.map_err(|reason| InvalidRequestError::BrokerConfig(reason).into())
}

/// The position at which each config resource first occurs in a list.
pub struct ResourceOrder<'a>(BTreeMap<(i8, &'a str), usize>);

impl<'a> ResourceOrder<'a> {
    /// `resources` yields the type and the name of each.
    pub fn new(resources: impl Iterator<Item = (i8, &'a str)>) -> Self {
        let mut positions = BTreeMap::new();
        for (position, resource) in resources.enumerate() {
            positions.entry(resource).or_insert(position);
        }
        Self(positions)
    }

    pub fn of_results(results: &'a [AlterConfigResult]) -> Self {
        Self::new(results.iter().map(|result| (result.kind, &*result.name)))
    }

    pub fn position(&self, resource_type: i8, name: &str) -> Option<usize> {
        self.0.get(&(resource_type, name)).copied()
    }

    pub fn contains(&self, resource_type: i8, name: &str) -> bool {
        self.position(resource_type, name).is_some()
    }
}

/// Kafka returns the results in request order.
fn in_request_order(
    request: &IncrementalAlterConfigsRequest,
    mut responses: Vec<AlterConfigsResourceResponse>,
) -> IncrementalAlterConfigsResponse {
    let resources = request.resources.iter();
    let order = ResourceOrder::new(resources.map(|it| (it.resource_type, &*it.resource_name)));
    responses.compact_sort_by_key(|it| order.position(it.resource_type, &it.resource_name));
    IncrementalAlterConfigsResponse::default().with_responses(responses)
}

fn alter_loggers(
    node: BrokerId,
    request: &IncrementalAlterConfigsRequest,
) -> Vec<AlterConfigResult> {
    loggers::alter(global(), node, &edits_of_type(request, LOGGER), request.validate_only)
}

fn edits_of_type(request: &IncrementalAlterConfigsRequest, resource_type: i8) -> Vec<ConfigEdits> {
    let resources = request.resources.iter().filter(|it| it.resource_type == resource_type);
    resources.map(to_config_edits).collect()
}

/// Kafka fails the whole request if any operation is unknown.
fn has_unknown_operation(resource: &AlterConfigsResource) -> bool {
    resource.configs.iter().any(|config| !(0..=3).contains(&config.config_operation))
}

fn to_config_edits(resource: &AlterConfigsResource) -> ConfigEdits {
    let edits = resource.configs.iter().map(|config| ConfigEdit {
        key: config.name.to_string(),
        operation: config.config_operation,
        value: config.value.as_ref().map(ToString::to_string),
    });
    ConfigEdits {
        kind: resource.resource_type,
        name: resource.resource_name.to_string(),
        edits: edits.collect(),
    }
}

fn resource_response(result: &AlterConfigResult) -> AlterConfigsResourceResponse {
    let Outcome { code, message } = Outcome::of(&result.result);
    AlterConfigsResourceResponse::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_resource_type(result.kind)
        .with_resource_name(wire_str(&result.name))
}
