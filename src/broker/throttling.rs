//! Applies client quotas to requests (Kafka: `RequestHandlerHelper`). A throttled request is
//! answered at once. The response tells the throttle time, and the connection then starts no
//! request for that long (KIP-219).

use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use super::convert::arc_str;
use super::handlers::Call;
use super::{ControllerApis, Role};
use ottla_base::env::{Clock, Instant};
use ottla_net::{Reply, is_node_client_id};
use ottla_protocol::api::{ApiKey, ListenerScope};
use ottla_protocol::header::RequestHeader;
use ottla_protocol::messages;
use ottla_protocol::messages::describe_configs::StreamedDescribeConfigsResponse;
use ottla_security::quota::{Client, ClientQuotas, MutationQuota};

/// Measures what one client's request costs. Its time counts from its start until it is dropped,
/// except while it waits within [`excluding_waits`].
pub struct RequestMeter<'a> {
    quotas: &'a ClientQuotas,
    clock: &'a Clock,
    client: Client,
    /// The time up to `busy_since` that has not been charged yet.
    uncharged: Duration,
    /// `None` while the request waits.
    busy_since: Option<Instant>,
    /// The part of a Fetch response that has been charged.
    admitted_bytes: Option<usize>,
}

impl<'a> RequestMeter<'a> {
    /// `start` is when the decoding of `call` began.
    pub fn new<R>(role: &'a impl Role, call: &Call<R>, start: Instant) -> Self {
        Self {
            quotas: role.quotas(),
            clock: &role.env().clock,
            client: client_of(call),
            uncharged: Duration::ZERO,
            busy_since: Some(start),
            admitted_bytes: None,
        }
    }

    /// Charges the time so far, and returns the throttle time of the request quota.
    pub fn charge_time(&mut self) -> Duration {
        let busy = self.take_busy_time();
        self.quotas.record_request_time(&self.client, busy)
    }

    /// Adds time that another thread has spent on the request.
    pub fn add_time(&mut self, busy: Duration) {
        self.uncharged += busy;
    }

    /// See [`ClientQuotas::fetch_bytes_max`].
    pub fn fetch_bytes_max(&self) -> i32 {
        self.quotas.fetch_bytes_max(&self.client).unwrap_or(i32::MAX)
    }

    /// Charges a Fetch whose response will have at least `size_bytes`. Returns the throttle time.
    ///
    /// # Errors
    /// The throttle time of a response that must be empty.
    pub fn admit_fetch(&mut self, size_bytes: usize) -> Result<Duration, Duration> {
        let for_time = self.charge_time();
        if !for_time.is_zero() && (size_bytes == 0 || !self.quotas.is_fetch_overdue(&self.client)) {
            return Err(for_time.max(self.quotas.fetch_throttle(&self.client, size_bytes)));
        }
        let admission = self.quotas.admit_fetch(&self.client, size_bytes);
        let throttle = admission.map_err(|throttle| throttle.max(for_time))?;
        self.admitted_bytes = Some(size_bytes);
        Ok(throttle.max(for_time))
    }

    /// Charges the rest of a Fetch response that was admitted.
    pub fn charge_fetch_reply(&self, reply: &Reply) {
        if let (Some(admitted), Reply::Frame { head, rest, .. }) = (self.admitted_bytes, reply) {
            let size_bytes = head.len() + rest.iter().map(|it| it.size_bytes()).sum::<usize>();
            self.quotas.record_late_fetch_bytes(&self.client, size_bytes.saturating_sub(admitted));
        }
    }

    fn take_busy_time(&mut self) -> Duration {
        let now = self.clock.now();
        let running = self.busy_since.replace(now).map_or(Duration::ZERO, |since| now - since);
        std::mem::take(&mut self.uncharged) + running
    }

    fn pause(&mut self) {
        self.uncharged = self.take_busy_time();
        self.busy_since = None;
    }

    fn resume(&mut self) {
        self.busy_since.get_or_insert_with(|| self.clock.now());
    }
}

impl Drop for RequestMeter<'_> {
    /// Charges the encoding of the response, or the work on a request that was abandoned.
    fn drop(&mut self) {
        let busy = self.take_busy_time();
        self.quotas.record_late_request_time(&self.client, busy);
    }
}

/// Awaits `work`. The time between its polls does not count, because it keeps no thread busy.
#[inline]
pub fn excluding_waits<F: Future>(
    meter: &mut Option<RequestMeter<'_>>,
    mut work: Pin<&mut F>,
) -> impl Future<Output = F::Output> {
    poll_fn(move |cx| {
        if let Some(meter) = meter.as_mut() {
            meter.resume();
        }
        let progress = work.as_mut().poll(cx);
        if let Some(meter) = meter.as_mut().filter(|_| progress.is_pending()) {
            meter.pause();
        }
        progress
    })
}

/// Charges the bytes of a Produce, and returns their throttle time.
pub fn charge_produce<R>(quotas: &ClientQuotas, call: &Call<R>, body_bytes: usize) -> Duration {
    let client = client_of(call);
    // The key, the version, the correlation id, the client id, and from v9 on the tags.
    let header_bytes = 10 + client.client_id.len() + usize::from(call.header.version >= 9);
    quotas.record_produce(&client, header_bytes + body_bytes)
}

/// Whether this is a request that nodes send to each other. Anybody can send one, so that alone
/// does not exempt it from quotas. A follower's Fetch is known by its body instead.
pub fn is_request_of_nodes<R>(call: &Call<R>) -> bool {
    let RequestHeader { key, version, client_id, .. } = &call.header;
    let has_node_id = client_id.as_deref().is_some_and(is_node_client_id);
    match key {
        ApiKey::WriteTxnMarkers => true,
        ApiKey::AddPartitionsToTxn => *version >= 4,
        ApiKey::Fetch => call.listener.is_controller,
        ApiKey::ApiVersions => has_node_id,
        ApiKey::DescribeCluster | ApiKey::DescribeQuorum => {
            has_node_id && call.listener.is_controller
        }
        key => key.spec().is_some_and(|spec| spec.scope == ListenerScope::Controller),
    }
}

impl ControllerApis {
    /// The quota of a request that creates or deletes partitions. Versions before `strict_since`
    /// do not know THROTTLING_QUOTA_EXCEEDED, so they are carried out and only made to wait.
    pub(super) fn mutation_quota<R>(&self, call: &Call<R>, strict_since: i16) -> MutationQuota {
        if call.session.is_internal() {
            return MutationQuota::default();
        }
        self.quotas.mutation_quota(client_of(call), call.header.version >= strict_since)
    }
}

fn client_of<R>(call: &Call<R>) -> Client {
    let client_id = call.header.client_id.as_ref().map_or_else(Default::default, |id| arc_str(id));
    Client { user: call.session.principal().name.clone(), client_id }
}

/// A throttle time as responses have it. It is rounded up, or a client would come back too early.
pub fn throttle_time_ms(throttle: Duration) -> i32 {
    i32::try_from(throttle.as_micros().div_ceil(1_000)).unwrap_or(i32::MAX)
}

/// Makes the connection wait for `throttle` after `reply`.
#[inline]
pub fn mute_after(mut reply: Reply, throttle: Duration) -> Reply {
    if let Reply::Frame { throttle: pause, .. } = &mut reply {
        *pause = throttle;
    }
    reply
}

/// A response that a client may be throttled after.
#[diagnostic::on_unimplemented(note = "list the response in `broker/throttling.rs`")]
pub trait Throttled {
    /// `None` if no version of the response has the field.
    fn throttle_time_ms(&mut self) -> Option<&mut i32>;

    /// Puts `throttle` in the response, unless that has a longer time from the controller. Returns
    /// the longer one.
    fn raise_throttle(&mut self, throttle: Duration) -> Duration {
        let Some(field) = self.throttle_time_ms() else { return throttle };
        *field = throttle_time_ms(throttle).max(*field);
        Duration::from_millis(*field as u64)
    }
}

macro_rules! throttled_responses {
    (with_field { $($with:ident)* } without_field { $($without:ident)* }) => {
        $(impl Throttled for messages::$with {
            fn throttle_time_ms(&mut self) -> Option<&mut i32> {
                Some(&mut self.throttle_time_ms)
            }
        })*

        $(impl Throttled for messages::$without {
            fn throttle_time_ms(&mut self) -> Option<&mut i32> {
                None
            }
        })*
    };
}

throttled_responses! {
    with_field {
        AddOffsetsToTxnResponse AddPartitionsToTxnResponse AddRaftVoterResponse
        AllocateProducerIdsResponse AlterClientQuotasResponse AlterConfigsResponse
        AlterPartitionReassignmentsResponse AlterPartitionResponse AlterReplicaLogDirsResponse
        AlterUserScramCredentialsResponse ApiVersionsResponse AssignReplicasToDirsResponse
        BrokerHeartbeatResponse BrokerRegistrationResponse ConsumerGroupDescribeResponse
        ConsumerGroupHeartbeatResponse ControllerRegistrationResponse CreateAclsResponse
        CreateDelegationTokenResponse CreatePartitionsResponse CreateTopicsResponse
        DeleteAclsResponse DeleteGroupsResponse DeleteRecordsResponse DeleteTopicsResponse
        DescribeAclsResponse DescribeClientQuotasResponse DescribeClusterResponse
        DescribeDelegationTokenResponse DescribeGroupsResponse DescribeLogDirsResponse
        DescribeProducersResponse DescribeTopicPartitionsResponse DescribeTransactionsResponse
        DescribeUserScramCredentialsResponse ElectLeadersResponse EndTxnResponse
        ExpireDelegationTokenResponse FetchResponse FetchSnapshotResponse FindCoordinatorResponse
        HeartbeatResponse IncrementalAlterConfigsResponse InitProducerIdResponse JoinGroupResponse
        LeaveGroupResponse ListConfigResourcesResponse ListGroupsResponse ListOffsetsResponse
        ListPartitionReassignmentsResponse ListTransactionsResponse MetadataResponse
        OffsetCommitResponse OffsetDeleteResponse OffsetFetchResponse OffsetForLeaderEpochResponse
        RemoveRaftVoterResponse RenewDelegationTokenResponse SyncGroupResponse
        TxnOffsetCommitResponse UnregisterBrokerResponse UnregisterControllerResponse
        UpdateFeaturesResponse UpdateRaftVoterResponse
    }
    without_field {
        DescribeQuorumResponse SaslAuthenticateResponse SaslHandshakeResponse
        WriteTxnMarkersResponse
    }
}

impl Throttled for StreamedDescribeConfigsResponse {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        Some(&mut self.throttle_time_ms)
    }
}
