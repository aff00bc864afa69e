//! Finds the ACLs that apply to one client, operation and resource.
//!
//! The index goes by principal, then by host and resource type, and last by name. So a decision
//! walks only a few trees, and never sees what other clients are granted.

use std::sync::Arc;

use imbl::shared_ptr::DefaultSharedPtr;
use imbl::{GenericHashMap, OrdMap, OrdSet};

use super::binding::{AclBinding, PatternType, Permission, ResourceType, WILDCARD};
use super::host::HostRange;
use super::trie::Trie;
use crate::{AclOperation, ClientIdentity, Principal, Resource};

/// The principal of the ACLs that apply to everybody, whatever the type of their principal.
const WILDCARD_PRINCIPAL: &str = "User:*";

/// What the ACLs say about one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AclMatch<'a> {
    /// A DENY with this pattern applies.
    Denied(PatternType, &'a str),
    Allowed,
    /// No ACL is for this client and operation.
    Nothing,
}

#[derive(Clone, Default)]
pub(super) struct AclIndex {
    /// The default hasher would take a fifth of a decision.
    by_principal: GenericHashMap<Principal, PrincipalAcls, ahash::RandomState, DefaultSharedPtr>,
    of_everybody: PrincipalAcls,
    /// The number of ACLs of each pattern, whomever they name.
    counts: OrdMap<ResourceType, Trie<ByPattern<u32>>>,
}

#[derive(Clone, Default)]
struct PrincipalAcls {
    scopes: OrdMap<(ResourceType, HostRange), Arc<Scope>>,
    /// Each prefix length among the hosts, with its number of ACLs.
    host_lengths: Vec<(u8, u32)>,
}

/// The ACLs of one principal, host and resource type.
#[derive(Clone, Default)]
struct Scope {
    by_name: Trie<ByPattern<Vec<Grant>>>,
    /// The ACLs that allow WRITE on topics, for the one question that names no resource.
    topic_writes: OrdSet<Arc<AclBinding>>,
    /// The number of ACLs that allow something.
    allow_count: usize,
}

/// A value for each [`PatternType`].
#[derive(Clone, Default, PartialEq)]
struct ByPattern<T> {
    literal: T,
    prefixed: T,
}

#[derive(Clone, Copy, PartialEq)]
struct Grant {
    permission: Permission,
    operation: AclOperation,
}

impl AclIndex {
    /// Adds an ACL that is not in the index, or removes one that is.
    pub fn set(&mut self, acl: &Arc<AclBinding>, is_present: bool) {
        self.counts.entry(acl.resource_type).or_default().update(&acl.resource_name, |counts| {
            let count = counts.of(acl.pattern_type);
            *count = if is_present { *count + 1 } else { *count - 1 };
        });
        let Some(hosts) = HostRange::parse(&acl.host) else { return };
        if *acl.principal == *WILDCARD_PRINCIPAL {
            self.of_everybody.set(acl, hosts, is_present);
        } else if let Some(principal) = Principal::parse(&acl.principal) {
            let acls = self.by_principal.entry(principal.clone()).or_default();
            acls.set(acl, hosts, is_present);
            if acls.scopes.is_empty() {
                self.by_principal.remove(&principal);
            }
        }
    }

    pub fn find<'a>(
        &self,
        client: &ClientIdentity,
        operation: AclOperation,
        resource: Resource<'a>,
    ) -> AclMatch<'a> {
        let mut found = AclMatch::Nothing;
        self.scopes_of(client, resource.resource_type()).for_each(|scope| {
            for_each_pattern(&scope.by_name, resource.name(), |pattern_type, pattern, grants| {
                if grants.iter().any(|grant| grant.denies(operation)) {
                    found = AclMatch::Denied(pattern_type, pattern);
                } else if found == AclMatch::Nothing && grants.iter().any(|it| it.allows(operation))
                {
                    found = AclMatch::Allowed;
                }
            });
        });
        found
    }

    /// Whether any ACL's pattern takes in `resource`, whomever it names.
    pub fn covers(&self, resource: Resource<'_>) -> bool {
        let mut is_covered = false;
        if let Some(trie) = self.counts.get(&resource.resource_type()) {
            for_each_pattern(trie, resource.name(), |_, _, count| is_covered |= *count > 0);
        }
        is_covered
    }

    /// Whether some ALLOW of WRITE on topics is not outweighed by a DENY. This stops at the first,
    /// so it passes over nothing but the client's own ACLs that are outweighed.
    pub fn allows_writing_any_topic(&self, client: &ClientIdentity) -> bool {
        let scopes = self.scopes_of(client, ResourceType::Topic);
        scopes.flat_map(|scope| &scope.topic_writes).any(|acl| !self.denies_writing(client, acl))
    }

    /// Whether any ALLOW applies to `client`, even one that a DENY outweighs.
    pub fn has_allow_for(&self, client: &ClientIdentity) -> bool {
        let mut scopes = ResourceType::VALUES.iter().flat_map(|it| self.scopes_of(client, *it));
        scopes.any(|scope| scope.allow_count > 0)
    }

    /// Whether `client` is denied WRITE on every name that the pattern of `acl` takes in.
    fn denies_writing(&self, client: &ClientIdentity, acl: &AclBinding) -> bool {
        let is_literal = acl.pattern_type == PatternType::Literal;
        // Only the empty prefix is one of all names.
        let name =
            if is_literal && *acl.resource_name == *WILDCARD { "" } else { &*acl.resource_name };
        let mut is_denied = false;
        for scope in self.scopes_of(client, ResourceType::Topic) {
            for_each_pattern(&scope.by_name, name, |pattern_type, pattern, grants| {
                is_denied |=
                    (is_literal || pattern_type == PatternType::Prefixed || pattern == WILDCARD)
                        && grants.iter().any(|grant| grant.denies(AclOperation::Write));
            });
        }
        is_denied
    }

    fn scopes_of(
        &self,
        client: &ClientIdentity,
        resource_type: ResourceType,
    ) -> impl Iterator<Item = &Scope> {
        let host = client.host.to_canonical();
        let principals = [self.by_principal.get(&client.principal), Some(&self.of_everybody)];
        principals.into_iter().flatten().flat_map(move |acls| {
            let lengths = acls.host_lengths.iter();
            let networks = lengths.filter_map(move |(length, _)| HostRange::around(host, *length));
            let ranges = networks.chain([HostRange::ALL]);
            ranges.filter_map(move |hosts| acls.scopes.get(&(resource_type, hosts)).map(|it| &**it))
        })
    }
}

impl PrincipalAcls {
    fn set(&mut self, acl: &Arc<AclBinding>, hosts: HostRange, is_present: bool) {
        if hosts != HostRange::ALL {
            match self.host_lengths.iter_mut().find(|(length, _)| *length == hosts.length) {
                Some((_, count)) => *count = if is_present { *count + 1 } else { *count - 1 },
                None => self.host_lengths.push((hosts.length, 1)),
            }
            self.host_lengths.retain(|(_, count)| *count > 0);
        }
        let key = (acl.resource_type, hosts);
        let scope = Arc::make_mut(self.scopes.entry(key).or_default());
        let grant = Grant { permission: acl.permission, operation: acl.operation };
        // A network has several spellings, so a grant can be there more than once.
        scope.by_name.update(&acl.resource_name, |values| {
            let grants = values.of(acl.pattern_type);
            if is_present {
                grants.push(grant);
            } else if let Some(position) = grants.iter().position(|it| *it == grant) {
                grants.swap_remove(position);
            }
        });
        if acl.permission == Permission::Allow {
            let count = scope.allow_count;
            scope.allow_count = if is_present { count + 1 } else { count - 1 };
        }
        if !is_present {
            scope.topic_writes.remove(acl);
        } else if acl.resource_type == ResourceType::Topic && grant.allows(AclOperation::Write) {
            scope.topic_writes.insert(acl.clone());
        }
        if scope.by_name.is_empty() {
            self.scopes.remove(&key);
        }
    }
}

impl<T> ByPattern<T> {
    fn of(&mut self, pattern_type: PatternType) -> &mut T {
        match pattern_type {
            PatternType::Literal => &mut self.literal,
            PatternType::Prefixed => &mut self.prefixed,
        }
    }
}

impl Grant {
    /// A DENY covers only its own operation.
    fn denies(self, wanted: AclOperation) -> bool {
        self.permission == Permission::Deny && [wanted, AclOperation::All].contains(&self.operation)
    }

    fn allows(self, wanted: AclOperation) -> bool {
        use AclOperation::{
            All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write,
        };
        let is_implied = matches!(
            (self.operation, wanted),
            (All, _) | (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
        );
        self.permission == Permission::Allow && (self.operation == wanted || is_implied)
    }
}

/// Calls `visit` with each pattern of `trie` that takes in `name`.
fn for_each_pattern<'a, T: Clone + Default + PartialEq>(
    trie: &Trie<ByPattern<T>>,
    name: &'a str,
    mut visit: impl FnMut(PatternType, &'a str, &T),
) {
    for (length, values) in trie.prefixes(name) {
        // A node that ends within a character is a mere fork.
        if let Some(prefix) = name.get(..length) {
            visit(PatternType::Prefixed, prefix, &values.prefixed);
        }
        if length == name.len() {
            visit(PatternType::Literal, name, &values.literal);
        }
    }
    if let Some((_, values)) = trie.prefixes(WILDCARD).find(|(length, _)| *length > 0) {
        visit(PatternType::Literal, WILDCARD, &values.literal);
    }
}
