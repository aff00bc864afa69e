//! Applies client quotas to requests (Kafka: `RequestHandlerHelper`). A throttled request is
//! answered at once. The response tells the throttle time, and the connection then starts no
//! request for that long (KIP-219).

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::convert::arc_str;
use super::handlers::produce::ProduceQuota;
use super::handlers::{AnyCall, Call, fetch};
use super::{ControllerApis, Role};
use ottla_base::common::lock;
use ottla_base::env::{Clock, Instant};
use ottla_net::{Reply, is_node_client_id};
use ottla_protocol::api::{ApiKey, ListenerScope};
use ottla_protocol::header::RequestHeader;
use ottla_protocol::messages::ProduceRequest;
use ottla_replica::FetchResult;
use ottla_security::quota::{Client, ClientQuotas, MutationQuota};

/// Measures what one client's request costs. Its time counts from its start until the meter is
/// dropped, except while it waits within [`Meter::excluding_waits`]. The default is for a request
/// that no quota applies to: it measures nothing and never throttles.
#[derive(Default)]
pub struct Meter<'a>(Option<Box<Account<'a>>>);

struct Account<'a> {
    quotas: &'a ClientQuotas,
    clock: &'a Clock,
    client: Client,
    /// The time up to `busy_since` that has not been charged yet.
    uncharged: Duration,
    /// `None` while the request waits.
    busy_since: Option<Instant>,
    /// The time that other threads have spent on the batches of a Produce.
    heavy_check_time: Option<Arc<Mutex<Duration>>>,
    /// The part of a Fetch response that has been charged.
    admitted_bytes: usize,
}

impl<'a> Meter<'a> {
    /// `start` is when the decoding of `call` began.
    pub fn new(role: &'a dyn Role, call: &AnyCall, start: Instant) -> Self {
        Self(Some(Box::new(Account {
            quotas: role.quotas(),
            clock: &role.env().clock,
            client: client_of(call),
            uncharged: Duration::ZERO,
            busy_since: Some(start),
            heavy_check_time: None,
            admitted_bytes: 0,
        })))
    }

    /// Awaits `work`. The time between its polls does not count, because it keeps no thread busy.
    #[inline]
    pub fn excluding_waits<F: Future>(
        &mut self,
        mut work: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        poll_fn(move |cx| {
            if let Some(account) = &mut self.0 {
                account.resume();
            }
            let progress = work.as_mut().poll(cx);
            if let Some(account) = &mut self.0
                && progress.is_pending()
            {
                account.pause();
            }
            progress
        })
    }

    /// Charges the time so far, and returns the throttle time of the request quota.
    pub fn charge_time(&mut self) -> Duration {
        let Some(account) = &mut self.0 else { return Duration::ZERO };
        let busy = account.take_busy_time();
        account.quotas.record_request_time(&account.client, busy)
    }

    /// Charges a Produce. Call it before the append, so that the requests that start while this one
    /// awaits its acknowledgement see its bytes.
    #[inline]
    pub fn charge_produce(
        &mut self,
        call: &Call<ProduceRequest>,
        body_bytes: usize,
    ) -> ProduceQuota {
        let Some(account) = &mut self.0 else { return ProduceQuota::default() };
        // The key, the version, the correlation id, the client id, and from v9 on the tags.
        let header_bytes =
            10 + account.client.client_id.len() + usize::from(call.header.version >= 9);
        let for_bytes = account.quotas.record_produce(&account.client, header_bytes + body_bytes);
        let heavy_check_time = Some(account.heavy_check_time.insert(Arc::default()).clone());
        if call.request.acks == 0 {
            // As in Kafka, the time of a request without a response is free.
            self.0 = None;
        }
        let throttle_time_ms = throttle_time_ms(for_bytes.max(self.charge_time()));
        ProduceQuota { throttle_time_ms, heavy_check_time }
    }

    /// See [`ClientQuotas::fetch_bytes_max`].
    #[inline]
    pub fn fetch_bytes_max(&self) -> i32 {
        self.0.as_ref().and_then(|it| it.quotas.fetch_bytes_max(&it.client)).unwrap_or(i32::MAX)
    }

    /// Charges a Fetch for the records that it has found. Returns the throttle time.
    ///
    /// # Errors
    /// The throttle time of a response that must be empty.
    #[inline]
    pub fn admit_fetch(&mut self, result: &FetchResult) -> Result<Duration, Duration> {
        let for_time = self.charge_time();
        let Some(account) = &mut self.0 else { return Ok(Duration::ZERO) };
        let Account { quotas, client, admitted_bytes, .. } = &mut **account;
        let size_bytes = fetch::size_bytes_min(result);
        if !for_time.is_zero() && (size_bytes == 0 || !quotas.is_fetch_overdue(client)) {
            return Err(for_time.max(quotas.fetch_throttle(client, size_bytes)));
        }
        let admission = quotas.admit_fetch(client, size_bytes);
        let throttle = admission.map_err(|throttle| throttle.max(for_time))?;
        *admitted_bytes = size_bytes;
        Ok(throttle.max(for_time))
    }

    /// How long the client must wait because of the bytes that it has fetched before. A ShareFetch
    /// asks this first, because withholding acquired records would use up their delivery attempts.
    pub fn fetch_debt(&self) -> Duration {
        self.0.as_ref().map_or(Duration::ZERO, |it| it.quotas.fetch_throttle(&it.client, 0))
    }

    /// Charges the rest of a Fetch response that was admitted.
    #[inline]
    pub fn charge_fetch_reply(&self, reply: &Reply) {
        if let (Some(account), Reply::Frame { head, rest, .. }) = (&self.0, reply) {
            let size_bytes = head.len() + rest.iter().map(|it| it.size_bytes()).sum::<usize>();
            let late_bytes = size_bytes.saturating_sub(account.admitted_bytes);
            account.quotas.record_late_fetch_bytes(&account.client, late_bytes);
        }
    }
}

impl Drop for Meter<'_> {
    #[inline]
    fn drop(&mut self) {
        if let Some(account) = &mut self.0 {
            account.close();
        }
    }
}

// If these were inlined, every API would get a copy of them.
impl Account<'_> {
    fn take_busy_time(&mut self) -> Duration {
        let now = self.clock.now();
        let running = self.busy_since.replace(now).map_or(Duration::ZERO, |since| now - since);
        std::mem::take(&mut self.uncharged) + running
    }

    #[inline(never)]
    fn pause(&mut self) {
        self.uncharged = self.take_busy_time();
        self.busy_since = None;
    }

    #[inline(never)]
    fn resume(&mut self) {
        self.busy_since.get_or_insert_with(|| self.clock.now());
    }

    /// Charges the encoding of the response, or the work on a request that was abandoned.
    #[inline(never)]
    fn close(&mut self) {
        let elsewhere = self.heavy_check_time.as_ref().map_or(Duration::ZERO, |time| *lock(time));
        let busy = self.take_busy_time() + elsewhere;
        self.quotas.record_late_request_time(&self.client, busy);
    }
}

/// Whether this is a request that nodes send to each other. Anybody can send one, so that alone
/// does not exempt it from quotas.
pub fn is_request_of_nodes(call: &AnyCall) -> bool {
    let RequestHeader { key, version, client_id, .. } = &call.header;
    let has_node_id = client_id.as_deref().is_some_and(is_node_client_id);
    match key {
        ApiKey::WriteTxnMarkers => true,
        ApiKey::AddPartitionsToTxn => *version >= 4,
        ApiKey::Fetch => {
            call.listener.is_controller
                || call.request.downcast_ref().is_some_and(fetch::is_follower)
        }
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
    pub(super) fn mutation_quota(&self, call: &AnyCall, strict_since: i16) -> MutationQuota {
        if call.session.is_internal() {
            return MutationQuota::default();
        }
        self.quotas.mutation_quota(client_of(call), call.header.version >= strict_since)
    }
}

fn client_of(call: &AnyCall) -> Client {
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

/// Puts `throttle` in a response's `field`, unless that has a longer time from the controller.
/// Returns the longer one.
pub fn raise_throttle(field: Option<&mut i32>, throttle: Duration) -> Duration {
    let Some(field) = field.filter(|ms| **ms != 0 || !throttle.is_zero()) else { return throttle };
    *field = throttle_time_ms(throttle).max(*field);
    Duration::from_millis(*field as u64)
}
