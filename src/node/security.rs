//! Builds a node's TLS and SASL: for each of its listeners, and for its connections to other nodes.

use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;

use super::certificates::Certificates;
use super::{NodeError, settings, switches};
use crate::config::{BrokerConfig, EndPoint, SecurityProtocol};
use crate::env::Env;
use crate::metadata::{Endpoint, Image, Publisher};
use crate::net::{AddressRouter, HandshakeWorkers, ListenerSecurity, PeerConnector, SaslSettings};
use crate::security::sasl::{
    ClientLogin, CredentialSource, DelegationToken, ListenerSasl, ScramCredential, ScramMechanism,
};

/// What the listeners and the outgoing connections of a node share.
pub struct NodeSecurity {
    env: Env,
    pub certificates: Arc<Certificates>,
    /// The way to the inter-broker listener. Without the broker role it is plaintext.
    pub to_brokers: PeerConnector,
    pub to_controllers: PeerConnector,
    metadata: Arc<NodeMetadata>,
    credentials: Arc<dyn CredentialSource>,
}

/// The metadata as logins and connections see it. They begin before there is any.
#[derive(Default)]
struct NodeMetadata {
    /// The controller's publisher, or without one the broker's.
    publisher: OnceLock<Arc<Publisher>>,
    /// See [`NodeSecurity::trust_until_caught_up`].
    startup_image: ArcSwapOption<Image>,
}

impl NodeSecurity {
    /// Reads the stores of all listeners and this node's own logins.
    pub fn load(config: &BrokerConfig, env: &Env) -> Result<Self, NodeError> {
        let certificates = Certificates::load(config, env)?;
        let connector = |listener: &str, protocol: SecurityProtocol, mechanism: &str| {
            let tls = protocol.uses_tls().then(|| certificates.listener(listener, config));
            let login = || ClientLogin::load(listener, mechanism, config, env);
            let login = protocol.uses_sasl().then(login).transpose()?;
            Ok::<_, NodeError>(PeerConnector::new(env, listener, tls.transpose()?, login))
        };
        let BrokerConfig { listeners, sasl, .. } = config;
        let to_brokers = match config.node.has_broker_role() {
            true => connector(
                &listeners.inter_broker,
                listeners.inter_broker_protocol,
                &sasl.mechanism_inter_broker_protocol,
            )?,
            false => PeerConnector::plaintext(env),
        };
        let name = &listeners.controller_name;
        let to_controllers = match listeners.protocol_of(name) {
            Some(protocol) => connector(name, protocol, &sasl.mechanism_controller_protocol)?,
            // A single node without a controller listener has nobody to connect to.
            None => PeerConnector::plaintext(env),
        };
        let metadata = Arc::<NodeMetadata>::default();
        Ok(Self {
            env: env.clone(),
            to_brokers,
            to_controllers: to_controllers.with_router(router(metadata.clone(), name.clone())),
            credentials: switches::with_static_users(config, metadata.clone()),
            metadata,
            certificates,
        })
    }

    /// Returns `None` for a plaintext listener.
    pub fn for_listener(
        &self,
        endpoint: &EndPoint,
        config: &BrokerConfig,
    ) -> Result<Option<ListenerSecurity>, NodeError> {
        let EndPoint { name, protocol, .. } = endpoint;
        if *protocol == SecurityProtocol::Plaintext {
            return Ok(None);
        }
        let tls = protocol.uses_tls().then(|| self.certificates.listener(name, config));
        let load_sasl = || ListenerSasl::load(name, config, &self.env, self.credentials.clone());
        let sasl = protocol.uses_sasl().then(load_sasl).transpose()?;
        // Each listener has its own, so that a flood on one keeps no node out of another.
        let worker_count = match config.listeners.controller.contains(endpoint) {
            true => 1,
            false => self.env.tasks.data_thread_count(),
        };
        let delay_ms = config.security.connection_failed_authentication_delay_ms;
        Ok(Some(ListenerSecurity {
            tls: tls.transpose()?,
            sasl: sasl.map(|mechanisms| SaslSettings::new(name, config, mechanisms)),
            failure_delay: settings::millis(delay_ms),
            workers: HandshakeWorkers::new(&self.env, worker_count),
        }))
    }

    /// Takes users, tokens and the controllers' endpoints from `publisher`. The first call counts.
    pub fn follow(&self, publisher: &Arc<Publisher>) {
        self.metadata.publisher.get_or_init(|| publisher.clone());
    }

    /// Lets the SCRAM users of `image` log in until [`Self::mark_caught_up`]. Controllers must log in
    /// to each other before they can know what is committed, so they go by what their disk has: the
    /// records of `storage format`, or their whole log.
    pub fn trust_until_caught_up(&self, image: Image) {
        self.metadata.startup_image.store(Some(Arc::new(image)));
    }

    pub fn mark_caught_up(&self) {
        self.metadata.startup_image.store(None);
    }
}

impl NodeMetadata {
    /// Looks in the newer of the two images first.
    fn find<T>(&self, lookup: impl Fn(&Image) -> Option<T>) -> Option<T> {
        let current = self.publisher.get().map(|publisher| publisher.image());
        let mut images = [current, self.startup_image.load_full()];
        images.sort_by_key(|image| image.as_ref().map(|image| -image.end_offset));
        images.iter().flatten().find_map(|image| lookup(image))
    }
}

impl CredentialSource for NodeMetadata {
    fn scram_credential(&self, name: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        self.find(|image| image.scram_credential(name, mechanism).map(|it| (**it).clone()))
    }

    fn token(&self, id: &str) -> Option<DelegationToken> {
        self.publisher.get()?.borrow_image().token(id).map(|token| (**token).clone())
    }
}

/// The users and tokens of whatever image a function returns.
pub struct ImageCredentials<F>(pub F);

impl<F: Fn() -> Arc<Image> + Send + Sync> CredentialSource for ImageCredentials<F> {
    fn scram_credential(&self, name: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        self.0().scram_credential(name, mechanism).map(|credential| (**credential).clone())
    }

    fn token(&self, id: &str) -> Option<DelegationToken> {
        self.0().token(id).map(|token| (**token).clone())
    }
}

/// A controller gives the address of the first of its `controller.listener.names`. While a rolling
/// restart changes their order, that may not be the `listener` whose protocol this node speaks. As in
/// Kafka, the controller is then reached at the endpoint that has this name.
fn router(metadata: Arc<NodeMetadata>, listener: String) -> AddressRouter {
    Arc::new(move |address| {
        metadata.find(|image| {
            let is_given = |endpoint: &Endpoint| endpoint.address() == address;
            let controller = image.controllers().find(|it| it.endpoints.iter().any(is_given))?;
            controller.endpoints.iter().find(|it| *it.name == *listener).map(Endpoint::address)
        })
    })
}
