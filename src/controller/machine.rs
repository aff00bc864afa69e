//! The controller as a [`Machine`]: which rule answers which request.

use std::convert::Infallible;

use super::bootstrap::encode_metadata_batch;
use super::config::ControllerConfig;
use super::request::{Answer, Request};
use super::{
    alter_configs, assign_directories, brokers, create_partitions, create_topics, delete_topics,
    fail_directories, producer_ids, update_features,
};
use crate::env::Instant;
use crate::machine::{Context, Decision, Machine, Position, ReplayEntry};
use crate::metadata::Image;
use crate::protocol::records::metadata::MetadataRecord;

pub use super::brokers::ControllerSoftState;

/// The replicated state: the image, as appended (which may be ahead of what is committed).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Controller {
    image: Image,
}

impl Controller {
    /// Goes on from `image`; the next record replayed is the one at its end offset.
    pub fn new(image: Image) -> Self {
        Self { image }
    }

    pub fn image(&self) -> &Image {
        &self.image
    }
}

pub(super) type ControllerContext<'a> = Context<'a, ControllerConfig>;

/// What a request comes to: one atomic batch and an answer.
#[derive(Debug)]
pub(super) struct ControllerResult<A> {
    pub records: Vec<MetadataRecord>,
    pub response: A,
}

impl<A> ControllerResult<A> {
    /// An answer without records.
    pub fn without_records(answer: A) -> Self {
        Self { records: Vec::new(), response: answer }
    }

    /// Whether the records go into one batch of the journal.
    pub fn fits_in_batch(&self, cx: &ControllerContext<'_>) -> bool {
        if self.records.len() > Decision::<Controller>::RECORDS_MAX {
            return false;
        }
        let batch = encode_metadata_batch(&self.records, cx.now_ms);
        batch.size_bytes() <= cx.batch_bytes_max
    }

    fn into_decision(
        self,
        cx: &ControllerContext<'_>,
        wrap: impl FnOnce(A) -> Answer,
    ) -> Decision<Controller> {
        Decision::done(self.records, cx.ticket, wrap(self.response))
    }
}

impl Machine for Controller {
    type Inputs = ControllerConfig;
    type Request = Request;
    type Response = Answer;
    type Record = MetadataRecord;
    type Effect = Infallible;
    type SoftState = ControllerSoftState;

    fn on_elected(&self, cx: &ControllerContext<'_>) -> (ControllerSoftState, Decision<Self>) {
        (ControllerSoftState::new(&self.image, cx), Decision::default())
    }

    fn decide(
        &self,
        soft: &mut ControllerSoftState,
        request: Request,
        cx: &ControllerContext<'_>,
    ) -> Decision<Self> {
        let image = &self.image;
        match request {
            Request::CreateTopicsParams(ask) => {
                create_topics::plan(image, &ask, cx).into_decision(cx, Answer::CreateTopics)
            }
            Request::DeleteTopicsParams(ask) => {
                delete_topics::plan(image, &ask, cx).into_decision(cx, Answer::DeleteTopics)
            }
            Request::CreatePartitionsParams(ask) => {
                create_partitions::plan(image, &ask, cx).into_decision(cx, Answer::CreatePartitions)
            }
            Request::AlterConfigsParams(ask) => {
                alter_configs::plan(image, &ask, cx).into_decision(cx, Answer::AlterConfigs)
            }
            Request::ReplaceConfigsParams(ask) => {
                alter_configs::plan_replace(image, &ask, cx).into_decision(cx, Answer::AlterConfigs)
            }
            Request::RegisterBrokerParams(ask) => {
                brokers::register(image, soft, &ask, cx).into_decision(cx, Answer::RegisterBroker)
            }
            Request::BrokerHeartbeatParams(ask) => {
                brokers::heartbeat(image, soft, &ask, cx).into_decision(cx, Answer::Heartbeat)
            }
            Request::UnregisterBrokerParams(ask) => brokers::unregister(image, soft, &ask, cx)
                .into_decision(cx, Answer::UnregisterBroker),
            Request::AllocateProducerIdsParams(ask) => {
                producer_ids::allocate(image, &ask).into_decision(cx, Answer::AllocateProducerIds)
            }
            Request::AssignDirectoriesParams(ask) => assign_directories::plan(image, &ask, cx)
                .into_decision(cx, Answer::AssignDirectories),
            Request::CordonDirectoriesParams(ask) => {
                super::cordon::plan(image, &ask).into_decision(cx, Answer::CordonDirectories)
            }
            Request::FailDirectoriesParams(ask) => {
                fail_directories::plan(image, &ask, cx).into_decision(cx, Answer::FailDirectories)
            }
            Request::UpdateFeaturesParams(ask) => {
                update_features::plan(image, &ask, cx).into_decision(cx, Answer::UpdateFeatures)
            }
            Request::FenceSilent(id) => brokers::fence_stale_broker(image, soft, id, cx)
                .into_decision(cx, |()| Answer::Fenced),
        }
    }

    fn replay(&mut self, entry: ReplayEntry<&MetadataRecord>, at: Position) {
        self.image.apply(entry.expect_plain(), at);
    }

    fn expired_timers(
        &self,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> Vec<Request> {
        soft.expire_sessions(&self.image, cx.now).into_iter().map(Request::FenceSilent).collect()
    }

    fn next_deadline(&self, soft: &ControllerSoftState) -> Option<Instant> {
        soft.next_deadline()
    }
}
