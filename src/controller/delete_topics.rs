//! DeleteTopics, by name or by id. A topic that the request names twice is not deleted.

use std::collections::{BTreeMap, BTreeSet};

use super::brokers::ControllerSoftState;
use super::error::{ControllerError, InvalidRequestError, SizeLimitError};
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::request::{DeleteTopicResult, DeleteTopicsParams, TopicReference};
use ottla_base::common::{TopicId, TopicName};
use ottla_metadata::Image;
use ottla_protocol::records::metadata::RemoveTopicRecord;

impl ControllerRequest for DeleteTopicsParams {
    type Response = Vec<DeleteTopicResult>;

    fn plan(
        &self,
        image: &Image,
        _soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        let counts = TopicOccurrences::from_request(self);
        let mut reported = BTreeSet::new();
        let mut plan = ControllerResult::without_records(Vec::new());
        for topic in &self.topics {
            let key = (topic.name.clone(), topic.id);
            let mut deletion = if !cx.inputs.is_deletion_enabled {
                topic_result(topic, Err(ControllerError::DeletionDisabled))
            } else if image.is_read_only() {
                topic_result(topic, Err(ControllerError::ReadOnly))
            } else if topic.is_well_formed() && !reported.insert(key) {
                continue; // A duplicate gets only one result.
            } else if let Some(result) = resolve_topic(image, topic, &counts) {
                result
            } else {
                continue;
            };
            if let (Ok(()), Some(topic)) = (&deletion.result, image.topics().by_id(deletion.id)) {
                let charged = self.quota.charge(topic.partition_count() as usize);
                deletion.result = charged.map_err(ControllerError::from);
            }
            if deletion.result.is_ok() {
                plan.records.push(RemoveTopicRecord { topic_id: deletion.id.0 }.into());
            }
            plan.response.push(deletion);
        }
        if !plan.fits_in_batch(cx) {
            let reject = |topic| topic_result(topic, Err(SizeLimitError::Batch.into()));
            return ControllerResult::without_records(self.topics.iter().map(reject).collect());
        }
        if let Some(deleted) = &cx.inputs.deleted_topics {
            let ids = plan.response.iter().filter(|it| it.result.is_ok()).map(|it| it.id);
            ids.filter_map(|id| image.topics().by_id(id)).for_each(|it| deleted.add(it, false));
        }
        plan
    }
}

/// How often each name and each id occurs in the request's well-formed entries.
struct TopicOccurrences {
    names: BTreeMap<TopicName, usize>,
    ids: BTreeMap<TopicId, usize>,
}

impl TopicOccurrences {
    fn from_request(request: &DeleteTopicsParams) -> Self {
        let mut counts = Self { names: BTreeMap::new(), ids: BTreeMap::new() };
        for topic in &request.topics {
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

/// Returns the result for one entry, or `None` for an id whose topic is also listed by name. That
/// topic's result is reported under its name.
fn resolve_topic(
    image: &Image,
    topic: &TopicReference,
    counts: &TopicOccurrences,
) -> Option<DeleteTopicResult> {
    let reject = |error: ControllerError| Some(topic_result(topic, Err(error)));
    let success =
        |name: &TopicName, id| DeleteTopicResult { name: Some(name.clone()), id, result: Ok(()) };
    match &topic.name {
        Some(_) if topic.id != TopicId::NONE => reject(InvalidRequestError::BothNameAndId.into()),
        None if topic.id == TopicId::NONE => reject(InvalidRequestError::NeitherNameNorId.into()),
        Some(name) if counts.names[name] > 1 => reject(InvalidRequestError::DuplicateTopic.into()),
        None if counts.ids[&topic.id] > 1 => reject(InvalidRequestError::DuplicateTopicId.into()),
        Some(name) => match image.topics().id(name) {
            None => reject(ControllerError::UnknownTopic),
            Some(id) if counts.ids.contains_key(&id) => Some(DeleteTopicResult {
                result: Err(InvalidRequestError::NameDuplicatesId.into()),
                ..success(name, id)
            }),
            Some(id) => Some(success(name, id)),
        },
        None => match image.topics().by_id(topic.id) {
            None => reject(ControllerError::UnknownTopicId),
            Some(existing) if counts.names.get(&existing.name) == Some(&1) => None,
            Some(existing) => Some(success(&existing.name, topic.id)),
        },
    }
}

fn topic_result(topic: &TopicReference, result: Result<(), ControllerError>) -> DeleteTopicResult {
    DeleteTopicResult { name: topic.name.clone(), id: topic.id, result }
}
