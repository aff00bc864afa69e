//! The registry's subjects, a subject's versions with their differences, and a test of compatibility.

use std::collections::BTreeSet;
use std::time::Duration;

use askama::Template;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use similar::{ChangeTag, TextDiff};

use crate::page::{PageResult, Route};
use crate::params::Pager;
use crate::text::{NumberText, link, url_encode};
use crate::visit::Visit;
use crate::{PageError, Params};
use ottla_registry::referenced_subject;
use ottla_security::{AclOperation, Resource};

/// After this long, a difference is no longer the shortest one.
const DIFF_TIME: Duration = Duration::from_millis(200);
const LINES_MAX: usize = 5000;
const LINKS_MAX: usize = 50;

pub const ROUTES: &[Route] =
    &[Route::get("schemas", list), Route::get("schema", show), Route::read_by_post("schema", show)];

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Version {
    subject: String,
    version: i32,
    id: i32,
    guid: String,
    schema_type: String,
    references: Vec<Reference>,
    schema: String,
    ts: i64,
    deleted: bool,
}

#[derive(Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, serde::Serialize)]
#[serde(default)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

pub fn read<T: DeserializeOwned>(visit: &Visit, target: &str) -> PageResult<T> {
    serde_json::from_value(visit.read_registry(target, None)?).map_err(PageError::unavailable)
}

impl Version {
    fn read(visit: &Visit, subject: &str, number: i32) -> PageResult<Self> {
        read(visit, &format!("/subjects/{}/versions/{number}?deleted=true", url_encode(subject)))
    }

    fn formatted(&self) -> String {
        if self.schema_type == "PROTOBUF" {
            self.schema.clone()
        } else {
            crate::text::indent_json(&self.schema)
        }
    }

    fn link_to(&self, other: &Reference) -> String {
        link(
            "schema",
            &[
                ("subject", &referenced_subject(&self.subject, &other.subject)),
                ("version", &other.version.to_string()),
            ],
        )
    }
}

#[derive(Template)]
#[template(path = "schemas/list.html")]
struct ListPage<'a> {
    params: &'a Params,
    has_registry: bool,
    latest: Vec<Version>,
    pager: Pager,
    now_ms: i64,
}

fn list(visit: &Visit) -> PageResult {
    let (params, has_registry) = (&visit.params, visit.has_registry());
    let mut subjects: Vec<String> =
        if has_registry { read(visit, "/subjects")? } else { Vec::new() };
    let is_wanted = params.name_filter();
    subjects.retain(|subject| is_wanted(subject));
    let pager = params.paginate(&mut subjects);
    let mut latest = Vec::new();
    for subject in subjects {
        match Version::read(visit, &subject, -1) {
            Err(error) if error.status == 404 => {}
            version => latest.push(Version { schema: String::new(), ..version? }),
        }
    }
    visit.live_page(
        "Schemas",
        &ListPage { params, has_registry, latest, pager, now_ms: visit.now_ms() },
    )
}

#[derive(Template)]
#[template(path = "schemas/subject.html")]
struct SubjectPage<'a> {
    version: &'a Version,
    numbers: Vec<i32>,
    level: String,
    topic: Option<&'a str>,
    referrers: BTreeSet<Reference>,
    /// The version that the lines are compared with, or 0.
    against: i32,
    /// Each line with the name of its element.
    lines: Vec<(&'static str, String)>,
    is_cut: bool,
    candidate: &'a str,
    /// What a tested candidate would break.
    verdict: Option<Vec<String>>,
}

fn show(visit: &Visit) -> PageResult {
    let params = &visit.params;
    let version = &match params.number::<i32>("id")? {
        Some(id) => Version {
            id,
            ..read(
                visit,
                &link(&format!("/schemas/ids/{id}"), &[("subject", params.get("subject"))]),
            )?
        },
        None => {
            Version::read(visit, params.get("subject"), params.number("version")?.unwrap_or(-1))?
        }
    };
    let (subject, text) = (url_encode(&version.subject), version.formatted());
    let numbers: Vec<i32> = read(visit, &format!("/subjects/{subject}/versions?deleted=true"))?;
    let previous = numbers.iter().copied().rfind(|number| *number < version.version);
    let against = params.number("against")?.or(previous).unwrap_or(0);
    let old_text = if against > 0 {
        Version::read(visit, &version.subject, against)?.formatted()
    } else {
        text.clone()
    };
    let lines = differences(&old_text, &text);
    let config = visit.read_registry(&format!("/config/{subject}?defaultToGlobal=true"), None)?;
    let topic = version.subject.strip_suffix("-value").or(version.subject.strip_suffix("-key"));
    let page = SubjectPage {
        version,
        numbers,
        level: config["compatibilityLevel"].as_str().unwrap_or_default().to_owned(),
        topic: topic.filter(|it| {
            visit.allows(AclOperation::Describe, Resource::Topic(it))
                && visit.image().topic(it).is_some()
        }),
        referrers: referrers(visit, version)?,
        against,
        is_cut: lines.len() > LINES_MAX,
        lines,
        candidate: if params.has("candidate") { params.get("candidate") } else { &text },
        verdict: params.has("candidate").then(|| test_candidate(visit, version)).transpose()?,
    };
    visit.page(&version.subject, &page)
}

fn differences(old: &str, new: &str) -> Vec<(&'static str, String)> {
    let diff = TextDiff::configure().timeout(DIFF_TIME).diff_lines(old, new);
    Vec::from_iter(diff.iter_all_changes().take(LINES_MAX + 1).map(|change| {
        let element = match change.tag() {
            ChangeTag::Equal => "span",
            ChangeTag::Delete => "del",
            ChangeTag::Insert => "ins",
        };
        (element, change.value().trim_end().to_owned())
    }))
}

fn referrers(visit: &Visit, version: &Version) -> PageResult<BTreeSet<Reference>> {
    let (subject, mut referrers) = (url_encode(&version.subject), BTreeSet::new());
    let target =
        format!("/subjects/{subject}/versions/{}/referencedby?limit={LINKS_MAX}", version.version);
    for id in read::<Vec<i32>>(visit, &target)? {
        let users = read::<Vec<Reference>>(
            visit,
            &format!("/schemas/ids/{id}/versions?subject={subject}&limit=5"),
        );
        referrers.extend(users.unwrap_or_default());
    }
    Ok(referrers)
}

fn test_candidate(visit: &Visit, version: &Version) -> PageResult<Vec<String>> {
    let Version { subject, schema_type, references, .. } = version;
    let body = json!({ "schema": visit.params.get("candidate"), "schemaType": schema_type, "references": references });
    let target = format!("/compatibility/subjects/{}/versions?verbose=true", url_encode(subject));
    let answer = visit.read_registry(&target, Some(body))?;
    let messages = answer["messages"].as_array().into_iter().flatten().filter_map(|it| it.as_str());
    Ok(messages.filter_map(as_sentence).collect())
}

/// The registry's messages are in Confluent's notation.
fn as_sentence(message: &str) -> Option<String> {
    if let Some(number) = message.strip_prefix("{oldSchemaVersion: ") {
        return Some(format!("The old schema is version {}.", number.trim_end_matches('}')));
    }
    let Some((_, description)) = message.split_once("description:") else {
        return (!message.starts_with('{')).then(|| message.to_owned());
    };
    let quoted = description.split(", additionalInfo:").next()?.trim_end_matches('}');
    Some(quoted.get(1..quoted.len().checked_sub(1)?)?.to_owned())
}
