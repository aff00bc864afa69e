//! The routes that are sent a schema: registration, lookup, and the test of compatibility.

use std::cell::OnceCell;

use md5::{Digest, Md5};
use serde::Deserialize;
use serde_json::json;

use super::reads::VersionView;
use super::{Answer, Plan, answer};
use crate::config::{Config, Mode};
use crate::content::{
    Content, Metadata, Number, Printing, Reference, StoredSchema, VERSION_PROPERTY,
};
use crate::record::{Key, Value, VersionKey};
use crate::state::{Deleted, Version};
use crate::subject::{check_subject, context_of};
use crate::{ApiError, Code};
use ottla_base::common::{CompactSort, quoted};
use ottla_schema::{Origin, Policy, Schema, SchemaType};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaParams {
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    metadata: Option<Box<Metadata>>,
    id: Option<Number>,
    version: Option<Number>,
}

/// A schema that was sent for a subject, printed again.
struct Candidate {
    subject: String,
    config: Config,
    content: Content,
    schema: Schema,
    /// Why it cannot become a new version. It may still be an old one.
    defect: Option<ApiError>,
    common_form: OnceCell<Option<CommonForm>>,
    is_normalized: bool,
    former_text: OnceCell<Option<String>>,
    id: Option<i32>,
    version: WantedVersion,
}

/// The version that a registration asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WantedVersion {
    Any,
    /// A new version, unless the latest is this schema.
    Next,
    Exactly(i32),
}

impl WantedVersion {
    fn new(number: Option<i32>) -> Self {
        match number {
            None | Some(0) => Self::Any,
            Some(..0) => Self::Next,
            Some(number) => Self::Exactly(number),
        }
    }

    fn allows(self, number: i32) -> bool {
        match self {
            Self::Any | Self::Next => true,
            Self::Exactly(wanted) => wanted == number,
        }
    }
}

impl SchemaParams {
    /// A request without a text changes only the metadata of `latest`.
    fn into_content(self, latest: Option<&Version>) -> Result<Content, ApiError> {
        let Self { schema, schema_type, references, metadata, .. } = self;
        let Some(text) = schema.filter(|text| !text.trim().is_empty()) else {
            let reason = "Empty schema. Send its text as a string in the member \"schema\".";
            let latest = latest
                .filter(|_| metadata.is_some())
                .ok_or_else(|| Code::InvalidSchema.with(reason))?;
            return Ok(Content { metadata, ..latest.content().clone() });
        };
        let schema_type = match schema_type.filter(|name| !name.is_empty()) {
            None => SchemaType::Avro,
            Some(name) => SchemaType::deserialize(&json!(name)).map_err(|_| {
                Code::InvalidSchema.with(format!(
                    "Invalid schema type {}; write AVRO, JSON or PROTOBUF",
                    quoted(&name)
                ))
            })?,
        };
        let references = references.unwrap_or_default();
        Ok(Content { schema_type, references, metadata, rule_set: None, text: text.into() })
    }
}

/// See [`Schema::common_text`].
struct CommonForm {
    text: String,
    fingerprint: [u8; 16],
}

fn common_form(schema: &Schema) -> Option<CommonForm> {
    let text = schema.common_text().ok()?;
    Some(CommonForm { fingerprint: Md5::digest(&text).into(), text })
}

impl Candidate {
    fn new(plan: &Plan<'_>, subject: String) -> Result<Self, ApiError> {
        plan.reserve_for(plan.request.body.len())?;
        let params: SchemaParams = plan.request.json()?;
        let id = params.id.map(|it| it.0).filter(|id| *id >= 0);
        let version = WantedVersion::new(params.version.map(|it| it.0));
        let mut content = params.into_content(plan.state.latest(&subject, Deleted::Exclude))?;
        // Each member was checked when it was stored.
        let config = Config::deserialize(&plan.state.config(&subject)).unwrap_or_default();
        let (context, is_import) =
            (context_of(&subject), plan.state.mode(&subject) == Mode::Import);
        for reference in &mut content.references {
            reference.version = plan.resolve(reference, context, Origin::Stored)?.key.version;
        }
        let normalize = config.normalize || plan.request.flag("normalize");
        if normalize {
            content
                .references
                .compact_sort_by(|a, b| (&a.subject, a.version).cmp(&(&b.subject, b.version)));
            content.references.dedup();
        }
        let (schema, defect) = match plan.parse(&content, context, Origin::New) {
            Ok(schema) => (schema, None),
            Err(error) => (plan.parse(&content, context, Origin::Stored)?, Some(error)),
        };
        let defect = defect.filter(|_| !is_import && config.validate_new_schemas != Some(false));
        content.text = schema.text(normalize)?.into();
        if content.text.trim().is_empty() {
            return Err(ApiError::invalid_schema(
                "it is all comment; has it lost its line breaks?",
            ));
        }
        Ok(Self {
            subject,
            config,
            content,
            schema,
            defect,
            common_form: OnceCell::new(),
            is_normalized: normalize,
            former_text: OnceCell::new(),
            id,
            version,
        })
    }

    /// Gives it the latest version's metadata unless it has its own, and that of the config.
    fn inherit_metadata(&mut self, plan: &Plan<'_>) {
        let latest = plan.state.latest(&self.subject, Deleted::Exclude);
        let inherited = latest.and_then(|it| it.content().metadata.as_deref());
        self.content.metadata = Metadata::merge([
            self.config.default_metadata.as_ref(),
            self.content.metadata.as_deref().or(inherited),
            self.config.override_metadata.as_ref(),
        ]);
    }

    /// A version's number counts as its property `confluent:version`, which need not be named.
    fn has_metadata_of(&self, version: &Version) -> bool {
        let rest = |content: &Content| {
            let mut metadata = content.metadata.clone().unwrap_or_default();
            metadata.properties.remove(VERSION_PROPERTY);
            metadata
        };
        let (own, other) = (&self.content, version.content());
        match (own.property(VERSION_PROPERTY), other.property(VERSION_PROPERTY)) {
            (Some(number), None) => {
                number.parse() == Ok(version.key.version) && rest(own) == rest(other)
            }
            (None, Some(_)) => rest(own) == rest(other),
            _ => own.metadata == other.metadata,
        }
    }

    fn is_equivalent_to(&self, version: &Version, plan: &Plan<'_>) -> bool {
        let (own, other) = (&self.content, version.content());
        let may_be_inlined = own.references.is_empty() && own.schema_type == SchemaType::Avro;
        if own.schema_type != other.schema_type
            || !(may_be_inlined || own.references == other.references)
        {
            return false;
        }
        let Some(form) = self.common_form.get_or_init(|| common_form(&self.schema)) else {
            return false;
        };
        if version.schema.fingerprint.get().is_some_and(|known| *known != form.fingerprint) {
            return false;
        }
        let parsed = plan.parse_for_lookup(version).ok();
        let Some(other_form) = parsed.and_then(|schema| common_form(&schema)) else {
            return false;
        };
        version.schema.fingerprint.get_or_init(|| other_form.fingerprint);
        other_form.text == form.text
    }

    /// Whether an earlier release or Confluent's registry would have stored it as `version`.
    fn was_stored_as(&self, version: &Version) -> bool {
        let other = version.content();
        let text = || self.former_text.get_or_init(|| self.schema.former_text(self.is_normalized));
        version.schema.printing == Printing::Unknown
            && self.content.schema_type == other.schema_type
            && self.content.references == other.references
            && text().as_deref() == Some(&*other.text)
    }

    /// The latest version of the subject that is this schema.
    fn find<'a>(&self, plan: &Plan<'a>, deleted: Deleted) -> Option<&'a Version> {
        let count = if self.version == WantedVersion::Next { 1 } else { usize::MAX };
        let versions = || {
            let latest_first = plan.state.versions_of(&self.subject, deleted).rev().take(count);
            latest_first
                .filter(|it| self.id.is_none_or(|id| id == it.id))
                .filter(|it| self.version.allows(it.key.version))
        };
        let exact = versions().find(|it| *it.content() == self.content);
        let alike = || versions().filter(|it| self.has_metadata_of(it));
        exact
            .or_else(|| alike().find(|it| self.is_equivalent_to(it, plan)))
            .or_else(|| alike().find(|it| self.was_stored_as(it)))
    }

    /// Says what keeps this from following `versions`, which begin with the latest.
    fn incompatibilities<'a>(
        &self,
        plan: &Plan<'_>,
        versions: impl Iterator<Item = &'a Version>,
    ) -> Result<Vec<String>, ApiError> {
        let Config { compatibility_level: level, compatibility_group: group, .. } = &self.config;
        let is_lenient = self.config.compatibility_policy.eq_ignore_ascii_case("LENIENT");
        let policy = if is_lenient { Policy::Lenient } else { Policy::Strict };
        let is_in_group = |it: &&Version| {
            group
                .as_ref()
                .is_none_or(|name| it.content().property(name) == self.content.property(name))
        };
        for version in versions.filter(is_in_group).take(level.version_count()) {
            let (old, new) = ((&plan.parse_version(version)?, "old"), (&self.schema, "new"));
            let directions = [
                level.is_forward().then_some([old, new]),
                level.is_backward().then_some([new, old]),
            ];
            let mut messages = Vec::new();
            for [(reader, reader_age), (writer, writer_age)] in directions.into_iter().flatten() {
                messages.extend(reader.incompatibilities(writer, policy)?.iter().map(|message| {
                    message.replace("reader's", reader_age).replace("writer's", writer_age)
                }));
            }
            if !messages.is_empty() {
                messages.push(format!("{{oldSchemaVersion: {}}}", version.key.version));
                messages.push(format!("{{compatibility: {}}}", json!(level)).replace('"', "'"));
                return Ok(messages);
            }
        }
        Ok(Vec::new())
    }

    fn check_mode(&self, plan: &Plan<'_>) -> Result<(), ApiError> {
        plan.check_not_read_only(&self.subject)?;
        let reason = match (self.id, plan.state.mode(&self.subject)) {
            (Some(_), Mode::ReadWrite) => {
                "is not in import mode, so a registration cannot name an id"
            }
            (None, Mode::Import) => "is not in read-write mode, and an import must name its id",
            _ => return Ok(()),
        };
        Err(Code::NotPermitted.with(format!("Subject {} {reason}", self.subject)))
    }

    /// Checks a schema that is no import and no version yet, and returns its id.
    fn admit(&self, plan: &Plan<'_>, next_version: i32) -> Result<i32, ApiError> {
        let Self { subject, content, .. } = self;
        self.defect.clone().map_or(Ok(()), Err)?;
        let messages =
            self.incompatibilities(plan, plan.state.versions_of(subject, Deleted::Exclude).rev())?;
        if !messages.is_empty() {
            return Err(Code::IncompatibleSchema.with(format!(
                "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{}]",
                messages.join(", ")
            )));
        }
        if !self.version.allows(next_version) {
            return Err(ApiError::invalid_schema("Version is not one more than previous version"));
        }
        let context = context_of(subject);
        match plan
            .state
            .with_guid(content.guid(), Some(context))
            .rfind(|it| it.content() == content)
        {
            Some(twin) => Ok(twin.id),
            None => successor(plan.highest_id(context), "id"),
        }
    }
}

fn successor(highest: i32, noun: &str) -> Result<i32, ApiError> {
    let refusal = || {
        Code::NotPermitted.with(format!("An import has used the highest possible {noun}. Register in another context, or import with a free {noun}."))
    };
    highest.checked_add(1).ok_or_else(refusal)
}

pub(super) fn register(plan: &mut Plan<'_>) -> Answer {
    let subject = plan.subject();
    check_subject(&subject)?;
    let mut candidate = Candidate::new(plan, subject)?;
    let Config { default_metadata, override_metadata, .. } = &candidate.config;
    let is_complete =
        candidate.id.is_some() || default_metadata.is_none() && override_metadata.is_none();
    if is_complete && let Some(version) = candidate.find(plan, Deleted::Exclude) {
        return receipt(plan, version);
    }
    let highest = plan
        .state
        .latest(&candidate.subject, Deleted::Include)
        .map_or(0, |it| it.key.version.max(0));
    let next_version = successor(highest, "version")?;
    if candidate.id.is_none() {
        candidate.inherit_metadata(plan);
        if let Some(version) = candidate.find(plan, Deleted::Exclude) {
            return receipt(plan, version);
        }
        if candidate.version != WantedVersion::Any
            || candidate.content.property(VERSION_PROPERTY).is_some()
        {
            let metadata = candidate.content.metadata.get_or_insert_default();
            metadata.properties.insert(VERSION_PROPERTY.to_owned(), next_version.to_string());
        }
    }
    candidate.check_mode(plan)?;
    let id = candidate.id.map_or_else(|| candidate.admit(plan, next_version), Ok)?;
    // The text of an import comes from another registry.
    let printing = if candidate.id.is_some() { Printing::Unknown } else { Printing::Exact };
    let Candidate { subject, version, content, .. } = candidate;
    let key = VersionKey {
        subject: subject.into(),
        version: match version {
            WantedVersion::Any | WantedVersion::Next => next_version,
            WantedVersion::Exactly(number) => number,
        },
    };
    let version = Version {
        key,
        id,
        schema: StoredSchema::new(content, printing),
        is_deleted: false,
        timestamp_ms: 0,
        lateness: None,
    };
    add_version(plan, &version)?;
    receipt(plan, &version)
}

fn add_version(plan: &mut Plan<'_>, version: &Version) -> Result<(), ApiError> {
    let (state, Version { key, id, .. }) = (plan.state, version);
    let mut owners = state.users_of(*id, version.context()).peekable();
    if owners.peek().is_some() && owners.all(|it| it.content() != version.content()) {
        return Err(
            Code::NotPermitted.with(format!("Overwrite new schema with id {id} is not permitted."))
        );
    }
    // Confluent lets an import replace a version, whose id may then be lost.
    if let Some(other) = state.version(key, Deleted::Include).filter(|other| other.id != *id) {
        let reason =
            format!("Version {} has the id {}; delete it permanently first", key.version, other.id);
        return Err(Code::NotPermitted.with(reason));
    }
    plan.check_room()?;
    let context = Key::Context(version.context().into());
    if !version.context().is_empty() && !state.has_setting(&context) {
        plan.write(context, Value::Empty);
    }
    plan.write(Key::Schema(key.clone()), version.to_value(false));
    for old in
        state.versions_of(&key.subject, Deleted::Include).filter(|it| it.is_deleted && it.id == *id)
    {
        if old.key < *key && state.referrers(&old.key).next().is_none() {
            plan.erase(&Key::Schema(old.key.clone()));
        }
    }
    Ok(())
}

fn receipt(plan: &Plan<'_>, version: &Version) -> Answer {
    let mut view = VersionView { subject: None, ts: None, deleted: None, ..plan.view(version)? };
    // Python's client caches this answer for its deserializer, which can read only a descriptor.
    if view.content.schema_type == SchemaType::Protobuf
        && plan.request.parameter("format").is_none()
        && let Some(sent) = plan.request.json::<SchemaParams>()?.schema
        && is_descriptor(&sent)
    {
        view.content.to_mut().text = sent.into();
    }
    answer(&view)
}

/// Base64 has no room for the semicolon or the brace that every declaration needs.
fn is_descriptor(text: &str) -> bool {
    !text.trim().is_empty() && !text.contains([';', '{'])
}

pub(super) fn look_up(plan: &mut Plan<'_>) -> Answer {
    let own = plan.subject();
    let deleted = Deleted::include_if(plan.request.flag("deleted"));
    let mut error = ApiError::no_subject(&own);
    for subject in
        plan.subject_and_namesakes().filter(|it| plan.state.latest(it, deleted).is_some())
    {
        let is_own = subject == own;
        let found = Candidate::new(plan, subject).and_then(|candidate| {
            let mut candidate = Candidate { id: None, version: WantedVersion::Any, ..candidate };
            let found = candidate.find(plan, deleted).or_else(|| {
                candidate.inherit_metadata(plan);
                candidate.find(plan, deleted)
            });
            found.ok_or_else(ApiError::no_schema)
        });
        match found {
            Ok(version) => return answer(&plan.view(version)?),
            Err(own_error) if is_own => error = own_error,
            Err(_) => {}
        }
    }
    Err(error)
}

pub(super) fn test_compatibility(plan: &mut Plan<'_>) -> Answer {
    let subject = plan.subject();
    let versions = if plan.request.item.is_empty() {
        Vec::from_iter(plan.state.versions_of(&subject, Deleted::Exclude).rev())
    } else {
        let version = plan.version_number()?;
        let found = plan
            .state
            .version(&VersionKey { subject: subject.as_str().into(), version }, Deleted::Exclude);
        if found.is_none() && version != -1 {
            return Err(Code::VersionNotFound.with(format!("Version {version} not found.")));
        }
        Vec::from_iter(found)
    };
    let messages = Candidate::new(plan, subject).and_then(|mut candidate| {
        candidate.defect.take().map_or(Ok(()), Err)?;
        candidate.inherit_metadata(plan);
        candidate.incompatibilities(plan, versions.into_iter())
    });
    if !plan.request.flag("verbose") {
        return answer(&json!({ "is_compatible": messages?.is_empty() }));
    }
    let messages = match messages {
        Err(ApiError { code: Code::InvalidSchema, message }) => vec![message],
        messages => messages?,
    };
    answer(&json!({ "is_compatible": messages.is_empty(), "messages": messages }))
}
