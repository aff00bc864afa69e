//! What the records add up to. A copy costs nothing, so that a request can work on one at leisure.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use uuid::Uuid;

use crate::config::{ConfigMembers, LEVEL_MEMBER, Level, Mode};
use crate::content::{Content, Reference, StoredSchema};
use crate::record::{Key, RegistryRecord, Value, VersionKey};
use crate::subject::{GLOBAL_CONTEXT, context_of, is_in_scope, qualify};
use ottla_base::common::Offset;

/// The memory of a version besides its text.
const VERSION_BYTES: usize = 1000;

/// The highest id that each context has given out.
pub type HighestIds = BTreeMap<Arc<str>, i32>;

#[derive(Debug, Clone)]
pub struct Version {
    pub key: VersionKey,
    pub id: i32,
    pub schema: Arc<StoredSchema>,
    /// A soft deletion hides the version, but its id is still served.
    pub is_deleted: bool,
    pub timestamp_ms: i64,
}

/// Whether a search finds the versions that were soft deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Deleted {
    Include,
    Exclude,
}

impl Deleted {
    pub fn include_if(condition: bool) -> Self {
        if condition { Self::Include } else { Self::Exclude }
    }

    fn admits(self, version: &Version) -> bool {
        self == Self::Include || !version.is_deleted
    }
}

/// What versions are found by. Each term with a text is limited to that context.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Term {
    Id(i32, Arc<str>),
    Guid(Uuid, Arc<str>, i32),
    Reference(VersionKey),
}

#[derive(Debug, Clone, Default)]
pub struct State {
    /// The offset after the last record that was applied.
    pub revision: Offset,
    /// An estimate of the memory of all versions.
    pub size_bytes: usize,
    versions: OrdMap<VersionKey, Arc<Version>>,
    index: OrdSet<(Term, VersionKey)>,
    /// Configs, modes, contexts and highest ids.
    settings: OrdMap<Key, Value>,
    /// Keys as other registries have spelled them. Compaction removes a record only for a tombstone
    /// with the same bytes, and would otherwise bring back what was deleted.
    spellings: OrdSet<(Key, Bytes)>,
    /// The keys whose last record was skipped, with its id. Compaction could make it count.
    pub skipped: OrdMap<VersionKey, i32>,
    /// The contexts whose highest id compaction could remove from the log.
    pub unrecorded_contexts: OrdSet<Arc<str>>,
}

impl Version {
    pub fn context(&self) -> &str {
        context_of(&self.key.subject)
    }

    pub fn content(&self) -> &Content {
        &self.schema.content
    }

    pub fn to_value(&self, is_deleted: bool) -> Value {
        Value::Schema { id: self.id, schema: self.schema.clone(), is_deleted }
    }

    fn index_entries(&self) -> impl Iterator<Item = (Term, VersionKey)> {
        let context = shared_context(self.context());
        let own =
            [Term::Id(self.id, context.clone()), Term::Guid(self.schema.guid, context, self.id)];
        let references = self.content().references.iter();
        let targets = references.map(|it| Term::Reference(it.target(self.context())));
        own.into_iter().chain(targets).map(|term| (term, self.key.clone()))
    }
}

/// The default context needs no allocation.
fn shared_context(context: &str) -> Arc<str> {
    if context.is_empty() { Arc::default() } else { context.into() }
}

impl Reference {
    /// The version that a schema of `context` means by this.
    pub fn target(&self, context: &str) -> VersionKey {
        VersionKey { subject: qualify(&self.subject, context).into(), version: self.version }
    }
}

impl State {
    pub fn apply(&mut self, record: &RegistryRecord) {
        let RegistryRecord { key, value, timestamp_ms, .. } = record;
        match (key, value) {
            (Key::Schema(key), Value::Schema { id, schema, is_deleted }) => self.insert(Version {
                key: key.clone(),
                id: *id,
                schema: schema.clone(),
                is_deleted: *is_deleted,
                timestamp_ms: *timestamp_ms,
            }),
            (Key::Schema(key), _) => self.remove(key),
            (Key::DeleteSubject(subject), Value::Number(highest)) => {
                let live = self
                    .versions_of(subject, Deleted::Exclude)
                    .filter(|it| it.key.version <= *highest);
                for version in Vec::from_iter(live.cloned()) {
                    self.versions.insert(
                        version.key.clone(),
                        Arc::new(Version { is_deleted: true, ..version }),
                    );
                }
            }
            (Key::ClearSubject(scope), Value::Empty) => {
                let deleted = self.versions_in(scope).filter(|it| it.is_deleted);
                Vec::from_iter(deleted.map(|it| it.key.clone()))
                    .iter()
                    .for_each(|key| self.remove(key));
            }
            (Key::HighestId(context), Value::Number(id)) => {
                self.raise_highest_id(context, *id);
                self.unrecorded_contexts.remove(context);
            }
            (Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::HighestId(_) | Key::Noop, _) => {
                return;
            }
            (_, Value::Tombstone) => drop(self.settings.remove(key)),
            _ => drop(self.settings.insert(key.clone(), value.clone())),
        }
        if let Some(bytes) = record.bytes.key.as_ref().filter(|bytes| **bytes != key.encode()) {
            // The copy lets go of the batch that the key came in.
            let spelling = (key.clone(), Bytes::copy_from_slice(bytes));
            match value {
                Value::Tombstone => self.spellings.remove(&spelling),
                _ => self.spellings.insert(spelling),
            };
        }
    }

    fn insert(&mut self, mut version: Version) {
        let (subject, id) = (&*version.key.subject, version.id);
        let is_new_id = id > self.highest_id(version.context());
        let owner = (!is_new_id)
            .then(|| Some(self.users_of(id, version.context()).next()?.schema.clone()))
            .flatten();
        if let Some(other) = owner {
            if other.content.text != version.content().text {
                self.skipped.insert(version.key.clone(), id);
                return tracing::warn!(
                    subject,
                    id,
                    "a record is skipped: its id has another schema"
                );
            } else if other.content == *version.content() {
                version.schema = other;
            }
        }
        if let Some(old_id) = self.versions.get(&version.key).map(|it| it.id).filter(|it| *it != id)
        {
            tracing::warn!(subject, old_id, id, "another writer has replaced a version");
        }
        self.remove(&version.key);
        self.size_bytes += self.added_bytes(&version);
        self.raise_highest_id(version.context(), version.id);
        self.index.extend(version.index_entries());
        self.versions.insert(version.key.clone(), Arc::new(version));
    }

    fn remove(&mut self, key: &VersionKey) {
        self.skipped.remove(key);
        let Some(version) = self.versions.remove(key) else { return };
        if version.id == self.highest_id(version.context()) {
            self.unrecorded_contexts.insert(shared_context(version.context()));
        }
        version.index_entries().for_each(|entry| drop(self.index.remove(&entry)));
        self.size_bytes -= self.added_bytes(&version);
    }

    /// What a version that is not in the index adds to the size.
    fn added_bytes(&self, version: &Version) -> usize {
        let is_shared = version.id <= self.highest_id(version.context())
            && self.users_of(version.id, version.context()).next().is_some();
        VERSION_BYTES + if is_shared { 0 } else { version.content().text.len() }
    }

    fn raise_highest_id(&mut self, context: &str, id: i32) {
        if id > self.highest_id(context) {
            self.settings.insert(Key::HighestId(shared_context(context)), Value::Number(id));
        }
    }

    pub fn highest_id(&self, context: &str) -> i32 {
        match self.settings.get(&Key::HighestId(shared_context(context))) {
            Some(Value::Number(id)) => *id,
            _ => 0,
        }
    }

    pub fn highest_ids(&self) -> HighestIds {
        HighestIds::from_iter(self.settings.iter().filter_map(|entry| match entry {
            (Key::HighestId(context), Value::Number(id)) => Some((context.clone(), *id)),
            _ => None,
        }))
    }

    /// All versions, by subject and number.
    pub fn versions(&self) -> impl Iterator<Item = &Version> {
        self.versions.values().map(|version| &**version)
    }

    /// All versions of a subject or a context.
    pub fn versions_in(&self, scope: &str) -> impl Iterator<Item = &Version> {
        let prefix = if scope == GLOBAL_CONTEXT { "" } else { scope };
        let from_prefix =
            self.versions.range(VersionKey { subject: prefix.into(), version: i32::MIN }..);
        let candidates = from_prefix.take_while(move |(key, _)| key.subject.starts_with(prefix));
        candidates.filter(move |(key, _)| is_in_scope(&key.subject, scope)).map(|(_, it)| &**it)
    }

    pub fn versions_of<'a>(
        &'a self,
        subject: &str,
        deleted: Deleted,
    ) -> impl DoubleEndedIterator<Item = &'a Version> + use<'a> {
        let subject = Arc::<str>::from(subject);
        let [first, last] =
            [i32::MIN, i32::MAX].map(|version| VersionKey { subject: subject.clone(), version });
        let versions = self.versions.range(first..=last).map(|(_, version)| &**version);
        versions.filter(move |version| deleted.admits(version))
    }

    pub fn latest(&self, subject: &str, deleted: Deleted) -> Option<&Version> {
        self.versions_of(subject, deleted).next_back()
    }

    /// The number -1 stands for the latest version, and for a live one if there is any.
    pub fn version(&self, key: &VersionKey, deleted: Deleted) -> Option<&Version> {
        match key.version {
            -1 => {
                self.latest(&key.subject, Deleted::Exclude).or(self.latest(&key.subject, deleted))
            }
            _ => self.versions.get(key).map(|it| &**it).filter(|it| deleted.admits(it)),
        }
    }

    fn search(&self, first: Term, last: Term) -> impl DoubleEndedIterator<Item = &Version> {
        let before_all = VersionKey { subject: Arc::default(), version: i32::MIN };
        let after_all = VersionKey { subject: LAST_TEXT.into(), version: i32::MAX };
        let entries = self.index.range((first, before_all)..=(last, after_all));
        entries.filter_map(|(_, key)| self.versions.get(key).map(|it| &**it))
    }

    pub fn users_of<'a>(
        &'a self,
        id: i32,
        context: &str,
    ) -> impl Iterator<Item = &'a Version> + use<'a> {
        let term = Term::Id(id, shared_context(context));
        self.search(term.clone(), term)
    }

    /// The latest version of `subject` that has this id.
    pub fn version_with_id(&self, subject: &str, id: i32) -> Option<&Version> {
        let (term, subject) =
            (Term::Id(id, shared_context(context_of(subject))), Arc::<str>::from(subject));
        let entry = |version| (term.clone(), VersionKey { subject: subject.clone(), version });
        self.version(
            &self.index.range(entry(i32::MIN)..=entry(i32::MAX)).next_back()?.1,
            Deleted::Include,
        )
    }

    /// The versions with this GUID in one context or in all, by context and id.
    pub fn with_guid<'a>(
        &'a self,
        guid: Uuid,
        context: Option<&str>,
    ) -> impl DoubleEndedIterator<Item = &'a Version> + use<'a> {
        let term = |default, id| Term::Guid(guid, shared_context(context.unwrap_or(default)), id);
        self.search(term("", i32::MIN), term(LAST_TEXT, i32::MAX))
    }

    pub fn referrers<'a>(
        &'a self,
        key: &VersionKey,
    ) -> impl Iterator<Item = &'a Version> + use<'a> {
        self.search(Term::Reference(key.clone()), Term::Reference(key.clone()))
    }

    /// The contexts besides the default one.
    pub fn contexts(&self) -> impl Iterator<Item = &str> {
        self.settings.range(Key::Context(":".into())..).map_while(|(key, _)| match key {
            Key::Context(context) => Some(&**context),
            _ => None,
        })
    }

    pub fn setting_keys(&self) -> impl Iterator<Item = &Key> {
        self.settings.keys()
    }

    pub fn has_setting(&self, key: &Key) -> bool {
        self.settings.contains_key(key)
    }

    pub fn spellings_of(&self, key: &Key) -> impl Iterator<Item = &Bytes> {
        let from_key = self.spellings.range((key.clone(), Bytes::new())..);
        from_key.map_while(move |(other, bytes)| (other == key).then_some(bytes))
    }

    pub fn own_config(&self, scope: &str) -> Option<&ConfigMembers> {
        let Value::Config(members) = self.settings.get(&Key::Config(scope.into()))? else {
            return None;
        };
        Some(members)
    }

    /// The config that applies. As in Confluent's registry, that is the nearest one as a whole.
    pub fn config(&self, scope: &str) -> ConfigMembers {
        let nearest = scopes(scope).into_iter().find_map(|it| self.own_config(it));
        with_level(nearest.cloned().unwrap_or_default())
    }

    pub fn own_mode(&self, scope: &str) -> Option<Mode> {
        let Value::Mode(mode) = self.settings.get(&Key::Mode(scope.into()))? else { return None };
        Some(*mode)
    }

    pub fn mode(&self, scope: &str) -> Mode {
        let modes = scopes(scope).into_iter().filter_map(|it| self.own_mode(it));
        modes.min_by_key(|mode| *mode != Mode::ReadOnlyOverride).unwrap_or_default()
    }
}

/// It sorts after every context, and after every subject that can be registered.
const LAST_TEXT: &str = "\u{10ffff}";

/// Where a subject gets its config and its mode from, the nearest first.
fn scopes(subject: &str) -> [&str; 3] {
    [subject, context_of(subject), GLOBAL_CONTEXT]
}

pub fn with_level(mut members: ConfigMembers) -> ConfigMembers {
    members.entry(LEVEL_MEMBER).or_insert(serde_json::json!(Level::default()));
    members
}
