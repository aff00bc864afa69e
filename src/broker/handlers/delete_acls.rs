//! DeleteAcls (key 31): removes the ACLs that filters select, and lists them (KIP-140).

use super::create_acls::check_authorizer;
use super::security_requests::submit;
use super::{Call, Handler};
use crate::ControllerApis;
use crate::convert::{optional_arc_str, wire_str};
use crate::envelope::failure_outcome;
use crate::error_mapping::Outcome;
use crate::forwarding::ForwardedHandler;
use ottla_controller::security::{AclError, DeleteAclsParams};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use ottla_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};
use ottla_security::AclOperation;
use ottla_security::acl::{
    ANY_CODE, AclBinding, AclFilter, PatternFilter, Permission, ResourceType,
};

impl Handler<ControllerApis> for DeleteAclsRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        if let Err(outcome) = check_authorizer(controller) {
            return failure(&call.request, outcome);
        }
        let filters = call.request.filters.iter().map(parse_filter).collect();
        let results = match submit(controller, DeleteAclsParams { filters }).await {
            Ok(results) => results,
            Err(outcome) => return failure(&call.request, outcome),
        };
        let results = results.iter().map(|result| {
            let acls = result.iter().flatten().map(matching_acl);
            filter_result(Outcome::of(result)).with_matching_acls(acls.collect())
        });
        DeleteAclsResponse::default().with_filter_results(results.collect())
    }
}

impl ForwardedHandler for DeleteAclsRequest {
    fn error_response(call: &Call<Self>, code: ErrorCode) -> Self::Response {
        failure(&call.request, failure_outcome(code))
    }
}

pub(super) fn parse_filter(filter: &DeleteAclsFilter) -> Result<AclFilter, AclError> {
    /// The inner `None` is ANY, and the outer one a code without a meaning.
    fn parse<T>(code: i8, from_code: fn(i8) -> Option<T>) -> Option<Option<T>> {
        if code == ANY_CODE { Some(None) } else { from_code(code).map(Some) }
    }
    let pattern_error = || AclError::UnknownFilter("patternFilter");
    let entry_error = || AclError::UnknownFilter("entryFilter");
    Ok(AclFilter {
        resource_type: parse(filter.resource_type_filter, ResourceType::from_code)
            .ok_or_else(pattern_error)?,
        pattern: PatternFilter::from_code(filter.pattern_type_filter).ok_or_else(pattern_error)?,
        operation: parse(filter.operation, AclOperation::from_code).ok_or_else(entry_error)?,
        permission: parse(filter.permission_type, Permission::from_code).ok_or_else(entry_error)?,
        resource_name: optional_arc_str(filter.resource_name_filter.as_ref()),
        principal: optional_arc_str(filter.principal_filter.as_ref()),
        host: optional_arc_str(filter.host_filter.as_ref()),
    })
}

pub fn failure(request: &DeleteAclsRequest, outcome: Outcome) -> DeleteAclsResponse {
    let results = vec![filter_result(outcome); request.filters.len()];
    DeleteAclsResponse::default().with_filter_results(results)
}

fn filter_result(outcome: Outcome) -> DeleteAclsFilterResult {
    DeleteAclsFilterResult::default()
        .with_error_code(outcome.code)
        .with_error_message(outcome.message)
}

fn matching_acl(acl: &AclBinding) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(acl.resource_type as i8)
        .with_resource_name(wire_str(&acl.resource_name))
        .with_pattern_type(acl.pattern_type as i8)
        .with_principal(wire_str(&acl.principal))
        .with_host(wire_str(&acl.host))
        .with_operation(acl.operation as i8)
        .with_permission_type(acl.permission as i8)
}
