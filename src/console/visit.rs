//! What a page works with: the user's rights, requests in the user's name, and the other brokers.
//! Everything here blocks, and ends with an error when the node stops.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use askama::DynTemplate;
use bytes::{Buf, Bytes, BytesMut};
use futures_util::future::join_all;
use serde::de::DeserializeOwned;

use crate::page::PageResult;
use crate::query::{Query, QueryRoute};
use crate::throttles::Throttle;
use crate::{ConsoleNode, Frame, PageError, Params};
use ottla_base::common::{BrokerId, handover, quoted};
use ottla_base::env::{Instant, Reservation};
use ottla_broker::{Broker, QueryMessage};
use ottla_metadata::{Image, SCHEMAS_TOPIC};
use ottla_net::{PeerPurpose, Reply};
use ottla_protocol::api::ApiKey;
use ottla_protocol::messages::OttlaQueryRequest;
use ottla_protocol::peer::{PeerRequest, read_response, write_request};
use ottla_protocol::wire::ResponseChunk;
use ottla_registry::{RegistryRequest, RouteKind};
use ottla_security::{AclOperation, ClientIdentity, Resource};

/// How long a page waits for the one broker or controller that it needs.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long it waits for a broker that it can do without.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);

/// The requests that a visit may send without being a change.
const READ_APIS: &[ApiKey] = &[
    ApiKey::DescribeClientQuotas,
    ApiKey::DescribeConfigs,
    ApiKey::DescribeQuorum,
    ApiKey::DescribeUserScramCredentials,
    ApiKey::Fetch,
    ApiKey::ListOffsets,
];

#[derive(Clone, Copy, PartialEq)]
pub enum Purpose {
    /// Background work, which needs no user.
    Sampling,
    View,
    /// Whoever sets this refuses it on a read-only node, and logs it.
    Change,
}

pub struct Visit {
    pub node: Arc<ConsoleNode>,
    /// `None` in background work, which sees everything and can send no request.
    pub client: Option<ClientIdentity>,
    pub purpose: Purpose,
    pub start: Instant,
    pub params: Params,
    pub frame: Frame,
    /// The brokers that have let this page wait in vain, and are not asked again.
    pub frozen_nodes: RefCell<Vec<BrokerId>>,
    pub timeout: Cell<Duration>,
}

/// What the brokers have answered to one query.
pub struct Answers<T> {
    pub by_node: Vec<(BrokerId, T)>,
    /// The brokers whose part is missing. A page names them.
    pub silent_nodes: Vec<BrokerId>,
}

impl Visit {
    pub fn of_node(node: Arc<ConsoleNode>) -> Self {
        Self {
            start: node.broker.env.clock.now(),
            node,
            client: None,
            purpose: Purpose::Sampling,
            params: Params::default(),
            frame: Frame::default(),
            frozen_nodes: RefCell::default(),
            timeout: Cell::new(TIMEOUT),
        }
    }

    pub fn broker(&self) -> &Arc<Broker> {
        &self.node.broker
    }

    pub fn image(&self) -> Arc<Image> {
        self.broker().image()
    }

    pub fn now_ms(&self) -> i64 {
        self.broker().env.clock.wall_ms()
    }

    pub fn page(&self, title: &str, body: &dyn DynTemplate) -> PageResult {
        Ok(self.frame.render(200, title, false, body))
    }

    /// A page that keeps itself current.
    pub fn live_page(&self, title: &str, body: &dyn DynTemplate) -> PageResult {
        Ok(self.frame.render(200, title, true, body))
    }

    pub fn reserve(&self, bytes: usize) -> PageResult<Reservation> {
        self.node.memory().reserve(bytes)
    }

    pub fn user(&self) -> PageResult<&ClientIdentity> {
        self.client.as_ref().ok_or_else(|| PageError::denied("This needs a user."))
    }

    fn require_declared_change(&self) -> PageResult<()> {
        if self.purpose != Purpose::Change {
            return Err(PageError::denied(
                "This page is not declared as a change, which is a bug.",
            ));
        }
        Ok(())
    }

    pub fn allows(&self, operation: AclOperation, resource: Resource<'_>) -> bool {
        let check = self.node.authorizer.as_ref().zip(self.client.as_ref());
        check.is_none_or(|(authorizer, client)| authorizer.allows(client, operation, resource))
    }

    /// Whether to offer a change that needs this right.
    pub fn may_change(&self, operation: AclOperation, resource: Resource<'_>) -> bool {
        !self.frame.is_read_only && self.allows(operation, resource)
    }

    /// Call this before saying whether the resource exists.
    pub fn require(&self, operation: AclOperation, resource: Resource<'_>) -> PageResult<()> {
        let Some(client) = self.client.as_ref().filter(|_| !self.allows(operation, resource))
        else {
            return Ok(());
        };
        let kind = resource.resource_type().to_string().to_lowercase().replace('_', " ");
        let name = if resource == Resource::Cluster {
            String::new()
        } else {
            format!(" {}", quoted(resource.name()))
        };
        Err(PageError::denied(format!(
            "{} lacks the right {operation} on the {kind}{name}. Ask for that ACL, or log in as another user.",
            client.principal
        )))
    }

    /// Runs asynchronous work of the broker.
    pub fn wait<F>(&self, work: impl FnOnce(Arc<Broker>) -> F) -> PageResult<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        let (send, receive) = handover();
        let work = work(self.broker().clone());
        self.spawn_with_timeout(Box::pin(async move { send(work.await) }));
        let reason = "The cluster did not answer in time, though a change may still happen. See Cluster for what is wrong.";
        receive().map_err(|_| PageError::unavailable(reason))
    }

    fn spawn_with_timeout(&self, work: futures_util::future::BoxFuture<'static, ()>) {
        let (clock, timeout) = (self.broker().env.clock.clone(), self.timeout.get());
        self.broker()
            .env
            .tasks
            .spawn_data(async move { clock.timeout_at(clock.deadline_in(timeout), work).await });
    }

    /// Sends a request to this broker as the user, under the user's ACLs and quotas. For
    /// another broker, [`Self::ask`] it a [`Query`] that sends the request there.
    pub fn send<R: PeerRequest>(&self, request: &R, version: i16) -> PageResult<R::Response> {
        let mut frame = BytesMut::new();
        write_request(request, version, 0, PeerPurpose::Console.client_id(), &mut frame)
            .map_err(PageError::invalid)?;
        if !READ_APIS.contains(&R::KEY) {
            self.require_declared_change()?;
        }
        let response = self.dispatch(R::KEY, frame.freeze())?;
        Ok(read_response::<R>(response.into(), version).map_err(PageError::unavailable)?.1)
    }

    /// Returns the response's frame. Neither frame has its size in front.
    fn dispatch(&self, api: ApiKey, frame: Bytes) -> PageResult<Vec<u8>> {
        let client = self.user()?.clone();
        let user = client.principal.name.clone();
        self.node.throttles.check(&user, api, self.start)?;
        let node = self.node.clone();
        match self.wait(|_| async move { node.dispatcher.call_as(client, frame).await })? {
            Reply::Frame { mut head, rest, throttle, .. } => {
                if !throttle.is_zero() {
                    let start = self.broker().env.clock.now();
                    self.node.throttles.add(Throttle { user, api, start, end: start + throttle });
                }
                head.advance(size_of::<i32>());
                append_chunks(head.into(), &rest)
            }
            Reply::Close(reason) => Err(PageError::unavailable(reason)),
            Reply::NoResponse | Reply::Throttle(_) => Ok(Vec::new()),
        }
    }

    /// Like [`Self::send`], for a response that a page can do without.
    pub fn send_within<R: PeerRequest>(
        &self,
        timeout: Duration,
        request: &R,
        version: i16,
    ) -> PageResult<R::Response> {
        let usual = self.timeout.replace(timeout);
        let response = self.send(request, version);
        self.timeout.set(usual);
        response
    }

    pub fn ask<Q: Query>(&self, id: BrokerId, query: &Q) -> PageResult<Q::Answer> {
        if QueryRoute::is_change(Q::NAME) {
            self.require_declared_change()?;
        }
        if id == self.broker().id {
            return query.answer(self);
        }
        let mut answers = self.ask_peers(vec![id], Q::NAME, serde_json::to_string(query), TIMEOUT);
        let json = answers.pop().flatten().ok_or_else(|| {
            PageError::unavailable(format!("Node {id} did not answer. Check that it runs."))
        })?;
        // The answer is empty if the node does not take this one for a broker of its cluster.
        serde_json::from_slice(&json).unwrap_or_else(|_| {
            Err(PageError::unavailable(format!(
                "Node {id} refused to answer. Use its own console."
            )))
        })
    }

    /// Asks all brokers that are not fenced, and this one.
    pub fn ask_all<Q: Query>(&self, query: &Q) -> Answers<Q::Answer> {
        let own_id = self.broker().id;
        let ids =
            Vec::from_iter(self.image().alive_brokers().map(|it| it.id).filter(|id| *id != own_id));
        let remote =
            self.ask_peers(ids.clone(), Q::NAME, serde_json::to_string(query), SURVEY_TIMEOUT);
        let remote = remote
            .into_iter()
            .map(|json| serde_json::from_slice::<PageResult<_>>(&json?).ok()?.ok());
        let mut answers = Answers { by_node: Vec::new(), silent_nodes: Vec::new() };
        for (id, answer) in ids.into_iter().zip(remote).chain([(own_id, query.answer(self).ok())]) {
            match answer {
                Some(answer) => answers
                    .by_node
                    .insert(answers.by_node.partition_point(|it| it.0 < id), (id, answer)),
                None => answers.silent_nodes.push(id),
            }
        }
        answers
    }

    fn ask_peers(
        &self,
        ids: Vec<BrokerId>,
        name: &str,
        json: serde_json::Result<String>,
        timeout: Duration,
    ) -> Vec<Option<Bytes>> {
        if ids.is_empty() {
            return Vec::new();
        }
        let user = self.client.as_ref().map(|it| (it.principal.name.to_string(), it.host));
        let message = json.and_then(|json| {
            serde_json::to_vec(&QueryMessage { user, name: name.to_owned(), json })
        });
        let request = OttlaQueryRequest { message: message.unwrap_or_default().into() };
        let frozen = self.frozen_nodes.borrow().clone();
        let (node, asked) = (self.node.clone(), ids.clone());
        let answers = self.wait(|_| async move {
            let (node, request, frozen) = (&node, &request, &frozen);
            let ask = |id: BrokerId| async move {
                let call = (!frozen.contains(&id))
                    .then(|| node.peers.try_call(id, request, 0, timeout))?;
                Some(call.await.ok()?.message)
            };
            join_all(asked.into_iter().map(ask)).await
        });
        let answers: Vec<Option<Bytes>> = answers.unwrap_or_else(|_| vec![None; ids.len()]);
        let unanswered = ids.into_iter().zip(&answers).filter(|it| it.1.is_none());
        self.frozen_nodes.borrow_mut().extend(unanswered.map(|it| it.0));
        answers
    }

    /// Whether there may be schemas. Those of another registry can be read too.
    pub fn has_registry(&self) -> bool {
        self.broker().config.load().ottla.registry || self.image().topic(SCHEMAS_TOPIC).is_some()
    }

    /// Like [`Self::call_registry`], for an answer that has no type.
    pub fn read_registry(
        &self,
        target: &str,
        body: Option<serde_json::Value>,
    ) -> PageResult<serde_json::Value> {
        self.call_registry(target, body)
    }

    /// Calls the schema registry: by GET, or with a `body` by POST.
    pub fn call_registry<T: DeserializeOwned>(
        &self,
        target: &str,
        body: Option<serde_json::Value>,
    ) -> PageResult<T> {
        let (method, body) = body.map_or(("GET", String::new()), |body| ("POST", body.to_string()));
        let request = RegistryRequest::parse(method, target, body.into())?;
        let right = match request.kind() {
            RouteKind::Constant | RouteKind::Lookup | RouteKind::Query => AclOperation::Read,
            RouteKind::Registration => AclOperation::Write,
            RouteKind::Change => AclOperation::Alter,
        };
        self.require(right, Resource::Topic(SCHEMAS_TOPIC))?;
        if right != AclOperation::Read {
            self.require_declared_change()?;
        }
        let response =
            self.wait(|broker| async move { broker.serve_registry(Arc::new(request)).await })?;
        let _memory = self.reserve(parsing_bytes(&response.body))?;
        let status = match response.status() {
            200 => return serde_json::from_slice(&response.body).map_err(PageError::unavailable),
            status @ (404 | 409) => status,
            500.. => 503,
            _ => 400,
        };
        let error: serde_json::Value =
            serde_json::from_slice(&response.body).map_err(PageError::unavailable)?;
        Err(PageError { status, message: error["message"].as_str().unwrap_or_default().to_owned() })
    }
}

/// The memory of a JSON text and of the values that are parsed from it.
fn parsing_bytes(json: &[u8]) -> usize {
    let item_count = json.iter().filter(|byte| **byte == b',').count();
    3 * json.len() + 2 * size_of::<serde_json::Value>() * item_count
}

fn append_chunks(mut response: Vec<u8>, chunks: &[ResponseChunk]) -> PageResult<Vec<u8>> {
    response.reserve_exact(chunks.iter().map(ResponseChunk::size_bytes).sum());
    for chunk in chunks {
        match chunk {
            ResponseChunk::Bytes(bytes) => response.extend_from_slice(bytes),
            ResponseChunk::File(slice) => {
                let read = slice.file.read_append(&mut response, slice.position, slice.size_bytes);
                read.map_err(PageError::unavailable)?;
            }
        }
    }
    Ok(response)
}
