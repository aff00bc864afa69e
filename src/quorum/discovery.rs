//! How a node without a log gets into a cluster. It says hello to its contacts until one of them
//! has a log, and then joins, or until `founding.rs` lets it found one.
//!
//! A node's key becomes durable only when it is known to be unused, and before anybody relies on
//! it. The others count on the log of a key that they know, so a node that has lost its log but
//! kept its directory id has to come back under another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use super::config::MemberConfig;
use super::error::QuorumError;
use super::founding::{Attendance, Backing, Founders};
use super::message::{HelloResponse, Message, Refusal, Request, Response, Sender};
use super::peers::{CallError, CallOutcome, CallTarget, Peers};
use super::storage::QuorumStorage;
use super::types::ReplicaKey;
use ottla_base::common::{IntoBTree, RetryBackoff, lock};
use ottla_base::env::Env;

const HELLO_INTERVAL_MAX: Duration = Duration::from_millis(250);
/// Nodes that start together find each other sooner than this, and log nothing.
const FIRST_REPORT_DELAY: Duration = Duration::from_secs(1);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const KNOWN_CALLERS_MAX: usize = 64;

/// The cluster that a node belongs to, and its part in the beginning.
#[derive(Debug, Clone)]
pub struct Discovery {
    /// `None` only if the node was given no id and needed nobody else to find one.
    pub cluster_id: Option<String>,
    /// Whether this node writes the cluster's first records.
    pub is_founder: bool,
    /// The configured key, but with a new directory id if the cluster knows it from a lost log.
    pub key: ReplicaKey,
    /// The other first voters with their addresses, if this node is the founder.
    pub(super) cofounders: BTreeMap<ReplicaKey, String>,
}

impl Discovery {
    pub(super) fn founder_alone(key: ReplicaKey, cluster_id: Option<String>) -> Self {
        Self { cluster_id, key, is_founder: true, cofounders: BTreeMap::new() }
    }

    pub(super) fn member_of(key: ReplicaKey, cluster_id: Option<String>) -> Self {
        Self { cluster_id, key, is_founder: false, cofounders: BTreeMap::new() }
    }
}

/// Answers for a node whose Raft does not run yet.
pub(super) struct Newcomer {
    pub local: Sender,
    hello: HelloResponse,
    backing: Mutex<Backing>,
    callers: Mutex<BTreeSet<ReplicaKey>>,
    on_news: Notify,
}

impl Newcomer {
    pub fn new(local: Sender, hello: HelloResponse) -> Arc<Self> {
        Arc::new(Self {
            local,
            hello,
            backing: Mutex::new(Backing::new(hello.has_identity)),
            callers: Mutex::default(),
            on_news: Notify::new(),
        })
    }

    pub fn respond(&self, request: &Message<Request>) -> Result<Response, Refusal> {
        // Only a member of a cluster sends anything else.
        let is_hello = matches!(request.body, Request::Hello);
        let mut backing = lock(&self.backing);
        backing.suspects_cluster |= !is_hello || request.sender.origin.is_some();
        if !is_hello {
            self.on_news.notify_one();
            return Err(Refusal::NotReady);
        }
        // Only a caller's first hello is news, or two waiting nodes would keep waking each other.
        let mut callers = lock(&self.callers);
        if callers.len() < KNOWN_CALLERS_MAX && callers.insert(request.sender.key) {
            self.on_news.notify_one();
        }
        Ok(Response::Hello(match self.hello.has_log {
            true => self.hello,
            false => backing.answer(self.hello, self.local.key, request.sender.key),
        }))
    }
}

/// What a contact has said about itself.
pub(super) struct Greeting {
    pub sender: Sender,
    pub hello: HelloResponse,
}

/// The answers of one round of hellos, by address.
pub(super) type Greetings = BTreeMap<String, Result<Greeting, CallError>>;

/// Says hello until this node can join or found a cluster.
///
/// # Errors
/// [`QuorumError`] if the identity cannot be written.
pub(super) async fn find_cluster(
    storage: &mut QuorumStorage,
    config: &MemberConfig,
    newcomer: &Newcomer,
    env: &Env,
) -> Result<Discovery, QuorumError> {
    let peers = Peers::new(config, newcomer.local.clone(), env.clone());
    let mut founders = Founders::new(config, env);
    let contacts = founders.contacts.iter().chain(config.voters.contacts());
    let others = contacts.filter(|contact| !contact.is_local(config));
    let targets = others.map(|other| CallTarget::anybody_at(&other.address)).into_btree_set();
    let mut backoff = RetryBackoff::default();
    let mut report_at = env.clock.deadline_in(FIRST_REPORT_DELAY);
    loop {
        let mut greetings = Greetings::new();
        let mut outcomes = peers.call_all(targets.iter().cloned(), &Request::Hello);
        while let Some(CallOutcome { target, result }) = outcomes.recv().await {
            let greeting = result.and_then(|Message { sender, body, .. }| match body {
                Response::Hello(hello) => Ok(Greeting { sender, hello }),
                _ => Err(CallError::InvalidResponse),
            });
            if let Ok(greeting) = &greeting
                && let Some(discovery) = try_to_join(storage, config, greeting, env)?
            {
                return Ok(discovery);
            }
            greetings.insert(target.address, greeting);
        }
        let attendance = founders.take_attendance(&greetings, &newcomer.backing).await;
        if attendance.as_ref().is_ok_and(Attendance::has_others) && storage.owner().is_none() {
            storage.write_identity(&env.files, &config.dir, config.key)?;
        }
        match attendance.and_then(|it| founders.try_to_found(&it, &mut lock(&newcomer.backing))) {
            Ok(discovery) => return Ok(discovery),
            Err(reason) if env.clock.now() >= report_at => {
                tracing::warn!("this controller has no metadata yet and waits: {reason}");
                report_at = env.clock.deadline_in(REPORT_INTERVAL);
            }
            Err(_) => {}
        }
        let retry_at = env.clock.deadline_in(backoff.next_delay(HELLO_INTERVAL_MAX));
        if env.clock.timeout_at(retry_at, newcomer.on_news.notified()).await.is_some() {
            backoff = RetryBackoff::default();
        }
    }
}

/// Joins the cluster of the contact that has sent `greeting`, if it has one and can tell whether
/// this node's key is unused.
fn try_to_join(
    storage: &mut QuorumStorage,
    config: &MemberConfig,
    greeting: &Greeting,
    env: &Env,
) -> Result<Option<Discovery>, QuorumError> {
    let Greeting { sender, hello } = greeting;
    if !hello.has_log || sender.cluster_id.is_none() {
        return Ok(None);
    }
    let mut key = config.key;
    if storage.owner().is_none() {
        if hello.knows_caller {
            key.directory_id = env.random.uuid();
            tracing::warn!("the metadata log of {} is lost; joining as {key}", config.key);
        } else if !hello.has_leader {
            return Ok(None);
        }
        storage.write_identity(&env.files, &config.dir, key)?;
    }
    tracing::info!("joining the cluster of controller {}", sender.key.node_id);
    Ok(Some(Discovery::member_of(key, sender.cluster_id.clone())))
}
