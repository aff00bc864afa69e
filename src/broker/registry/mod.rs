//! Takes requests for the schema registry to the leader of `_schemas`, and serves them there (D38).
//! Reads go there too, so that every broker knows a new id at once.
//!
//! `write_checks.rs` decides whether the leader may write, and `upkeep.rs` has its background work.

mod upkeep;
mod write_checks;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;

use crate::Broker;
use crate::auto_create::{create_once, new_topic};
use crate::test_hooks::GatePass;
use ottla_base::common::{BrokerId, LeaderEpoch, RetryBackoff, lock};
use ottla_cluster::BrokerPeers;
use ottla_metadata::SCHEMAS_TOPIC;
use ottla_protocol::api::ApiKey;
use ottla_protocol::messages::OttlaRegistryRequest;
use ottla_registry::{
    ApiError, Code, Evaluator, RegistryRequest, RegistryResponse, RouteKind, Store,
};
use ottla_replica::{Partition, PartitionJournal};

/// A request outlasts the replacement of a leader that has vanished.
const TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(100);
const CONTROLLER_WAIT_MAX: Duration = Duration::from_secs(2);

/// A broker's part of the registry. Any broker may come to lead the topic, so each has one. Where
/// the registry is off, it loads nothing before another broker asks.
pub struct Registry {
    evaluator: Evaluator,
    /// Slow registrations must not take the connections of lookups, nor those that they wait for.
    lookup_peers: BrokerPeers,
    other_peers: BrokerPeers,
    store: Mutex<Option<(Arc<Partition>, Arc<Store>)>>,
    failure: Mutex<Option<String>>,
}

impl Registry {
    pub fn new(evaluator: Evaluator, peers: impl Fn() -> BrokerPeers) -> Self {
        Self {
            evaluator,
            lookup_peers: peers(),
            other_peers: peers(),
            store: Mutex::default(),
            failure: Mutex::default(),
        }
    }

    pub(crate) fn size_bytes(&self) -> usize {
        lock(&self.store).as_ref().map_or(0, |(_, store)| store.size_bytes())
    }

    /// The next request loads the log anew.
    pub fn unload(&self) {
        lock(&self.store).take();
    }
}

async fn call_peer(
    peers: &BrokerPeers,
    id: BrokerId,
    request: &OttlaRegistryRequest,
) -> Result<RegistryResponse, ApiError> {
    let response = peers.call(id, request, 0).await.ok_or_else(|| {
        Code::Forwarding.with(format!(
            "Broker {id} gave no answer, so the request may have taken effect. Is it down?"
        ))
    })?;
    if response.error_code != 0 {
        return Err(
            Code::Store.with(format!("Broker {id} denies this broker the right CLUSTER_ACTION"))
        );
    }
    let response = RegistryResponse { code: response.registry_code, body: response.body };
    if response.has(Code::NoLeader) {
        peers.disconnect(id);
    }
    Ok(response)
}

fn no_leader(topic: &str) -> ApiError {
    Code::NoLeader.with(format!("{topic} has no leader"))
}

impl Broker {
    /// Answers a request of a user who has the right to it.
    pub async fn serve_registry(&self, request: Arc<RegistryRequest>) -> RegistryResponse {
        let _pass = self.pass_test_gate().await;
        let clock = &self.env.clock;
        let (deadline, mut backoff) = (clock.deadline_in(TIMEOUT), RetryBackoff::default());
        loop {
            let attempt =
                clock.timeout_at(deadline + CONTROLLER_WAIT_MAX, self.try_registry(&request)).await;
            let timeout =
                || Err(Code::Timeout.with("The request timed out, and may have taken effect"));
            let response = attempt.unwrap_or_else(timeout).unwrap_or_else(RegistryResponse::from);
            if !request.may_repeat_after(&response)
                || clock.now() >= deadline
                || self.stopping.is_cancelled()
            {
                return response;
            }
            clock.sleep(backoff.next_delay(RETRY_DELAY_MAX)).await;
        }
    }

    async fn pass_test_gate(&self) -> Option<GatePass<'_>> {
        self.test_hooks.as_ref()?.gate.admit(ApiKey::OttlaRegistry).await
    }

    /// Whether `topic` holds the schemas of a registry that is on.
    pub(crate) fn is_schemas_topic(&self, topic: &str) -> bool {
        topic == SCHEMAS_TOPIC && self.config.load().ottla.registry
    }

    /// Returns `None` if there is no topic.
    fn schemas_leadership(&self) -> Option<(Option<BrokerId>, LeaderEpoch)> {
        let image = self.applied_metadata.borrow_image();
        let partition = image.topic(SCHEMAS_TOPIC)?.partition(0)?;
        Some((partition.leader, partition.leader_epoch))
    }

    async fn try_registry(
        &self,
        request: &Arc<RegistryRequest>,
    ) -> Result<RegistryResponse, ApiError> {
        let (leadership, needs_state) =
            (self.schemas_leadership(), request.kind() != RouteKind::Constant);
        let response: RegistryResponse = match leadership.filter(|_| needs_state) {
            None => match self.registry.evaluator.answer_without_topic(request).await {
                Some(answer) => answer.into(),
                None => return Err(Box::pin(self.create_schemas_topic()).await),
            },
            Some((None, _)) => return Err(no_leader(SCHEMAS_TOPIC)),
            Some((Some(id), _)) if id == self.id => {
                self.serve_registry_as_leader(request).await.into()
            }
            Some((Some(id), _)) => Box::pin(self.forward_to_registry(id, request)).await?,
        };
        // A consumer gives up on an unknown id, so a deposed leader or old metadata must not say so.
        let claims_absence = needs_state && (leadership.is_none() || response.status() == 404);
        if claims_absence && self.image().has_several_brokers() {
            let caught_up =
                self.controller.catch_up(self.env.clock.deadline_in(CONTROLLER_WAIT_MAX));
            if Box::pin(caught_up).await.is_err() || self.schemas_leadership() != leadership {
                return Err(
                    Code::NoLeader.with("No controller confirms which broker has the schemas")
                );
            }
        }
        Ok(response)
    }

    async fn forward_to_registry(
        &self,
        leader: BrokerId,
        request: &RegistryRequest,
    ) -> Result<RegistryResponse, ApiError> {
        let Registry { lookup_peers, other_peers, .. } = &self.registry;
        let peers = if request.kind() == RouteKind::Lookup { lookup_peers } else { other_peers };
        let (method, target) = (request.method().into(), request.target.clone().into());
        let body = request.body.clone();
        call_peer(
            peers,
            leader,
            &OttlaRegistryRequest { is_group_check: false, method, target, body },
        )
        .await
    }

    /// Returns why the request has to be repeated, or cannot be served.
    async fn create_schemas_topic(&self) -> ApiError {
        let rejections = create_once(self, None, vec![new_topic(self, SCHEMAS_TOPIC)]).await;
        let Some(rejection) = rejections.first() else { return no_leader(SCHEMAS_TOPIC) };
        let reason = rejection.error_message.as_deref().unwrap_or_default();
        Code::Store.with(format!("{SCHEMAS_TOPIC}, which follows offsets.topic.replication.factor, cannot be created: {reason}"))
    }

    fn schema_store(&self) -> Result<Arc<Store>, ApiError> {
        let partition = self.replica(SCHEMAS_TOPIC, 0).map_err(|_| no_leader(SCHEMAS_TOPIC))?;
        let mut current = lock(&self.registry.store);
        current.take_if(|(known, _)| !Arc::ptr_eq(known, &partition));
        let (_, store) = current.get_or_insert_with(|| {
            let journal =
                Arc::new(PartitionJournal::new(self.replicas.writer.clone(), partition.clone()));
            (partition, Arc::new(Store::start(&self.env, journal, self.registry.evaluator.clone())))
        });
        Ok(store.clone())
    }

    pub(crate) async fn serve_registry_as_leader(
        &self,
        request: &Arc<RegistryRequest>,
    ) -> Result<Bytes, ApiError> {
        // The boxes keep the future of a lookup small.
        let permission = async { Box::pin(self.check_registry_may_write()).await };
        let answer = self.schema_store()?.serve(request, permission).await?;
        if request.kind() == RouteKind::Registration {
            // Without a controller nobody can delete the topic either, and the upkeep tries again.
            let _ = Box::pin(self.save_highest_schema_ids()).await;
        }
        Ok(answer)
    }
}
