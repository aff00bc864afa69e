//! Authorization of the APIs that log clients in, or manage ACLs, SCRAM users, delegation tokens
//! and quotas.

use super::{AccessContext, AccessDecision, Authorize, cluster_rules, denial_message, open_rules};
use crate::convert::wire_str;
use crate::error_mapping::Outcome;
use crate::handlers::create_delegation_token::token_owner;
use crate::handlers::describe_delegation_token::TokenQuery;
use crate::handlers::{alter_user_scram_credentials, create_acls, delete_acls};
use ottla_protocol::messages::alter_client_quotas_response::{EntityData, EntryData};
use ottla_protocol::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
use ottla_protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreateAclsRequest,
    CreateDelegationTokenRequest, DeleteAclsRequest, DescribeAclsRequest,
    DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use ottla_security::AclOperation::{
    Alter, AlterConfigs, CreateTokens, Describe, DescribeConfigs, DescribeTokens,
};
use ottla_security::Resource::{Cluster, DelegationToken, User};

open_rules! { SaslHandshakeRequest, SaslAuthenticateRequest }
// The controller lets only a token's owner, requester and renewers do this. No ACL adds to them.
open_rules! { RenewDelegationTokenRequest, ExpireDelegationTokenRequest }

cluster_rules! { DescribeAclsRequest: Describe, with_error_message; }

fn denial_outcome(code: i16) -> Outcome {
    Outcome { code, message: denial_message(code) }
}

impl Authorize for CreateAclsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        AccessDecision::deny_if(access.denial(Alter, Cluster), |code| {
            create_acls::failure(self, denial_outcome(code))
        })
    }
}

impl Authorize for DeleteAclsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        AccessDecision::deny_if(access.denial(Alter, Cluster), |code| {
            delete_acls::failure(self, denial_outcome(code))
        })
    }
}

impl Authorize for DescribeClientQuotasRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        AccessDecision::deny_if(access.denial(DescribeConfigs, Cluster), |code| {
            let response = Self::Response::default().with_entries(None);
            response.with_error_code(code).with_error_message(denial_message(code))
        })
    }
}

impl Authorize for AlterClientQuotasRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        AccessDecision::deny_if(access.denial(AlterConfigs, Cluster), |code| {
            let entries = self.entries.iter().map(|entry| {
                let entity = entry.entity.iter().map(|part| {
                    EntityData::default()
                        .with_entity_type(part.entity_type.clone())
                        .with_entity_name(part.entity_name.clone())
                });
                let result = EntryData::default().with_entity(entity.collect());
                result.with_error_code(code).with_error_message(denial_message(code))
            });
            Self::Response::default().with_entries(entries.collect())
        })
    }
}

impl Authorize for DescribeUserScramCredentialsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        AccessDecision::deny_if(access.denial(Describe, Cluster), |code| {
            // As in Kafka, these results name no user.
            let result = DescribeUserScramCredentialsResult::default()
                .with_error_code(code)
                .with_error_message(denial_message(code));
            Self::Response::default()
                .with_error_code(code)
                .with_error_message(denial_message(code))
                .with_results(vec![result; self.users.as_ref().map_or(0, Vec::len)])
        })
    }
}

impl Authorize for AlterUserScramCredentialsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        AccessDecision::deny_if(access.denial(Alter, Cluster), |code| {
            alter_user_scram_credentials::failure(self, denial_outcome(code))
        })
    }
}

/// Only a token for somebody else needs a permission.
impl Authorize for CreateDelegationTokenRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let requester = &access.client.principal;
        let owner = token_owner(self, requester);
        if owner == *requester {
            return AccessDecision::allow();
        }
        AccessDecision::deny_if(access.denial(CreateTokens, User(&owner.to_string())), |code| {
            // Only v3 and later can name an owner, and their response names the requester too.
            Self::Response::default()
                .with_error_code(code)
                .with_principal_type(wire_str(&owner.principal_type))
                .with_principal_name(wire_str(&owner.name))
                .with_issue_timestamp_ms(-1)
                .with_expiry_timestamp_ms(-1)
                .with_max_timestamp_ms(-1)
                .with_token_requester_principal_type(wire_str(&requester.principal_type))
                .with_token_requester_principal_name(wire_str(&requester.name))
        })
    }
}

/// A listed token includes its HMAC, so whoever sees it can log in as its owner.
impl Authorize for TokenQuery {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let (image, client) = (access.authority.role.image(), &access.client.principal);
        let visible = image.tokens().filter(|token| {
            [&token.owner, &token.requester].contains(&client)
                || token.renewers.contains(client)
                || access.allows(Describe, DelegationToken(&token.id))
                || access.allows(DescribeTokens, User(&token.owner.to_string()))
        });
        self.visible_ids = Some(visible.map(|token| token.id.clone()).collect());
        AccessDecision::allow()
    }
}
