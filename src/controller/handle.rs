//! The controller's in-process client. It returns a response only after this broker's image
//! includes the change, so that a topic can be used as soon as it is created.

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
    /// broker. Dropping the future after its first poll discards the response but does not undo the
    /// change.
    ///
    /// # Errors
    /// [`SubmitError`], which is always retriable here. After [`SubmitError::Interrupted`] the
    /// change may have taken effect.
    pub async fn submit<R: ControllerRequest>(
        &self,
        request: R,
    ) -> Result<R::Response, SubmitError> {
        let (response, end_offset) = self.runtime.submit(request).await?;
        let mut applied = self.publisher.applied_offset();
        let reached = applied.wait_for(|offset| *offset >= end_offset).await;
        reached.map_err(|_| SubmitError::Interrupted)?;
        Ok(response)
    }

    /// This broker's current image.
    pub fn image(&self) -> Arc<Image> {
        self.publisher.image()
    }
}
