//! Schemas of the APIs that create, renew, expire and describe delegation tokens.

use crate::dsl::schemas;

schemas! {
    create_delegation_token_request:
    struct CreateDelegationTokenRequest "1-3" flexible "2+" {
        owner_principal_type: string, "3+", null "3+";
        owner_principal_name: string, "3+", null "3+";
        renewers: [CreatableRenewers], "0+";
        max_lifetime_ms: int64, "0+";
    }

    struct CreatableRenewers {
        principal_type: string, "0+";
        principal_name: string, "0+";
    }
}

schemas! {
    create_delegation_token_response:
    struct CreateDelegationTokenResponse "1-3" flexible "2+" {
        error_code: int16, "0+";
        principal_type: string, "0+";
        principal_name: string, "0+";
        token_requester_principal_type: string, "3+";
        token_requester_principal_name: string, "3+";
        issue_timestamp_ms: int64, "0+";
        expiry_timestamp_ms: int64, "0+";
        max_timestamp_ms: int64, "0+";
        token_id: string, "0+";
        hmac: bytes, "0+";
        throttle_time_ms: int32, "0+";
    }
}

schemas! {
    renew_delegation_token_request:
    struct RenewDelegationTokenRequest "1-2" flexible "2+" {
        hmac: bytes, "0+";
        renew_period_ms: int64, "0+";
    }
}

schemas! {
    renew_delegation_token_response:
    struct RenewDelegationTokenResponse "1-2" flexible "2+" {
        error_code: int16, "0+";
        expiry_timestamp_ms: int64, "0+";
        throttle_time_ms: int32, "0+";
    }
}

schemas! {
    expire_delegation_token_request:
    struct ExpireDelegationTokenRequest "1-2" flexible "2+" {
        hmac: bytes, "0+";
        expiry_time_period_ms: int64, "0+";
    }
}

schemas! {
    expire_delegation_token_response:
    struct ExpireDelegationTokenResponse "1-2" flexible "2+" {
        error_code: int16, "0+";
        expiry_timestamp_ms: int64, "0+";
        throttle_time_ms: int32, "0+";
    }
}

schemas! {
    describe_delegation_token_request:
    struct DescribeDelegationTokenRequest "1-3" flexible "2+" {
        owners: [DescribeDelegationTokenOwner], "0+", null "0+";
    }

    struct DescribeDelegationTokenOwner {
        principal_type: string, "0+";
        principal_name: string, "0+";
    }
}

schemas! {
    describe_delegation_token_response:
    struct DescribeDelegationTokenResponse "1-3" flexible "2+" {
        error_code: int16, "0+";
        tokens: [DescribedDelegationToken], "0+";
        throttle_time_ms: int32, "0+";
    }

    struct DescribedDelegationToken {
        principal_type: string, "0+";
        principal_name: string, "0+";
        token_requester_principal_type: string, "3+";
        token_requester_principal_name: string, "3+";
        issue_timestamp: int64, "0+";
        expiry_timestamp: int64, "0+";
        max_timestamp: int64, "0+";
        token_id: string, "0+";
        hmac: bytes, "0+";
        renewers: [DescribedDelegationTokenRenewer], "0+";
    }

    struct DescribedDelegationTokenRenewer {
        principal_type: string, "0+";
        principal_name: string, "0+";
    }
}
