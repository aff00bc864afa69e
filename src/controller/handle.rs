//! The controller's in-process client. It returns a response only after its publisher's image
//! includes the change.

use std::convert::Infallible;
use std::sync::Arc;

use arc_swap::ArcSwap;

use super::config::ControllerConfig;
use super::machine::{Controller, ControllerRequest};
use crate::env::Env;
use crate::machine::{Journal, Runtime, SubmitError};
use crate::metadata::{Image, Publisher};

/// Submits requests to the local controller. Clones share the same controller.
#[derive(Clone)]
pub struct ControllerHandle {
    runtime: Arc<Runtime<Controller>>,
    publisher: Arc<Publisher>,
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
        (Controller { image: Image::clone(&image) }, end_offset)
    };
    let no_effects = Box::new(|effect: Infallible, _| match effect {});
    Runtime::with_snapshot_source(Box::new(snapshot_source), journal, env, config, no_effects)
}

impl ControllerHandle {
    pub fn new(runtime: Arc<Runtime<Controller>>, publisher: Arc<Publisher>) -> Self {
        Self { runtime, publisher }
    }

    /// Submits `request` and returns its response once the change is committed and applied on this
    /// node. Dropping the future after its first poll discards the response but does not undo the
    /// change.
    ///
    /// # Errors
    /// [`SubmitError`], which is always retriable here. After [`SubmitError::Interrupted`] the
    /// change may have taken effect.
    pub async fn submit<R: ControllerRequest>(
        &self,
        request: R,
    ) -> Result<R::Response, SubmitError> {
        loop {
            let decided = self.runtime.submit(&request);
            let (response, end_offset) = decided.await?;
            let mut applied = self.publisher.applied_offset();
            let reached = applied.wait_for(|offset| *offset >= end_offset).await;
            reached.map_err(|_| SubmitError::Interrupted)?;
            if !R::is_in_progress(&response) {
                return Ok(response);
            }
        }
    }

    /// How many brokers this controller has fenced for missing heartbeats since it became active.
    pub fn expired_session_count(&self) -> u64 {
        self.runtime.peek(|_, soft| soft.expired_session_count).unwrap_or(0)
    }

    /// The committed image.
    #[cfg(test)]
    pub fn image(&self) -> Arc<Image> {
        self.publisher.image()
    }
}
