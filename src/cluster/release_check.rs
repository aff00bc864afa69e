//! Finds a running broker that is too old to be in one cluster with this node (D58).
//!
//! A stored registration cannot show that, because all of them are old after an upgrade with a full
//! stop. So the process at its address is asked. One that does not answer counts as stopped.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};

use super::broker_watch::route_to;
use ottla_base::common::BrokerId;
use ottla_controller::OldReleaseError;
use ottla_metadata::{BrokerRegistration, Image, PREVIOUS_RELEASE, Release};
use ottla_net::{PeerConnector, PeerPool, PeerPurpose};
use ottla_protocol::api::ApiKey;
use ottla_protocol::messages::ottla_mirror::MIRROR_SOFTWARE_NAME;
use ottla_protocol::messages::{ApiVersionsRequest, OttlaQueryRequest};
use ottla_protocol::text::wire_str;

/// A heartbeat may wait for the answer, and gets two seconds.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A query that 0.5.0 has added, without its content. That release leaves it unanswered, while 0.4.0
/// answers that it does not know it. Nothing else that the two send differs in every cluster.
const QUERY_OF_0_5: &[u8] = br#"{"user":null,"name":"transaction-losses","json":""}"#;

/// Asks brokers for their release on the inter-broker listener.
pub struct ReleaseCheck {
    connector: PeerConnector,
    listener: String,
}

impl ReleaseCheck {
    pub fn new(connector: &PeerConnector, listener: &str) -> Self {
        Self { connector: connector.clone(), listener: listener.to_owned() }
    }

    /// Checks the unfenced brokers of `image` other than `own_id`.
    ///
    /// # Errors
    /// One of them runs a release before [`PREVIOUS_RELEASE`].
    pub async fn check_others(
        &self,
        image: &Image,
        own_id: BrokerId,
    ) -> Result<(), OldReleaseError> {
        let others = image.alive_brokers().filter(|broker| broker.id != own_id);
        let checks: Vec<_> = others.map(|broker| self.check(broker)).collect();
        join_all(checks).await.into_iter().collect()
    }

    /// Sends nothing if the registration states a release that is recent enough, or was imported
    /// from Kafka.
    ///
    /// # Errors
    /// The broker runs a release before [`PREVIOUS_RELEASE`].
    pub fn check<'a>(
        &'a self,
        broker: &'a BrokerRegistration,
    ) -> BoxFuture<'a, Result<(), OldReleaseError>> {
        Box::pin(async move {
            let is_of_ottla = broker.features.iter().any(|it| it.name.starts_with("ottla."));
            if !is_of_ottla || Release::stated_in(&broker.features) >= Some(PREVIOUS_RELEASE) {
                return Ok(());
            }
            match self.ask(broker).await {
                Some(release) if release < PREVIOUS_RELEASE => {
                    Err(OldReleaseError { id: broker.id })
                }
                _ => Ok(()),
            }
        })
    }

    /// The latest release that the process at the broker's address can be of.
    async fn ask(&self, broker: &BrokerRegistration) -> Option<Release> {
        let route = route_to(broker, &self.listener, &self.connector).filter(|it| it.can_log_in)?;
        let pool = PeerPool::new(&route.connector, PeerPurpose::Watch, 1);
        let deadline = self.connector.env().clock.deadline_in(TIMEOUT);
        // Under this name, a broker also lists what it hides from Kafka's clients.
        let request = ApiVersionsRequest {
            client_software_name: wire_str(MIRROR_SOFTWARE_NAME),
            client_software_version: wire_str(env!("CARGO_PKG_VERSION")),
            ..ApiVersionsRequest::default()
        };
        let response = pool.call(&route.address, &request, 3, deadline).await.ok()?;
        if response.error_code != 0 {
            return None;
        }
        let mut features = response.supported_features.iter();
        if let Some(release) = features.find_map(|it| Release::from_feature(&it.name)) {
            return Some(release);
        }
        if response.api_keys.iter().all(|it| it.api_key != ApiKey::OttlaMirror as i16) {
            return Some(Release::V0_3);
        }
        let request = OttlaQueryRequest { message: Bytes::from_static(QUERY_OF_0_5) };
        let response = pool.call(&route.address, &request, 0, deadline).await.ok()?;
        Some(if response.message.is_empty() { Release::V0_5 } else { Release::V0_4 })
    }
}
