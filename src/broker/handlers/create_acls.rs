//! CreateAcls (key 30): adds ACLs (KIP-140). v1 adds prefixes (KIP-290), and v3 users (KIP-373).

use super::security_requests::submit;
use super::{Call, Handler};
use crate::convert::arc_str;
use crate::envelope::failure_outcome;
use crate::error_mapping::Outcome;
use crate::forwarding::ForwardedHandler;
use crate::{ControllerApis, Role};
use ottla_controller::security::{AclError, CreateAclsParams};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::create_acls_response::AclCreationResult;
use ottla_protocol::messages::{CreateAclsRequest, CreateAclsResponse};
use ottla_security::AclOperation;
use ottla_security::acl::{
    ANY_CODE, AclBinding, PatternFilter, PatternType, Permission, ResourceType,
};

impl Handler<ControllerApis> for CreateAclsRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let creations = &call.request.creations;
        if let Err(outcome) = check_authorizer(controller) {
            return failure(&call.request, outcome);
        }
        // Kafka fails on these before it looks at any single ACL.
        if creations.iter().any(has_filter_code) {
            return Self::error_response(call, ErrorCode::UnknownServerError);
        }
        let params = CreateAclsParams { acls: creations.iter().map(parse_acl).collect() };
        match submit(controller, params).await {
            Ok(results) => response(results.iter().map(Outcome::of)),
            Err(outcome) => failure(&call.request, outcome),
        }
    }
}

impl ForwardedHandler for CreateAclsRequest {
    fn error_response(call: &Call<Self>, code: ErrorCode) -> Self::Response {
        failure(&call.request, failure_outcome(code))
    }
}

/// ACLs can be changed only while the active controller has an authorizer.
pub(super) fn check_authorizer(controller: &ControllerApis) -> Result<(), Outcome> {
    match controller.config().security.has_authorizer() {
        true => Ok(()),
        false => Err(Outcome::new(ErrorCode::SecurityDisabled, "No Authorizer is configured.")),
    }
}

/// Whether `creation` has ANY or MATCH, which mean something only in a filter.
fn has_filter_code(creation: &AclCreation) -> bool {
    let pattern = PatternFilter::from_code(creation.resource_pattern_type);
    matches!(pattern, Some(PatternFilter::Any | PatternFilter::Match))
        || [creation.resource_type, creation.operation, creation.permission_type]
            .contains(&ANY_CODE)
}

fn parse_acl(creation: &AclCreation) -> Result<AclBinding, AclError> {
    let unknown = AclError::UnknownCode;
    Ok(AclBinding {
        resource_type: ResourceType::from_code(creation.resource_type)
            .ok_or(unknown("resourceType"))?,
        pattern_type: PatternType::from_code(creation.resource_pattern_type)
            .ok_or(unknown("patternType"))?,
        operation: AclOperation::from_code(creation.operation).ok_or(unknown("operation"))?,
        permission: Permission::from_code(creation.permission_type)
            .ok_or(unknown("permissionType"))?,
        resource_name: arc_str(&creation.resource_name),
        principal: arc_str(&creation.principal),
        host: arc_str(&creation.host),
    })
}

pub fn failure(request: &CreateAclsRequest, outcome: Outcome) -> CreateAclsResponse {
    response(std::iter::repeat_n(outcome, request.creations.len()))
}

fn response(outcomes: impl Iterator<Item = Outcome>) -> CreateAclsResponse {
    let results = outcomes.map(|Outcome { code, message }| match code {
        // Kafka leaves the message of a success empty instead of null.
        0 => AclCreationResult::default(),
        _ => AclCreationResult::default().with_error_code(code).with_error_message(message),
    });
    CreateAclsResponse::default().with_results(results.collect())
}
