//! OttlaQuery (private), in which another broker asks about lost records of transactions, about the
//! lag of groups, or for a page of its console.
//!
//! Brokers exchange only typed queries, because raw requests would let CLUSTER_ACTION call any API
//! as any user.

use std::net::IpAddr;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::{Call, Handler};
use crate::Broker;
use crate::transactions::losses;
use ottla_net::ListenerInfo;
use ottla_protocol::messages::OttlaQueryRequest;

/// The message of an OttlaQuery request, which is sent as JSON.
#[derive(Serialize, Deserialize)]
pub struct QueryMessage {
    pub user: Option<(String, IpAddr)>,
    pub name: String,
    pub json: String,
}

pub(crate) type QueryHandler =
    Box<dyn Fn(QueryMessage) -> BoxFuture<'static, Option<Bytes>> + Send + Sync>;

impl Broker {
    async fn answer_query(&self, message: &[u8]) -> Option<Bytes> {
        let message: QueryMessage = serde_json::from_slice(message).ok()?;
        match message.name.as_str() {
            losses::QUERY_NAME => self.answer_loss_query(&message.json).await,
            _ => self.monitoring_queries.get()?(message).await,
        }
    }

    /// Whether another broker can have sent a request on `listener`. The private APIs trust their
    /// sender to name the user or to have checked the rights, so nobody else may use them.
    pub(crate) fn expects_brokers_on(&self, listener: &ListenerInfo) -> bool {
        *listener.name == *self.config.load().listeners.inter_broker
            && self.image().has_several_brokers()
    }
}

impl Handler for OttlaQueryRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let message = match broker.expects_brokers_on(&call.listener) {
            true => broker.answer_query(&call.request.message).await,
            false => None,
        };
        Self::Response::default().with_message(message.unwrap_or_default())
    }
}
