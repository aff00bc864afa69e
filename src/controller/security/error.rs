//! Why a change of ACLs, credentials, tokens or quotas was rejected. Where Kafka has the same rule,
//! the message is Kafka's.

use std::sync::Arc;

/// Each variant names its Kafka error code, unless that depends on the nested variant.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SecurityError {
    #[error(transparent)]
    Acl(#[from] AclError),
    #[error(transparent)]
    Scram(#[from] ScramError),
    #[error(transparent)]
    Token(#[from] TokenError),
    /// INVALID_REQUEST.
    #[error(transparent)]
    Quota(#[from] QuotaError),
    /// POLICY_VIOLATION.
    #[error("Unable to perform excessively large batch operation.")]
    TooLarge,
    /// POLICY_VIOLATION.
    #[error(
        "The controller has no memory for more ACLs, users, tokens or quotas. Delete some, or \
         raise ottla.memory.max.bytes or the memory limit of its container."
    )]
    NoMemory,
    /// REQUEST_TIMED_OUT. The handle repeats the request itself.
    #[error("The cluster is being prepared for its first ACL, credential, token or quota.")]
    InProgress,
}

/// INVALID_REQUEST, unless noted otherwise.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AclError {
    #[error("The only valid name for the CLUSTER resource is kafka-cluster")]
    ClusterName,
    #[error("Invalid empty resource name")]
    EmptyName,
    #[error("Invalid {0} UNKNOWN")]
    UnknownCode(&'static str),
    #[error(
        "Could not parse principal from `{0}` (no colon is present separating the principal type \
         from the principal name)"
    )]
    Principal(Arc<str>),
    #[error("Host pattern cannot be null or empty")]
    EmptyHost,
    #[error("Invalid CIDR notation '{0}': Could not parse [{0}]")]
    Network(Arc<str>),
    /// UNSUPPORTED_VERSION.
    #[error("CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.")]
    NetworksUnsupported,
    #[error("Unknown {0}.")]
    UnknownFilter(&'static str),
    #[error("Cannot remove more than 10000 acls in a single delete operation.")]
    TooManyDeletions,
}

/// UNACCEPTABLE_CREDENTIAL, unless noted otherwise.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ScramError {
    /// DUPLICATE_RESOURCE.
    #[error("A user credential cannot be altered twice in the same request")]
    DuplicateUser,
    /// UNSUPPORTED_VERSION.
    #[error("The current metadata.version does not support SCRAM")]
    Unsupported,
    #[error("Username must not be empty")]
    EmptyName,
    /// UNSUPPORTED_SASL_MECHANISM.
    #[error("Unknown SCRAM mechanism")]
    UnknownMechanism,
    #[error("Too few iterations")]
    TooFewIterations,
    #[error("Too many iterations")]
    TooManyIterations,
    #[error("The salt may have at most {0} bytes")]
    SaltTooLong(usize),
    /// UNKNOWN_SERVER_ERROR, as in Kafka.
    #[error("The salted password must not be empty")]
    EmptyPassword,
    /// RESOURCE_NOT_FOUND.
    #[error("Attempt to delete a user credential that does not exist")]
    NotFound,
}

/// The responses about tokens have only a code, so no client sees these messages.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("delegation.token.secret.key is not set")]
    Disabled,
    #[error("the metadata.version does not support delegation tokens")]
    Unsupported,
    #[error("a renewer is not a user")]
    RenewerType,
    #[error("the token is too large, or its requester has too many")]
    LimitExceeded,
    #[error("no token has this HMAC")]
    NotFound,
    #[error("the token has expired")]
    Expired,
    #[error("the client is neither the token's owner nor one of its renewers")]
    OwnerMismatch,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QuotaError {
    /// Kafka also says this of an entity that has the same key twice.
    #[error("Ignoring duplicate entity ClientQuotaEntity(entries={{{0}}})")]
    Duplicate(String),
    #[error("Invalid empty client quota entity")]
    EmptyEntity,
    #[error("Unhandled client quota entity type: {0}")]
    UnknownType(Arc<str>),
    #[error("Empty {0} not supported")]
    EmptyName(&'static str),
    /// The missing space is Kafka's.
    #[error(
        "Invalid quota entity combination, IP entity shouldnot be combined with User or ClientId"
    )]
    Combination,
    #[error("{0} is not a valid IP or resolvable host.")]
    Host(Arc<str>),
    #[error("Invalid configuration key {0}")]
    UnknownKey(Arc<str>),
    #[error("Quota {0} must be a finite number")]
    NotFinite(&'static str),
    #[error("Quota {0} must be greater than 0")]
    NotPositive(&'static str),
    #[error("Proposed value for {key} is too large for {java_type}.")]
    TooLarge { key: &'static str, java_type: &'static str },
    #[error("{0} cannot be a fractional value.")]
    Fraction(&'static str),
}
