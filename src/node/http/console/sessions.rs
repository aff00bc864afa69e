//! The logins of the console. A password is checked once, and a cookie stands for it afterwards.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::request::Parts;
use axum::http::{HeaderMap, header};
use sha2::{Digest, Sha256};

use super::origins::is_behind_tls;
use crate::http::login::{BasicCredentials, LoginGuard, StoredCredentials};
use crate::http::{HttpLogin, text_of};
use ottla_base::common::{Secret, lock};
use ottla_base::env::{Env, Instant, Random};
use ottla_console::{Frame, PageError, Params, Reply};
use ottla_security::Principal;

const LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// A further login ends that user's oldest session, and nobody else's.
const SESSIONS_PER_USER: usize = 32;

pub(super) struct Sessions {
    pub guard: Option<Arc<LoginGuard>>,
    env: Env,
    has_tls: bool,
    /// Oldest first.
    sessions: Mutex<VecDeque<Session>>,
}

struct Session {
    /// Comparing hashes takes a time that tells nothing about the token.
    token_hash: [u8; 32],
    principal: Principal,
    /// The session ends when these change.
    credentials: StoredCredentials,
    expiry: Instant,
}

/// A browser sends a host's cookies to all its ports, behind which other consoles may be.
fn cookie_name(headers: &HeaderMap) -> String {
    let port =
        text_of(headers, header::HOST).rsplit(':').next().and_then(|it| it.parse::<u16>().ok());
    format!("ottla-session-{}", port.unwrap_or(0))
}

fn token_hash(headers: &HeaderMap) -> Option<[u8; 32]> {
    let prefix = cookie_name(headers) + "=";
    // The cookies of other programs need not be ASCII.
    let mut cookies = headers
        .get_all(header::COOKIE)
        .iter()
        .flat_map(|it| it.as_bytes().split(|byte| *byte == b';'));
    Some(
        Sha256::digest(cookies.find_map(|it| it.trim_ascii().strip_prefix(prefix.as_bytes()))?)
            .into(),
    )
}

pub fn ask_for_login(head: &Parts) -> Result<Reply, PageError> {
    if !head.method.is_safe() {
        return Err(PageError::denied(
            "You are not logged in. Log in on another tab, and send this again.",
        ));
    }
    let next = head.uri.path_and_query().map_or("", |it| &it.as_str()[1..]);
    Reply::done(ottla_console::link("login", &[("next", next)]), "")
}

impl Sessions {
    pub fn new(login: Option<HttpLogin>, env: &Env, has_tls: bool) -> Self {
        Self {
            guard: login.map(|it| LoginGuard::new(it, env)),
            env: env.clone(),
            has_tls,
            sessions: Mutex::default(),
        }
    }

    /// The user of a request's cookie, or for a script that of its HTTP Basic login.
    pub async fn principal(&self, headers: &HeaderMap, host: IpAddr) -> Option<Principal> {
        let (guard, hash, now) = (self.guard.as_ref()?, token_hash(headers), self.env.clock.now());
        if let Some(session) = lock(&self.sessions).iter().find(|it| Some(it.token_hash) == hash)
            && now < session.expiry
            && session.credentials == guard.users().stored_credentials(&session.principal.name)
        {
            return Some(session.principal.clone());
        }
        guard.log_in(BasicCredentials::of(headers)?, host).await
    }

    /// Serves `/login` and `/logout`, which may set `cookie`.
    pub async fn serve(
        &self,
        head: &Parts,
        host: IpAddr,
        params: &Params,
        cookie: &mut Option<String>,
    ) -> Result<Reply, PageError> {
        let is_own_page = |next: &&str| {
            next.bytes().all(|byte| byte.is_ascii_graphic())
                && next.split('?').next().is_some_and(ottla_console::has_path)
        };
        let next = Some(params.get("next")).filter(is_own_page).unwrap_or_default();
        let has_tls = self.has_tls || is_behind_tls(&head.headers);
        if head.method.is_safe() {
            return Ok(Frame::default().login_page(next, !has_tls && !host.is_loopback()));
        }
        let token =
            if params.path == "login" { self.begin(params, host).await? } else { String::new() };
        let (old_hash, now) = (token_hash(&head.headers), self.env.clock.now());
        lock(&self.sessions).retain(|it| Some(it.token_hash) != old_hash && now < it.expiry);
        let secure = if has_tls { "; Secure" } else { "" };
        *cookie = Some(format!(
            "{}={token}; HttpOnly; SameSite=Strict{secure}",
            cookie_name(&head.headers)
        ));
        Reply::done(next, "")
    }

    /// Returns the new session's token.
    async fn begin(&self, params: &Params, host: IpAddr) -> Result<String, PageError> {
        let refusal = || PageError::denied("That user name or password is wrong.");
        let (guard, name) = (self.guard.as_ref().ok_or_else(refusal)?, params.get("user"));
        // These are read first, so that a change during the check ends the session.
        let credentials = guard.users().stored_credentials(name);
        let login = BasicCredentials {
            name: name.to_owned(),
            password: Secret::new(params.get("password")),
        };
        let principal = guard.log_in(login, host).await.ok_or_else(refusal)?;
        let (token, mut sessions) = (Random::Os.uuid().simple().to_string(), lock(&self.sessions));
        let mut own = (0..sessions.len()).rev().filter(|at| sessions[*at].principal == principal);
        if let Some(oldest) = own.nth(SESSIONS_PER_USER - 1) {
            sessions.remove(oldest);
        }
        let (token_hash, expiry) =
            (Sha256::digest(&token).into(), self.env.clock.deadline_in(LIFETIME));
        sessions.push_back(Session { token_hash, principal, credentials, expiry });
        Ok(token)
    }
}
