//! SaslAuthenticate (key 36) on a connection that has no login to make. `net` serves it during one.

use super::{Call, Handler};
use crate::Role;
use ottla_protocol::StrBytes;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};

impl<S: Role> Handler<S> for SaslAuthenticateRequest {
    async fn handle(_: &S, _: &Call<Self>) -> Self::Response {
        let message = "SaslAuthenticate request received after successful authentication";
        SaslAuthenticateResponse::default()
            .with_error_code(ErrorCode::IllegalSaslState as i16)
            .with_error_message(Some(StrBytes::from_static_str(message)))
    }
}
