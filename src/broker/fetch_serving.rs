//! The steps of a Fetch, which is authorized once its session has supplied all partitions. A follower's
//! request may go through them several times (D55).

use std::pin::pin;
use std::time::Duration;

use super::authorization::{AccessDecision, authorize_fetch, authorize_fetch_session};
use super::dispatch::{Dispatcher, decode_request};
use super::handlers::{Call, fetch};
use ottla_base::env::Instant;
use ottla_net::{FetchChannel, IncomingRequest, Reply, RequestProgress};
use ottla_protocol::header::RequestHeader;
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use ottla_replica::{LAST_RESPONSE, Receipt, Turn};

/// How one pass through the steps has ended.
enum Round {
    Last(Reply),
    Continued(Reply),
    Postponed(Instant),
}

impl Dispatcher {
    pub(super) async fn serve_fetch(&self, mut incoming: IncomingRequest) -> RequestProgress {
        let start = self.start_measuring();
        let channel = incoming.channel.take();
        let mut call = match decode_request::<FetchRequest>(incoming) {
            Ok(call) => call,
            Err(reply) => return RequestProgress::Done(reply),
        };
        let channel = channel.as_deref();
        let mut receipt = channel.map_or(Receipt::Absent, |_| fetch::receipt_of(&call.request));
        loop {
            let round = self.run_fetch_round(&mut call, start, receipt, channel).await;
            let channel = match (round, channel) {
                (Round::Last(reply), _) => return RequestProgress::Done(reply),
                (_, None) => unreachable!("a fetch without a receipt has one round"),
                (Round::Continued(reply), Some(channel)) => {
                    Box::pin(channel.send(reply)).await;
                    channel
                }
                (Round::Postponed(time), Some(channel)) => {
                    let mut pause = Box::pin(self.role.env.clock.sleep_until(time));
                    channel.unless_replaced(pause.as_mut()).await;
                    channel
                }
            };
            // A request that may not wait would be answered again and again.
            if channel.is_replaced() || call.request.max_wait_ms <= 0 {
                return RequestProgress::Done(Reply::NoResponse);
            }
            fetch::repeat(&mut call.request);
            receipt = Receipt::Outstanding;
        }
    }

    #[inline(always)]
    async fn run_fetch_round(
        &self,
        call: &mut Call<FetchRequest>,
        start: Option<Instant>,
        receipt: Receipt,
        channel: Option<&FetchChannel>,
    ) -> Round {
        let (broker, reader) = (&*self.role, &self.role.replicas.reader);
        let mut meter = self.meter(call, start);
        // This rule only edits the request.
        let _ = self.authorize(call, authorize_fetch_session);
        let revision = self.access_revision();
        let begun =
            meter.excluding_waits(pin!(fetch::begin(broker, call, revision, receipt))).await;
        let (mut params, pending) = match begun {
            Ok(fetch) => fetch,
            Err(response) => {
                return self.empty_fetch_reply(&call.header, response, meter.charge_time());
            }
        };
        params.max_bytes = params.max_bytes.min(meter.fetch_bytes_max());
        let decision =
            self.authorize(call, |request, access| authorize_fetch(request, &mut params, access));
        match pending.turn(&params) {
            Turn::Now { bytes_max } => params.max_bytes = bytes_max,
            Turn::Probe => reader.leave_out_records(&mut params),
            Turn::At(time) => {
                reader.record_progress(&params);
                return Round::Postponed(time);
            }
            Turn::AfterRequest => {
                reader.record_progress(&params);
                return Round::Last(Reply::NoResponse);
            }
        }
        let result = match decision {
            AccessDecision::Proceed(amendment) => {
                let reading = pin!(reader.fetch(params));
                let reading = pin!(meter.excluding_waits(reading));
                // Only here may a request be given up: the session has all of it, and nothing is sent.
                let result = match channel {
                    Some(channel) => channel.unless_replaced(reading).await,
                    None => Some(reading.await),
                };
                let Some(mut result) = result else { return Round::Last(Reply::NoResponse) };
                amendment.apply(&mut result);
                result
            }
            AccessDecision::Deny(result) => result,
        };
        let throttle = match meter.admit_fetch(&result) {
            Ok(throttle) => throttle,
            Err(throttle) => {
                return self.empty_fetch_reply(&call.header, fetch::withhold(pending), throttle);
            }
        };
        let finishing = pin!(fetch::finish(broker, call, pending, result));
        let mut response = meter.excluding_waits(finishing).await;
        let reply = self.throttled_reply(&call.header, &mut response, throttle);
        meter.charge_fetch_reply(&reply);
        match response.number {
            LAST_RESPONSE => Round::Last(reply),
            _ => Round::Continued(reply),
        }
    }

    #[cold]
    fn empty_fetch_reply(
        &self,
        header: &RequestHeader,
        mut response: FetchResponse,
        throttle: Duration,
    ) -> Round {
        Round::Last(self.throttled_reply(header, &mut response, throttle))
    }
}
