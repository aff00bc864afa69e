//! DescribeAcls, CreateAcls and DeleteAcls. Errors are wrapped as Kafka's tool prints them.

use std::collections::BTreeSet;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

use super::selection::{AclEntry, AclsByResource, ResourceFilter};
use crate::Exception;
use crate::admin::{Admin, RequestTarget, str_bytes};
use ottla_security::AclOperation;
use ottla_security::acl::{ANY_CODE, PatternFilter, Permission, ResourceType};

/// The ACLs of the resources that `filter` selects, or all.
pub fn describe(
    admin: &mut Admin,
    filter: Option<&ResourceFilter>,
) -> Result<AclsByResource, Exception> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(filter.map_or(ANY_CODE, |it| it.resource_type as i8))
        .with_resource_name_filter(filter.map(|it| str_bytes(&it.name)))
        .with_pattern_type_filter(filter.map_or(ANY_CODE, |it| it.pattern.code()))
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY_CODE)
        .with_permission_type(ANY_CODE);
    let acls = admin.call(RequestTarget::Any, &request).and_then(|response| {
        Exception::check(response.error_code, response.error_message.as_deref())?;
        let acls: Option<_> = response.resources.iter().map(to_acls).collect();
        acls.ok_or_else(|| {
            let message = "The response has an ACL of a kind that this tool does not know.";
            Exception::new("java.lang.IllegalArgumentException", message)
        })
    });
    acls.map_err(Exception::into_execution_exception)
}

fn to_acls(resource: &DescribeAclsResource) -> Option<(ResourceFilter, BTreeSet<AclEntry>)> {
    let to_entry = |acl: &AclDescription| {
        Some(AclEntry {
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: AclOperation::from_code(acl.operation)?,
            permission: Permission::from_code(acl.permission_type)?,
        })
    };
    let filter = ResourceFilter {
        resource_type: ResourceType::from_code(resource.resource_type)?,
        name: resource.resource_name.to_string(),
        pattern: PatternFilter::from_code(resource.pattern_type)?,
    };
    Some((filter, resource.acls.iter().map(to_entry).collect::<Option<_>>()?))
}

pub fn create(
    admin: &mut Admin,
    resource: &ResourceFilter,
    entries: &BTreeSet<AclEntry>,
) -> Result<(), Exception> {
    let creations = entries.iter().map(|entry| {
        AclCreation::default()
            .with_resource_type(resource.resource_type as i8)
            .with_resource_name(str_bytes(&resource.name))
            .with_resource_pattern_type(resource.pattern.code())
            .with_principal(str_bytes(&entry.principal))
            .with_host(str_bytes(&entry.host))
            .with_operation(entry.operation as i8)
            .with_permission_type(entry.permission as i8)
    });
    let request = CreateAclsRequest::default().with_creations(creations.collect());
    let result = admin.change(RequestTarget::Any, &request, |response| {
        response.results.into_iter().map(|it| (it.error_code, it.error_message)).collect()
    });
    result.map_err(Exception::into_execution_exception)
}

/// Without `entries`, this deletes all ACLs of the resources that `filter` selects.
pub fn delete(
    admin: &mut Admin,
    filter: &ResourceFilter,
    entries: &BTreeSet<AclEntry>,
) -> Result<(), Exception> {
    let to_filter = |entry: Option<&AclEntry>| {
        DeleteAclsFilter::default()
            .with_resource_type_filter(filter.resource_type as i8)
            .with_resource_name_filter(Some(str_bytes(&filter.name)))
            .with_pattern_type_filter(filter.pattern.code())
            .with_principal_filter(entry.map(|it| str_bytes(&it.principal)))
            .with_host_filter(entry.map(|it| str_bytes(&it.host)))
            .with_operation(entry.map_or(ANY_CODE, |it| it.operation as i8))
            .with_permission_type(entry.map_or(ANY_CODE, |it| it.permission as i8))
    };
    let filters = entries.iter().map(Some).chain(entries.is_empty().then_some(None));
    let request = DeleteAclsRequest::default().with_filters(filters.map(to_filter).collect());
    let response = admin.call_with_retries(RequestTarget::Any, &request, |response| {
        response.filter_results.first().map(|result| result.error_code)
    });
    let result = response.and_then(|response| {
        response.filter_results.iter().try_for_each(|result| {
            Exception::check(result.error_code, result.error_message.as_deref())?;
            let mut acls = result.matching_acls.iter();
            acls.try_for_each(|it| Exception::check(it.error_code, it.error_message.as_deref()))
        })
    });
    result.map_err(Exception::into_execution_exception)
}
