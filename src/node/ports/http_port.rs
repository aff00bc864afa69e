//! The port of `/health` and `/metrics`. A configured port must be free. The default port falls
//! back to a free one, so that several brokers can start on one host.
//!
//! The port has its own TLS and its own view of users and rights, because that of a local cluster
//! belongs to none of the nodes.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;

use super::listeners;
use crate::error::NodeError;
use crate::security::ImageCredentials;
use crate::security::certificates::Certificates;
use crate::security::switches;
use crate::startup::Servers;
use crate::{NodeContext, http};
use ottla_base::common::{BrokerId, Secret};
use ottla_base::env::{BoundSocket, Env, Listener};
use ottla_cluster::{ControllerClient, HealthReporter};
use ottla_config::{BrokerConfig, HTTP_LISTENER};
use ottla_console::ConsoleNode;
use ottla_metadata::{Image, Publisher};
use ottla_security::acl::StandardAuthorizer;
use ottla_security::sasl::{ListenerSasl, ScramMechanism, check_password};
use ottla_security::tls::ListenerTls;
use ottla_security::{AclOperation, Authorizer, ClientIdentity, Principal, Resource};

/// Kubernetes gives a probe one second by default. The next probe finds the connection open.
const QUORUM_PROBE_TIMEOUT: Duration = Duration::from_millis(800);

/// Asks the quorum's leader through `client`. A local cluster has none while no node runs.
pub async fn probe_quorum(client: Option<ControllerClient>) -> http::QuorumHealth {
    let Some(client) = client else { return http::QuorumHealth::Unreachable };
    let deadline = client.clock().deadline_in(QUORUM_PROBE_TIMEOUT);
    match client.can_spare_voter(deadline).await {
        Ok(true) => http::QuorumHealth::Ready,
        Ok(false) => http::QuorumHealth::Degraded,
        Err(_) => http::QuorumHealth::Unreachable,
    }
}

/// Returns the metadata of a running node, if there is one.
pub type ImageSource = Arc<dyn Fn() -> Option<Arc<Image>> + Send + Sync>;

/// What the routes read of a node that has started.
pub struct ClusterView {
    broker_id: Option<BrokerId>,
    metadata: Arc<Publisher>,
    committed_metadata: Arc<Publisher>,
    controller: Option<ControllerClient>,
    console: Option<Weak<ConsoleNode>>,
    reporter: Option<Weak<HealthReporter>>,
}

impl ClusterView {
    pub fn new(servers: &Servers) -> Self {
        Self {
            broker_id: servers.broker.as_ref().map(|server| server.broker.id),
            reporter: servers.broker.as_ref().map(|server| Arc::downgrade(&server.health)),
            metadata: servers.metadata(),
            committed_metadata: servers.committed_metadata(),
            controller: servers.controller_client(),
            console: servers.console().as_ref().map(Arc::downgrade),
        }
    }

    fn count_awaiting(&self, config: &BrokerConfig) -> usize {
        let min_isr = config.topic_defaults.min_insync_replicas as usize;
        let Some((id, reporter)) =
            self.broker_id.zip(self.reporter.as_ref().and_then(Weak::upgrade))
        else {
            return 0;
        };
        self.committed_metadata.image().count_awaiting(id, min_isr, &reporter.lost_leaders())
    }

    pub fn health(&self) -> http::Health {
        if self.broker_id.is_some_and(|id| self.committed_metadata.image().broker(id).is_none()) {
            return http::Health::Unregistered;
        }
        let stall = self.controller.as_ref().and_then(|client| client.stall().explanation());
        let reporter = self.reporter.as_ref().and_then(Weak::upgrade);
        let mut warnings = reporter.as_ref().map(|it| it.warnings()).unwrap_or_default();
        let console = self.console.as_ref().and_then(Weak::upgrade);
        warnings.extend(console.and_then(|it| it.broker.registry_failure()));
        match stall {
            _ if reporter.is_some_and(|it| !it.has_working_dir()) => {
                http::Health::NoWorkingDirectory(warnings.join("; "))
            }
            Some(reason) => http::Health::Stalled(reason),
            None if warnings.is_empty() => http::Health::Running,
            None => http::Health::Degraded(warnings),
        }
    }
}

/// The HTTP port, bound but not yet listening.
pub struct HttpPort {
    socket: HttpSocket,
    certificates: Arc<Certificates>,
    tls: Option<Arc<ListenerTls>>,
}

pub(super) struct HttpSocket {
    socket: BoundSocket,
    address: SocketAddr,
    /// The host on which a free port is taken if this one is in use.
    fallback_host: Option<String>,
}

impl HttpPort {
    /// Returns `None` where HTTP is switched off.
    pub fn reserve(config: &BrokerConfig, env: &Env) -> Result<Option<Self>, NodeError> {
        let Ok(port) = u16::try_from(config.ottla.http_port) else { return Ok(None) };
        let certificates = Certificates::empty(env);
        let tls = config.ottla.http_tls.then(|| certificates.listener(HTTP_LISTENER, config));
        let tls = tls.transpose()?;
        let may_move = !config.is_explicit("ottla.http.port");
        let socket =
            HttpSocket::bind(&config.ottla.http_host, port, may_move, env).map_err(failure)?;
        Ok(Some(Self { socket, certificates, tls }))
    }

    /// Serves the health and the metrics of one node, which is starting until `view` is set.
    pub fn open(
        self,
        context: &NodeContext,
        view: &Arc<OnceLock<ClusterView>>,
    ) -> Result<(http::HttpServer, SocketAddr), NodeError> {
        let NodeContext { config, env, metrics, draining, security, .. } = context;
        self.certificates.register_metrics(metrics);
        let (metrics, draining) = (metrics.clone(), draining.clone());
        let lockout = security.to_controllers.lockout().clone();
        let [probed, counted, awaited, asked, read, shown] = [(); 6].map(|()| view.clone());
        let probe = move || match lockout.explanation() {
            _ if draining.load(Ordering::Relaxed) => http::Health::Draining,
            Some(explanation) => http::Health::LockedOut(explanation),
            None => probed.get().map_or(http::Health::Starting, ClusterView::health),
        };
        let count = |view: &ClusterView| view.metadata.image().topics().under_replicated_count();
        let client = move || asked.get()?.controller.clone();
        let live_config = context.live_config.clone();
        let certificates = [security.certificates.clone(), self.certificates.clone()]
            .map(|it| Arc::downgrade(&it));
        let probes = http::HealthProbes {
            health: Arc::new(probe),
            under_replicated: Arc::new(move || counted.get().map_or(0, count)),
            awaiting: Arc::new(move || {
                awaited.get().map_or(0, |it| it.count_awaiting(&live_config.load()))
            }),
            refusals: Arc::new(move || {
                certificates.iter().filter_map(Weak::upgrade).flat_map(|it| it.refusals()).collect()
            }),
            quorum: Arc::new(move || Box::pin(probe_quorum(client()))),
        };
        let routes = http::HttpRoutes {
            metrics: Arc::new(move |detail| metrics.scrape(detail)),
            probes,
            nodes: None,
            console: Arc::new(move || shown.get()?.console.as_ref()?.upgrade()),
            test_control: context.test_control.clone(),
        };
        let images = Arc::new(move || Some(read.get()?.committed_metadata.image()));
        // A paused node must still hear the call that resumes it.
        let env = Env { tasks: env.tasks.clone().with_pause_switch(None), ..env.clone() };
        self.serve(config, &env, routes, images)
    }

    pub fn serve(
        self,
        config: &BrokerConfig,
        env: &Env,
        routes: http::HttpRoutes,
        images: ImageSource,
    ) -> Result<(http::HttpServer, SocketAddr), NodeError> {
        let (listener, address) = self.socket.listen(env).map_err(failure)?;
        let Self { certificates, tls, .. } = self;
        let login = login(config, env, images);
        let name_access = name_access(config, tls.clone(), login.as_ref());
        let tls = tls.map(|tls| -> http::TlsSource {
            Box::new(move || {
                // The files are watched for as long as the server holds this closure.
                let _watch = &certificates;
                tls.server_config()
            })
        });
        let keys = &config.ottla;
        let allowed_hosts =
            keys.http_allowed_hosts.iter().chain([&keys.http_host]).cloned().collect();
        let form_bytes_max = crate::MemoryBudget::from_config(config, &env.files).http_body_bytes();
        let console = http::Console::new(config, env, &routes, login.clone(), form_bytes_max);
        if console.is_on() {
            let scheme = if tls.is_some() { "https" } else { "http" };
            let host = if address.ip().is_unspecified() || tls.is_some() {
                format!("localhost:{}", address.port())
            } else {
                address.to_string()
            };
            tracing::info!("the console is at {scheme}://{host}/");
        }
        let security = http::HttpSecurity {
            tls,
            login,
            name_access,
            address: address.ip(),
            allowed_hosts,
            allows_remote_control: keys.http_remote_control,
        };
        Ok((http::serve(listener, env, routes, security, console), address))
    }
}

fn failure(error: NodeError) -> NodeError {
    NodeError::Http(Box::new(error))
}

impl HttpSocket {
    pub fn bind(host: &str, port: u16, may_move: bool, env: &Env) -> Result<Self, NodeError> {
        let fallback_host = may_move.then(|| host.to_owned());
        match listeners::bind(host, port, env) {
            Ok((mut sockets, address)) => {
                Ok(Self { socket: sockets.swap_remove(0), address, fallback_host })
            }
            Err(error) => Self::fall_back_to_free_port(error, fallback_host, port, env),
        }
    }

    /// Two nodes that start together can both bind a port, but only one can listen on it.
    pub fn listen(self, env: &Env) -> Result<(Listener, SocketAddr), NodeError> {
        let Self { socket, address, fallback_host } = self;
        socket.listen().map(|listener| (listener, address)).or_else(|source| {
            let error = NodeError::Bind { address: address.to_string(), source };
            Self::fall_back_to_free_port(error, fallback_host, address.port(), env)?.listen(env)
        })
    }

    fn fall_back_to_free_port(
        error: NodeError,
        host: Option<String>,
        default: u16,
        env: &Env,
    ) -> Result<Self, NodeError> {
        let is_in_use = matches!(&error, NodeError::Bind { source, .. } if source.kind() == ErrorKind::AddrInUse);
        let free = Self::bind(&host.filter(|_| is_in_use).ok_or(error)?, 0, false, env)?;
        let address = free.address;
        tracing::warn!(default, %address, "the default HTTP port is in use, using a free one");
        Ok(free)
    }
}

/// A certificate is the only login that a cluster without passwords has on this port.
fn name_access(
    config: &BrokerConfig,
    tls: Option<Arc<ListenerTls>>,
    login: Option<&http::HttpLogin>,
) -> http::NameAccess {
    if !config.restricts_clients() {
        return http::NameAccess::Everybody;
    }
    let users = login.map(|login| login.users.clone());
    http::NameAccess::Users(Arc::new(move |host, chain| {
        let Some(Ok(principal)) = tls.as_ref().map(|tls| tls.principal(Some(chain))) else {
            return false;
        };
        let client = ClientIdentity { principal, host };
        users.as_ref().is_none_or(|users| users.allows(&client, AclOperation::Describe))
    }))
}

/// Returns `None` if anybody may use the port.
fn login(config: &BrokerConfig, env: &Env, images: ImageSource) -> Option<http::HttpLogin> {
    let name = config.http_login_listener();
    let guards_reads = config.ottla.http_login_required;
    if name.is_none() && !config.security.has_authorizer() && !guards_reads {
        return None;
    }
    if name.is_none() && guards_reads {
        tracing::warn!("ottla.http.login.required is set, but without SASL nobody can log in");
    }
    let last_image = ArcSwap::<Image>::default();
    let image = move || {
        // A local cluster whose nodes have all been stopped must still know who may start them.
        images().inspect(|image| last_image.store(image.clone())).unwrap_or(last_image.load_full())
    };

    let users = NodeUsers {
        config: config.clone(),
        env: env.clone(),
        image: Arc::new(image),
        listener_name: name.map(str::to_uppercase),
        listener: OnceLock::new(),
    };
    let failure_delay = config.security.connection_failed_authentication_delay;
    let test_login = config.ottla.test_login.clone();
    Some(http::HttpLogin { users: Arc::new(users), guards_reads, failure_delay, test_login })
}

/// The users of one SASL listener, and their rights.
struct NodeUsers {
    config: BrokerConfig,
    env: Env,
    image: Arc<dyn Fn() -> Arc<Image> + Send + Sync>,
    listener_name: Option<String>,
    /// It is loaded at the first login, which most nodes never see.
    listener: OnceLock<Option<Arc<ListenerSasl>>>,
}

impl NodeUsers {
    fn load_listener(&self) -> Option<Arc<ListenerSasl>> {
        let image = self.image.clone();
        let credentials = Arc::new(ImageCredentials(move || image()));
        let credentials = switches::with_static_users(&self.config, credentials);
        ListenerSasl::load(self.listener_name.as_ref()?, &self.config, &self.env, credentials)
            .inspect_err(|error| tracing::error!(%error, "nobody can log in over HTTP"))
            .ok()
    }
}

impl http::HttpUsers for NodeUsers {
    fn authenticate(&self, name: &str, password: &Secret) -> Option<Principal> {
        let listener = self.listener.get_or_init(|| self.load_listener());
        check_password(listener.as_slice(), name, password.expose())
    }

    fn stored_credentials(&self, name: &str) -> http::StoredCredentials {
        let image = (self.image)();
        ScramMechanism::ALL.map(|mechanism| image.scram_credential(name, mechanism).cloned())
    }

    fn allows(&self, client: &ClientIdentity, operation: AclOperation) -> bool {
        let (keys, image) = (&self.config.security, (self.image)());
        // Without metadata nobody knows that there is no ACL.
        let is_open = keys.allow_everyone_if_no_acl_found && image.end_offset > 0;
        let authorizer =
            StandardAuthorizer::new(keys.super_users(), is_open, self.env.clock.clone());
        authorizer.set_acls(image.acls());
        !keys.has_authorizer() || authorizer.allows(client, operation, Resource::Cluster)
    }
}

#[cfg(test)]
#[path = "http_port_tests.rs"]
mod security_tests;
