//! Tests a new schema against its subject's versions, and registers it.

use askama::Template;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Reference, Version, level_of};
use crate::page::PageResult;
use crate::query::{Change, Query};
use crate::text::{link, url_encode};
use crate::visit::Visit;
use crate::{PageError, Params, Reply, Target};
use ottla_base::common::quoted;
use ottla_base::env::Reservation;
use ottla_metadata::SCHEMAS_TOPIC;
use ottla_security::{AclOperation, Resource};

/// The registry's name of each format, and the usual one.
const FORMATS: [(&str, &str); 3] =
    [("AVRO", "Avro"), ("PROTOBUF", "Protobuf"), ("JSON", "JSON Schema")];
const REFERENCES_MAX: usize = 1000;
const REASONS_MAX: usize = 20;
/// A form's text is copied into a query and a request, and escaped for each.
const TEXT_COPIES: usize = 12;

/// A schema that is to be the next version of a subject. As a query, it has the leader register it.
#[derive(Serialize, Deserialize)]
pub struct Candidate {
    subject: String,
    format: String,
    text: String,
    references: Vec<Reference>,
}

#[derive(Serialize, Deserialize)]
pub struct Receipt {
    id: i32,
    version: i32,
}

pub struct Verdict {
    pub is_compatible: bool,
    pub level: String,
    pub reasons: Vec<String>,
}

impl Candidate {
    fn of_form(params: &Params) -> PageResult<Self> {
        if params.get("subject").trim().is_empty() {
            return Err(PageError::invalid("Name the subject, such as orders-value."));
        }
        Ok(Self {
            subject: params.get("subject").trim().to_owned(),
            format: params.get("format").to_owned(),
            text: params.get("candidate").replace("\r\n", "\n"),
            references: parse_references(params.get("references"))?,
        })
    }

    fn body(&self) -> serde_json::Value {
        json!({ "schema": self.text, "schemaType": self.format, "references": self.references })
    }

    fn test(&self, visit: &Visit) -> PageResult<Verdict> {
        let target =
            format!("/compatibility/subjects/{}/versions?verbose=true", url_encode(&self.subject));
        let answer = visit.read_registry(&target, Some(self.body()))?;
        let messages = answer["messages"].as_array().into_iter().flatten();
        Ok(Verdict {
            is_compatible: answer["is_compatible"] == true,
            level: level_of(visit, &self.subject)?,
            reasons: messages
                .filter_map(|it| as_sentence(it.as_str()?))
                .take(REASONS_MAX)
                .collect(),
        })
    }

    /// The registry's own words quote the old schema, and are in Confluent's notation.
    fn explain_conflict(&self, visit: &Visit) -> PageError {
        let reasons = self.test(visit).map_or_else(|it| it.message, |it| it.reasons.join(" "));
        PageError::invalid(format!(
            "It is incompatible with an earlier version, and was not registered. {reasons}"
        ))
    }
}

impl Change for Candidate {
    fn target(&self) -> Target {
        Target::of(&[("subject", &self.subject)])
    }
}

impl Query for Candidate {
    const NAME: &'static str = "register-schema";
    type Answer = Receipt;

    fn answer(&self, visit: &Visit) -> PageResult<Receipt> {
        let _memory = visit.reserve(TEXT_COPIES / 2 * self.text.len())?;
        let target = format!("/subjects/{}/versions", url_encode(&self.subject));
        visit
            .call_registry(&target, Some(self.body()))
            .map_err(|error| if error.status == 409 { self.explain_conflict(visit) } else { error })
    }
}

/// Each line is `NAME SUBJECT VERSION`. Only the subject may have blanks.
fn parse_references(text: &str) -> PageResult<Vec<Reference>> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    if lines.clone().count() > REFERENCES_MAX {
        return Err(PageError::invalid(format!("Name at most {REFERENCES_MAX} references.")));
    }
    let parse = |line: &str| {
        let (name, rest) = line.split_once(char::is_whitespace)?;
        let (subject, version) = rest.trim().rsplit_once(char::is_whitespace)?;
        Some(Reference {
            name: name.into(),
            subject: subject.trim().into(),
            version: version.parse().ok()?,
        })
    };
    let refusal = |line| {
        PageError::invalid(format!(
            "{} is no reference. Write its name, subject and version, as in: shop.Money money-value 1",
            quoted(line)
        ))
    };
    lines.map(|line| parse(line).ok_or_else(|| refusal(line))).collect()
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
    Some(format!("{}.", quoted.get(1..quoted.len().checked_sub(1)?)?.trim_end_matches('.')))
}

fn reserve_copies(visit: &Visit) -> PageResult<Reservation> {
    let fields = ["subject", "format", "candidate", "references"];
    visit.reserve(fields.map(|name| TEXT_COPIES * visit.params.get(name).len()).iter().sum())
}

/// Tests the form's text with the subject, the format and the references of `version`.
pub(super) fn test_successor(visit: &Visit, version: &Version) -> PageResult<Verdict> {
    let _memory = reserve_copies(visit)?;
    let candidate = Candidate {
        subject: version.subject.clone(),
        format: version.schema_type.clone(),
        text: visit.params.get("candidate").to_owned(),
        references: version.references.clone(),
    };
    candidate.test(visit)
}

pub fn may_register(visit: &Visit) -> bool {
    !visit.frame.is_read_only && require_registry(visit).is_ok()
}

fn require_registry(visit: &Visit) -> PageResult<()> {
    visit.require(AclOperation::Write, Resource::Topic(SCHEMAS_TOPIC))?;
    if !visit.broker().config.load().ottla.registry {
        return Err(PageError::not_found(
            "The schema registry is off. Start the broker with --registry.",
        ));
    }
    Ok(())
}

fn may_read(visit: &Visit) -> bool {
    visit.allows(AclOperation::Read, Resource::Topic(SCHEMAS_TOPIC))
}

#[derive(Template)]
#[template(path = "schemas/register.html")]
struct RegistrationPage<'a> {
    subject: &'a str,
    format: &'a str,
    text: &'a str,
    references: &'a str,
    may_test: bool,
    verdict: Option<Verdict>,
}

/// The form begins with the version that the link names, if it names one.
pub fn show(visit: &Visit) -> PageResult {
    require_registry(visit)?;
    let subject = visit.params.get("subject");
    let version = match visit.params.number("version")? {
        Some(number) => Version::read(visit, subject, number)?,
        None => Version::default(),
    };
    let formatted = version.formatted(visit)?;
    let lines =
        version.references.iter().map(|it| format!("{} {} {}\n", it.name, it.subject, it.version));
    let page = RegistrationPage {
        subject,
        format: &version.schema_type,
        text: &formatted.text,
        references: &String::from_iter(lines),
        may_test: may_read(visit),
        verdict: None,
    };
    visit.page("Register a schema", &page)
}

pub fn test(visit: &Visit) -> PageResult {
    let _memory = reserve_copies(visit)?;
    let params = &visit.params;
    let page = RegistrationPage {
        subject: params.get("subject"),
        format: params.get("format"),
        text: params.get("candidate"),
        references: params.get("references"),
        may_test: true,
        verdict: Some(Candidate::of_form(params)?.test(visit)?),
    };
    visit.page("Register a schema", &page)
}

pub fn register(visit: &Visit) -> PageResult {
    require_registry(visit)?;
    let _memory = reserve_copies(visit)?;
    let candidate = Candidate::of_form(&visit.params)?;
    // The registry's own forwarding names no user, so the leader could not log one.
    let leader = visit.image().topic(SCHEMAS_TOPIC).and_then(|it| it.partition(0)?.leader);
    let Receipt { id, version } = visit.ask(leader.unwrap_or(visit.broker().id), &candidate)?;
    let location = if may_read(visit) {
        link("schema", &[("subject", &candidate.subject), ("version", &version.to_string())])
    } else {
        link("register-schema", &[])
    };
    Reply::done(
        location,
        format!("The schema is registered as version {version}, with the id {id}."),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_has_a_name_a_subject_and_a_version() {
        let references = parse_references("\r\n a.proto  my subject\t2 \r\n").unwrap();
        assert_eq!(
            json!(references),
            json!([{ "name": "a.proto", "subject": "my subject", "version": 2 }])
        );
        for text in ["a", "a  1", "a b latest", &"a b 1\n".repeat(REFERENCES_MAX + 1)] {
            assert!(parse_references(text).is_err(), "{text}");
        }
    }
}
