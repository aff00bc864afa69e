//! The registry's subjects, and a subject's versions with their differences.
//!
//! - `registration.rs`: tests and registers a new version.

mod registration;

use std::collections::BTreeSet;

use askama::Template;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use similar::ChangeTag;

use crate::diff::{DIFF_LINE_BYTES, diff_lines};
use crate::page::{PageResult, Route};
use crate::params::Pager;
use crate::query::QueryRoute;
use crate::text::{NumberText, indent_json, link, url_encode};
use crate::visit::Visit;
use crate::{Params, memory};
use ottla_base::env::Reservation;
use ottla_registry::referenced_subject;
use ottla_security::{AclOperation, Resource};
use registration::{Candidate, Verdict, may_register, test_successor};

const LINES_MAX: usize = 5000;
const LINKS_MAX: usize = 50;
/// The most that indenting adds at a bracket, a comma or a colon.
const INDENT_BYTES_MAX: usize = 32;

pub const ROUTES: &[Route] = &[
    Route::get("schemas", list),
    Route::get("schema", show),
    Route::read_by_post("schema", show),
    Route::form("register-schema", registration::show),
    Route::read_by_post("test-schema", registration::test),
    Route::change("register-schema", &["subject"], registration::register),
];
pub const QUERIES: &[QueryRoute] = &[QueryRoute::change::<Candidate>()];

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

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, serde::Serialize)]
#[serde(default)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

pub fn read<T: DeserializeOwned>(visit: &Visit, target: &str) -> PageResult<T> {
    visit.call_registry(target, None)
}

/// The subject's level of compatibility.
fn level_of(visit: &Visit, subject: &str) -> PageResult<String> {
    let target = format!("/config/{}?defaultToGlobal=true", url_encode(subject));
    let config = visit.read_registry(&target, None)?;
    Ok(config["compatibilityLevel"].as_str().unwrap_or_default().to_owned())
}

struct FormattedSchema {
    text: String,
    /// It covers the text before it was formatted too.
    _memory: Reservation,
}

impl Version {
    fn read(visit: &Visit, subject: &str, number: i32) -> PageResult<Self> {
        read(visit, &format!("/subjects/{}/versions/{number}?deleted=true", url_encode(subject)))
    }

    fn formatted(&self, visit: &Visit) -> PageResult<FormattedSchema> {
        let schema = &self.schema;
        let break_count = schema.bytes().filter(|byte| b"{}[],:".contains(byte)).count();
        let mut reservation = visit.reserve(2 * schema.len() + INDENT_BYTES_MAX * break_count)?;
        let text =
            if self.schema_type == "PROTOBUF" { schema.clone() } else { indent_json(schema) };
        memory::resize(&mut reservation, schema.len() + text.len())?;
        Ok(FormattedSchema { text, _memory: reservation })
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
    may_register: bool,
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
    subjects.shrink_to_fit();
    let mut latest = Vec::new();
    for subject in subjects {
        match Version::read(visit, &subject, -1) {
            Err(error) if error.status == 404 => {}
            version => {
                latest.push(Version { schema: String::new(), references: Vec::new(), ..version? })
            }
        }
    }
    visit.live_page(
        "Schemas",
        &ListPage {
            params,
            has_registry,
            may_register: may_register(visit),
            latest,
            pager,
            now_ms: visit.now_ms(),
        },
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
    lines: Vec<(&'static str, &'a str)>,
    is_cut: bool,
    candidate: &'a str,
    verdict: Option<Verdict>,
    may_register: bool,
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
    let subject = url_encode(&version.subject);
    let new = version.formatted(visit)?;
    let numbers: Vec<i32> = read(visit, &format!("/subjects/{subject}/versions?deleted=true"))?;
    let previous = numbers.iter().copied().rfind(|number| *number < version.version);
    let against = params.number("against")?.or(previous).unwrap_or(0);
    let old = match against {
        1.. => Some(Version::read(visit, &version.subject, against)?.formatted(visit)?),
        _ => None,
    };
    let lines = differences(visit, &old.as_ref().unwrap_or(&new).text, &new.text)?;
    let topic = version.subject.strip_suffix("-value").or(version.subject.strip_suffix("-key"));
    let page = SubjectPage {
        version,
        numbers,
        level: level_of(visit, &version.subject)?,
        topic: topic.filter(|it| {
            visit.allows(AclOperation::Describe, Resource::Topic(it))
                && visit.image().topic(it).is_some()
        }),
        referrers: referrers(visit, version)?,
        against,
        is_cut: lines.len() > LINES_MAX,
        lines,
        candidate: if params.has("candidate") { params.get("candidate") } else { &new.text },
        verdict: params.has("candidate").then(|| test_successor(visit, version)).transpose()?,
        may_register: may_register(visit),
    };
    visit.page(&version.subject, &page)
}

fn differences<'a>(
    visit: &Visit,
    old: &'a str,
    new: &'a str,
) -> PageResult<Vec<(&'static str, &'a str)>> {
    let line_count = old.lines().count() + new.lines().count();
    let _memory = visit.reserve(DIFF_LINE_BYTES * line_count)?;
    let old = Vec::from_iter(old.lines());
    let new = Vec::from_iter(new.lines());
    let steps = diff_lines(&old, &new);
    let changes = steps.iter().flat_map(|it| it.iter_changes(&old, &new));
    Ok(Vec::from_iter(changes.take(LINES_MAX + 1).map(|change| {
        let element = match change.tag() {
            ChangeTag::Equal => "span",
            ChangeTag::Delete => "del",
            ChangeTag::Insert => "ins",
        };
        (element, change.value().trim_end())
    })))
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
