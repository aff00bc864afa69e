//! SaslHandshake (key 17) on a connection that has no login to make. `net` serves it during one.

use super::{Call, Handler};
use crate::Role;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

impl<S: Role> Handler<S> for SaslHandshakeRequest {
    async fn handle(_: &S, _: &Call<Self>) -> Self::Response {
        SaslHandshakeResponse::default().with_error_code(ErrorCode::IllegalSaslState as i16)
    }
}
