//! DescribeAcls (key 29): lists the ACLs that a filter selects, grouped by resource (KIP-140).

use std::collections::BTreeMap;

use super::delete_acls::parse_filter;
use super::{Call, Handler};
use crate::Role;
use crate::convert::wire_str;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use ottla_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use ottla_security::acl::{AclFilter, AclSet};

impl<S: Role> Handler<S> for DescribeAclsRequest {
    async fn handle(role: &S, call: &Call<Self>) -> Self::Response {
        let response = DescribeAclsResponse::default();
        if !role.config().security.has_authorizer() {
            return response
                .with_error_code(ErrorCode::SecurityDisabled as i16)
                .with_error_message(Some(wire_str("No Authorizer is configured on the broker")));
        }
        let request = &call.request;
        let filter = DeleteAclsFilter::default()
            .with_resource_type_filter(request.resource_type_filter)
            .with_resource_name_filter(request.resource_name_filter.clone())
            .with_pattern_type_filter(request.pattern_type_filter)
            .with_principal_filter(request.principal_filter.clone())
            .with_host_filter(request.host_filter.clone())
            .with_operation(request.operation)
            .with_permission_type(request.permission_type);
        // A filter with a code that means nothing selects nothing.
        let resources = parse_filter(&filter).map(|filter| describe(role.image().acls(), &filter));
        response.with_resources(resources.unwrap_or_default())
    }
}

fn describe(acls: &AclSet, filter: &AclFilter) -> Vec<DescribeAclsResource> {
    let mut by_resource: BTreeMap<_, Vec<AclDescription>> = BTreeMap::new();
    for (_, acl) in acls.matching(filter) {
        let description = AclDescription::default()
            .with_principal(wire_str(&acl.principal))
            .with_host(wire_str(&acl.host))
            .with_operation(acl.operation as i8)
            .with_permission_type(acl.permission as i8);
        let resource = (acl.resource_type, &acl.resource_name, acl.pattern_type);
        by_resource.entry(resource).or_default().push(description);
    }
    let resources = by_resource.into_iter().map(|((resource_type, name, pattern_type), acls)| {
        DescribeAclsResource::default()
            .with_resource_type(resource_type as i8)
            .with_resource_name(wire_str(name))
            .with_pattern_type(pattern_type as i8)
            .with_acls(acls)
    });
    resources.collect()
}
