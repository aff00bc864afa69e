//! DescribeDelegationToken (key 41): lists tokens with their HMACs (KIP-48). Authorization first
//! selects those that the client may see.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;

use super::create_delegation_token::to_principal;
use super::{Call, ErrorResponder, Handler};
use crate::Role;
use crate::convert::wire_str;
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use ottla_protocol::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};
use ottla_protocol::wire::{DecodeError, WireRequest};
use ottla_security::Principal;
use ottla_security::sasl::{DelegationToken, token_hmac};

/// A request, and what authorization leaves of the tokens, which the request does not name.
pub struct TokenQuery {
    request: DescribeDelegationTokenRequest,
    /// `None` without an authorizer.
    pub visible_ids: Option<HashSet<Arc<str>>>,
}

impl WireRequest for TokenQuery {
    const KEY: ApiKey = ApiKey::DescribeDelegationToken;
    type Response = DescribeDelegationTokenResponse;

    fn decode(body: &mut Bytes, version: i16) -> Result<Self, DecodeError> {
        Ok(Self { request: WireRequest::decode(body, version)?, visible_ids: None })
    }
}

impl<S: Role> Handler<S> for TokenQuery {
    const TOKEN_REFUSAL: Option<ErrorResponder<Self>> =
        Some(|_, code| DescribeDelegationTokenResponse::default().with_error_code(code as i16));

    async fn handle(role: &S, call: &Call<Self>) -> Self::Response {
        let TokenQuery { request, visible_ids } = &call.request;
        let (config, image) = (role.config(), role.image());
        let response = DescribeDelegationTokenResponse::default();
        let Some(secret_key) = config.security.delegation_token_secret_key() else {
            return response.with_error_code(ErrorCode::DelegationTokenAuthDisabled as i16);
        };
        let owners: Option<HashSet<Principal>> = request.owners.as_ref().map(|owners| {
            owners.iter().map(|it| to_principal(&it.principal_type, &it.principal_name)).collect()
        });
        let tokens = image.tokens().filter(|token| {
            // As in Kafka, a token's requester and its renewers count as owners here.
            let mut parties = [&token.owner, &token.requester].into_iter().chain(&token.renewers);
            visible_ids.as_ref().is_none_or(|ids| ids.contains(&token.id))
                && owners.as_ref().is_none_or(|owners| parties.any(|party| owners.contains(party)))
        });
        let tokens = tokens.map(|token| {
            describe(token, call.header.version).with_hmac(token_hmac(secret_key, &token.id).into())
        });
        response.with_tokens(tokens.collect())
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
