//! All ACLs of a cluster.

use std::fmt;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use uuid::Uuid;

use super::binding::{AclBinding, AclFilter, PatternFilter, PatternType, Permission, ResourceType};
use super::index::AclIndex;
use crate::AclOperation;

/// ACLs by the ids of their records. A clone is cheap, and shares all that neither copy changes.
#[derive(Clone, Default)]
pub struct AclSet {
    by_id: OrdMap<Uuid, Arc<AclBinding>>,
    /// The controller stores an ACL once, but a log that holds it twice must not lose it early.
    by_binding: OrdSet<(Arc<AclBinding>, Uuid)>,
    pub(super) index: AclIndex,
}

impl AclSet {
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Adds an ACL, in place of any other with this id.
    pub fn insert(&mut self, id: Uuid, binding: AclBinding) {
        self.remove(id);
        let binding = Arc::new(binding);
        if self.id_of(&binding).is_none() {
            self.index.set(&binding, true);
        }
        self.by_binding.insert((binding.clone(), id));
        self.by_id.insert(id, binding);
    }

    /// An unknown id is ignored.
    pub fn remove(&mut self, id: Uuid) {
        let Some(binding) = self.by_id.remove(&id) else { return };
        self.by_binding.remove(&(binding.clone(), id));
        if self.id_of(&binding).is_none() {
            self.index.set(&binding, false);
        }
    }

    pub fn id_of(&self, binding: &AclBinding) -> Option<Uuid> {
        let (id, found) = self.starting_at(binding.clone()).next()?;
        (found == binding).then_some(id)
    }

    /// All ACLs, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = (Uuid, &AclBinding)> {
        self.by_id.iter().map(|(id, binding)| (*id, &**binding))
    }

    /// The ACLs that `filter` selects, with those of one resource pattern next to each other.
    pub fn matching<'a>(
        &'a self,
        filter: &AclFilter,
    ) -> impl Iterator<Item = (Uuid, &'a AclBinding)> {
        self.candidates(filter).filter(move |(_, acl)| filter.matches(acl))
    }

    /// The ACLs that `filter` has to be compared with: those that bear its name, or all for MATCH
    /// or without a name.
    pub fn candidates<'a>(
        &'a self,
        filter: &AclFilter,
    ) -> impl Iterator<Item = (Uuid, &'a AclBinding)> {
        let name = filter.resource_name.as_ref().filter(|_| filter.pattern != PatternFilter::Match);
        let first = AclBinding {
            resource_name: name.cloned().unwrap_or_default(),
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Literal,
            principal: Arc::default(),
            host: Arc::default(),
            operation: AclOperation::All,
            permission: Permission::Deny,
        };
        self.starting_at(first)
            .take_while(move |(_, acl)| name.is_none_or(|name| *name == acl.resource_name))
    }

    /// Whether both are clones of the same set that have not changed since.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.by_id.ptr_eq(&other.by_id)
    }

    fn starting_at(&self, first: AclBinding) -> impl Iterator<Item = (Uuid, &AclBinding)> {
        let entries = self.by_binding.range((Arc::new(first), Uuid::nil())..);
        entries.map(|(binding, id)| (*id, &**binding))
    }
}

impl PartialEq for AclSet {
    fn eq(&self, other: &Self) -> bool {
        self.by_id == other.by_id
    }
}

impl Eq for AclSet {}

impl fmt::Debug for AclSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.by_id.fmt(f)
    }
}
