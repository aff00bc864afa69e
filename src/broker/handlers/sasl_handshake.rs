//! SaslHandshake (key 17) on a connection that has no login to make. `net` serves it during one.

use super::{Call, Handler};
use crate::Role;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

pub struct Api;

impl<S: Role> Handler<S> for Api {
    type Request = SaslHandshakeRequest;

    async fn handle(_: &S, _: &Call<SaslHandshakeRequest>) -> SaslHandshakeResponse {
        SaslHandshakeResponse::default().with_error_code(ErrorCode::IllegalSaslState as i16)
    }
}
