//! ExpireDelegationToken (key 40): sets the expiry of a token, or removes it (KIP-48).

use super::create_delegation_token::ERROR_TIMESTAMP;
use super::security_requests::submit;
use super::{Call, ErrorResponder, Handler};
use crate::ControllerApis;
use crate::forwarding::ForwardedHandler;
use ottla_controller::security::ExpireTokenParams;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};
use ottla_protocol::wire::SecretBytes;

impl Handler<ControllerApis> for ExpireDelegationTokenRequest {
    const TOKEN_REFUSAL: Option<ErrorResponder<Self>> = Some(Self::error_response);

    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let params = ExpireTokenParams {
            client: call.session.principal().clone(),
            hmac: SecretBytes(call.request.hmac.clone()),
            period_ms: call.request.expiry_time_period_ms,
        };
        let response = ExpireDelegationTokenResponse::default();
        match submit(controller, params).await {
            Ok(expiry_ms) => response.with_expiry_timestamp_ms(expiry_ms),
            Err(outcome) => response.with_error_code(outcome.code),
        }
    }
}

impl ForwardedHandler for ExpireDelegationTokenRequest {
    fn error_response(_: &Call<Self>, code: ErrorCode) -> Self::Response {
        ExpireDelegationTokenResponse::default()
            .with_error_code(code as i16)
            .with_expiry_timestamp_ms(ERROR_TIMESTAMP)
    }
}
