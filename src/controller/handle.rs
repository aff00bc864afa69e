//! The controller's in-process client. It returns a response only after this broker's image
//! includes the change, so that a topic can be used as soon as it is created.

use std::convert::Infallible;
use std::sync::Arc;

use arc_swap::ArcSwap;

use super::config::ControllerConfig;
use super::machine::Controller;
use super::request::*;
use crate::env::Env;
use crate::machine::{Journal, Runtime, SubmitError};
use crate::metadata::{Image, Publisher};

/// Submits requests to the local controller. Clones share the same controller.
#[derive(Clone)]
pub struct ControllerHandle {
    runtime: Arc<Runtime<Controller>>,
    publisher: Arc<Publisher>,
}

/// A request with the type of its answer.
pub trait ControllerRequest: Into<Request> {
    type Answer;
    /// `None` for the answer to another request.
    fn answer(answer: Answer) -> Option<Self::Answer>;
}

macro_rules! asks {
    ($($request:ident => $answer:ident($type:ty);)+) => {$(
        impl From<$request> for Request {
            fn from(request: $request) -> Self {
                Self::$request(request)
            }
        }

        impl ControllerRequest for $request {
            type Answer = $type;
            fn answer(answer: Answer) -> Option<$type> {
                match answer {
                    Answer::$answer(answer) => Some(answer),
                    _ => None,
                }
            }
        }
    )+};
}

asks! {
    CreateTopicsParams        => CreateTopics(Vec<CreateTopicResult>);
    DeleteTopicsParams        => DeleteTopics(Vec<DeleteTopicResult>);
    CreatePartitionsParams    => CreatePartitions(Vec<CreatePartitionsResult>);
    AlterConfigsParams        => AlterConfigs(Vec<AlterConfigResult>);
    ReplaceConfigsParams      => AlterConfigs(Vec<AlterConfigResult>);
    RegisterBrokerParams      => RegisterBroker(Result<RegisterBrokerResult, super::ControllerError>);
    BrokerHeartbeatParams           => Heartbeat(Result<BrokerHeartbeatResult, super::ControllerError>);
    UnregisterBrokerParams    => UnregisterBroker(Result<(), super::ControllerError>);
    AllocateProducerIdsParams => AllocateProducerIds(Result<ProducerIdBlock, super::ControllerError>);
    AssignDirectoriesParams   => AssignDirectories(Result<usize, super::ControllerError>);
    FailDirectoriesParams     => FailDirectories(Result<bool, super::ControllerError>);
    CordonDirectoriesParams   => CordonDirectories(Result<(), super::ControllerError>);
    UpdateFeaturesParams      => UpdateFeatures(Result<(), super::ControllerError>);
}

/// Creates the controller's runtime over the metadata log. Whenever this node becomes leader, the
/// machine starts from the committed image. Spawn [`Runtime::run`] on the control runtime.
pub fn new_runtime(
    journal: Arc<dyn Journal>,
    publisher: Arc<Publisher>,
    env: Env,
    config: Arc<ArcSwap<ControllerConfig>>,
) -> Runtime<Controller> {
    let snapshot_source = move || {
        let image = publisher.image();
        let end_offset = image.end_offset;
        (Controller::new(Image::clone(&image)), end_offset)
    };
    let no_effects = Box::new(|effect: Infallible, _| match effect {});
    Runtime::with_snapshot_source(Box::new(snapshot_source), journal, env, config, no_effects)
}

impl ControllerHandle {
    pub fn new(runtime: Arc<Runtime<Controller>>, publisher: Arc<Publisher>) -> Self {
        Self { runtime, publisher }
    }

    /// Submits `request` and returns its response once the change is committed and applied on this
    /// broker. Dropping the future after its first poll discards the response but does not undo the
    /// change.
    ///
    /// # Errors
    /// [`SubmitError`], which is always retriable here. After [`SubmitError::Interrupted`] the
    /// change may have taken effect.
    pub async fn submit<Q: ControllerRequest>(&self, request: Q) -> Result<Q::Answer, SubmitError> {
        let (answer, end_offset) = self.runtime.submit(request.into()).await?;
        let mut applied = self.publisher.applied_offset();
        let reached = applied.wait_for(|offset| *offset >= end_offset).await;
        reached.map_err(|_| SubmitError::Interrupted)?;
        match Q::answer(answer) {
            Some(answer) => Ok(answer),
            None => crate::common::broken_invariant(
                concat!(file!(), ":", line!()),
                "a decision answers its own request",
                std::any::type_name::<Q>(),
            ),
        }
    }

    /// This broker's current image.
    pub fn image(&self) -> Arc<Image> {
        self.publisher.image()
    }
}
