//! The interface that decides whether a client may perform an operation on a resource.

use std::net::IpAddr;

use super::acl::{CLUSTER_NAME, ResourceType, acl_enum};
use super::session::Principal;
use ottla_protocol::api::ApiKey;

/// The object of a permission. The variants are those of [`ResourceType`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource<'a> {
    Topic(&'a str),
    Group(&'a str),
    Cluster,
    TransactionalId(&'a str),
    /// Named by the token id.
    DelegationToken(&'a str),
    /// Named by the whole principal, as in `User:alice`.
    User(&'a str),
}

impl<'a> Resource<'a> {
    pub fn resource_type(self) -> ResourceType {
        match self {
            Self::Topic(_) => ResourceType::Topic,
            Self::Group(_) => ResourceType::Group,
            Self::Cluster => ResourceType::Cluster,
            Self::TransactionalId(_) => ResourceType::TransactionalId,
            Self::DelegationToken(_) => ResourceType::DelegationToken,
            Self::User(_) => ResourceType::User,
        }
    }

    pub fn name(self) -> &'a str {
        match self {
            Self::Cluster => CLUSTER_NAME,
            Self::Topic(name)
            | Self::Group(name)
            | Self::TransactionalId(name)
            | Self::DelegationToken(name)
            | Self::User(name) => name,
        }
    }
}

acl_enum! {
    /// An operation on a [`Resource`]. `All` stands only in ACLs.
    AclOperation {
        All = 2, "ALL";
        Read = 3, "READ";
        Write = 4, "WRITE";
        Create = 5, "CREATE";
        Delete = 6, "DELETE";
        Alter = 7, "ALTER";
        Describe = 8, "DESCRIBE";
        ClusterAction = 9, "CLUSTER_ACTION";
        DescribeConfigs = 10, "DESCRIBE_CONFIGS";
        AlterConfigs = 11, "ALTER_CONFIGS";
        IdempotentWrite = 12, "IDEMPOTENT_WRITE";
        CreateTokens = 13, "CREATE_TOKENS";
        DescribeTokens = 14, "DESCRIBE_TOKENS";
        TwoPhaseCommit = 15, "TWO_PHASE_COMMIT";
    }
}

/// The properties of a client that an ACL can match.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientIdentity {
    pub principal: Principal,
    pub host: IpAddr,
}

/// Decides what clients may do. It is called on the request path and must not block.
pub trait Authorizer: Send + Sync {
    /// Whether `client` may perform `operation` on `resource`, which need not exist. This leaves no
    /// trace, so it suits the filtering of a listing.
    fn allows(
        &self,
        client: &ClientIdentity,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> bool;

    /// Like [`Self::allows`], for a resource that a request of `api` names. A denial is logged.
    fn authorize(
        &self,
        client: &ClientIdentity,
        operation: AclOperation,
        resource: Resource<'_>,
        _api: ApiKey,
    ) -> bool {
        self.allows(client, operation, resource)
    }

    /// Whether `client` may write to at least one topic name (KIP-679).
    fn allows_writing_any_topic(&self, client: &ClientIdentity) -> bool;

    /// A number that changes whenever a decision may have. Without one, no decision may be reused.
    fn revision(&self) -> Option<u64> {
        None
    }

    /// False if `client` is certain to be denied everything.
    fn may_allow_anything(&self, _client: &ClientIdentity) -> bool {
        true
    }

    /// Whether the decisions for `principal` are current. Until a node has caught up with the
    /// cluster, that holds only for super users.
    fn is_ready_for(&self, _principal: &Principal) -> bool {
        true
    }
}
