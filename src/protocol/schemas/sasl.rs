//! Schemas of SaslHandshake and SaslAuthenticate.

use crate::dsl::schemas;

schemas! {
    sasl_handshake_request:
    struct SaslHandshakeRequest "0-1" flexible "none" {
        mechanism: string, "0+";
    }
}

schemas! {
    sasl_handshake_response:
    struct SaslHandshakeResponse "0-1" flexible "none" {
        error_code: int16, "0+";
        mechanisms: [string], "0+";
    }
}

schemas! {
    sasl_authenticate_request:
    struct SaslAuthenticateRequest "0-2" flexible "2+" {
        auth_bytes: bytes, "0+";
    }
}

schemas! {
    sasl_authenticate_response:
    struct SaslAuthenticateResponse "0-2" flexible "2+" {
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
        auth_bytes: bytes, "0+";
        session_lifetime_ms: int64, "1+";
    }
}
