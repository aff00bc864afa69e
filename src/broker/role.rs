//! What dispatch, authorization and the handlers that both roles share need to know of a node.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::Guard;

use super::RequestCounters;
use super::activity::Activity;
use ottla_base::common::BrokerId;
use ottla_base::env::Env;
use ottla_config::BrokerConfig;
use ottla_metadata::{Endpoint, Image};
use ottla_net::{AdvertisedHost, ListenerInfo};
use ottla_security::quota::ClientQuotas;

/// One of a node's `process.roles`: [`Broker`](super::Broker) or
/// [`ControllerApis`](super::ControllerApis).
pub trait Role: Send + Sync + 'static {
    fn id(&self) -> BrokerId;
    fn cluster_id(&self) -> &str;
    fn env(&self) -> &Env;
    /// The node's configuration, including dynamic values.
    fn config(&self) -> Arc<BrokerConfig>;
    /// The latest cluster metadata that this role has applied.
    fn image(&self) -> Arc<Image>;
    /// The same for a moment, without counting a reference.
    fn borrow_image(&self) -> Guard<Arc<Image>>;
    fn request_counters(&self) -> &RequestCounters;
    fn quotas(&self) -> &ClientQuotas;

    fn activity(&self) -> Option<&Activity> {
        None
    }

    /// `request.timeout.ms`: how long a request without a timeout of its own may take.
    fn request_timeout(&self) -> Duration {
        Duration::from_millis(self.config().network.request_timeout_ms.max(1) as u64)
    }

    /// The address at which a client of `listener` reaches `node`, given the node's registered
    /// `endpoints`.
    fn endpoint_for(
        &self,
        listener: &ListenerInfo,
        node: BrokerId,
        endpoints: &[Endpoint],
    ) -> Option<Endpoint> {
        let mut endpoint =
            endpoints.iter().find(|endpoint| endpoint.name == listener.name)?.clone();
        // The nodes of a local cluster are all on this host. Brokers on several hosts must all give
        // the same address for each other, or a client would see it change with every response.
        let is_sole_broker = || node == self.id() && self.image().brokers().count() <= 1;
        if let AdvertisedHost::Chosen(host) = &listener.host
            && (self.config().ottla.brokers.is_some() || is_sole_broker())
        {
            endpoint.host = host.clone();
        }
        Some(endpoint)
    }
}

/// Implements [`Role`] for a struct with fields of the same names, and an image in `$metadata`.
macro_rules! impl_role {
    ($role:ty, $metadata:ident $(, $activity:ident)?) => {
        impl Role for $role {
            fn id(&self) -> BrokerId {
                self.id
            }

            fn cluster_id(&self) -> &str {
                &self.cluster_id
            }

            fn env(&self) -> &Env {
                &self.env
            }

            fn config(&self) -> Arc<BrokerConfig> {
                self.config.load_full()
            }

            fn image(&self) -> Arc<Image> {
                self.$metadata.image()
            }

            fn borrow_image(&self) -> Guard<Arc<Image>> {
                self.$metadata.borrow_image()
            }

            #[inline]
            fn request_counters(&self) -> &RequestCounters {
                &self.request_counters
            }

            #[inline]
            fn quotas(&self) -> &ClientQuotas {
                &self.quotas
            }

            $(fn activity(&self) -> Option<&Activity> {
                self.$activity.as_deref()
            })?
        }
    };
}

impl_role!(super::Broker, applied_metadata, activity);
impl_role!(super::ControllerApis, committed_metadata);
