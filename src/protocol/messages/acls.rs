//! The check that Kafka makes while it parses DescribeAcls, CreateAcls and DeleteAcls.

use super::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use crate::wire::DecodeError;

/// The code of UNKNOWN among resource types, pattern types, operations and permissions alike. Other
/// codes without a meaning get an error in the response instead.
const UNKNOWN: i8 = 0;

pub(super) fn check_filter(it: &DescribeAclsRequest) -> Result<(), DecodeError> {
    check([it.resource_type_filter, it.pattern_type_filter, it.operation, it.permission_type])
}

pub(super) fn check_creations(request: &CreateAclsRequest) -> Result<(), DecodeError> {
    request.creations.iter().try_for_each(|it| {
        check([it.resource_type, it.resource_pattern_type, it.operation, it.permission_type])
    })
}

pub(super) fn check_deletions(request: &DeleteAclsRequest) -> Result<(), DecodeError> {
    request.filters.iter().try_for_each(|it| {
        check([it.resource_type_filter, it.pattern_type_filter, it.operation, it.permission_type])
    })
}

fn check(codes: [i8; 4]) -> Result<(), DecodeError> {
    if codes.contains(&UNKNOWN) { Err(DecodeError::UnknownAclElement) } else { Ok(()) }
}
