//! RenewDelegationToken (key 39): postpones the expiry of a token (KIP-48).

use super::create_delegation_token::ERROR_TIMESTAMP;
use super::security_requests::submit;
use super::{Call, Handler};
use crate::broker::forwarding::{ForwardedHandler, forward};
use crate::broker::{Broker, ControllerApis};
use crate::controller::security::RenewTokenParams;
use crate::protocol::error::ErrorCode;
use crate::protocol::messages::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};
use crate::protocol::wire::SecretBytes;

type TokenCall = Call<RenewDelegationTokenRequest>;

pub struct Api;

impl Handler<ControllerApis> for Api {
    type Request = RenewDelegationTokenRequest;

    async fn handle(controller: &ControllerApis, call: &TokenCall) -> RenewDelegationTokenResponse {
        if !call.session.allows_token_requests() {
            return Self::error_response(call, ErrorCode::DelegationTokenRequestNotAllowed);
        }
        let params = RenewTokenParams {
            client: call.session.principal().clone(),
            hmac: SecretBytes(call.request.hmac.clone()),
            period_ms: call.request.renew_period_ms,
        };
        let response = RenewDelegationTokenResponse::default();
        match submit(controller, params).await {
            Ok(expiry_ms) => response.with_expiry_timestamp_ms(expiry_ms),
            Err(outcome) => response.with_error_code(outcome.code),
        }
    }
}

impl ForwardedHandler for Api {
    fn error_response(_: &TokenCall, code: ErrorCode) -> RenewDelegationTokenResponse {
        RenewDelegationTokenResponse::default()
            .with_error_code(code as i16)
            .with_expiry_timestamp_ms(ERROR_TIMESTAMP)
    }

    async fn handle_on_broker(broker: &Broker, call: &TokenCall) -> RenewDelegationTokenResponse {
        match call.session.allows_token_requests() {
            true => forward::<Self>(broker, call).await,
            false => Self::error_response(call, ErrorCode::DelegationTokenRequestNotAllowed),
        }
    }
}
