//! What the records add up to. A copy costs nothing, so that a request can work on one at leisure.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use uuid::Uuid;

use crate::config::{ConfigMembers, LEVEL_MEMBER, Level, Mode};
use crate::content::{Content, Printing, Reference, StoredSchema};
use crate::record::{Key, RegistryRecord, Value, VersionKey};
use crate::size::{ENTRY_BYTES, TEXT_BYTES, members_bytes};
use crate::subject::{GLOBAL_CONTEXT, context_of, is_in_scope, qualify};
use ottla_base::common::Offset;
use ottla_base::machine::Position;

const LOST_RACE: &str = "it lost a race in Redpanda";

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
    /// By how many offsets a record of Redpanda came later than its writer expected.
    pub lateness: Option<i64>,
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
    /// An estimate of the memory of all entries.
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

    /// Redpanda ignores a record that came late. A copy of the topic has other offsets, so here only
    /// the difference counts, and only between two records that contradict each other.
    fn has_lost_race_to(&self, other: &Self) -> bool {
        self.lateness.zip(other.lateness).is_some_and(|(own, other)| own > other)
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

fn setting_bytes(key: &Key, value: &Value) -> usize {
    let value_bytes = if let Value::Config(members) = value { members_bytes(members) } else { 0 };
    3 * TEXT_BYTES + key.scope().len() + value_bytes
}

impl State {
    pub fn apply(&mut self, record: &RegistryRecord, position: Position) {
        let RegistryRecord { key, value, timestamp_ms, .. } = record;
        match (key, value) {
            (Key::Schema(key), Value::Schema { id, schema, is_deleted }) => self.insert(Version {
                key: key.clone(),
                id: *id,
                schema: schema.clone(),
                is_deleted: *is_deleted,
                timestamp_ms: *timestamp_ms,
                lateness: record.expected_offset.map(|it| position.0.saturating_sub(it)),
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
            _ => self.set(key.clone(), value.clone()),
        }
        if let Some(bytes) = record.bytes.key.as_ref().filter(|bytes| **bytes != key.encode()) {
            // The copy lets go of the batch that the key came in.
            let spelling = (key.clone(), Bytes::copy_from_slice(bytes));
            let spelling_bytes = 2 * (TEXT_BYTES + bytes.len());
            if self.spellings.remove(&spelling).is_some() {
                self.size_bytes -= spelling_bytes;
            }
            if !matches!(value, Value::Tombstone) {
                self.spellings.insert(spelling);
                self.size_bytes += spelling_bytes;
            }
        }
    }

    /// Takes the place of [`Self::apply`] for a record that is known to be deleted later.
    pub fn keep_only_id(&mut self, record: &RegistryRecord) {
        let context = context_of(record.key.scope());
        if let Value::Schema { id, .. } = record.value {
            self.raise_highest_id(context, id);
            self.unrecorded_contexts.insert(shared_context(context));
        }
    }

    fn set(&mut self, key: Key, value: Value) {
        if let Some(old) = self.settings.remove(&key) {
            self.size_bytes -= setting_bytes(&key, &old);
        }
        if !matches!(value, Value::Tombstone) {
            self.size_bytes += setting_bytes(&key, &value);
            self.settings.insert(key, value);
        }
    }

    fn skip(&mut self, key: VersionKey, id: i32, reason: &str) {
        tracing::warn!(subject = &*key.subject, id, "a record is skipped: {reason}");
        let bytes = ENTRY_BYTES + key.subject.len();
        if self.skipped.insert(key, id).is_none() {
            self.size_bytes += bytes;
        }
    }

    /// Frees the id of `version`, if all versions that have it for another text never counted.
    fn take_id_from_losers(&mut self, version: &Version) -> bool {
        let owners = || self.users_of(version.id, version.context());
        if !owners().all(|it| it.has_lost_race_to(version)) {
            return false;
        }
        for key in Vec::from_iter(owners().map(|it| it.key.clone())) {
            self.remove(&key);
            self.skip(key, version.id, LOST_RACE);
        }
        true
    }

    /// Whether other schemas would change their meaning with this version. What another registry
    /// has written may be replaced, as it was there.
    fn is_relied_on(&self, version: &Version) -> bool {
        version.schema.printing == Printing::Exact
            && self.referrers(&version.key).any(|it| !it.is_deleted)
    }

    fn schema_with_id_of(&self, version: &Version) -> Option<Arc<StoredSchema>> {
        let same = self.versions.get(&version.key).filter(|it| it.id == version.id).map(|it| &**it);
        let owner = same.or_else(|| self.users_of(version.id, version.context()).next())?;
        Some(owner.schema.clone())
    }

    fn insert(&mut self, mut version: Version) {
        let id = version.id;
        let replaced = self.versions.get(&version.key).filter(|it| it.id != id).cloned();
        if replaced.as_ref().is_some_and(|old| version.has_lost_race_to(old)) {
            self.raise_highest_id(version.context(), id);
            return self.skip(version.key, id, LOST_RACE);
        }
        if replaced.as_ref().is_some_and(|old| self.is_relied_on(old)) {
            self.raise_highest_id(version.context(), id);
            return self.skip(
                version.key,
                id,
                "other schemas refer to the version with its number",
            );
        }
        let is_new_id = id > self.highest_id(version.context());
        if !is_new_id && let Some(other) = self.schema_with_id_of(&version) {
            if other.content == *version.content() {
                version.schema = other;
            } else if other.contradicts(version.content()) && !self.take_id_from_losers(&version) {
                return self.skip(version.key, id, "its id has another schema");
            }
        }
        if let Some(old) = replaced {
            let subject = &*version.key.subject;
            tracing::warn!(subject, old_id = old.id, id, "another writer has replaced a version");
        }
        self.remove(&version.key);
        self.size_bytes += self.added_bytes(&version);
        self.raise_highest_id(version.context(), version.id);
        self.index.extend(version.index_entries());
        self.versions.insert(version.key.clone(), Arc::new(version));
    }

    fn remove(&mut self, key: &VersionKey) {
        if self.skipped.remove(key).is_some() {
            self.size_bytes -= ENTRY_BYTES + key.subject.len();
        }
        let Some(version) = self.versions.remove(key) else { return };
        if version.id == self.highest_id(version.context()) {
            self.unrecorded_contexts.insert(shared_context(version.context()));
        }
        version.index_entries().for_each(|entry| drop(self.index.remove(&entry)));
        self.size_bytes -= self.added_bytes(&version);
    }

    /// What a version that is not in the index adds to the size.
    fn added_bytes(&self, version: &Version) -> usize {
        let context = version.context();
        let is_shared = version.id <= self.highest_id(context)
            && self
                .users_of(version.id, context)
                .any(|it| Arc::ptr_eq(&it.schema, &version.schema));
        let content_bytes = if is_shared { 0 } else { version.content().size_bytes() };
        let references = version.content().references.iter();
        let terms = references.map(|it| 3 * TEXT_BYTES + context.len() + it.subject.len());
        ENTRY_BYTES
            + version.key.subject.len()
            + context.len()
            + terms.sum::<usize>()
            + content_bytes
    }

    fn raise_highest_id(&mut self, context: &str, id: i32) {
        if id > self.highest_id(context) {
            self.set(Key::HighestId(shared_context(context)), Value::Number(id));
        }
    }

    pub fn highest_id(&self, context: &str) -> i32 {
        match self.settings.get(&Key::HighestId(shared_context(context))) {
            Some(Value::Number(id)) => *id,
            _ => 0,
        }
    }

    pub fn highest_ids(&self) -> impl Iterator<Item = (Arc<str>, i32)> {
        self.settings.range(Key::HighestId(Arc::default())..).map_while(|entry| match entry {
            (Key::HighestId(context), Value::Number(id)) => Some((context.clone(), *id)),
            _ => None,
        })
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

    fn spellings_of(&self, key: &Key) -> impl Iterator<Item = &Bytes> {
        let from_key = self.spellings.range((key.clone(), Bytes::new())..);
        from_key.map_while(move |(other, bytes)| (other == key).then_some(bytes))
    }

    /// One for each spelling of the key.
    pub fn tombstones_of(&self, key: &Key) -> impl Iterator<Item = RegistryRecord> {
        self.spellings_of(key).cloned().chain([key.encode()]).map(move |spelling| {
            let mut tombstone = RegistryRecord::new(key.clone(), Value::Tombstone);
            tombstone.bytes.key = Some(spelling);
            tombstone
        })
    }

    /// Whether a skipped record has the key of a version. Each of Redpanda's has a key of its own.
    pub fn has_shadowed_version(&self) -> bool {
        self.skipped.keys().filter_map(|key| self.versions.get(key)).any(|it| it.lateness.is_none())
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
