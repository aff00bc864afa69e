//! DeleteTopics: by name or by id; what was named twice is not deleted.

use std::collections::{BTreeMap, BTreeSet};

use super::error::{ControllerError, InvalidRequestError, SizeLimitError};
use super::machine::{ControllerContext, ControllerResult};
use super::request::{DeleteTopicResult, DeleteTopicsParams, TopicReference};
use crate::common::{TopicId, TopicName};
use crate::metadata::Image;
use crate::protocol::records::metadata::RemoveTopicRecord;

pub(super) fn plan(
    image: &Image,
    ask: &DeleteTopicsParams,
    cx: &ControllerContext<'_>,
) -> ControllerResult<Vec<DeleteTopicResult>> {
    let counts = TopicOccurrences::from_request(ask);
    let mut answered = BTreeSet::new();
    let mut plan = ControllerResult::without_records(Vec::new());
    for topic in &ask.topics {
        let key = (topic.name.clone(), topic.id);
        let result = if !cx.inputs.is_deletion_enabled {
            topic_result(topic, Err(ControllerError::DeletionDisabled))
        } else if topic.is_well_formed() && !answered.insert(key) {
            continue; // a duplicate is answered once
        } else if let Some(result) = resolve_topic(image, topic, &counts) {
            result
        } else {
            continue;
        };
        if result.result.is_ok() {
            plan.records.push(RemoveTopicRecord { topic_id: result.id.0 }.into());
        }
        plan.response.push(result);
    }
    if !plan.fits_in_batch(cx) {
        let refused = |topic| topic_result(topic, Err(SizeLimitError::Batch.into()));
        return ControllerResult::without_records(ask.topics.iter().map(refused).collect());
    }
    plan
}

/// How often each name and id was given alone.
struct TopicOccurrences {
    names: BTreeMap<TopicName, usize>,
    ids: BTreeMap<TopicId, usize>,
}

impl TopicOccurrences {
    fn from_request(ask: &DeleteTopicsParams) -> Self {
        let mut counts = Self { names: BTreeMap::new(), ids: BTreeMap::new() };
        for topic in &ask.topics {
            match &topic.name {
                Some(name) if topic.id == TopicId::NONE => {
                    *counts.names.entry(name.clone()).or_default() += 1;
                }
                None if topic.id != TopicId::NONE => {
                    *counts.ids.entry(topic.id).or_default() += 1;
                }
                _ => {}
            }
        }
        counts
    }
}

/// `None`: answered with the name that stands for the same topic.
fn resolve_topic(
    image: &Image,
    topic: &TopicReference,
    counts: &TopicOccurrences,
) -> Option<DeleteTopicResult> {
    let refused = |why: ControllerError| Some(topic_result(topic, Err(why)));
    let by =
        |name: &TopicName, id| DeleteTopicResult { name: Some(name.clone()), id, result: Ok(()) };
    match &topic.name {
        Some(_) if topic.id != TopicId::NONE => refused(InvalidRequestError::BothNameAndId.into()),
        None if topic.id == TopicId::NONE => refused(InvalidRequestError::NeitherNameNorId.into()),
        Some(name) if counts.names[name] > 1 => refused(InvalidRequestError::DuplicateTopic.into()),
        None if counts.ids[&topic.id] > 1 => refused(InvalidRequestError::DuplicateTopicId.into()),
        Some(name) => match image.topics().id(name) {
            None => refused(ControllerError::UnknownTopic),
            Some(id) if counts.ids.contains_key(&id) => Some(DeleteTopicResult {
                result: Err(InvalidRequestError::NameDuplicatesId.into()),
                ..by(name, id)
            }),
            Some(id) => Some(by(name, id)),
        },
        None => match image.topics().by_id(topic.id) {
            None => refused(ControllerError::UnknownTopicId),
            Some(found) if counts.names.get(&found.name) == Some(&1) => None,
            Some(found) => Some(by(&found.name, topic.id)),
        },
    }
}

fn topic_result(topic: &TopicReference, outcome: Result<(), ControllerError>) -> DeleteTopicResult {
    DeleteTopicResult { name: topic.name.clone(), id: topic.id, result: outcome }
}
