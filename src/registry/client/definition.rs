//! A schema as a registry takes and returns it, and the fetching of those that it refers to.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::ApiError;
use crate::content::Reference;
use crate::imports::collect_imports;
use crate::subject::context_of;
use ottla_schema::{Import, SchemaType, TEXT_BYTES_MAX};

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Definition {
    pub schema_type: SchemaType,
    pub schema: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub references: Option<Vec<Reference>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Value>,
    #[serde(skip_serializing)]
    pub rule_set: Value,
    #[serde(skip_serializing)]
    pub id: Option<i32>,
    #[serde(skip_serializing)]
    pub guid: Option<String>,
    #[serde(skip_serializing)]
    pub subject: Option<String>,
}

pub fn subject_route(subject: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    format!("/subjects/{}", utf8_percent_encode(subject, RESERVED))
}

/// The subject that a reference of `referrer` means. Without a context, it is in the referrer's.
pub fn referenced_subject(referrer: &str, subject: &str) -> String {
    // The default context is not shortened, because a client's URL may choose another.
    let context = if subject.starts_with(":.") { "" } else { context_of(referrer) };
    [context, subject].concat()
}

impl Definition {
    /// All that this refers to, also indirectly. `fetch` answers the GET of a route.
    pub fn imports<E: From<ApiError>>(
        &self,
        mut fetch: impl FnMut(&str) -> Result<Self, E>,
    ) -> Result<Vec<Import>, E> {
        let links = |referrer: String, references: Option<Vec<Reference>>| {
            references.into_iter().flatten().map(move |it| {
                Ok::<_, E>((it.name, (referenced_subject(&referrer, &it.subject), it.version)))
            })
        };
        let own = links(self.subject.clone().unwrap_or_default(), self.references.clone());
        let mut bytes = 0;
        collect_imports(own, |(subject, version): (String, i32)| {
            // Old records may need a deleted version, but the latest one (-1) must be live.
            let query = if version > 0 { "?deleted=true" } else { "" };
            let route = format!("{}/versions/{version}{query}", subject_route(&subject));
            let Self { schema, references, .. } = fetch(&route)?;
            let size = |it: &Reference| size_of::<Reference>() + it.name.len() + it.subject.len();
            bytes +=
                subject.len() + schema.len() + references.iter().flatten().map(size).sum::<usize>();
            if bytes > TEXT_BYTES_MAX {
                let reason = format!("its references have over {TEXT_BYTES_MAX} bytes");
                return Err(E::from(ApiError::invalid_schema(reason)));
            }
            Ok((schema.into(), links(subject, references)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn referrer(subject: &str) -> Definition {
        let reference = Reference { name: subject.into(), subject: subject.into(), version: 1 };
        Definition { references: Some(vec![reference]), ..Definition::default() }
    }

    #[test]
    fn a_reference_without_a_context_is_in_that_of_its_schema() {
        let root = Definition { subject: Some(":.east:a".into()), ..referrer("b") };
        let (mut answers, mut subjects) = (vec![referrer("d"), referrer(":.:c")], Vec::new());
        let imports = root.imports::<ApiError>(|route| {
            subjects.push(route.split('/').nth(2).unwrap().replace("%3A", ":"));
            Ok(answers.pop().unwrap_or_default())
        });
        assert_eq!(subjects, [":.east:b", ":.:c", ":.:d"]);
        assert_eq!(
            Vec::from_iter(imports.unwrap().into_iter().map(|it| it.name)),
            ["d", ":.:c", "b"]
        );
    }

    #[test]
    fn a_chain_of_references_is_bounded_by_its_length_and_its_bytes() {
        let follow = |length: usize, bytes| {
            let link =
                |at: usize| Definition { schema: " ".repeat(bytes), ..referrer(&at.to_string()) };
            let mut answers = (1..length).map(link);
            referrer("0").imports::<ApiError>(|_| Ok(answers.next().unwrap_or_default()))
        };
        assert_eq!(follow(1000, 0).unwrap().len(), 1000);
        assert!(follow(11_000, 0).unwrap_err().message.contains("over 10000 references"));
        assert!(follow(20, 1 << 20).unwrap_err().message.contains("bytes"));
    }
}
