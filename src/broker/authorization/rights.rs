//! Authorization of the APIs that log clients in, or manage ACLs, SCRAM users, delegation tokens
//! and quotas.

use std::collections::BTreeSet;

use super::{AccessContext, AccessDecision, Authorize, cluster_rules, denial_message, open_rules};
use crate::convert::wire_str;
use crate::handlers::create_delegation_token::token_owner;
use crate::handlers::describe_delegation_token::TokenQuery;
use ottla_protocol::messages::alter_client_quotas_response::{EntityData, EntryData};
use ottla_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use ottla_protocol::messages::create_acls_response::AclCreationResult;
use ottla_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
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

impl Authorize for CreateAclsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        AccessDecision::deny_if(access.denial(Alter, Cluster), |code| {
            let result = AclCreationResult::default()
                .with_error_code(code)
                .with_error_message(denial_message(code));
            Self::Response::default().with_results(vec![result; self.creations.len()])
        })
    }
}

impl Authorize for DeleteAclsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        AccessDecision::deny_if(access.denial(Alter, Cluster), |code| {
            let result = DeleteAclsFilterResult::default()
                .with_error_code(code)
                .with_error_message(denial_message(code));
            Self::Response::default().with_filter_results(vec![result; self.filters.len()])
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
            let deleted = self.deletions.iter().map(|it| &it.name);
            let users: BTreeSet<_> =
                deleted.chain(self.upsertions.iter().map(|it| &it.name)).collect();
            let results = users.into_iter().map(|user| {
                let result = AlterUserScramCredentialsResult::default().with_user(user.clone());
                result.with_error_code(code).with_error_message(denial_message(code))
            });
            Self::Response::default().with_results(results.collect())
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
        let (image, client) = (access.role.image(), &access.client.principal);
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
