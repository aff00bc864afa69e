//! Authorization of the APIs that list, create, grow or delete topics.

use std::collections::HashSet;

use uuid::Uuid;

use super::{AccessContext, AccessDecision, Authorize, denial_message, take_denied};
use crate::convert::wire_str;
use crate::handlers::{describe_topic_partitions, metadata};
use ottla_controller::ControllerError;
use ottla_metadata::{Image, is_internal_topic};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_protocol::messages::delete_topics_response::DeletableTopicResult;
use ottla_protocol::messages::describe_topic_partitions_request::TopicRequest;
use ottla_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponseTopic;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    DescribeTopicPartitionsRequest, MetadataRequest, TopicName,
};
use ottla_security::AclOperation::{Alter, Create, Delete, Describe, DescribeConfigs};
use ottla_security::Resource::{Cluster, Topic};

impl Authorize for MetadataRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let version = access.version;
        if self.topics.iter().flatten().any(|topic| !metadata::is_valid_for_version(topic, version))
        {
            let topics = self.topics.as_deref().unwrap_or_default();
            return AccessDecision::Deny(metadata::invalid_request_response(topics));
        }
        let image = access.authority.role.image();
        let denied = take_denied_metadata_topics(self, &image, &access);
        let described = take_uncreatable_topics(self, &image, &access);
        let is_all_denied = !denied.is_empty() && self.topics.as_ref().is_some_and(Vec::is_empty);
        AccessDecision::amend(move |response: &mut Self::Response| {
            // In v0 the handler takes the emptied list for a request for all topics.
            if is_all_denied {
                response.topics.clear();
            }
            response.topics.splice(..0, described);
            response.topics.retain_mut(|topic| {
                let Some(name) = &topic.name else { return true };
                access.restrict_operations(&mut topic.topic_authorized_operations, Topic(name));
                access.allows(Describe, Topic(name))
            });
            response.topics.extend(denied);
            access.restrict_operations(&mut response.cluster_authorized_operations, Cluster);
        })
    }
}

/// Removes the topics that the client may not describe, and those that the request would create
/// although the client may not create them.
fn take_denied_metadata_topics(
    request: &mut MetadataRequest,
    image: &Image,
    access: &AccessContext,
) -> Vec<MetadataResponseTopic> {
    let Some(topics) = &mut request.topics else { return Vec::new() };
    let error = |code| MetadataResponseTopic::default().with_error_code(code);
    if topics.iter().any(|topic| !topic.topic_id.is_nil()) {
        // Names are ignored beside ids, and must not take effect once the ids are removed.
        let mut seen = HashSet::new();
        topics.retain(|topic| !topic.topic_id.is_nil() && seen.insert(topic.topic_id));
        request.allow_auto_topic_creation = false;
        return take_denied(topics, |topic| {
            let code = access.topic_denial(Describe, "", Some(topic.topic_id))?;
            Some(error(code).with_name(None).with_topic_id(topic.topic_id))
        });
    }
    let is_creation_enabled = request.allow_auto_topic_creation
        && access.authority.role.config().topics.auto_create_topics_enable;
    let mut seen = HashSet::new();
    topics.retain(|topic| seen.insert(topic.name.clone()));
    let mut creates_topics = false;
    let denied = take_denied(topics, |topic| {
        let name = topic.name.as_ref()?;
        let denied = |code| error(code).with_name(Some(name.clone()));
        if let Some(code) = access.denial(Describe, Topic(name)) {
            return Some(denied(code));
        }
        if !is_creation_enabled || image.topic(name).is_some() {
            return None;
        }
        let code = creation_denial(name, access);
        creates_topics |= code.is_none();
        Some(denied(code?).with_is_internal(is_internal_topic(name)))
    });
    // A client that may create nothing must not recreate a topic that is deleted after this check.
    request.allow_auto_topic_creation = creates_topics;
    denied
}

/// If the request creates topics, removes and describes the existing ones that the client may not
/// create. The handler would recreate such a topic if it were deleted after `image` was taken.
fn take_uncreatable_topics(
    request: &mut MetadataRequest,
    image: &Image,
    access: &AccessContext,
) -> Vec<MetadataResponseTopic> {
    if !request.allow_auto_topic_creation || access.allows(Create, Cluster) {
        return Vec::new();
    }
    let options = metadata::ResponseOptions::new(request, &access.listener.name, access.version);
    let Some(topics) = &mut request.topics else { return Vec::new() };
    let existing = take_denied(topics, |topic| {
        let name = topic.name.as_ref()?;
        image.topic(name).filter(|_| !access.allows(Create, Topic(name)))
    });
    existing.into_iter().map(|topic| metadata::describe_topic(topic, image, &options)).collect()
}

pub(super) fn creation_denial(topic: &str, access: &AccessContext) -> Option<i16> {
    match access.allows(Create, Cluster) {
        true => access.injected_code(Topic(topic)),
        false => access.denial(Create, Topic(topic)),
    }
}

/// A request for all topics becomes one for the visible topics. Filtering the response instead
/// would let hidden topics fill the page and appear in its cursor.
impl Authorize for DescribeTopicPartitionsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        // An empty name fails the whole request, unless it is denied like any other.
        let rejection = match access.allows(Describe, Topic("")) {
            true => describe_topic_partitions::reject_invalid(self),
            false => describe_topic_partitions::reject_invalid_cursor(self),
        };
        if let Some(response) = rejection {
            return AccessDecision::Deny(response);
        }
        let mut seen = HashSet::new();
        self.topics.retain(|topic| seen.insert(topic.name.clone()));
        let lists_all = self.topics.is_empty();
        if lists_all {
            let to_request =
                |name: &str| TopicRequest::default().with_name(TopicName(wire_str(name)));
            let image = access.authority.role.image();
            let visible =
                image.topics().names().filter(|name| access.allows(Describe, Topic(name)));
            self.topics = visible.map(|name| to_request(name)).collect();
        }
        if let Some(cursor) = &self.cursor {
            self.topics.retain(|topic| topic.name >= cursor.topic_name);
        }
        let mut denied = take_denied(&mut self.topics, |topic| {
            let code = access.denial(Describe, Topic(&topic.name))?;
            let result = DescribeTopicPartitionsResponseTopic::default().with_error_code(code);
            Some(result.with_name(Some(topic.name.clone())))
        });
        if lists_all {
            denied.clear();
        }
        if self.topics.is_empty() {
            return AccessDecision::Deny(Self::Response::default().with_topics(denied));
        }
        // If the cursor's topic was removed, the page starts at the next topic.
        self.cursor
            .take_if(|cursor| self.topics.iter().all(|topic| topic.name != cursor.topic_name));
        AccessDecision::amend(move |response: &mut Self::Response| {
            for topic in &mut response.topics {
                let Some(name) = &topic.name else { continue };
                access.restrict_operations(&mut topic.topic_authorized_operations, Topic(name));
            }
            response.topics.extend(denied);
        })
    }
}

impl Authorize for CreateTopicsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let denied = take_denied(&mut self.topics, |topic| {
            let code = creation_denial(&topic.name, &access)?;
            let result = CreatableTopicResult::default()
                .with_name(topic.name.clone())
                .with_error_code(code)
                .with_error_message(
                    denial_message(code).map(|_| wire_str("Authorization failed.")),
                );
            Some(result)
        });
        AccessDecision::amend(move |response: &mut Self::Response| {
            for topic in response.topics.iter_mut().filter(|topic| topic.error_code == 0) {
                if !access.allows(DescribeConfigs, Topic(&topic.name)) {
                    topic.topic_config_error_code = ErrorCode::TopicAuthorizationFailed as i16;
                    topic.num_partitions = -1;
                    topic.replication_factor = -1;
                    topic.configs = Some(Vec::new());
                }
            }
            response.topics.extend(denied);
        })
    }
}

impl Authorize for CreatePartitionsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let denied = take_denied(&mut self.topics, |topic| {
            let code = access.denial(Alter, Topic(&topic.name))?;
            let result = CreatePartitionsTopicResult::default().with_name(topic.name.clone());
            Some(result.with_error_code(code))
        });
        AccessDecision::append(denied, |response: &mut Self::Response| &mut response.results)
    }
}

impl Authorize for DeleteTopicsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let Some(access) = access.unless_allowed_on_cluster(Delete) else {
            return AccessDecision::allow();
        };
        let mut denied =
            take_denied(&mut self.topic_names, |name| deny_deletion_by_name(name, &access));
        denied.extend(take_denied(&mut self.topics, |topic| match &topic.name {
            // The controller rejects an entry that has both a name and an id, or neither.
            Some(name) => deny_deletion_by_name(name, &access),
            None if topic.topic_id.is_nil() => None,
            None => deny_deletion_by_id(topic.topic_id, &access),
        }));
        AccessDecision::append(denied, |response: &mut Self::Response| &mut response.responses)
    }
}

fn deny_deletion_by_name(name: &TopicName, access: &AccessContext) -> Option<DeletableTopicResult> {
    let code = access.denial(Describe, Topic(name)).or_else(|| {
        let code = access.denial(Delete, Topic(name))?;
        let exists = access.authority.role.image().topic(name).is_some();
        Some(if exists { code } else { ErrorCode::UnknownTopicOrPartition as i16 })
    })?;
    Some(deletion_error(code).with_name(Some(name.clone())))
}

fn deny_deletion_by_id(id: Uuid, access: &AccessContext) -> Option<DeletableTopicResult> {
    let code = access.topic_denial(Delete, "", Some(id))?;
    let name = access.resolve_topic_id(id).filter(|name| access.allows(Describe, Topic(name)));
    let name = name.map(|name| TopicName(wire_str(&name)));
    Some(deletion_error(code).with_name(name).with_topic_id(id))
}

fn deletion_error(code: i16) -> DeletableTopicResult {
    let text = |error: ControllerError| Some(wire_str(&error.to_string()));
    let message = match ErrorCode::try_from(code) {
        Ok(ErrorCode::UnknownTopicOrPartition) => text(ControllerError::UnknownTopic),
        Ok(ErrorCode::UnknownTopicId) => text(ControllerError::UnknownTopicId),
        _ => denial_message(code),
    };
    DeletableTopicResult::default().with_error_code(code).with_error_message(message)
}
