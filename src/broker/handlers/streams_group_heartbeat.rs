//! StreamsGroupHeartbeat (key 88): joins, stays in or leaves a streams group, and creates the
//! internal topics of its topology (KIP-1071). v1 can ask for the topology's description (KIP-1331).

use std::collections::HashSet;

use bytes::Bytes;

use super::{Call, Handler};
use crate::Broker;
use crate::auto_create::create_once;
use crate::convert::arc_str;
use crate::group_errors::error_message;
use ottla_base::common::TopicName;
use ottla_controller::{NewTopic, check_topic_name};
use ottla_coordinator::group::streams::{
    StatusCode, StreamsHeartbeatParams, StreamsHeartbeatResult,
};
use ottla_coordinator::group::{GroupError, MembershipError};
use ottla_metadata::{STREAMS_FEATURE, is_internal_topic};
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::streams_group_heartbeat::TopicInfo;
use ottla_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use ottla_protocol::records::streams_group::StreamsGroupTopologyValue;
use ottla_protocol::wire::{DecodeError, WireRequest};

/// How many failed creations a status names.
const NAMED_FAILURES_MAX: usize = 3;

type TopicFilter = Box<dyn Fn(&str) -> bool + Send + Sync>;

/// The request with its sender's right to create topics, which only the coordinator can name.
pub struct StreamsHeartbeat {
    pub request: StreamsGroupHeartbeatRequest,
    pub may_create: TopicFilter,
}

impl WireRequest for StreamsHeartbeat {
    const KEY: ApiKey = ApiKey::StreamsGroupHeartbeat;
    type Response = StreamsGroupHeartbeatResponse;

    fn decode(body: &mut Bytes, version: i16) -> Result<Self, DecodeError> {
        Ok(Self { request: WireRequest::decode(body, version)?, may_create: Box::new(|_| true) })
    }
}

impl Broker {
    /// Whether streams groups are enabled both by the cluster and by this broker's configuration.
    pub(super) fn has_streams_groups(&self) -> bool {
        self.config.load().group.rebalance_protocols.iter().any(|name| name == "streams")
            && self.image().feature_level(STREAMS_FEATURE) > 0
    }
}

impl Handler for StreamsHeartbeat {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let failure = |code: ErrorCode| Self::Response::default().with_error_code(code as i16);
        if !broker.has_streams_groups() {
            if broker.image().feature_level(STREAMS_FEATURE) == 0 {
                broker.warn_of_feature("a Streams application is refused", "streams.version=1");
            }
            return failure(ErrorCode::UnsupportedVersion);
        }
        match heartbeat(broker, call).await {
            Ok(result) => to_response(&call.request.request, result),
            Err(error) => {
                let request = &call.request.request;
                failure(broker.heartbeat_code(&error, &request.group_id, request.member_epoch))
                    .with_error_message(error_message(&error))
            }
        }
    }
}

impl StreamsHeartbeat {
    /// The distinct topics of the request's topology.
    ///
    /// # Errors
    /// Some have names that no topology may use.
    pub fn topics(&self) -> Result<Vec<&str>, MembershipError> {
        let subtopologies = self.request.topology.iter().flat_map(|it| &it.subtopologies);
        let names = subtopologies.flat_map(|it| {
            let internal = [&it.repartition_source_topics[..], &it.state_changelog_topics];
            topic_names([&it.source_topics, &it.repartition_sink_topics], internal)
        });
        let mut seen = HashSet::new();
        let names = Vec::from_iter(names.filter(|name| seen.insert(*name)));
        let list = |is_wrong: fn(&str) -> bool| {
            let wrong = Vec::from_iter(names.iter().copied().filter(|name| is_wrong(name)));
            (!wrong.is_empty()).then(|| wrong.join(","))
        };
        let reason = if let Some(names) = list(is_internal_topic) {
            format!(
                "Use of Kafka internal topics {names} in a Kafka Streams topology is prohibited."
            )
        } else if let Some(names) = list(|name| check_topic_name(name).is_err()) {
            format!("Topic names {names} are not valid topic names.")
        } else {
            return Ok(names);
        };
        Err(MembershipError::InvalidTopology(reason))
    }
}

/// The names in the four lists of a subtopology.
pub fn topic_names<'a>(
    names: [&'a [TopicName]; 2],
    internal: [&'a [TopicInfo]; 2],
) -> impl Iterator<Item = &'a str> {
    let internal = internal.into_iter().flatten().map(|topic| &topic.name);
    names.into_iter().flatten().chain(internal).map(|name| &**name)
}

async fn heartbeat(
    broker: &Broker,
    call: &Call<StreamsHeartbeat>,
) -> Result<StreamsHeartbeatResult, GroupError> {
    call.request.topics()?;
    let mut result = broker.groups.streams_heartbeat(to_params(call)).await?;
    let code = StatusCode::MissingInternalTopics;
    if let Some(status) = result.statuses.iter_mut().find(|it| it.status_code == code as i8)
        && let Err(reason) = create_topics(broker, call, &result.missing_topics).await
    {
        *status = code.with_detail(format!("{}; {reason}.", status.status_detail));
    }
    Ok(result)
}

/// Creates the topics with the member's rights and quota. Its next heartbeat finds them.
async fn create_topics(
    broker: &Broker,
    call: &Call<StreamsHeartbeat>,
    topics: &[TopicInfo],
) -> Result<(), String> {
    let mut denied = Vec::from_iter(topics.iter().map(|topic| &*topic.name));
    denied.retain(|name| !(call.request.may_create)(name));
    if !denied.is_empty() {
        return Err(format!("Unauthorized to CREATE on topics {}", denied.join(", ")));
    }
    let topics = Vec::from_iter(topics.iter().map(to_new_topic));
    let rejections = create_once(broker, Some(call), topics).await;
    let named = rejections.iter().take(NAMED_FAILURES_MAX).map(|topic| {
        format!("{} ({})", &**topic.name, topic.error_message.as_deref().unwrap_or_default())
    });
    let named = Vec::from_iter(named).join(", ");
    match rejections.len() {
        0 => Ok(()),
        1..=NAMED_FAILURES_MAX => Err(format!("Creation failed: {named}")),
        count => Err(format!("Creation failed: {named} and {} more", count - NAMED_FAILURES_MAX)),
    }
}

fn to_new_topic(topic: &TopicInfo) -> NewTopic {
    let configs = topic.topic_configs.iter();
    NewTopic {
        name: topic.name.clone(),
        partitions: topic.partitions,
        replication_factor: Some(topic.replication_factor).filter(|it| *it != 0).unwrap_or(-1),
        assignments: Vec::new(),
        configs: configs.map(|it| (it.key.to_string(), Some(it.value.to_string()))).collect(),
    }
}

fn to_params(call: &Call<StreamsHeartbeat>) -> StreamsHeartbeatParams {
    let request = call.request.request.clone();
    StreamsHeartbeatParams {
        group_id: request.group_id,
        member_id: request.member_id,
        member_epoch: request.member_epoch,
        endpoint_epoch: request.endpoint_information_epoch,
        instance_id: request.instance_id,
        rack_id: request.rack_id,
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|it| *it != -1),
        topology: request.topology.map(|it| StreamsGroupTopologyValue {
            epoch: it.epoch,
            subtopologies: it.subtopologies,
        }),
        owned: [request.active_tasks, request.standby_tasks, request.warmup_tasks],
        process_id: request.process_id,
        user_endpoint: request.user_endpoint,
        client_tags: request.client_tags,
        task_offsets: request.task_offsets,
        task_end_offsets: request.task_end_offsets,
        shutdown_application: request.shutdown_application,
        client_id: arc_str(call.header.client_id.as_deref().unwrap_or_default()),
        client_host: format!("/{}", call.peer.ip()).into(),
        pace: call.session.library().into(),
        accepts_requests: call.header.version >= 1,
    }
}

fn to_response(
    request: &StreamsGroupHeartbeatRequest,
    result: StreamsHeartbeatResult,
) -> StreamsGroupHeartbeatResponse {
    let [active_tasks, standby_tasks, warmup_tasks] =
        result.tasks.map(|lists| lists.map(Some)).unwrap_or_default();
    StreamsGroupHeartbeatResponse {
        member_id: request.member_id.clone(),
        member_epoch: result.member_epoch,
        heartbeat_interval_ms: result.heartbeat_interval_ms,
        task_offset_interval_ms: result.task_offset_interval_ms,
        acceptable_recovery_lag: result.acceptable_recovery_lag.unwrap_or(-1),
        status: Some(result.statuses),
        active_tasks,
        standby_tasks,
        warmup_tasks,
        topology_description_required: result.is_description_required,
        endpoint_information_epoch: result.endpoint_epoch,
        partitions_by_user_endpoint: result.endpoints,
        ..Default::default()
    }
}
