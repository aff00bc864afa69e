//! Copies schemas with their ids over the registries' HTTP API, for a source that does not show `_schemas`.
//!
//! The target's registry is closed by its mode `IMPORT`, so that it gives out no id that the source may use too.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{arguments, count_of, some_of};
use crate::admin::Admin;
use crate::client::registry::{RegistryClient, RegistryError};
use crate::options::Options;
use crate::{Exception, ToolResult, ensure};
use ottla_base::common::{CompactSort, IntoBTree, quoted};
use ottla_registry::{context_of, subject_route};

const VERSIONS_PER_REQUEST: usize = 200;
/// The members of a version that make up its schema.
const CONTENT_MEMBERS: [&str; 4] = ["schemaType", "schema", "references", "metadata"];
/// The members of a config that Ottla acts on, besides the level.
const CONFIG_MEMBERS: [&str; 7] = [
    "alias",
    "compatibilityGroup",
    "compatibilityPolicy",
    "defaultMetadata",
    "normalize",
    "overrideMetadata",
    "validateNewSchemas",
];
const IMPORT: &str = "IMPORT";
/// Records may name schemas that the source has got since the last copy, so their ids are not given out here.
const ID_GAP: i32 = 1_000;
/// Importing a version of this subject makes the gap.
const GAP_SUBJECT: &str = "ottla-mirror-id-gap";
const UNLISTED: &str =
    "aliases, and the settings of subjects without versions, which no registry lists";

/// Says whether the move still goes on.
pub type DueCheck<'a> = &'a mut dyn FnMut() -> Result<bool, Exception>;
type Members = Map<String, Value>;
/// By subject and number.
type Versions = BTreeMap<(String, i32), Version>;

#[derive(Deserialize)]
struct Version {
    subject: String,
    version: i32,
    id: i32,
    /// Not every release marks the deleted ones in a list.
    #[serde(rename = "deleted")]
    is_deleted: Option<bool>,
    #[serde(flatten)]
    members: Members,
}

impl Version {
    fn key(&self) -> (String, i32) {
        (self.subject.clone(), self.version)
    }

    fn is_live(&self) -> bool {
        self.is_deleted != Some(true)
    }

    fn route(&self) -> String {
        format!("{}/versions/{}", subject_route(&self.subject), self.version)
    }

    fn content(&self) -> Members {
        let members = self.members.iter().filter(|it| CONTENT_MEMBERS.contains(&it.0.as_str()));
        members.map(|(name, value)| (name.clone(), value.clone())).collect()
    }

    /// What imports it, or looks it up.
    fn request(&self) -> Value {
        let mut members = self.content();
        members.insert("id".to_owned(), self.id.into());
        members.insert("version".to_owned(), self.version.into());
        members.into()
    }

    fn describe(&self, problem: &str) -> String {
        let Self { subject, version, id, .. } = self;
        format!("Version {version} of the subject {}, with the id {id}, {problem}", quoted(subject))
    }
}

/// The two registries as they were a moment ago.
pub struct Survey {
    theirs: Versions,
    ours: Versions,
    /// A line for each version whose number or id means something else on the target.
    pub conflicts: Vec<String>,
}

impl Survey {
    pub fn version_count(&self) -> usize {
        self.theirs.len()
    }

    pub fn describe_rules(&self) -> Option<String> {
        let has_rules = |it: &&Version| it.members.get("ruleSet").is_some_and(Value::is_object);
        let subjects = self.theirs.values().filter(has_rules).map(|it| quoted(&it.subject));
        let subjects = some_of(subjects.into_btree_set());
        (!subjects.is_empty()).then(|| {
            format!(
                "The rules of the subjects {subjects}. Ottla keeps none, not even for encryption."
            )
        })
    }

    /// The subjects, and the contexts as they are written before a subject.
    fn scopes(&self) -> BTreeSet<&str> {
        let subjects = self.theirs.values().flat_map(|it| [&*it.subject, context_of(&it.subject)]);
        subjects.chain([""]).collect()
    }

    fn missing(&self) -> impl Iterator<Item = &Version> {
        let lacks = |it: &Version| {
            self.ours.get(&it.key()).is_none_or(|ours| it.is_live() && !ours.is_live())
        };
        self.theirs.values().filter(move |it| lacks(it))
    }

    fn undeleted(&self) -> impl Iterator<Item = &Version> {
        let is_live_here = |it: &Version| self.ours.get(&it.key()).is_none_or(Version::is_live);
        self.theirs.values().filter(move |it| !it.is_live() && is_live_here(it))
    }

    /// Says how the registries compare once nothing is missing.
    fn summary(&self) -> Vec<String> {
        let versions = count_of(self.version_count(), "schema version");
        let own =
            self.ours.iter().filter(|(key, it)| it.is_live() && !self.theirs.contains_key(key));
        let own =
            some_of(own.map(|((subject, number), _)| format!("{} {number}", quoted(subject))));
        let comparison = match own.is_empty() {
            true => format!("Equal: {versions}."),
            false => format!(
                "The target has the source's {versions}, and also these of its own, which may be the latest: {own}."
            ),
        };
        let rules = self.describe_rules().map(|it| format!("Not copied: {it}"));
        [comparison, format!("Not copied: {UNLISTED}.")].into_iter().chain(rules).collect()
    }
}

struct Registry {
    client: RegistryClient,
    /// "source" or "target"
    side: &'static str,
}

impl Registry {
    fn explain(&self, error: &RegistryError) -> Exception {
        let cause = match error {
            RegistryError::Refusal { code, message } => format!("{message} ({code})"),
            RegistryError::Outage(cause) => cause.clone(),
        };
        let message = format!("The {}'s registry: {cause}", self.side);
        Exception::new("org.apache.kafka.common.KafkaException", message)
    }

    /// Returns `None` if the registry has no such thing.
    fn find(&mut self, path: &str, body: Option<&Value>) -> Result<Option<Value>, Exception> {
        match self.client.call(path, body) {
            Err(RegistryError::Refusal { code: 404 | 40400..=40499, .. }) => Ok(None),
            result => result.map(Some).map_err(|error| self.explain(&error)),
        }
    }

    fn change(&mut self, method: &str, path: &str, body: Option<&Value>) -> Result<(), Exception> {
        self.client.send(method, path, body).map(drop).map_err(|error| self.explain(&error))
    }

    fn cluster_id(&mut self) -> Result<Option<String>, Exception> {
        let answer = self.find("/v1/metadata/id", None)?.unwrap_or_default();
        Ok(answer["scope"]["clusters"]["kafka-cluster"].as_str().map(str::to_owned))
    }

    /// As they are written before a subject. An older registry has only the default one.
    fn contexts(&mut self) -> Result<BTreeSet<String>, Exception> {
        let names = self.find("/contexts", None)?.unwrap_or_default();
        let names = names.as_array().into_iter().flatten().filter_map(Value::as_str);
        let others = names.filter(|it| *it != ".").map(|name| format!(":{name}:"));
        Ok(others.chain([String::new()]).collect())
    }

    /// A registry may send less than a page, so only an empty one is the end.
    fn list(&mut self, query: &str) -> Result<Vec<Version>, Exception> {
        let mut versions = Vec::<Version>::new();
        loop {
            let path =
                format!("/schemas?limit={VERSIONS_PER_REQUEST}&offset={}{query}", versions.len());
            let page = self.client.call(&path, None).map_err(|error| self.explain(&error))?;
            let malformed = |_| RegistryError::Outage("it answers with no list of schemas".into());
            let page =
                Vec::<Version>::deserialize(page).map_err(|it| self.explain(&malformed(it)))?;
            // One that ignores the offset sends the same page again.
            if page.first().is_none_or(|it| Some(it.key()) == versions.first().map(Version::key)) {
                return Ok(versions);
            }
            versions.extend(page);
        }
    }

    /// Old records may need the deleted ones too.
    fn versions(&mut self) -> Result<Versions, Exception> {
        let mut versions = Versions::new();
        for context in self.contexts()? {
            let prefix = format!("&subjectPrefix={}", encoded(&context));
            let mut all = self.list(&format!("{prefix}&deleted=true"))?;
            if all.iter().any(|it| it.is_deleted.is_none()) {
                let live = self.list(&prefix)?.iter().map(Version::key).into_btree_set();
                // A deletion between two pages hides a live one.
                for version in all.iter_mut().filter(|it| !live.contains(&it.key())) {
                    version.is_deleted = Some(self.find(&version.route(), None)?.is_none());
                }
            }
            versions.extend(all.into_iter().map(|it| (it.key(), it)));
        }
        Ok(versions)
    }

    /// The scope's own config, as a PUT takes it.
    fn config(&mut self, scope: &str) -> Result<Members, Exception> {
        let config = self.find(&route("/config", scope), None)?.unwrap_or_default();
        let members = config.as_object().into_iter().flatten().filter(|it| !it.1.is_null());
        let members = members.filter_map(|(name, value)| match name.as_str() {
            "compatibilityLevel" => Some(("compatibility".to_owned(), value.clone())),
            name => CONFIG_MEMBERS.contains(&name).then(|| (name.to_owned(), value.clone())),
        });
        Ok(members.collect())
    }

    fn is_closed(&mut self, context: &str) -> Result<bool, Exception> {
        Ok(self.find(&route("/mode", context), None)?.is_some_and(|it| it["mode"] == IMPORT))
    }

    /// Repeats what is refused while anything else succeeds, since a schema needs those that it refers to.
    /// Returns a line for each refusal that stays.
    fn change_all(
        &mut self,
        mut versions: Vec<&Version>,
        change: fn(&mut RegistryClient, &Version) -> Result<Value, RegistryError>,
    ) -> Result<Vec<String>, Exception> {
        loop {
            let (count, mut refusals) = (versions.len(), Vec::new());
            for version in std::mem::take(&mut versions) {
                match change(&mut self.client, version) {
                    Ok(_) => {}
                    Err(RegistryError::Refusal { message, code: 409 | 40900.. }) => {
                        refusals.push(version.describe(&format!("is refused: {message}")));
                        versions.push(version);
                    }
                    Err(error) => return Err(self.explain(&error)),
                }
            }
            if versions.is_empty() || versions.len() == count {
                return Ok(refusals);
            }
        }
    }
}

fn encoded(scope: &str) -> String {
    subject_route(scope).split_off("/subjects/".len())
}

fn route(base: &str, scope: &str) -> String {
    if scope.is_empty() { base.to_owned() } else { format!("{base}/{}", encoded(scope)) }
}

pub fn is_over_http(options: &Options) -> bool {
    options.has("source-registry") || options.has("registry")
}

/// The target's registry, for an action that has no source.
pub struct TargetRegistry(Registry);

impl TargetRegistry {
    /// Fails unless it is the registry of the `target`, or production's could be closed by a slip.
    pub fn from_options(options: &Options, target: &mut Admin) -> ToolResult<Option<Self>> {
        if !is_over_http(options) {
            return Ok(None);
        }
        let client = arguments::registry(options, "registry", "command-config")?;
        let mut registry = Registry { client, side: "target" };
        let found = registry.cluster_id()?;
        let message = "--registry is not the registry of --bootstrap-server. Are the URLs swapped?";
        ensure(found.is_some() && found == target.cluster()?.id, message)?;
        Ok(Some(Self(registry)))
    }

    pub fn is_closed(&mut self) -> Result<bool, Exception> {
        self.0.is_closed("")
    }

    /// Lets clients register schemas.
    pub fn open(&mut self) -> Result<(), Exception> {
        let versions = self.0.versions()?;
        for context in self.0.contexts()? {
            if !self.0.is_closed(&context)? {
                continue;
            }
            let subject = format!("{context}{GAP_SUBJECT}");
            let own = versions.values().filter(|it| context_of(&it.subject) == context);
            let highest_id =
                own.filter(|it| it.subject != subject).map(|it| it.id).fold(0, i32::max);
            self.skip_ids(&subject, highest_id.saturating_add(ID_GAP))?;
            self.0.change(
                "PUT",
                &route("/mode", &context),
                Some(&json!({ "mode": "READWRITE" })),
            )?;
        }
        Ok(())
    }

    /// A registry gives out no id below one that it has had.
    fn skip_ids(&mut self, subject: &str, id: i32) -> Result<(), Exception> {
        let (path, import) = (subject_route(subject), json!({ "schema": "\"null\"", "id": id }));
        match self.0.client.call(&format!("{path}/versions"), Some(&import)) {
            // A schema has that id, so they are skipped already.
            Err(RegistryError::Refusal { code: 42205, .. }) => return Ok(()),
            result => result.map_err(|error| self.0.explain(&error))?,
        };
        self.0.change("DELETE", &path, None)?;
        self.0.change("DELETE", &format!("{path}?permanent=true"), None)
    }

    /// Topics are opened before the registry, so asking `is_due` last keeps this from undoing a cut-over.
    pub fn close(&mut self, context: &str, is_due: DueCheck<'_>) -> Result<(), Exception> {
        if self.0.is_closed(context)? || !is_due()? {
            return Ok(());
        }
        // Without `force`, this would be refused, or would erase the deleted versions.
        let path = format!("{}?force=true", route("/mode", context));
        self.0.change("PUT", &path, Some(&json!({ "mode": IMPORT })))
    }
}

pub struct Registries {
    source: Registry,
    pub target: TargetRegistry,
}

impl Registries {
    pub fn from_options(options: &Options, admin: &mut Admin) -> ToolResult<Option<Self>> {
        let Some(target) = TargetRegistry::from_options(options, admin)? else { return Ok(None) };
        let client = arguments::registry(options, "source-registry", "source-config")?;
        let mut source = Registry { client, side: "source" };
        // Another vendor's need not tell its cluster.
        let is_same = source.cluster_id().ok().flatten() == admin.cluster()?.id;
        ensure(!is_same, "--source-registry is the target's own registry.")?;
        Ok(Some(Self { source, target }))
    }

    pub fn survey(&mut self) -> Result<Survey, Exception> {
        // In this order, no version that another tool has just copied looks like the target's own.
        let (ours, theirs) = (self.target.0.versions()?, self.source.versions()?);
        let id_of = |it: &Version| (context_of(&it.subject).to_owned(), it.id);
        let owners = ours.values().map(|it| (id_of(it), it)).into_btree_map();
        let mut conflicts = Vec::new();
        for (key, version) in &theirs {
            if let Some(other) = ours.get(key).filter(|it| it.id != version.id) {
                conflicts
                    .push(version.describe(&format!("has the id {} on the target.", other.id)));
            } else if let Some(owner) = owners.get(&id_of(version))
                && !self.is_same(version, owner)?
            {
                let subject = quoted(&owner.subject);
                conflicts.push(version.describe(&format!(
                    "is another schema than that id on the target, in the subject {subject}."
                )));
            }
        }
        if let Some(last) = conflicts.last_mut() {
            *last += " Delete such versions on the target, and then again with permanent=true.";
        }
        Ok(Survey { theirs, ours, conflicts })
    }

    /// The target prints a schema in its own way, so only it can tell whether another text is the same.
    fn is_same(&mut self, theirs: &Version, ours: &Version) -> Result<bool, Exception> {
        if theirs.content() == ours.content() {
            return Ok(true);
        }
        let path = format!("{}?deleted=true", subject_route(&ours.subject));
        let mut request = theirs.request();
        request["version"] = ours.version.into();
        match self.target.0.client.call(&path, Some(&request)) {
            Ok(found) => Ok(found["id"] == ours.id),
            Err(RegistryError::Refusal { code: 40400..=42299, .. }) => Ok(false),
            Err(error) => Err(self.target.0.explain(&error)),
        }
    }

    /// Returns a line for each version that cannot be copied. A version that the source has deleted for
    /// good stays.
    pub fn copy_versions(
        &mut self,
        survey: &Survey,
        is_due: DueCheck<'_>,
    ) -> Result<Vec<String>, Exception> {
        let mut missing = Vec::from_iter(survey.missing());
        for context in missing.iter().map(|it| context_of(&it.subject)).into_btree_set() {
            self.target.close(context, is_due)?;
        }
        missing.compact_sort_by_key(|it| it.id);
        let mut problems = survey.conflicts.clone();
        problems.extend(self.target.0.change_all(missing, |client, it| {
            client.call(&format!("{}/versions", subject_route(&it.subject)), Some(&it.request()))
        })?);
        if problems.is_empty() {
            let undeleted = survey.undeleted().collect();
            problems = self
                .target
                .0
                .change_all(undeleted, |client, it| client.send("DELETE", &it.route(), None))?;
        }
        Ok(problems)
    }

    /// This takes requests for each subject.
    pub fn copy_configs(&mut self, survey: &Survey, is_due: DueCheck<'_>) -> Result<(), Exception> {
        let changes = self.find_other_configs(survey)?;
        if changes.is_empty() || !is_due()? {
            return Ok(());
        }
        for (scope, members) in changes {
            match members.values().all(Value::is_null) {
                true => self.target.0.change("DELETE", &route("/config", scope), None)?,
                false => {
                    self.target.0.change("PUT", &route("/config", scope), Some(&members.into()))?
                }
            }
        }
        Ok(())
    }

    /// Returns a summary, or the problems.
    pub fn copy_all(&mut self) -> Result<Result<Vec<String>, Vec<String>>, Exception> {
        let survey = self.survey()?;
        let problems = self.copy_versions(&survey, &mut || Ok(true))?;
        if !problems.is_empty() {
            return Ok(Err(problems));
        }
        self.copy_configs(&survey, &mut || Ok(true))?;
        Ok(Ok(survey.summary()))
    }

    /// The source's configs that the target's differ from, with a null for each member that it has besides.
    fn find_other_configs<'a>(
        &mut self,
        survey: &'a Survey,
    ) -> Result<Vec<(&'a str, Members)>, Exception> {
        let mut configs = Vec::new();
        for scope in survey.scopes() {
            let (theirs, ours) = (self.source.config(scope)?, self.target.0.config(scope)?);
            if theirs != ours {
                let removals = ours.into_iter().map(|(name, _)| (name, Value::Null));
                configs.push((scope, removals.chain(theirs).collect()));
            }
        }
        Ok(configs)
    }

    /// Returns the differences, and the lines that say what was compared.
    pub fn compare(&mut self) -> Result<[Vec<String>; 2], Exception> {
        let survey = self.survey()?;
        let mut differences = survey.conflicts.clone();
        differences.extend(survey.missing().map(|it| it.describe("is not on the target.")));
        let undeleted = survey.undeleted().filter(|it| survey.ours.contains_key(&it.key()));
        differences.extend(undeleted.map(|it| it.describe("is deleted only at the source.")));
        let mut lines = if differences.is_empty() { survey.summary() } else { Vec::new() };
        let name =
            |scope: &str| if scope.is_empty() { "the registry".into() } else { quoted(scope) };
        let scopes = some_of(self.find_other_configs(&survey)?.iter().map(|it| name(it.0)));
        lines.extend((!scopes.is_empty()).then(|| {
            format!("Not equal: the compatibility settings of {scopes}, which --cut-over copies.")
        }));
        Ok([differences, lines])
    }
}
