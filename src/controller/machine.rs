//! The controller as a [`Machine`], and the [`ControllerRequest`] trait that its requests
//! implement.

use std::convert::Infallible;

use super::bootstrap::encode_metadata_batch;
use super::brokers::ControllerSoftState;
use super::config::ControllerConfig;
use super::error::ControllerError;
use super::request::ReadImageParams;
use ottla_base::common::BrokerId;
use ottla_base::env::Instant;
use ottla_base::machine::{
    Context, Decision, Machine, Position, ReplayEntry, RequestHandler, Ticket,
};
use ottla_metadata::Image;
use ottla_protocol::records::metadata::MetadataRecord;

/// The controller's replicated state. Its image includes all appended records, so it may be ahead
/// of the committed one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Controller {
    pub(super) image: Image,
}

pub(super) type ControllerContext<'a> = Context<'a, ControllerConfig>;

/// A request to the controller. These are never parked, so they simply return their response.
pub trait ControllerRequest {
    /// Whether only nodes cause the request. It is then decided before those of waiting clients.
    const IS_FROM_NODE: bool = false;
    type Response: Send + 'static;

    /// Validates the request against `image` and returns the records that carry it out.
    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response>;

    /// Whether `response` says that the work took a whole batch and is not finished. The
    /// [`ControllerHandle`](super::ControllerHandle) then submits the request again.
    fn is_in_progress(_response: &Self::Response) -> bool {
        false
    }
}

/// Records to append atomically, and the response to send once they are committed.
#[derive(Debug)]
pub struct ControllerResult<R> {
    pub records: Vec<MetadataRecord>,
    pub response: R,
}

impl<R> ControllerResult<R> {
    pub fn without_records(response: R) -> Self {
        Self { records: Vec::new(), response }
    }

    /// Whether the records are within the journal's count and size limits for one batch.
    pub fn fits_in_batch(&self, cx: &ControllerContext<'_>) -> bool {
        if self.records.len() > Decision::<Controller>::RECORDS_MAX {
            return false;
        }
        let batch = encode_metadata_batch(&self.records, cx.now_ms);
        batch.size_bytes() <= cx.batch_bytes_max
    }

    /// Drops the records that have to wait for a later batch. Returns whether all fit.
    pub(super) fn keep_first_batch(&mut self, cx: &ControllerContext<'_>) -> bool {
        let count = self.records.len();
        while self.records.len() > 2 && !self.fits_in_batch(cx) {
            let half = self.records.len() / 2;
            // No image may have a topic without partitions.
            let splits_topic = matches!(self.records[half - 1], MetadataRecord::Topic(_));
            self.records.truncate(half + usize::from(splits_topic));
        }
        self.records.len() == count
    }
}

impl<T> ControllerResult<Result<T, ControllerError>> {
    /// Rejects the whole request.
    pub fn from_error(error: impl Into<ControllerError>) -> Self {
        Self::without_records(Err(error.into()))
    }
}

impl<R: ControllerRequest> RequestHandler<&R> for Controller {
    type Response = R::Response;

    fn decide(
        &self,
        request: &R,
        soft: &mut ControllerSoftState,
        ticket: Ticket<R::Response>,
        cx: &ControllerContext<'_>,
    ) -> Decision<Self> {
        let ControllerResult { records, response } = request.plan(&self.image, soft, cx);
        Decision::new(records, ticket, response)
    }
}

#[derive(Debug, Clone, Copy)]
pub enum ControllerTimer {
    SessionExpired(BrokerId),
    /// The image may have pending partition changes.
    Settle,
    /// Partitions may be able to return to their preferred leaders.
    Rebalance,
    /// Brokers may be able to get their leaderships back, or to give them up for maintenance.
    LeaderReturn,
    /// Partitions may be waiting for a replica, which the log must say.
    WaitWarning,
    /// Delegation tokens may have expired.
    TokenSweep,
}

impl Machine for Controller {
    type Inputs = ControllerConfig;
    type Record = MetadataRecord;
    type Effect = Infallible;
    type SoftState = ControllerSoftState;
    type Timer = ControllerTimer;

    fn on_elected(&self, cx: &ControllerContext<'_>) -> (ControllerSoftState, Decision<Self>) {
        (ControllerSoftState::new(&self.image, cx), Decision::default())
    }

    fn replay(&mut self, entry: ReplayEntry<&MetadataRecord>, position: Position) {
        self.image.apply(entry.expect_plain(), position);
    }

    fn expired_timers(
        &self,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> Vec<ControllerTimer> {
        let expired = soft.sessions.take_expired(cx).into_iter();
        let settle = soft.is_unsettled.then_some(ControllerTimer::Settle);
        let rebalance = soft.next_rebalance.take_if(|due| *due <= cx.now);
        let rebalance = rebalance.map(|_| ControllerTimer::Rebalance);
        let returns = soft.returns.next_check.take_if(|due| *due <= cx.now);
        let returns = returns.map(|_| ControllerTimer::LeaderReturn);
        let sweep = soft.tokens.next_sweep.take_if(|due| *due <= cx.now);
        let warning = soft.next_wait_warning.take_if(|due| *due <= cx.now);
        let warning = warning.map(|_| ControllerTimer::WaitWarning);
        let others =
            [settle, rebalance, returns, warning, sweep.map(|_| ControllerTimer::TokenSweep)];
        expired.map(ControllerTimer::SessionExpired).chain(others.into_iter().flatten()).collect()
    }

    fn on_timer(
        &self,
        soft: &mut ControllerSoftState,
        timer: ControllerTimer,
        cx: &ControllerContext<'_>,
    ) -> Decision<Self> {
        let records = match timer {
            ControllerTimer::SessionExpired(id) => soft.fence_stale_broker(&self.image, id, cx),
            ControllerTimer::Settle => soft.settle(&self.image, cx),
            ControllerTimer::Rebalance => soft.rebalance_leaders(&self.image, cx),
            ControllerTimer::LeaderReturn => soft.return_leaders(&self.image, cx),
            ControllerTimer::WaitWarning => {
                soft.warn_about_waits(&self.image, cx);
                Vec::new()
            }
            ControllerTimer::TokenSweep => soft.tokens.sweep(&self.image, cx),
        };
        Decision { records, ..Decision::default() }
    }

    fn next_deadline(&self, soft: &ControllerSoftState) -> Option<Instant> {
        let settle = soft.is_unsettled.then(Instant::default);
        let deadlines = [
            settle,
            soft.sessions.next_deadline(),
            soft.next_rebalance,
            soft.returns.next_check,
            soft.next_wait_warning,
            soft.tokens.next_sweep,
        ];
        deadlines.into_iter().flatten().min()
    }
}

impl ControllerRequest for ReadImageParams {
    type Response = Image;

    fn plan(
        &self,
        image: &Image,
        _soft: &mut ControllerSoftState,
        _cx: &ControllerContext<'_>,
    ) -> ControllerResult<Image> {
        ControllerResult::without_records(image.clone())
    }
}
