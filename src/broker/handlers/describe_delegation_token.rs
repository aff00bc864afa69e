//! DescribeDelegationToken (key 41): lists tokens with their HMACs (KIP-48). Authorization removes
//! those that the client may not see, before any HMAC is computed.

use std::collections::HashSet;

use super::create_delegation_token::to_principal;
use super::{Call, ErrorResponder, Handler};
use crate::Role;
use crate::convert::wire_str;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use ottla_protocol::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};
use ottla_security::Principal;
use ottla_security::sasl::{DelegationToken, token_hmac};

pub struct Api;

impl<S: Role> Handler<S> for Api {
    const TOKEN_REFUSAL: Option<ErrorResponder<Self::Request>> =
        Some(|_, code| DescribeDelegationTokenResponse::default().with_error_code(code as i16));
    type Request = DescribeDelegationTokenRequest;

    async fn handle(
        role: &S,
        call: &Call<DescribeDelegationTokenRequest>,
    ) -> DescribeDelegationTokenResponse {
        let response = DescribeDelegationTokenResponse::default();
        if role.config().security.delegation_token_secret_key().is_none() {
            return response.with_error_code(ErrorCode::DelegationTokenAuthDisabled as i16);
        }
        let owners: Option<HashSet<Principal>> = call.request.owners.as_ref().map(|owners| {
            owners.iter().map(|it| to_principal(&it.principal_type, &it.principal_name)).collect()
        });
        let image = role.image();
        // As in Kafka, a token's requester and its renewers count as owners here.
        let tokens = image.tokens().filter(|token| {
            let mut parties = [&token.owner, &token.requester].into_iter().chain(&token.renewers);
            owners.as_ref().is_none_or(|owners| parties.any(|party| owners.contains(party)))
        });
        response.with_tokens(tokens.map(|token| describe(token, call.header.version)).collect())
    }

    fn add_secrets(role: &S, response: &mut DescribeDelegationTokenResponse) {
        let config = role.config();
        let Some(secret_key) = config.security.delegation_token_secret_key() else { return };
        for token in &mut response.tokens {
            token.hmac = token_hmac(secret_key, &token.token_id).into();
        }
    }
}

fn describe(token: &DelegationToken, version: i16) -> DescribedDelegationToken {
    let renewers = token.renewers.iter().map(|renewer| {
        DescribedDelegationTokenRenewer::default()
            .with_principal_type(wire_str(&renewer.principal_type))
            .with_principal_name(wire_str(&renewer.name))
    });
    let mut described = DescribedDelegationToken::default()
        .with_principal_type(wire_str(&token.owner.principal_type))
        .with_principal_name(wire_str(&token.owner.name))
        .with_issue_timestamp(token.issue_timestamp_ms)
        .with_expiry_timestamp(token.expiry_timestamp_ms)
        .with_max_timestamp(token.max_timestamp_ms)
        .with_token_id(wire_str(&token.id))
        .with_renewers(renewers.collect());
    if version >= 3 {
        described.token_requester_principal_type = wire_str(&token.requester.principal_type);
        described.token_requester_principal_name = wire_str(&token.requester.name);
    }
    described
}
