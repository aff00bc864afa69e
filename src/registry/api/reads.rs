//! The routes that read schemas, versions, subjects and contexts.

use std::borrow::Cow;
use std::collections::BTreeSet;

use bytes::Bytes;
use serde::Serialize;
use serde_json::json;

use super::{Answer, Plan, answer};
use crate::content::Content;
use crate::record::to_json;
use crate::state::{Deleted, Version};
use crate::subject::{ANY_CONTEXT, context_name, context_of, has_prefix};
use crate::{ApiError, Code};
use ottla_base::common::IntoBTree;

/// A version as responses show it. Each route leaves out other members.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct VersionView<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<&'a str>,
    pub version: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    pub guid: String,
    #[serde(flatten)]
    pub content: Cow<'a, Content>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ts: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<bool>,
}

impl<'a> VersionView<'a> {
    fn new(version: &'a Version) -> Self {
        Self {
            subject: Some(&version.key.subject),
            version: version.key.version,
            id: Some(version.id),
            guid: version.schema.guid.to_string(),
            content: Cow::Borrowed(version.content()),
            max_id: None,
            ts: Some(version.timestamp_ms),
            deleted: Some(version.is_deleted),
        }
    }
}

impl<'a> Plan<'a> {
    /// The version in the formats that the request asks for.
    pub(super) fn view<'v>(&self, version: &'v Version) -> Result<VersionView<'v>, ApiError> {
        let mut view = VersionView::new(version);
        if let Some(format) = self.request.parameter("format")
            && let Some(text) =
                self.parse_version(version)?.formatted_text(&format.to_lowercase())?
        {
            view.content.to_mut().text = text.into();
        }
        if self
            .request
            .parameter("referenceFormat")
            .is_some_and(|it| it.eq_ignore_ascii_case("qualified"))
        {
            for reference in &mut view.content.to_mut().references {
                reference.subject = reference.target(version.context()).subject.to_string();
            }
        }
        Ok(view)
    }

    /// The page of `items` that `offset` and `limit` choose.
    fn list(&self, items: impl IntoIterator<Item: Serialize>) -> Answer {
        let offset = self.request.count("offset")?.unwrap_or(0);
        let limit = self.request.count("limit")?.filter(|it| *it > 0).unwrap_or(usize::MAX);
        let mut body = vec![b'['];
        for (index, item) in items.into_iter().skip(offset).take(limit).enumerate() {
            if body.len() > self.limits.list_bytes_max {
                let reason = format!(
                    "The list is too long; read it in parts with `offset` and `limit={index}`"
                );
                return Err(Code::Unprocessable.with(reason));
            }
            body.extend((index > 0).then_some(b','));
            body.extend_from_slice(&to_json(&item));
        }
        body.push(b']');
        Ok(body.into())
    }

    fn deleted(&self) -> Deleted {
        let flags = ["deleted", "deletedOnly", "deletedAsNegative"];
        Deleted::include_if(flags.into_iter().any(|it| self.request.flag(it)))
    }

    fn is_listed(&self, version: &Version) -> bool {
        if version.is_deleted {
            self.deleted() == Deleted::Include
        } else {
            !self.request.flag("deletedOnly")
        }
    }

    /// The versions whose subjects have the request's `subjectPrefix`.
    fn versions_with_prefix(&self, default: &str) -> impl Iterator<Item = &'a Version> + use<'a> {
        let prefix = self.request.parameters("subjectPrefix").next().unwrap_or(default);
        let prefix = match self.request.context {
            Some(_) => self.qualify(prefix.trim_start_matches(ANY_CONTEXT)),
            None => self.qualify(prefix),
        };
        self.state.versions().filter(move |it| has_prefix(&it.key.subject, &prefix))
    }

    fn no_such_schema(&self) -> ApiError {
        Code::SchemaNotFound.with(format!("Schema {} not found", self.request.item))
    }

    /// A deserializer names a subject that need not have the id. It only helps to find the context.
    fn version_with_id(&self) -> Result<&'a Version, ApiError> {
        let (state, id) =
            (self.state, self.request.item.parse().map_err(|_| self.no_such_schema())?);
        let mut subjects = self.subject_and_namesakes();
        let named = subjects.find_map(|it| state.version_with_id(&it, id));
        let found = named.or_else(|| state.users_of(id, context_of(&self.subject())).next());
        found.ok_or_else(|| self.no_such_schema())
    }

    fn users_of_id(&self) -> Result<impl Iterator<Item = &'a Version>, ApiError> {
        let version = self.version_with_id()?;
        Ok(self.state.users_of(version.id, version.context()).filter(|it| self.is_listed(it)))
    }

    fn versions_with_guid(&self) -> impl Iterator<Item = &'a Version> + use<'a> {
        let (state, guid) = (self.state, self.request.item.parse().ok());
        guid.into_iter().flat_map(|guid| state.with_guid(guid, None))
    }

    fn named_version(&self, deleted: Deleted) -> Result<&'a Version, ApiError> {
        let mut subjects = self.subject_and_namesakes();
        let found = subjects.find_map(|subject| self.version_of(&subject, deleted).ok());
        found.map_or_else(|| self.version_of(&self.subject(), deleted), Ok)
    }

    fn bare_text(&self, version: &Version) -> Answer {
        Ok(Bytes::copy_from_slice(self.view(version)?.content.text.as_bytes()))
    }
}

pub(super) fn schema_by_id(plan: &mut Plan<'_>) -> Answer {
    let version = plan.version_with_id()?;
    let max_id = plan.request.flag("fetchMaxId").then(|| plan.highest_id(version.context()));
    answer(&VersionView { max_id, ..plan.view(version)? })
}

pub(super) fn text_by_id(plan: &mut Plan<'_>) -> Answer {
    plan.bare_text(plan.version_with_id()?)
}

pub(super) fn subjects_of_id(plan: &mut Plan<'_>) -> Answer {
    plan.list(BTreeSet::from_iter(plan.users_of_id()?.map(|it| &it.key.subject)))
}

pub(super) fn versions_of_id(plan: &mut Plan<'_>) -> Answer {
    plan.list(plan.users_of_id()?.map(|it| &it.key))
}

pub(super) fn schema_by_guid(plan: &mut Plan<'_>) -> Answer {
    let version = plan.versions_with_guid().next().ok_or_else(|| plan.no_such_schema())?;
    answer(&VersionView { id: None, ..plan.view(version)? })
}

pub(super) fn ids_of_guid(plan: &mut Plan<'_>) -> Answer {
    let ids = plan.versions_with_guid().map(|it| (it.context(), it.id)).into_btree_set();
    ids.first().ok_or_else(|| plan.no_such_schema())?;
    plan.list(ids.iter().map(|(context, id)| json!({ "context": context_name(context), "id": id })))
}

pub(super) fn schemas(plan: &mut Plan<'_>) -> Answer {
    let mut versions =
        Vec::from_iter(plan.versions_with_prefix("").filter(|it| plan.is_listed(it)));
    if plan.request.flag("latestOnly") {
        let by_subject = versions.chunk_by(|one, other| one.key.subject == other.key.subject);
        versions = by_subject.filter_map(|versions| versions.last().copied()).collect();
    }
    plan.list(versions.into_iter().map(VersionView::new))
}

pub(super) fn subjects(plan: &mut Plan<'_>) -> Answer {
    let versions = Vec::from_iter(plan.versions_with_prefix(ANY_CONTEXT));
    let by_subject = versions.chunk_by(|one, other| one.key.subject == other.key.subject);
    // A subject is deleted only if all its versions are.
    let deciding = by_subject.filter_map(|versions| versions.iter().min_by_key(|it| it.is_deleted));
    plan.list(deciding.filter(|it| plan.is_listed(it)).map(|it| &it.key.subject))
}

pub(super) fn version_numbers(plan: &mut Plan<'_>) -> Answer {
    let subject = plan.subject();
    plan.state.latest(&subject, plan.deleted()).ok_or_else(|| ApiError::no_subject(&subject))?;
    let versions =
        plan.state.versions_of(&subject, Deleted::Include).filter(|it| plan.is_listed(it));
    plan.list(versions.map(|it| match it.is_deleted && plan.request.flag("deletedAsNegative") {
        true => it.key.version.saturating_neg(),
        false => it.key.version,
    }))
}

pub(super) fn version(plan: &mut Plan<'_>) -> Answer {
    answer(&plan.view(plan.named_version(plan.deleted())?)?)
}

pub(super) fn text_of_version(plan: &mut Plan<'_>) -> Answer {
    plan.bare_text(plan.named_version(plan.deleted())?)
}

pub(super) fn referrers(plan: &mut Plan<'_>) -> Answer {
    let referrers = plan.state.referrers(&plan.named_version(Deleted::Include)?.key);
    plan.list(BTreeSet::from_iter(referrers.filter(|it| plan.is_listed(it)).map(|it| it.id)))
}

pub(super) fn version_with_metadata(plan: &mut Plan<'_>) -> Answer {
    let (subject, request) = (plan.subject(), plan.request);
    plan.state.latest(&subject, plan.deleted()).ok_or_else(|| ApiError::no_subject(&subject))?;
    let found = plan.state.versions_of(&subject, plan.deleted()).rfind(|version| {
        let mut wanted = request.parameters("key").zip(request.parameters("value"));
        wanted.all(|(name, value)| version.content().property(name) == Some(value))
    });
    answer(&plan.view(found.ok_or_else(ApiError::no_schema)?)?)
}

pub(super) fn contexts(plan: &mut Plan<'_>) -> Answer {
    let prefix = plan.request.parameter("contextPrefix").unwrap_or_default();
    let names = [""].into_iter().chain(plan.state.contexts()).map(context_name);
    plan.list(names.filter(|name| name.starts_with(prefix)))
}
