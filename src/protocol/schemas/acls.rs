//! Schemas of DescribeAcls, CreateAcls and DeleteAcls.

use crate::dsl::schemas;

schemas! {
    describe_acls_request:
    struct DescribeAclsRequest "1-3" flexible "2+" {
        resource_type_filter: int8, "0+";
        resource_name_filter: string, "0+", null "0+";
        pattern_type_filter: int8, "1+" = 3;
        principal_filter: string, "0+", null "0+";
        host_filter: string, "0+", null "0+";
        operation: int8, "0+";
        permission_type: int8, "0+";
    }
}

schemas! {
    describe_acls_response:
    struct DescribeAclsResponse "1-3" flexible "2+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
        resources: [DescribeAclsResource], "0+";
    }

    struct DescribeAclsResource {
        resource_type: int8, "0+";
        resource_name: string, "0+";
        pattern_type: int8, "1+" = 3;
        acls: [AclDescription], "0+";
    }

    struct AclDescription {
        principal: string, "0+";
        host: string, "0+";
        operation: int8, "0+";
        permission_type: int8, "0+";
    }
}

schemas! {
    create_acls_request:
    struct CreateAclsRequest "1-3" flexible "2+" {
        creations: [AclCreation], "0+";
    }

    struct AclCreation {
        resource_type: int8, "0+";
        resource_name: string, "0+";
        resource_pattern_type: int8, "1+" = 3;
        principal: string, "0+";
        host: string, "0+";
        operation: int8, "0+";
        permission_type: int8, "0+";
    }
}

schemas! {
    create_acls_response:
    struct CreateAclsResponse "1-3" flexible "2+" {
        throttle_time_ms: int32, "0+";
        results: [AclCreationResult], "0+";
    }

    struct AclCreationResult {
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
    }
}

schemas! {
    delete_acls_request:
    struct DeleteAclsRequest "1-3" flexible "2+" {
        filters: [DeleteAclsFilter], "0+";
    }

    struct DeleteAclsFilter {
        resource_type_filter: int8, "0+";
        resource_name_filter: string, "0+", null "0+";
        pattern_type_filter: int8, "1+" = 3;
        principal_filter: string, "0+", null "0+";
        host_filter: string, "0+", null "0+";
        operation: int8, "0+";
        permission_type: int8, "0+";
    }
}

schemas! {
    delete_acls_response:
    struct DeleteAclsResponse "1-3" flexible "2+" {
        throttle_time_ms: int32, "0+";
        filter_results: [DeleteAclsFilterResult], "0+";
    }

    struct DeleteAclsFilterResult {
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
        matching_acls: [DeleteAclsMatchingAcl], "0+";
    }

    struct DeleteAclsMatchingAcl {
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
        resource_type: int8, "0+";
        resource_name: string, "0+";
        pattern_type: int8, "1+" = 3;
        principal: string, "0+";
        host: string, "0+";
        operation: int8, "0+";
        permission_type: int8, "0+";
    }
}
