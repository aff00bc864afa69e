//! The interface that decides whether a client may perform an operation on a resource.

use std::net::IpAddr;

use super::session::Principal;

/// The object of a permission. The variants are those of Kafka's `ResourceType`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource<'a> {
    Topic(&'a str),
    Group(&'a str),
    Cluster,
    TransactionalId(&'a str),
}

/// An operation on a [`Resource`]. The discriminants are Kafka's wire codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AclOperation {
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
}

impl AclOperation {
    pub const ALL: [Self; 10] = [
        Self::Read,
        Self::Write,
        Self::Create,
        Self::Delete,
        Self::Alter,
        Self::Describe,
        Self::ClusterAction,
        Self::DescribeConfigs,
        Self::AlterConfigs,
        Self::IdempotentWrite,
    ];
}

/// The properties of a client that an ACL can match.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientIdentity {
    pub principal: Principal,
    pub host: IpAddr,
}

/// Decides what clients may do. It is called on the request path and must not block.
pub trait Authorizer: Send + Sync {
    /// Whether `client` may perform `operation` on `resource`, which need not exist.
    fn allows(
        &self,
        client: &ClientIdentity,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> bool;

    /// Whether `client` may perform `operation` on at least one topic name (KIP-679).
    fn allows_any_topic(&self, client: &ClientIdentity, operation: AclOperation) -> bool;
}
