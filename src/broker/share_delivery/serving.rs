//! ShareFetch (key 78) and ShareAcknowledge (key 79). v2 adds the renewal of locks (KIP-1222) and the
//! acquire mode (KIP-1206). A session implies partitions, so each is authorized when it is used.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use super::responses::{acknowledge_response, fetch_response, session_code};
use crate::authorization::{AccessDecision, authorize_share_member};
use crate::convert::optional_arc_str;
use crate::dispatch::decode_request;
use crate::error_mapping::code_from_number;
use crate::handlers::Call;
use crate::handlers::share_group_heartbeat::is_valid_member_id;
use crate::{Broker, Dispatcher, FetchMemoryLimit};
use ottla_base::common::{TopicId, millis};
use ottla_net::{IncomingRequest, ListenerInfo, RequestProgress};
use ottla_protocol::StrBytes;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::share_fetch::AcknowledgementBatch;
use ottla_protocol::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};
use ottla_replica::share::{
    Acknowledgement, Acknowledgements, AcquireLimit, FINAL_EPOCH, ShareAccessCheck, ShareCall,
    ShareConnection, ShareFetchParams, ShareHost, ShareSessionKey, TopicIdPartition,
};
use ottla_security::ClientLibrary;

/// How long the refusal of a session is delayed at most. A disconnection does not end that wait.
const REFUSAL_PAUSE_MAX: Duration = Duration::from_secs(10);

impl Dispatcher {
    pub(crate) async fn serve_share_fetch(&self, incoming: IncomingRequest) -> RequestProgress {
        let (broker, start) = (&*self.role, self.start_measuring());
        let mut call = match decode_request::<ShareFetchRequest>(incoming) {
            Ok(call) => call,
            Err(reply) => return RequestProgress::Done(reply),
        };
        let mut meter = self.meter(&call, start);
        let revision =
            self.access_revision().filter(|_| !broker.replicas.reader.has_refusing_disk());
        let (debt, share) = (meter.fetch_debt(), self.begin_share_fetch(&mut call));
        let mut response = match &share {
            Ok(share) => {
                let bytes_max = if debt.is_zero() { meter.fetch_bytes_max().max(1) } else { 0 };
                meter
                    .excluding_waits(pin!(fetch(broker, &mut call, share, bytes_max, revision)))
                    .await
            }
            Err(code) => {
                if *code == ErrorCode::ShareSessionLimitReached {
                    // The client would try again at once.
                    let pause = millis(call.request.max_wait_ms).min(REFUSAL_PAUSE_MAX);
                    release_frame(&mut call);
                    meter.excluding_waits(pin!(broker.env.clock.sleep(pause))).await;
                }
                ShareFetchResponse::default().with_error_code(*code as i16)
            }
        };
        let throttle = meter.charge_time().max(debt);
        finish(broker, share.ok(), call.request.share_session_epoch, throttle);
        let reply = self.throttled_reply(&call.header, &mut response, throttle);
        if debt.is_zero() {
            meter.charge_fetch_reply(&reply);
        }
        RequestProgress::Done(reply)
    }

    pub(crate) async fn serve_share_acknowledge(
        &self,
        incoming: IncomingRequest,
    ) -> RequestProgress {
        let (broker, start) = (&*self.role, self.start_measuring());
        let mut call = match decode_request::<ShareAcknowledgeRequest>(incoming) {
            Ok(call) => call,
            Err(reply) => return RequestProgress::Done(reply),
        };
        let mut meter = self.meter(&call, start);
        let epoch = call.request.share_session_epoch;
        let key = session_key(call.request.group_id.as_ref(), call.request.member_id.as_ref());
        let share = self.admit_member(&mut call, key).and_then(|(key, access)| {
            let session =
                broker.replicas.shares.continue_session(&key, epoch).map_err(session_code)?;
            let settings = broker.share_settings(&key.group_id);
            Ok(ShareCall { host: self.role.clone(), session, settings, access })
        });
        let mut response = match &share {
            Ok(share) => meter.excluding_waits(pin!(acknowledge(broker, &call, share))).await,
            Err(code) => ShareAcknowledgeResponse::default().with_error_code(*code as i16),
        };
        let throttle = meter.charge_time();
        finish(broker, share.ok(), epoch, throttle);
        RequestProgress::Done(self.throttled_reply(&call.header, &mut response, throttle))
    }

    pub(crate) fn end_sessions_of(&self, listener: &ListenerInfo, peer: SocketAddr) {
        // A shutdown is not the consumers' failure, so it uses up no delivery attempt.
        if !self.role.stopping.is_cancelled() {
            let connection = ShareConnection { peer, listener: listener.name.clone() };
            self.role.replicas.shares.handle_disconnection(&connection, &*self.role);
        }
    }

    /// The checks that come before the session, in Kafka's order.
    fn admit_member<R: 'static>(
        &self,
        call: &mut Call<R>,
        key: Option<ShareSessionKey>,
    ) -> Result<(ShareSessionKey, Option<ShareAccessCheck>), ErrorCode> {
        if !self.role.has_share_groups() {
            self.role.replicas.shares.clear_with_sessions();
            return Err(ErrorCode::UnsupportedVersion);
        }
        let (key, mut check) = (key.ok_or(ErrorCode::InvalidRequest)?, None);
        let decision = self
            .authorize(call, |_, access| authorize_share_member(&key.group_id, &mut check, access));
        if let AccessDecision::Deny(code) = decision {
            return Err(code_from_number(code));
        }
        let is_valid = is_valid_member_id(&key.member_id);
        if is_valid { Ok((key, check)) } else { Err(ErrorCode::InvalidRequest) }
    }

    /// Opens or continues the session, and updates its partitions.
    fn begin_share_fetch(
        &self,
        call: &mut Call<ShareFetchRequest>,
    ) -> Result<ShareCall, ErrorCode> {
        let key = session_key(call.request.group_id.as_ref(), call.request.member_id.as_ref());
        let (key, access) = self.admit_member(call, key)?;
        let (broker, request) = (&self.role, &call.request);
        let (shares, epoch) = (&broker.replicas.shares, request.share_session_epoch);
        let limits =
            [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms];
        if request.is_renew_ack && limits != [0; 4]
            || !matches!(request.share_acquire_mode, 0 | 1)
            || epoch == 0 && has_acknowledgements(request)
        {
            return Err(ErrorCode::InvalidRequest);
        }
        let settings = broker.share_settings(&key.group_id);
        let session = if epoch == 0 {
            let configured = broker.config.load().group.share_max_share_sessions as usize;
            let connection =
                ShareConnection { peer: call.peer, listener: call.listener.name.clone() };
            let sessions_max = if broker.headroom.is_critical() { 0 } else { configured };
            shares.open_session(key, connection, sessions_max)
        } else {
            shares.continue_session(&key, epoch)
        };
        let session = session.map_err(session_code)?;
        let share = ShareCall { host: broker.clone(), session, settings, access };
        let added = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| to_id(topic.topic_id, it.partition_index))
        });
        let forgotten = forgotten_partitions(request).filter(|_| epoch != 0);
        shares.update_session(&share, added, forgotten).map_err(session_code)?;
        share.session.check_again(request.topics.iter().flat_map(|topic| {
            let bare = topic.partitions.iter().filter(|it| it.acknowledgement_batches.is_empty());
            bare.map(|it| to_id(topic.topic_id, it.partition_index))
        }));
        Ok(share)
    }
}

/// `None` if the request names no group.
pub fn session_key(group: Option<&StrBytes>, member: Option<&StrBytes>) -> Option<ShareSessionKey> {
    let member_id: Arc<str> = optional_arc_str(member).unwrap_or_default();
    Some(ShareSessionKey { group_id: optional_arc_str(group)?, member_id })
}

pub fn forgotten_partitions(request: &ShareFetchRequest) -> impl Iterator<Item = TopicIdPartition> {
    let topics = request.forgotten_topics_data.iter();
    topics.flat_map(|topic| topic.partitions.iter().map(|index| to_id(topic.topic_id, *index)))
}

fn to_id(topic_id: Uuid, index: i32) -> TopicIdPartition {
    TopicIdPartition { topic_id: TopicId(topic_id), index }
}

fn has_acknowledgements(request: &ShareFetchRequest) -> bool {
    let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.any(|partition| !partition.acknowledgement_batches.is_empty())
}

fn to_acknowledgement(batch: &AcknowledgementBatch) -> Acknowledgement<'_> {
    let AcknowledgementBatch { first_offset, last_offset, .. } = *batch;
    Acknowledgement { first_offset, last_offset, types: &batch.acknowledge_types }
}

/// The two requests have the same fields in structs of different names.
macro_rules! acknowledgements_of {
    ($request:expr) => {{
        let mut all = Acknowledgements::new();
        for topic in &$request.topics {
            for partition in &topic.partitions {
                let own = all.entry(to_id(topic.topic_id, partition.partition_index)).or_default();
                own.extend(partition.acknowledgement_batches.iter().map(to_acknowledgement));
            }
        }
        all
    }};
}

async fn acknowledge(
    broker: &Broker,
    call: &Call<ShareAcknowledgeRequest>,
    share: &ShareCall,
) -> ShareAcknowledgeResponse {
    let (partitions, may_renew) = (acknowledgements_of!(call.request), call.request.is_renew_ack);
    let mut results = broker.replicas.shares.acknowledge(share, &partitions, may_renew).await;
    // As in Kafka, a request that acknowledges nothing learns only of errors.
    if partitions.values().all(Vec::is_empty) {
        results.retain(|(_, result)| result.is_err());
    }
    acknowledge_response(broker, &call.listener, results)
        .with_acquisition_lock_timeout_ms(share.settings.record_lock_duration_ms)
}

async fn fetch(
    broker: &Broker,
    call: &mut Call<ShareFetchRequest>,
    share: &ShareCall,
    quota_bytes: i32,
    access_revision: Option<u64>,
) -> ShareFetchResponse {
    let (shares, request) = (&broker.replicas.shares, &call.request);
    let (mut acknowledged, mut fetched) = (Vec::new(), Vec::new());
    if has_acknowledgements(request) {
        let partitions = acknowledgements_of!(request);
        acknowledged = shares.acknowledge(share, &partitions, request.is_renew_ack).await;
    }
    release_frame(call);
    let request = &call.request;
    if request.share_session_epoch != FINAL_EPOCH && !request.is_renew_ack {
        let bytes_max = quota_bytes.min(broker.config.load().network.fetch_max_bytes);
        let mut params = to_params(call, bytes_max, access_revision);
        let count = share.session.partition_count();
        let permit = match &broker.fetch_memory {
            Some(limit) if count > FetchMemoryLimit::FREE_PARTITIONS => {
                Some(Box::pin(limit.acquire(count, params.max_wait, &broker.env.clock)).await)
            }
            _ => None,
        };
        if permit.as_ref().is_some_and(|permit| !permit.may_wait) {
            params.max_wait = Duration::ZERO;
        }
        fetched = shares.fetch(share, params).await;
    }
    fetch_response(broker, &call.listener, fetched, acknowledged)
        .with_acquisition_lock_timeout_ms(share.settings.record_lock_duration_ms)
}

/// A request that waits is not charged for memory (D11), so it lets go of its frame.
fn release_frame(call: &mut Call<ShareFetchRequest>) {
    let request = &mut call.request;
    (request.topics, request.forgotten_topics_data) = Default::default();
    (request.group_id, request.member_id, call.header.client_id) = Default::default();
}

fn to_params(
    call: &Call<ShareFetchRequest>,
    bytes_max: i32,
    access_revision: Option<u64>,
) -> ShareFetchParams {
    let request = &call.request;
    let max_bytes = request.max_bytes.min(bytes_max).max(0);
    ShareFetchParams {
        max_wait: millis(request.max_wait_ms),
        min_bytes: request.min_bytes.clamp(0, max_bytes) as usize,
        max_bytes: max_bytes as usize,
        limit: AcquireLimit {
            max_records: request.max_records.into(),
            batch_size: request.batch_size.max(1).into(),
            is_exact: request.share_acquire_mode == 1,
        },
        access_revision,
        takes_lone_markers: call.session.library() == ClientLibrary::Java,
    }
}

fn finish(broker: &Broker, share: Option<ShareCall>, epoch: i32, throttle: Duration) {
    let Some(share) = share else { return };
    if epoch == FINAL_EPOCH {
        broker.replicas.shares.close_session(&share.session, &share.settings);
    } else if !throttle.is_zero() {
        broker.replicas.shares.extend_locks(&share, throttle);
    }
}
