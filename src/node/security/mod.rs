//! Builds a node's TLS and SASL: for each of its listeners, and for its connections to other nodes.
//!
//! `certificates` reads and renews the stores, `switches` writes the files of `--sasl` and
//! `--tls auto`, and `authorizer` follows the ACLs.

pub(crate) mod authorizer;
pub(crate) mod certificates;
pub(crate) mod switches;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock};

use arc_swap::{ArcSwap, ArcSwapOption};
use tokio::sync::watch;

use super::NodeError;
use certificates::Certificates;
use ottla_base::common::{Offset, lock};
use ottla_base::env::{Clock, Env};
use ottla_broker::ConfigCheck;
use ottla_config::{BrokerConfig, EndPoint, SecurityProtocol};
use ottla_metadata::{Endpoint, Image, MetadataDelta, Publisher};
use ottla_net::{AddressRouter, HandshakeWorkers, ListenerSecurity, PeerConnector, SaslSettings};
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_security::sasl::{
    ClientLogin, CredentialDeletion, CredentialId, CredentialSource, DelegationToken, ListenerSasl,
    ScramCredential, ScramMechanism,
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
    /// The names of the listeners that accept connections.
    pub open_listeners: Arc<Mutex<BTreeSet<String>>>,
}

/// The metadata as logins and connections see it. They begin before there is any.
#[derive(Default)]
struct NodeMetadata {
    /// What is committed, which the broker may not have applied yet.
    committed_metadata: OnceLock<Arc<Publisher>>,
    /// See [`NodeSecurity::trust_logged_image`] and [`NodeSecurity::trust_initial_users`].
    startup_image: ArcSwapOption<Image>,
    /// The end offset of the last change that may have deleted a credential. Connections wait for
    /// this, so that other changes wake none of them.
    deletion_offset: watch::Sender<Offset>,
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
        let to_controllers = to_controllers.with_dialer_of(&to_brokers);
        let metadata = Arc::<NodeMetadata>::default();
        let stored_users = Arc::new(NodeCredentials(metadata.clone(), env.clock.clone()));
        Ok(Self {
            env: env.clone(),
            to_brokers,
            to_controllers: to_controllers.with_router(router(metadata.clone(), name.clone())),
            credentials: switches::with_static_users(config, stored_users),
            metadata,
            certificates,
            open_listeners: Arc::default(),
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
        self.certificates.forget_added(name, config);
        let tls = protocol.uses_tls().then(|| self.certificates.listener(name, config));
        let load_sasl = || ListenerSasl::load(name, config, &self.env, self.credentials.clone());
        let sasl = protocol.uses_sasl().then(load_sasl).transpose()?;
        // Each listener has its own, so that a flood on one keeps no node out of another.
        let worker_count = match config.listeners.controller.contains(endpoint) {
            true => 1,
            false => self.env.tasks.data_thread_count(),
        };
        Ok(Some(ListenerSecurity {
            tls: tls.transpose()?,
            sasl: sasl.map(|mechanisms| SaslSettings::new(name, config, mechanisms)),
            failure_delay: config.security.connection_failed_authentication_delay,
            workers: HandshakeWorkers::new(&self.env, worker_count),
        }))
    }

    /// What AlterConfigs asks before it accepts a change of the `current` settings. Kafka stores a
    /// listener that it then fails to open, and only its log tells.
    pub fn config_check(&self, current: Arc<ArcSwap<BrokerConfig>>) -> ConfigCheck {
        let check_stores = self.certificates.config_check();
        let (env, credentials) = (self.env.clone(), self.credentials.clone());
        let open_listeners = self.open_listeners.clone();
        Arc::new(move |proposed| {
            let (current, open) = (current.load(), lock(&open_listeners).clone());
            let open: Vec<_> = open.iter().map(String::as_str).collect();
            current.check_added_listeners(proposed, &open).map_err(|error| error.to_string())?;
            check_stores(proposed)?;
            for EndPoint { name, protocol, .. } in &proposed.listeners.client {
                let is_added = current.listeners.client.iter().all(|other| other.name != *name);
                let is_changed = current.check_added_listeners(proposed, &[name]).is_err();
                if (is_added || is_changed) && protocol.uses_sasl() {
                    ListenerSasl::load(name, proposed, &env, credentials.clone())
                        .map_err(|error| format!("Invalid dynamic configuration: {error}"))?;
                }
            }
            Ok(())
        })
    }

    /// Takes users, tokens and the controllers' endpoints from `publisher`. The first call counts.
    pub fn follow(&self, publisher: &Arc<Publisher>) {
        if self.metadata.committed_metadata.set(publisher.clone()).is_err() {
            return;
        }
        let deletion_offset = self.metadata.deletion_offset.clone();
        publisher.subscribe(move |delta: &MetadataDelta| {
            if delta.may_end_logins() {
                deletion_offset.send_replace(delta.after.end_offset);
            }
        });
    }

    /// Goes by `image`, the end of this node's log, until more is committed or the node has caught
    /// up. Controllers must log in to each other before they can know what is committed.
    pub fn trust_logged_image(&self, image: Image) {
        self.metadata.startup_image.store(Some(Arc::new(image)));
    }

    /// Lets each of `users`, the credentials of `storage format`, log in until the log has one for
    /// it or the node has caught up. The user who brings the log may be created only at its end.
    /// Call this after [`Self::follow`].
    pub fn trust_initial_users(&self, users: Vec<MetadataRecord>) {
        let Some(publisher) = self.metadata.committed_metadata.get() else { return };
        self.trust_logged_image(with_users(&Image::default(), &users));
        let (metadata, unseen) = (Arc::downgrade(&self.metadata), Mutex::new(users));
        publisher.subscribe(move |delta: &MetadataDelta| {
            let Some(metadata) = metadata.upgrade() else { return };
            let mut unseen = lock(&unseen);
            unseen.retain(|user| delta.after.is_enlarged_by(user));
            let extend = |_| Arc::new(with_users(&delta.after, &unseen));
            metadata.startup_image.rcu(|image| image.clone().map(extend));
        });
    }

    pub fn mark_caught_up(&self) {
        self.metadata.startup_image.store(None);
        // That image may have had users who have been deleted since.
        self.metadata.deletion_offset.send_modify(|_| {});
    }
}

fn with_users(image: &Image, users: &[MetadataRecord]) -> Image {
    let mut image = image.clone();
    users.iter().for_each(|user| image.apply_record(user));
    image
}

impl NodeMetadata {
    /// The newer of the two images. What only the older one has was removed.
    fn image(&self) -> Arc<Image> {
        let published =
            self.committed_metadata.get().map(|publisher| publisher.image()).unwrap_or_default();
        let startup = self.startup_image.load_full();
        startup.filter(|image| image.end_offset >= published.end_offset).unwrap_or(published)
    }
}

/// The users and tokens of a node's listeners, which also learn of their deletion.
#[derive(Clone)]
struct NodeCredentials(Arc<NodeMetadata>, Clock);

impl NodeCredentials {
    fn has(&self, credential: &CredentialId) -> bool {
        match credential {
            CredentialId::User { name, mechanism } => {
                self.scram_credential(name, *mechanism).is_some()
            }
            CredentialId::Token { id } => {
                self.token(id).is_some_and(|token| !token.is_expired(self.1.wall_ms()))
            }
        }
    }

    /// The senders live in `self`, so waiting cannot fail.
    async fn wait_for_deletion(self, credential: CredentialId) {
        let mut deletions = self.0.deletion_offset.subscribe();
        loop {
            let offset = *deletions.borrow_and_update();
            // Subscribers hear of a change before the image has it.
            if let Some(publisher) = self.0.committed_metadata.get() {
                let _ = publisher.applied_offset().wait_for(|applied| *applied >= offset).await;
            }
            if !self.has(&credential) {
                return;
            }
            let _ = deletions.changed().await;
        }
    }
}

impl CredentialSource for NodeCredentials {
    fn scram_credential(&self, name: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        ImageCredentials(|| self.0.image()).scram_credential(name, mechanism)
    }

    fn token(&self, id: &str) -> Option<DelegationToken> {
        ImageCredentials(|| self.0.image()).token(id)
    }

    fn deletion(&self, credential: CredentialId) -> CredentialDeletion {
        Box::pin(self.clone().wait_for_deletion(credential))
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
        let image = metadata.image();
        let is_given = |endpoint: &Endpoint| endpoint.address() == address;
        let controller = image.controllers().find(|it| it.endpoints.iter().any(is_given))?;
        controller.endpoints.iter().find(|it| *it.name == *listener).map(Endpoint::address)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::ConfigMap;
    use ottla_metadata::credential_record;
    use ottla_security::tls::ListenerTls;
    use ottla_security::tls::testing::{TestCertificate, assert_outcome, handshake, simulated_env};

    const WITH_APP: &str = "PLAINTEXT://localhost:1,APP://localhost:2";
    const PROTOCOLS: &str = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,APP:SASL_PLAINTEXT";
    const MECHANISM: ScramMechanism = ScramMechanism::Sha256;

    fn load(publisher: &Arc<Publisher>) -> NodeSecurity {
        let env = Env::simulated(0);
        let security = NodeSecurity::load(&BrokerConfig::default(), &env).unwrap();
        security.follow(publisher);
        security
    }

    fn users(names: &[&str]) -> Vec<MetadataRecord> {
        let credential = ScramCredential::from_password(MECHANISM, "p", b"salt".to_vec(), 1);
        names.iter().map(|name| credential_record(name, MECHANISM, &credential)).collect()
    }

    fn image(end_offset: i64, names: &[&str]) -> Image {
        let mut image = with_users(&Image::default(), &users(names));
        image.end_offset = end_offset;
        image
    }

    fn known_users(security: &NodeSecurity) -> Vec<&'static str> {
        let is_known = |name| security.credentials.scram_credential(name, MECHANISM).is_some();
        ["ann", "bob", "node"].into_iter().filter(|name| is_known(*name)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_starting_controller_knows_only_the_users_of_its_newer_image() {
        let publisher = Arc::new(Publisher::new());
        let security = load(&publisher);
        publisher.publish_image(Arc::new(image(5, &["ann", "bob"])));
        security.trust_logged_image(image(9, &["bob", "node"]));
        assert_eq!(known_users(&security), ["bob", "node"]);
        publisher.publish_image(Arc::new(image(10, &["node"])));
        assert_eq!(known_users(&security), ["node"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_user_of_the_format_counts_until_the_log_has_it_or_the_node_has_caught_up() {
        let publisher = Arc::new(Publisher::new());
        let security = load(&publisher);
        security.trust_initial_users(users(&["ann", "node"]));
        assert_eq!(known_users(&security), ["ann", "node"]);
        publisher.publish_image(Arc::new(image(5, &["ann", "bob"])));
        assert_eq!(known_users(&security), ["ann", "bob", "node"]);
        publisher.publish_image(Arc::new(image(6, &["bob"])));
        assert_eq!(known_users(&security), ["bob", "node"]);
        security.mark_caught_up();
        publisher.publish_image(Arc::new(image(7, &["bob"])));
        assert_eq!(known_users(&security), ["bob"]);
    }

    /// A node whose listener `APP` trusts the authority of its own certificate, with that listener's
    /// TLS as a client's.
    fn with_tls(listeners: &str) -> (Env, BrokerConfig, NodeSecurity, Arc<ListenerTls>) {
        let (env, authority) = (simulated_env(), TestCertificate::authority("ca"));
        let key_store = authority.issue("node").key_store();
        for (path, text) in [("/ca.pem", &authority.certificate), ("/node.pem", &key_store)] {
            env.files.write(path.as_ref(), text.as_bytes()).unwrap();
        }
        let settings = [
            ("listeners", listeners),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,APP:SSL"),
            ("ssl.keystore.location", "/node.pem"),
            ("ssl.truststore.location", "/ca.pem"),
            ("ssl.client.auth", "required"),
        ];
        let config = crate::testing::node_options(&settings, "t").config;
        let client = ListenerTls::load("CLIENT", &config.ssl, &env).unwrap();
        let security = NodeSecurity::load(&config, &env).unwrap();
        (env, config, security, client)
    }

    fn with_stored(config: &BrokerConfig, stored: &[(&str, &str)]) -> BrokerConfig {
        let stored = stored.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        config.with_dynamic(&ConfigMap::new(), &stored.collect()).0
    }

    #[tokio::test(start_paused = true)]
    async fn a_listener_admits_nobody_while_its_stored_trust_store_is_not_in_use() {
        const TRUST: &str = "listener.name.app.ssl.truststore.location";
        const KEY: &str = "listener.name.app.ssl.keystore.location";
        let (env, config, security, client) = with_tls(WITH_APP);
        let server = security.certificates.listener("APP", &config).unwrap();
        let admits = || handshake(&client, &server, "localhost").is_ok();
        let authority = env.files.read("/ca.pem".as_ref()).unwrap();
        env.files.write("/copy.pem".as_ref(), &authority).unwrap();
        #[rustfmt::skip]
        let table: [(&[_], bool); 6] = [
            (&[(KEY, "/lost")],                       true),
            (&[(TRUST, "/lost")],                     false),
            (&[],                                     true),
            (&[(TRUST, "/copy.pem"), (KEY, "/lost")], false),
            (&[(TRUST, "/copy.pem")],                 true),
            (&[(TRUST, "/lost")],                     false),
        ];
        for (stored, is_open) in table {
            security.certificates.configure(&with_stored(&config, stored));
            assert_eq!(admits(), is_open, "{stored:?}");
        }
        env.files.write("/lost".as_ref(), &authority).unwrap();
        env.clock.sleep(std::time::Duration::from_secs(5)).await;
        assert!(admits(), "the file is back");
    }

    #[tokio::test(start_paused = true)]
    async fn an_added_listener_opens_with_the_settings_of_its_repair() {
        let (_, config, security, client) = with_tls("PLAINTEXT://localhost:1");
        for name in ["first", "second"] {
            let rule = format!("RULE:^CN=node$/{name}/");
            let rules = ("listener.name.app.ssl.principal.mapping.rules", &*rule);
            let config = with_stored(&config, &[("listeners", WITH_APP), rules]);
            security.certificates.configure(&config);
            let opened = security.for_listener(&config.listeners.client[1], &config).unwrap();
            let principal = handshake(&client, &opened.unwrap().tls.unwrap(), "localhost");
            assert_outcome(principal, Ok(&format!("User:{name}")), name);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_sasl_listener_is_added_only_with_its_login_module() {
        let (security, config) = (load(&Arc::default()), BrokerConfig::default());
        let key = "listener.name.app.plain.sasl.jaas.config";
        let mut overrides = ConfigMap::from(
            [
                ("listeners", "PLAINTEXT://:9092,APP://:9094"),
                ("listener.security.protocol.map", PROTOCOLS),
                ("listener.name.app.sasl.enabled.mechanisms", "PLAIN"),
            ]
            .map(|(key, value)| (key.to_owned(), value.to_owned())),
        );
        let check = |current: &BrokerConfig, proposed: &BrokerConfig| {
            security.config_check(Arc::new(ArcSwap::from_pointee(current.clone())))(proposed)
        };
        let incomplete = config.with_dynamic(&ConfigMap::new(), &overrides).0;
        assert!(check(&config, &incomplete).unwrap_err().contains(key));
        // Once such a listener is stored, it must not block other changes.
        assert_eq!(check(&incomplete, &incomplete), Ok(()));
        let module = "org.apache.kafka.common.security.plain.PlainLoginModule required;";
        overrides.insert(key.to_owned(), module.to_owned());
        let complete = config.with_dynamic(&ConfigMap::new(), &overrides).0;
        assert_eq!(check(&config, &complete), Ok(()));
        assert_eq!(check(&incomplete, &complete), Ok(()), "it is repaired while it is not open");
        lock(&security.open_listeners).insert("APP".to_owned());
        assert!(check(&complete, &incomplete).unwrap_err().contains("Of an open listener's"));
    }
}
