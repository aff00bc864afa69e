//! Who may use the registry. It has the TLS and the logins of one client listener, and the ACLs of
//! `_schemas` decide.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::{HeaderMap, header};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;

use super::text_of;
use crate::http::Peer;
use crate::http::login::BasicCredentials;
use ottla_base::common::{Offset, Secret, lock};
use ottla_base::env::Env;
use ottla_base::telemetry::RateLimit;
use ottla_metadata::{Publisher, SCHEMAS_TOPIC};
use ottla_net::ListenerSecurity;
use ottla_protocol::api::ApiKey;
use ottla_registry::{ApiError, Code, RouteKind};
use ottla_security::sasl::{ListenerSasl, check_password};
use ottla_security::tls::ListenerTls;
use ottla_security::{AclOperation, Authorizer, ClientIdentity, Principal, Resource};

const LOGINS_MAX: usize = 4096;
/// A token's key may be withdrawn, of which the metadata knows nothing.
const LOGIN_LIFETIME_MS: i64 = 60_000;
/// Passwords are checked one at a time, but one address cannot fill the line.
const ADDRESS_LINES: usize = 64;

pub struct RegistryAccess {
    env: Env,
    pub tls: Option<Arc<ListenerTls>>,
    sasl: Option<Arc<ListenerSasl>>,
    failure_delay: Duration,
    authorizer: Option<Arc<dyn Authorizer>>,
    committed_metadata: Arc<Publisher>,
    /// Checking a password takes milliseconds, and every request has one. The key is the header's hash.
    logins: Mutex<HashMap<[u8; 32], Login>>,
    address_turns: [Semaphore; ADDRESS_LINES],
    turn: Arc<Semaphore>,
    log_limit: RateLimit,
}

struct Login {
    principal: Principal,
    /// Any later record may have removed the user.
    metadata_offset: Offset,
    expiry_ms: i64,
}

impl RegistryAccess {
    pub fn new(
        env: &Env,
        security: Option<&ListenerSecurity>,
        authorizer: Option<Arc<dyn Authorizer>>,
        committed_metadata: Arc<Publisher>,
    ) -> Self {
        Self {
            env: env.clone(),
            tls: security.and_then(|it| it.tls.clone()),
            sasl: security.and_then(|it| Some(it.sasl.as_ref()?.mechanisms.clone())),
            failure_delay: security.map(|it| it.failure_delay).unwrap_or_default(),
            authorizer,
            committed_metadata,
            logins: Mutex::default(),
            address_turns: std::array::from_fn(|_| Semaphore::new(1)),
            turn: Arc::new(Semaphore::new(1)),
            log_limit: RateLimit::once_per(Duration::from_secs(1)),
        }
    }

    pub(super) async fn log_in(
        &self,
        peer: &Peer,
        headers: &HeaderMap,
    ) -> Result<Principal, ApiError> {
        let Some(sasl) = &self.sasl else {
            let Some(tls) = &self.tls else { return Ok(Principal::anonymous()) };
            let chain = peer.certificates.get().map(Vec::as_slice);
            return tls.principal(chain).map_err(|error| Code::Unauthorized.with(error));
        };
        let credentials = text_of(headers, header::AUTHORIZATION);
        if credentials.is_empty() {
            return Err(Code::Unauthorized.with(
                "Unauthorized: log in as a user of the broker, with HTTP Basic or a Bearer token",
            ));
        }
        let key = Sha256::digest(credentials).into();
        if let Some(principal) = self.known_principal(&key) {
            return Ok(principal);
        }
        let line = usize::from(Sha256::digest(peer.address.to_string())[0]) % ADDRESS_LINES;
        let address_turn = self.address_turns[line].acquire().await;
        let principal = match self.known_principal(&key) {
            None => self.verify(sasl.clone(), key, headers).await,
            known => known,
        };
        drop(address_turn);
        if principal.is_none() {
            if let Some(suppressed) = self.log_limit.try_acquire(self.env.clock.now().0) {
                tracing::info!(peer = %peer.address, suppressed, "a login to the registry failed");
            }
            self.env.clock.sleep(self.failure_delay).await;
        }
        principal.ok_or_else(|| {
            Code::Unauthorized.with("Unauthorized: invalid user name, password or token")
        })
    }

    fn known_principal(&self, key: &[u8; 32]) -> Option<Principal> {
        let (offset, now_ms) =
            (self.committed_metadata.borrow_image().end_offset, self.env.clock.wall_ms());
        let logins = lock(&self.logins);
        let login =
            logins.get(key).filter(|it| it.metadata_offset == offset && now_ms < it.expiry_ms)?;
        Some(login.principal.clone())
    }

    async fn verify(
        &self,
        sasl: Arc<ListenerSasl>,
        key: [u8; 32],
        headers: &HeaderMap,
    ) -> Option<Principal> {
        let (scheme, token) = text_of(headers, header::AUTHORIZATION).split_once(' ')?;
        let token = scheme.eq_ignore_ascii_case("bearer").then(|| Secret::new(token.trim()));
        let (basic, turn) =
            (BasicCredentials::of(headers), self.turn.clone().acquire_owned().await);
        let (metadata_offset, now_ms) =
            (self.committed_metadata.image().end_offset, self.env.clock.wall_ms());
        let check = move || {
            let _turn = turn;
            match basic {
                Some(it) => Some((check_password(&[sasl], &it.name, it.password.expose())?, None)),
                None => {
                    sasl.check_token(token?.expose(), now_ms).map(|it| (it.principal, it.expiry_ms))
                }
            }
        };
        let (principal, expiry_ms) = self.env.tasks.spawn_blocking(check).await.ok()??;
        let expiry_ms = expiry_ms.unwrap_or(i64::MAX).min(now_ms + LOGIN_LIFETIME_MS);
        let mut logins = lock(&self.logins);
        if logins.len() >= LOGINS_MAX {
            logins.clear();
        }
        logins.insert(key, Login { principal: principal.clone(), metadata_offset, expiry_ms });
        Some(principal)
    }

    pub(super) fn authorize(
        &self,
        principal: Principal,
        peer: &Peer,
        kind: RouteKind,
    ) -> Result<(), ApiError> {
        let operation = match kind {
            // These tell nothing, and a producer with only WRITE asks for associations.
            RouteKind::Constant => return Ok(()),
            RouteKind::Lookup | RouteKind::Query => AclOperation::Read,
            RouteKind::Registration => AclOperation::Write,
            RouteKind::Change => AclOperation::Alter,
        };
        let (client, topic) =
            (ClientIdentity { principal, host: peer.address }, Resource::Topic(SCHEMAS_TOPIC));
        if self
            .authorizer
            .as_ref()
            .is_none_or(|it| it.authorize(&client, operation, topic, ApiKey::OttlaRegistry))
        {
            return Ok(());
        }
        Err(Code::Forbidden.with(format!(
            "{} needs the right {operation} on the topic {SCHEMAS_TOPIC}",
            client.principal
        )))
    }
}
