//! Access control lists, and the authorizer that decides by them as Kafka's `StandardAuthorizer`.
//!
//! - `binding.rs`: one ACL, and the filters of DescribeAcls and DeleteAcls.
//! - `set.rs`: all ACLs of a cluster, as the metadata image holds them.
//! - `index.rs`, `trie.rs`, `host.rs`: the lookup of the ACLs that apply to a request.
//! - `standard.rs`: the decision, with super users and the log of denials.
//!
//! Invariant: a decision allocates nothing, and its cost depends on the length of the resource's
//! name, but not on the number of ACLs.

mod binding;
mod host;
mod index;
mod set;
mod standard;
#[cfg(test)]
pub(crate) mod tests;
mod trie;

pub(super) use binding::acl_enum;
pub use binding::{
    ANY_CODE, AclBinding, AclFilter, CLUSTER_NAME, PatternFilter, PatternType, Permission,
    ResourceType, WILDCARD,
};
pub(crate) use host::host_text;
pub use host::is_valid_network;
pub use set::AclSet;
pub use standard::StandardAuthorizer;
