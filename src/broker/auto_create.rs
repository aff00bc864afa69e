//! Topics that a broker creates by itself: those named by a Metadata request
//! (`auto.create.topics.enable`), the coordinators' internal topics, and the initial ones.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use super::convert::{arc_str, wire_str};
use super::forwarding::forward_until;
use super::handlers::{Call, create_topics};
use super::partition_memory::PartitionMemoryError;
use super::replica_growth::{automatic_factor, automatic_min_isr};
use super::{Broker, ControllerApis, Role};
use ottla_base::common::lock;
use ottla_base::env::Instant;
use ottla_base::telemetry::RateLimit;
use ottla_config::ConfigSource;
use ottla_controller::{NewTopic, check_topic_name};
use ottla_metadata::{MIN_ISR_KEY, is_internal_topic};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_protocol::messages::{CreateTopicsRequest, MetadataRequest};
use ottla_security::quota::QuotaKey;

/// How long a request waits for a controller that may be absent. The client then retries, and
/// meanwhile its connection is free for the topics that do exist.
const CONTROLLER_WAIT_MAX: Duration = Duration::from_secs(1);
/// The last version of CreateTopics whose response does not list every topic's configs.
const CREATE_TOPICS_VERSION: i16 = 4;
/// The first version of CreateTopics that a client's `controller_mutation_rate` can reject.
const THROTTLED_CREATE_TOPICS_VERSION: i16 = 6;

/// The automatic creations in progress. A topic that many clients ask for is requested by one of
/// them at a time.
pub struct AutoCreations {
    names: Mutex<BTreeSet<Arc<str>>>,
    ended: Notify,
    warnings: RateLimit,
}

/// The exclusive right to request some topics.
struct CreationClaim<'a> {
    creations: &'a AutoCreations,
    names: Vec<Arc<str>>,
}

impl Default for AutoCreations {
    fn default() -> Self {
        let warnings = RateLimit::once_per(Duration::from_secs(60));
        Self { names: Mutex::default(), ended: Notify::new(), warnings }
    }
}

impl AutoCreations {
    /// Waits until none of `names` is being created. They are claimed together, so that two
    /// requests cannot wait for each other.
    async fn claim(&self, names: Vec<Arc<str>>) -> CreationClaim<'_> {
        loop {
            let ended = self.ended.notified();
            if self.try_claim(&names) {
                return CreationClaim { creations: self, names };
            }
            ended.await;
        }
    }

    fn try_claim(&self, names: &[Arc<str>]) -> bool {
        let mut claimed = lock(&self.names);
        let is_free = !names.iter().any(|name| claimed.contains(name));
        if is_free {
            claimed.extend(names.iter().cloned());
        }
        is_free
    }
}

impl Drop for CreationClaim<'_> {
    fn drop(&mut self) {
        let mut claimed = lock(&self.creations.names);
        self.names.iter().for_each(|name| _ = claimed.remove(name));
        drop(claimed);
        self.creations.ended.notify_waiters();
    }
}

impl Broker {
    /// Has the active controller create `topics` in this broker's own name, and returns when they
    /// are in its image. A controller on another node is awaited until `deadline`.
    pub async fn create_topics(
        &self,
        topics: &[NewTopic],
        deadline: Instant,
    ) -> Vec<CreatableTopicResult> {
        self.create_topics_for(None, topics, deadline).await
    }

    /// See [`ottla_metadata::Image::default_replication_factor`].
    pub fn default_replication_factor(&self) -> i32 {
        self.image().default_replication_factor(self.config.load().own_replication_factor())
    }

    /// Creates the internal topic `name` unless it exists. Clients only learn that their coordinator is
    /// not available, so the reason for a rejection is logged and returned.
    pub async fn ensure_internal_topic(&self, name: &str) -> Option<String> {
        if self.image().topic(name).is_some() {
            return None;
        }
        let rejections = create_once(self, None, vec![new_topic(self, name)]).await;
        let rejection = rejections.first()?;
        if self.auto_creations.warnings.try_acquire(self.env.clock.now().0).is_some() {
            tracing::warn!(
                topic = name,
                reason = rejection.error_message.as_deref(),
                "cannot create an internal topic, so clients find no coordinator: check \
                 offsets.topic.replication.factor, transaction.state.log.replication.factor and \
                 share.coordinator.state.topic.replication.factor"
            );
        }
        let reason = rejection.error_message.as_deref().unwrap_or_default();
        Some(format!("{name} cannot be created. {reason}"))
    }

    /// Like [`Self::create_topics`]. With a `client`, its permissions and its quota apply.
    async fn create_topics_for(
        &self,
        client: Option<&Call<dyn Sync>>,
        topics: &[NewTopic],
        deadline: Instant,
    ) -> Vec<CreatableTopicResult> {
        let request = CreateTopicsRequest::default()
            .with_topics(topics.iter().map(create_topics::to_creatable_topic).collect())
            .with_timeout_ms(self.request_timeout().as_millis() as i32);
        let mut call = Call::internal(request, CREATE_TOPICS_VERSION);
        if let Some(client) = client {
            call.session = client.session.clone();
            call.peer = client.peer;
            call.header.client_id = client.header.client_id.clone();
            if self.image().quotas().has(QuotaKey::ControllerMutationRate) {
                call.header.version = THROTTLED_CREATE_TOPICS_VERSION;
            }
        }
        forward_until(self, &call, deadline).await.topics
    }
}

/// Creates the missing topics among `names` if the request and the configuration allow it. Returns
/// one error code per name, which Metadata reports if that topic still does not exist.
pub async fn create_missing_topics(
    broker: &Broker,
    call: &Call<MetadataRequest>,
    names: &[Arc<str>],
    may_create: bool,
) -> Vec<ErrorCode> {
    let is_enabled = may_create && broker.config.load().topics.auto_create_topics_enable;
    let image = broker.image();
    let is_creatable = |name: &&Arc<str>| {
        is_enabled && image.topic(name).is_none() && check_topic_name(name).is_ok()
    };
    let topics: Vec<_> =
        names.iter().filter(is_creatable).map(|name| new_topic(broker, name)).collect();
    drop(image);
    let mut rejected = HashMap::new();
    if !topics.is_empty() {
        rejected.extend(create_once(broker, Some(call), topics).await.into_iter().map(|topic| {
            let code = ErrorCode::try_from(topic.error_code);
            (arc_str(&topic.name), code.unwrap_or(ErrorCode::UnknownServerError))
        }));
    }
    let code = |name: &Arc<str>| match check_topic_name(name) {
        Ok(()) => rejected.get(name).copied().unwrap_or(ErrorCode::UnknownTopicOrPartition),
        Err(_) => ErrorCode::InvalidTopicException,
    };
    names.iter().map(code).collect()
}

/// As in Kafka, a default that is set on this broker takes precedence over the controller's.
pub fn new_topic(broker: &Broker, name: &str) -> NewTopic {
    let config = broker.config.load();
    let mut topic = NewTopic::for_auto_creation(name, &config);
    if let Some(factor) = automatic_factor(name, &config, &broker.image()) {
        topic.replication_factor = factor as i16;
        if let Some(min_isr) = automatic_min_isr(name, factor, &config) {
            let entries = topic.configs.iter_mut().filter(|(key, _)| key == MIN_ISR_KEY);
            entries.for_each(|(_, value)| *value = Some(min_isr.to_owned()));
        }
    }
    if broker.active_local_controller().is_some() {
        return topic;
    }
    let is_set = |key| {
        config.describe_broker(&[key]).iter().any(|entry| entry.source != ConfigSource::Default)
    };
    if topic.partitions == -1 && is_set("num.partitions") {
        topic.partitions = config.topics.num_partitions;
    }
    if topic.replication_factor == -1
        && let Some(factor) = config.own_replication_factor()
    {
        topic.replication_factor = factor.try_into().unwrap_or(i16::MAX);
    }
    topic
}

/// Requests the topics that are still missing once no other request is creating them. Returns those
/// that find no memory, or that the controller rejected for good.
pub async fn create_once(
    broker: &Broker,
    client: Option<&Call<dyn Sync>>,
    mut topics: Vec<NewTopic>,
) -> Vec<CreatableTopicResult> {
    let is_certain = broker.active_local_controller().is_some_and(ControllerApis::is_sole_voter);
    let clock = &broker.env.clock;
    let deadline =
        clock.deadline_in(if is_certain { broker.request_timeout() } else { CONTROLLER_WAIT_MAX });
    let creation = async {
        let names = topics.iter().map(|topic| topic.name.clone()).collect();
        let _claim = broker.auto_creations.claim(names).await;
        topics.retain(|topic| broker.image().topic(&topic.name).is_none());
        if topics.is_empty() {
            return Vec::new();
        }
        // A coordinator's topic is needed however short memory is.
        let is_exempt = client.is_none() && topics.iter().all(|it| is_internal_topic(&it.name));
        match (!is_exempt).then(|| broker.reserve_topics(&topics)).transpose() {
            Ok(_reservation) => broker.create_topics_for(client, &topics, deadline).await,
            Err(error) => {
                let rejection = CreatableTopicResult::default()
                    .with_error_code(PartitionMemoryError::CODE as i16)
                    .with_error_message(Some(error.to_string().into()));
                topics.retain(|topic| broker.new_partition_count(topic).is_some());
                let reject = |it: &NewTopic| rejection.clone().with_name(wire_str(&it.name).into());
                topics.iter().map(reject).collect()
            }
        }
    };
    let mut results = clock.timeout_at(deadline, creation).await.unwrap_or_default();
    use ErrorCode::{NotController, RequestTimedOut, ThrottlingQuotaExceeded, TopicAlreadyExists};
    let harmless = [
        ErrorCode::None,
        TopicAlreadyExists,
        NotController,
        RequestTimedOut,
        ThrottlingQuotaExceeded,
    ];
    results.retain(|topic| harmless.iter().all(|code| *code as i16 != topic.error_code));
    results
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[tokio::test]
    async fn a_topic_is_requested_by_one_client_at_a_time() {
        let creations = AutoCreations::default();
        let first = creations.claim(vec!["a".into(), "b".into()]).await;
        let mut second = pin!(creations.claim(vec!["c".into(), "b".into()]));
        assert!(second.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        drop(creations.claim(vec!["c".into()]).await);
        drop(first);
        drop(second.await);
        assert!(lock(&creations.names).is_empty());
    }
}
