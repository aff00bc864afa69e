//! Controller tests and their fixture. Expected results are those of Kafka 4.4.0. The tests use no
//! sockets and never sleep.

mod balancer;
mod best_log;
mod brokers;
mod config_rules;
mod configs;
mod defaults;
mod features;
mod handle;
mod handover;
mod health;
mod large_brokers;
mod leader_returns;
mod mirror;
mod placement;
mod registration;
mod remote;
mod replication;
mod restore_topics;
mod rights;
mod tokens;
mod topics;

use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use super::bootstrap::SupportedFeature;
use super::brokers::ControllerSoftState;
use super::config::{ConfigRules, ProposedConfigs};
use super::machine::ControllerContext;
use super::*;
use ottla_base::common::{BrokerId, Offset};
use ottla_base::env::Instant;
use ottla_base::machine::testing::Mailbox;
use ottla_base::machine::{Context, Decision, Machine, Position, ReplayEntry, RequestHandler};
use ottla_config::{ConfigEntry, ConfigSource};
use ottla_metadata::{
    BrokerRegistration, ConfigResource, ConfigResourceType, Configs, Endpoint, Image,
};
use ottla_protocol::records::metadata::{FeatureLevelRecord, MetadataRecord};

/// Drives a controller directly, with a clock that the test sets.
pub(super) struct ControllerFixture {
    pub controller: Controller,
    pub soft: ControllerSoftState,
    pub config: ControllerConfig,
    pub now: Instant,
    pub seed: u64,
    pub batch_bytes_max: usize,
}

impl ControllerFixture {
    /// Registers `brokers` unfenced brokers, numbered from 1 and each in its own rack. Their
    /// sessions last until second 9. ELR is disabled.
    pub fn new(brokers: i32) -> Self {
        let mut fixture = Self {
            controller: Controller::default(),
            soft: ControllerSoftState::default(),
            config: controller_config(),
            now: Instant::default(),
            seed: 7,
            batch_bytes_max: 8 << 20,
        };
        for id in 1..=brokers {
            let rack = Some(format!("rack{id}"));
            let registered = fixture.submit(RegisterBrokerParams { rack, ..registration(id, 1) });
            assert!(registered.is_ok(), "{registered:?}");
            fixture.keep_alive(&[id]);
        }
        fixture
    }

    /// Like [`Self::new`], with eligible leader replicas enabled.
    pub fn with_elr(brokers: i32) -> Self {
        let mut fixture = Self::new(brokers);
        fixture.set_feature("eligible.leader.replicas.version", 1);
        fixture
    }

    pub fn set_feature(&mut self, name: &str, feature_level: i16) {
        self.replay(&[FeatureLevelRecord { name: name.into(), feature_level }.into()]);
    }

    pub fn image(&self) -> &Image {
        &self.controller.image
    }

    /// Decides `request` until it is finished, as the handle does, and returns its response.
    pub fn submit<R: ControllerRequest>(&mut self, request: R) -> R::Response {
        loop {
            let (response, _) = self.decide(&request);
            if !R::is_in_progress(&response) {
                return response;
            }
        }
    }

    pub fn submit_with_records<R: ControllerRequest>(
        &mut self,
        request: R,
    ) -> (R::Response, Vec<MetadataRecord>) {
        self.decide(&request)
    }

    /// Runs one decision and replays its records.
    pub fn decide<R: ControllerRequest>(
        &mut self,
        request: &R,
    ) -> (R::Response, Vec<MetadataRecord>) {
        let mut mailbox = Mailbox::default();
        let ticket = mailbox.new_ticket();
        let decision =
            self.with_context(|controller, soft, cx| controller.decide(request, soft, ticket, cx));
        self.replay(&decision.records);
        mailbox.deliver(decision.responses);
        let response = mailbox.take(ticket).expect("the controller responds immediately");
        assert!(mailbox.is_empty());
        (response, decision.records)
    }

    /// Calls `step` with the arguments that the runtime would pass to the next decision.
    fn with_context<T>(
        &mut self,
        step: impl FnOnce(&Controller, &mut ControllerSoftState, &ControllerContext<'_>) -> T,
    ) -> T {
        self.seed += 1;
        let cx = Context {
            now_ms: self.now.0.as_millis() as i64,
            now: self.now,
            epoch: 1,
            position: Position(self.end_offset()),
            seed: self.seed,
            batch_bytes_max: self.batch_bytes_max,
            inputs: &self.config,
        };
        step(&self.controller, &mut self.soft, &cx)
    }

    /// Fires timers until none is expired. Returns the records written.
    pub fn fire_timers(&mut self) -> Vec<MetadataRecord> {
        let mut written = Vec::new();
        while self.controller.next_deadline(&self.soft).is_some_and(|due| due <= self.now) {
            for timer in self.with_context(Controller::expired_timers) {
                let decision =
                    self.with_context(|controller, soft, cx| controller.on_timer(soft, timer, cx));
                self.replay(&decision.records);
                written.extend(decision.records);
            }
        }
        written
    }

    /// Lets the time pass until `second`, with every timer on time. Returns the records written.
    pub fn advance_to(&mut self, second: u64) -> Vec<MetadataRecord> {
        let end = Instant(Duration::from_secs(second));
        let mut written = self.fire_timers();
        while self.now < end {
            self.now = self.controller.next_deadline(&self.soft).map_or(end, |due| due.min(end));
            written.extend(self.fire_timers());
        }
        written
    }

    /// Lets another controller take over, which knows nothing but the image.
    pub fn replace_controller(&mut self) {
        let (soft, decision) = self.with_context(|controller, _, cx| controller.on_elected(cx));
        assert!(decision.records.is_empty() && decision.responses.is_empty());
        self.soft = soft;
    }

    pub fn broker(&self, id: i32) -> &BrokerRegistration {
        self.image().broker(BrokerId(id)).unwrap()
    }

    /// The heartbeat of a broker that has applied all metadata.
    pub fn heartbeat(&self, id: i32) -> BrokerHeartbeatParams {
        BrokerHeartbeatParams {
            id: BrokerId(id),
            broker_epoch: self.broker(id).epoch,
            metadata_offset: self.end_offset() - 1,
            wants_fence: false,
            wants_shutdown: false,
            is_draining: false,
        }
    }

    pub fn keep_alive(&mut self, ids: &[i32]) {
        for id in ids {
            self.submit(self.heartbeat(*id)).unwrap();
        }
    }

    /// Sends a heartbeat that asks to shut down, and returns whether the broker may.
    pub fn ask_to_shut_down(&mut self, id: i32) -> bool {
        let request = BrokerHeartbeatParams { wants_shutdown: true, ..self.heartbeat(id) };
        self.submit(request).unwrap().should_shut_down
    }

    pub fn replay(&mut self, records: &[MetadataRecord]) {
        assert!(records.len() <= Decision::<Controller>::RECORDS_MAX);
        for record in records {
            let position = Position(self.image().end_offset);
            self.controller.replay(ReplayEntry::from_record(record), position);
        }
    }

    pub fn create_topic(&mut self, name: &str, partitions: i32, replication_factor: i16) {
        let topic = NewTopic { partitions, replication_factor, ..NewTopic::with_defaults(name) };
        let results = self.submit(CreateTopicsParams { topics: vec![topic], ..Default::default() });
        assert!(results[0].result.is_ok(), "{results:?}");
    }

    /// Formats a partition's ISR, ELR, leader and leader epoch as one line.
    pub fn partition_summary(&self, topic: &str, partition: i32) -> String {
        let partition = self.image().topic(topic).unwrap().partition(partition).unwrap();
        let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.0.to_string()).collect::<String>();
        format!(
            "isr {} elr {} leader {} epoch {}{}",
            ids(&partition.isr),
            ids(&partition.elr),
            partition.leader.map_or("none".to_owned(), |id| id.0.to_string()),
            partition.leader_epoch,
            if partition.is_recovering { " recovering" } else { "" },
        )
    }

    pub fn end_offset(&self) -> Offset {
        self.image().end_offset
    }
}

pub(super) fn controller_config() -> ControllerConfig {
    ControllerConfig {
        node_id: BrokerId(1),
        num_partitions: 4,
        default_replication_factor: Some(1),
        is_deletion_enabled: true,
        rebalance_interval: Some(Duration::from_secs(300)),
        returns_leaders_early: false,
        session_timeout: Duration::from_secs(9),
        shutdown_window: Duration::ZERO,
        local_broker: None,
        features: FEATURES.iter().map(SupportedFeature::range).collect(),
        tokens: security::TokenConfig::default(),
        rules: Arc::new(StubConfigRules),
        deleted_topics: None,
        letter_case: ottla_base::env::LetterCase::Significant,
    }
}

pub(super) fn registration(id: i32, incarnation: u128) -> RegisterBrokerParams {
    RegisterBrokerParams {
        id: BrokerId(id),
        incarnation_id: Uuid::from_u128(incarnation << 64),
        endpoints: vec![Endpoint {
            name: "PLAINTEXT".into(),
            host: "localhost".into(),
            port: 9092,
            security_protocol: 0,
        }],
        features: FEATURES.iter().map(SupportedFeature::range).collect(),
        rack: None,
        log_dirs: vec![Uuid::from_u128((1_000 + id) as u128)],
        previous_broker_epoch: -1,
        flushed_topics: Default::default(),
        is_caught_up: true,
    }
}

/// The registration of a broker in another process.
pub(super) fn remote_registration(id: i32, incarnation: u128) -> RegisterBrokerParams {
    RegisterBrokerParams { is_caught_up: false, ..registration(id, incarnation) }
}

pub(super) fn controller_registration(id: i32) -> RegisterControllerParams {
    let RegisterBrokerParams { id, incarnation_id, endpoints, features, .. } = registration(id, 1);
    RegisterControllerParams { id, incarnation_id, endpoints, features }
}

/// Kafka's error code and message for `result`. The broker's code mapping is duplicated here on
/// purpose.
pub(super) fn code_and_message<T>(result: &Result<T, ControllerError>) -> (i16, String) {
    let Err(error) = result else { return (0, String::new()) };
    let code = match error {
        ControllerError::TopicExists(_) => 36,
        ControllerError::TopicName(_) => 17,
        ControllerError::UnknownTopic | ControllerError::NoTopicToConfigure(_) => 3,
        ControllerError::UnknownTopicId => 100,
        ControllerError::DeletionDisabled => 73,
        ControllerError::Partitions(_) => 37,
        ControllerError::ReplicationFactor(_) => 38,
        ControllerError::Assignment(_) => 39,
        ControllerError::Config(_) => 40,
        ControllerError::Request(_) => 42,
        ControllerError::TooLarge(_) | ControllerError::Mirror(_) | ControllerError::ReadOnly => 44,
        ControllerError::Quota(_) => 89,
        ControllerError::Feature(_) => 95,
        ControllerError::Registration(_) => 119,
        ControllerError::Partition(error) => match error {
            PartitionRequestError::Unknown(_) => 3,
            PartitionRequestError::PreferredLeaderNotAvailable => 80,
            PartitionRequestError::EligibleLeadersNotAvailable => 83,
            PartitionRequestError::ElectionNotNeeded => 84,
            PartitionRequestError::NoReassignment => 85,
        },
        ControllerError::Broker(error) => match error {
            BrokerRequestError::DuplicateRegistration => 101,
            BrokerRequestError::UnsupportedFeature { .. }
            | BrokerRequestError::OldRelease(_)
            | BrokerRequestError::MetadataVersionTooOld(_) => 35,
            BrokerRequestError::StaleEpoch { .. } | BrokerRequestError::NotRegistered(_) => 77,
            BrokerRequestError::UnknownBroker(_) | BrokerRequestError::UnknownNode(_) => 102,
            BrokerRequestError::UnknownController(_) => 136,
            BrokerRequestError::RegistrationInProgress => 7,
            BrokerRequestError::ProducerIdsExhausted => -1,
        },
    };
    (code, error.to_string())
}

/// Rules that know only `retention.ms`, `log.retention.ms` and `min.insync.replicas`, which must be
/// numbers, and the list `cleanup.policy`.
struct StubConfigRules;

impl ConfigRules for StubConfigRules {
    fn list_default(&self, _: ConfigResourceType, key: &str) -> Option<String> {
        key.ends_with("cleanup.policy").then(|| "delete".to_owned())
    }

    fn validate(
        &self,
        resource: &ConfigResource,
        proposed: &ProposedConfigs<'_>,
    ) -> Result<(), ControllerError> {
        for key in proposed.set_keys {
            let value = &proposed.settings[key];
            let message = match key.as_str() {
                "retention.ms" | "log.retention.ms" | "min.insync.replicas"
                    if value.parse::<i64>().is_err() =>
                {
                    format!("Invalid value {value} for configuration {key}")
                }
                "retention.ms" | "cleanup.policy" | "min.insync.replicas" | "log.retention.ms" => {
                    continue;
                }
                _ => format!("Unknown topic config name: {key}"),
            };
            return Err(match resource.kind {
                ConfigResourceType::Broker => InvalidRequestError::BrokerConfig(message).into(),
                _ => InvalidConfigError::Value(message).into(),
            });
        }
        Ok(())
    }

    fn describe_topic(&self, _: &Image, overrides: &Configs) -> Vec<ConfigEntry> {
        let overrides = overrides.iter().map(|(name, value)| ConfigEntry {
            name: name.clone(),
            value: Some(value.clone()),
            source: ConfigSource::DynamicTopic,
            config_type: None,
            is_read_only: false,
            is_sensitive: false,
            synonyms: Vec::new(),
            doc: None,
        });
        overrides.collect()
    }

    fn min_insync_replicas(&self, image: &Image) -> usize {
        image.stored_min_isr().unwrap_or(1) as usize
    }

    fn is_unclean_election_enabled(&self, _: &Image, overrides: Option<&Configs>) -> bool {
        overrides
            .and_then(|it| it.get("unclean.leader.election.enable"))
            .is_some_and(|it| it == "true")
    }
}
