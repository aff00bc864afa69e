//! CreateDelegationToken (key 38): creates a token to log in with (KIP-48). Since v3 its owner may
//! be another user (KIP-373).

use super::security_requests::submit_change;
use super::{Call, ErrorResponder, Handler};
use crate::convert::{arc_str, wire_str};
use crate::forwarding::{ForwardedHandler, forward};
use crate::{Broker, ControllerApis};
use ottla_controller::security::{CreateTokenParams, SecurityChange};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};
use ottla_security::Principal;

/// The timestamps of a token request that fails before it reaches the controller.
pub(super) const ERROR_TIMESTAMP: i64 = -1;

type TokenCall = Call<CreateDelegationTokenRequest>;

impl Handler<ControllerApis> for CreateDelegationTokenRequest {
    const TOKEN_REFUSAL: Option<ErrorResponder<Self>> = Some(Self::error_response);

    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        // Any user may create tokens, so they are among the first things to be rejected.
        let has_free_memory = !controller.headroom.is_exhausted();
        let change = SecurityChange { request: to_params(call), has_free_memory };
        match submit_change(controller, change).await {
            Ok((token, hmac)) => response(call)
                .with_issue_timestamp_ms(token.issue_timestamp_ms)
                .with_expiry_timestamp_ms(token.expiry_timestamp_ms)
                .with_max_timestamp_ms(token.max_timestamp_ms)
                .with_token_id(wire_str(&token.id))
                .with_hmac(hmac.0),
            Err(outcome) => response(call).with_error_code(outcome.code),
        }
    }
}

impl ForwardedHandler for CreateDelegationTokenRequest {
    fn error_response(call: &Call<Self>, code: ErrorCode) -> Self::Response {
        response(call)
            .with_error_code(code as i16)
            .with_issue_timestamp_ms(ERROR_TIMESTAMP)
            .with_expiry_timestamp_ms(ERROR_TIMESTAMP)
            .with_max_timestamp_ms(ERROR_TIMESTAMP)
    }

    async fn handle_on_broker(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let code = if !to_params(call).renewers.iter().all(Principal::is_user) {
            ErrorCode::InvalidPrincipalType
        } else if broker.headroom.is_exhausted() {
            ErrorCode::PolicyViolation
        } else {
            return forward(broker, call).await;
        };
        Self::error_response(call, code)
    }
}

pub(super) fn to_principal(principal_type: &str, name: &str) -> Principal {
    Principal { principal_type: arc_str(principal_type), name: arc_str(name) }
}

/// The owner of the token that `requester` asks for.
pub fn token_owner(request: &CreateDelegationTokenRequest, requester: &Principal) -> Principal {
    match request.owner_principal_name.as_deref().unwrap_or_default() {
        "" => requester.clone(),
        name => to_principal(request.owner_principal_type.as_deref().unwrap_or_default(), name),
    }
}

fn to_params(call: &TokenCall) -> CreateTokenParams {
    let (request, requester) = (&call.request, call.session.principal());
    let renewers = request.renewers.iter();
    CreateTokenParams {
        owner: token_owner(request, requester),
        requester: requester.clone(),
        renewers: renewers.map(|it| to_principal(&it.principal_type, &it.principal_name)).collect(),
        lifetime_ms: request.max_lifetime_ms,
    }
}

/// A response that names the owner and the requester, as even a failure does.
fn response(call: &TokenCall) -> CreateDelegationTokenResponse {
    let requester = call.session.principal();
    let owner = token_owner(&call.request, requester);
    let mut response = CreateDelegationTokenResponse::default()
        .with_principal_type(wire_str(&owner.principal_type))
        .with_principal_name(wire_str(&owner.name));
    if call.header.version >= 3 {
        response.token_requester_principal_type = wire_str(&requester.principal_type);
        response.token_requester_principal_name = wire_str(&requester.name);
    }
    response
}
