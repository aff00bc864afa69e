//! One ACL with its parts, and the filters that select ACLs.

use std::fmt;
use std::sync::Arc;

use crate::AclOperation;

/// As a literal resource name, a host or a user's name, this stands for all.
pub const WILDCARD: &str = "*";
/// The name of the one resource of the type [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// The wire code of ANY in all four enums of a filter. 0 is UNKNOWN.
pub const ANY_CODE: i8 = 1;

/// Declares an enum with Kafka's wire codes as discriminants, which displays Kafka's names.
macro_rules! acl_enum {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $code:literal, $text:literal;)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $($variant = $code,)*
        }

        impl $name {
            pub const VALUES: &[Self] = &[$(Self::$variant,)*];

            /// `None` for UNKNOWN, ANY and MATCH too, which no ACL can hold.
            pub fn from_code(code: i8) -> Option<Self> {
                Self::VALUES.iter().copied().find(|value| *value as i8 == code)
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(match self {
                    $(Self::$variant => $text,)*
                })
            }
        }
    };
}
pub(crate) use acl_enum;

acl_enum! {
    /// The kind of resource that an ACL protects.
    ResourceType {
        Topic = 2, "TOPIC";
        Group = 3, "GROUP";
        Cluster = 4, "CLUSTER";
        TransactionalId = 5, "TRANSACTIONAL_ID";
        DelegationToken = 6, "DELEGATION_TOKEN";
        User = 7, "USER";
    }
}

acl_enum! {
    /// How an ACL's resource name is compared.
    PatternType {
        Literal = 3, "LITERAL";
        Prefixed = 4, "PREFIXED";
    }
}

acl_enum! {
    /// Whether an ACL grants or forbids its operation.
    Permission {
        Deny = 2, "DENY";
        Allow = 3, "ALLOW";
    }
}

/// One ACL. They are ordered by resource name first, which [`AclSet`](super::AclSet) relies on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AclBinding {
    pub resource_name: Arc<str>,
    pub resource_type: ResourceType,
    pub pattern_type: PatternType,
    /// `Type:name`, or `User:*` for everybody.
    pub principal: Arc<str>,
    /// An address as Java prints it, a network, or `*`. Any other text is kept but never matches.
    pub host: Arc<str>,
    pub operation: AclOperation,
    pub permission: Permission,
}

impl AclBinding {
    /// Whether this ACL's pattern takes in the resource called `name`.
    fn covers(&self, name: &str) -> bool {
        match self.pattern_type {
            PatternType::Literal => [name, WILDCARD].contains(&&*self.resource_name),
            PatternType::Prefixed => name.starts_with(&*self.resource_name),
        }
    }
}

/// How a filter compares its resource name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum PatternFilter {
    /// The ACLs that bear the name, of either pattern type.
    #[default]
    Any,
    /// The ACLs that would apply to a resource of that name.
    Match,
    /// The ACLs of this type that bear the name.
    Exact(PatternType),
}

impl PatternFilter {
    const MATCH_CODE: i8 = 2;

    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            ANY_CODE => Some(Self::Any),
            Self::MATCH_CODE => Some(Self::Match),
            _ => PatternType::from_code(code).map(Self::Exact),
        }
    }

    pub fn code(self) -> i8 {
        match self {
            Self::Any => ANY_CODE,
            Self::Match => Self::MATCH_CODE,
            Self::Exact(pattern_type) => pattern_type as i8,
        }
    }
}

impl fmt::Display for PatternFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => f.write_str("ANY"),
            Self::Match => f.write_str("MATCH"),
            Self::Exact(pattern_type) => pattern_type.fmt(f),
        }
    }
}

/// Selects ACLs. A field that is `None` fits all, so the default selects every ACL.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclFilter {
    pub resource_type: Option<ResourceType>,
    pub resource_name: Option<Arc<str>>,
    pub pattern: PatternFilter,
    pub principal: Option<Arc<str>>,
    pub host: Option<Arc<str>>,
    pub operation: Option<AclOperation>,
    pub permission: Option<Permission>,
}

impl AclFilter {
    pub fn matches(&self, acl: &AclBinding) -> bool {
        fn fits<T: PartialEq>(wanted: &Option<T>, value: &T) -> bool {
            wanted.as_ref().is_none_or(|wanted| wanted == value)
        }
        let bears_name = || fits(&self.resource_name, &acl.resource_name);
        fits(&self.resource_type, &acl.resource_type)
            && fits(&self.operation, &acl.operation)
            && fits(&self.permission, &acl.permission)
            && fits(&self.principal, &acl.principal)
            && fits(&self.host, &acl.host)
            && match self.pattern {
                PatternFilter::Any => bears_name(),
                PatternFilter::Match => self.resource_name.as_ref().is_none_or(|it| acl.covers(it)),
                PatternFilter::Exact(wanted) => wanted == acl.pattern_type && bears_name(),
            }
    }
}
