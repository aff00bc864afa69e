//! Schemas of DescribeUserScramCredentials and AlterUserScramCredentials.

use crate::dsl::schemas;

schemas! {
    describe_user_scram_credentials_request:
    struct DescribeUserScramCredentialsRequest "0" flexible "0+" {
        users: [UserName], "0+", null "0+";
    }

    struct UserName {
        name: string, "0+";
    }
}

schemas! {
    describe_user_scram_credentials_response:
    struct DescribeUserScramCredentialsResponse "0" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
        results: [DescribeUserScramCredentialsResult], "0+";
    }

    struct DescribeUserScramCredentialsResult {
        user: string, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
        credential_infos: [CredentialInfo], "0+";
    }

    struct CredentialInfo {
        mechanism: int8, "0+";
        iterations: int32, "0+";
    }
}

schemas! {
    alter_user_scram_credentials_request:
    struct AlterUserScramCredentialsRequest "0" flexible "0+" {
        deletions: [ScramCredentialDeletion], "0+";
        upsertions: [ScramCredentialUpsertion], "0+";
    }

    struct ScramCredentialDeletion {
        name: string, "0+";
        mechanism: int8, "0+";
    }

    struct ScramCredentialUpsertion {
        name: string, "0+";
        mechanism: int8, "0+";
        iterations: int32, "0+";
        salt: bytes, "0+";
        salted_password: bytes, "0+";
    }
}

schemas! {
    alter_user_scram_credentials_response:
    struct AlterUserScramCredentialsResponse "0" flexible "0+" {
        throttle_time_ms: int32, "0+";
        results: [AlterUserScramCredentialsResult], "0+";
    }

    struct AlterUserScramCredentialsResult {
        user: string, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
    }
}
