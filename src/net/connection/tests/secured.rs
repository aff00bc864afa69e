//! A secured listener on the simulated network, and a client that sends whatever a test wants.

use std::path::Path;

use super::*;
use crate::limits::tests::{new_quotas, no_limits};
use crate::peer_connection::PeerConnection;
use crate::{ConnectionLimits, HandshakeWorkers, PeerError, SaslSettings, tls};
use ottla_config::{self as config, BrokerConfig, StartupSources};
use ottla_protocol::messages::{
    HeartbeatRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use ottla_protocol::peer::PeerRequest;
use ottla_protocol::text::wire_str;
use ottla_security::quota::{ConnectionRates, Windows};
use ottla_security::sasl::{
    CredentialSource, DelegationToken, ListenerSasl, ScramCredential, ScramMechanism,
};
use ottla_security::tls::{ListenerTls, generate};

pub const NOW_MS: i64 = 1_700_000_000_000;
pub const ADDRESS: &str = "127.0.0.1:9092";
pub const FAILURE_DELAY: Duration = Duration::from_millis(100);
const PLAIN_USERS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required \
    username=\"alice\" password=\"a\" user_alice=\"a\" user_bob=\"b\";";
const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required;";

struct NoCredentials;

impl CredentialSource for NoCredentials {
    fn scram_credential(&self, _: &str, _: ScramMechanism) -> Option<ScramCredential> {
        None
    }

    fn token(&self, _: &str) -> Option<DelegationToken> {
        None
    }
}

/// Responds to everything with the error code 0, and records whose request it was.
#[derive(Default)]
pub struct RecordingService {
    pub principals: Mutex<Vec<String>>,
    pub failures: FailureLog,
}

#[derive(Clone, Default)]
pub struct FailureLog(pub Arc<Mutex<Vec<crate::ConnectionFailure>>>);

impl crate::ConnectionObserver for FailureLog {
    fn note_request(&mut self, _: &crate::ValidatedRequest, _: &ottla_security::Session) {}

    fn note_reply(&mut self, _: &Reply) {}

    fn note_failure(&mut self, failure: crate::ConnectionFailure, _: &str) {
        self.0.lock().unwrap().push(failure);
    }
}

impl Service for RecordingService {
    fn observer(
        &self,
        _: &Arc<ListenerInfo>,
        _: SocketAddr,
        _: &Stream,
    ) -> Option<Box<dyn crate::ConnectionObserver>> {
        Some(Box::new(self.failures.clone()))
    }

    async fn call(&self, incoming: IncomingRequest) -> RequestProgress {
        let principal = match incoming.session.precedes_login() {
            true => "nobody yet".to_owned(),
            false => incoming.session.principal().to_string(),
        };
        self.principals.lock().unwrap().push(principal);
        let code: i16 = if incoming.is_version_supported { 0 } else { 35 };
        let mut body = code.to_be_bytes().to_vec();
        if matches!(incoming.header.key, ApiKey::ApiVersions | ApiKey::SaslHandshake) {
            body.extend([0; 4]);
        }
        let size = (4 + body.len() as i32).to_be_bytes();
        let head =
            [&size, &incoming.header.correlation_id.to_be_bytes(), &body[..]].concat().into();
        let (throttle, has_error) = (Duration::ZERO, code != 0);
        RequestProgress::Done(Reply::Frame { head, rest: Vec::new(), throttle, has_error })
    }
}

pub struct TestListener {
    pub context: Arc<NetworkContext>,
    pub service: Arc<RecordingService>,
    pub rates: Arc<ConnectionRates>,
}

fn test_config(protocol: &str, settings: &[(&str, &str)]) -> BrokerConfig {
    let map = format!("APP:{protocol},CONTROLLER:PLAINTEXT");
    let defaults = [
        ("listeners", "APP://127.0.0.1:9092"),
        ("listener.security.protocol.map", &map),
        ("inter.broker.listener.name", "APP"),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("listener.name.app.plain.sasl.jaas.config", PLAIN_USERS),
        ("listener.name.app.scram-sha-256.sasl.jaas.config", SCRAM_MODULE),
        ("ssl.keystore.type", "PEM"),
        ("ssl.truststore.type", "PEM"),
        ("ssl.keystore.location", "/tls/server.pem"),
        ("ssl.truststore.location", "/tls/ca.pem"),
    ];
    let arguments = defaults.iter().chain(settings);
    let arguments =
        arguments.map(|(key, value)| (key.to_string(), key.to_string(), value.to_string()));
    let sources = StartupSources { arguments: arguments.collect(), ..StartupSources::default() };
    config::load(&sources).unwrap().0
}

impl TestListener {
    pub fn open(protocol: &str, settings: &[(&str, &str)]) -> Self {
        Self::with_limits(protocol, settings, no_limits())
    }

    pub fn with_limits(
        protocol: &str,
        settings: &[(&str, &str)],
        limits: ConnectionLimits,
    ) -> Self {
        let env = Env { tasks: Tasks::simulated(Random::seeded(1)), ..Env::simulated(NOW_MS) };
        let config = test_config(protocol, settings);
        let tls = protocol.ends_with("SSL").then(|| {
            generate(Path::new("/tls"), &[], &env.files, NOW_MS).unwrap();
            ListenerTls::load("APP", &config.listener_ssl("APP"), &env).unwrap()
        });
        let sasl = protocol.starts_with("SASL").then(|| {
            let mechanisms = ListenerSasl::load("APP", &config, &env, Arc::new(NoCredentials));
            SaslSettings::new("APP", &config, mechanisms.unwrap())
        });
        let workers = HandshakeWorkers::new(&env, 1);
        let security = Some(ListenerSecurity { tls, sasl, failure_delay: FAILURE_DELAY, workers });
        let socket = env.net.bind(ADDRESS.parse().unwrap()).unwrap().listen().unwrap();
        let plaintext = Arc::into_inner(test_context()).unwrap();
        let context = Arc::new(NetworkContext { env, security, ..plaintext });
        let info =
            ListenerInfo { name: "APP".into(), is_controller: false, host: Default::default() };
        let service = Arc::<RecordingService>::default();
        let rates =
            Arc::new(ConnectionRates::new(Windows { count: 11, size: Duration::from_secs(1) }));
        let acceptor = crate::Acceptor::new(
            socket,
            Arc::new(info),
            context.clone(),
            new_quotas(limits),
            rates.clone(),
        );
        context.env.tasks.spawn_data(crate::serve(acceptor, service.clone()));
        Self { context, service, rates }
    }

    pub fn clock(&self) -> &Clock {
        &self.context.env.clock
    }

    /// Connects without TLS.
    pub async fn connect(&self) -> RawClient {
        let stream = self.context.env.net.connect(ADDRESS).await.unwrap();
        RawClient { connection: PeerConnection::new(stream), clock: self.clock().clone() }
    }

    /// Connects with the certificate `CN=client`, or with none.
    pub async fn connect_tls(
        &self,
        has_certificate: bool,
    ) -> Result<RawClient, tls::HandshakeError> {
        let mut keys = test_config("SSL", &[]).listener_ssl("APP");
        keys.keystore_location = has_certificate.then(|| "/tls/client.pem".to_owned());
        let config = ottla_security::tls::client_config(&keys, &self.context.env).unwrap();
        let mut client = self.connect().await;
        tls::connect(&mut client.connection.stream, config, "localhost").await.map(|()| client)
    }

    /// The principal of the latest request that reached the service.
    pub fn last_principal(&self) -> Option<String> {
        self.service.principals.lock().unwrap().last().cloned()
    }
}

pub struct RawClient {
    pub connection: PeerConnection,
    clock: Clock,
}

impl RawClient {
    pub async fn call<R: PeerRequest>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, PeerError> {
        self.connection.exchange(request, version, "test").await
    }

    /// Whether an ordinary request gets a response without an error.
    pub async fn is_served(&mut self) -> bool {
        self.call(&HeartbeatRequest::default(), 0).await.is_ok_and(|it| it.error_code == 0)
    }

    pub async fn handshake(&mut self, mechanism: &str, version: i16) -> i16 {
        let request = SaslHandshakeRequest::default().with_mechanism(wire_str(mechanism));
        self.call(&request, version).await.unwrap().error_code
    }

    pub async fn log_in(&mut self, user: &str, password: &str) -> SaslAuthenticateResponse {
        assert_eq!(self.handshake("PLAIN", 1).await, 0);
        let token = format!("\0{user}\0{password}").into();
        self.call(&SaslAuthenticateRequest::default().with_auth_bytes(token), 2).await.unwrap()
    }

    pub async fn write(&mut self, bytes: &[u8]) {
        self.connection.stream.write_all(bytes).await.unwrap();
        self.connection.stream.flush().await.unwrap();
    }

    /// Returns what arrives until the connection is closed, and how long that takes.
    pub async fn read_to_end(&mut self) -> (Vec<u8>, Duration) {
        let (started, mut received) = (self.clock.now(), Vec::new());
        self.connection.stream.read_to_end(&mut received).await.unwrap();
        (received, self.clock.now() - started)
    }
}
