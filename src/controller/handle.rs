//! The controller's in-process client. It returns a response only after its publisher's image
//! includes the change.
//!
//! A client's request is decided on the caller's thread, under the runtime's mutex, for as long as
//! its size demands. The control thread must not block on that mutex, or the quorum would stop too.
//! So requests and the runtime's driver first wait for their turn, without blocking.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::sync::{Mutex, MutexGuard};

use super::config::ControllerConfig;
use super::machine::{Controller, ControllerRequest};
use ottla_base::common::Offset;
use ottla_base::env::{Clock, Env};
use ottla_base::machine::{Journal, Runtime, SubmitError};
use ottla_metadata::{Image, Publisher};

/// tokio polls 61 tasks between two looks at its timers, and that many shorter decisions do no harm.
const LONG_DECISION: Duration = Duration::from_millis(2);

/// Submits requests to the local controller. Clones share the same controller.
#[derive(Clone)]
pub struct ControllerHandle {
    runtime: Arc<Runtime<Controller>>,
    publisher: Arc<Publisher>,
    clock: Clock,
    /// Held by whoever is about to lock the runtime.
    pub(super) turn: Arc<Mutex<()>>,
    /// Lets one client's request at a time compete for the turn.
    client_queue: Arc<Mutex<()>>,
}

/// Creates the controller's runtime over the metadata log. Whenever this node becomes leader, the
/// machine starts from the committed image. Spawn [`ControllerHandle::run`] on the control runtime.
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
    pub fn new(runtime: Arc<Runtime<Controller>>, publisher: Arc<Publisher>, clock: Clock) -> Self {
        Self { runtime, publisher, clock, turn: Arc::default(), client_queue: Arc::default() }
    }

    /// Returns the runtime's driver, each step of which waits for its turn.
    pub fn run(&self) -> impl Future<Output = ()> + Send + use<> {
        let (driver, turn) = (self.runtime.run(), self.turn.clone());
        async move {
            let mut driver = pin!(driver);
            loop {
                let mut turn = Some(turn.lock().await);
                // The first poll takes a step, and a second one means that another step is due.
                let has_ended = poll_fn(|cx| match turn.take() {
                    Some(_turn) => driver.as_mut().poll(cx).map(|()| true),
                    None => Poll::Ready(false),
                });
                if has_ended.await {
                    return;
                }
            }
        }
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
            let decided = {
                let _turn = self.wait_for_turn(R::IS_FROM_NODE).await;
                let started = self.clock.now();
                let decided = self.runtime.submit(&request);
                if R::IS_FROM_NODE && self.clock.now() - started >= LONG_DECISION {
                    // The brokers of a rack come and go together. Unless the control thread looks
                    // at its timers and sockets between their requests, the quorum's lease ends.
                    tokio::task::yield_now().await;
                }
                decided
            };
            let (response, end_offset) = decided.await?;
            self.wait_until_applied(end_offset).await?;
            if !R::is_in_progress(&response) {
                return Ok(response);
            }
        }
    }

    /// It is not generic, so that all requests share one copy.
    async fn wait_until_applied(&self, end_offset: Offset) -> Result<(), SubmitError> {
        let mut applied = self.publisher.applied_offset();
        let reached = applied.wait_for(|offset| *offset >= end_offset).await;
        reached.map(drop).map_err(|_| SubmitError::Interrupted)
    }

    /// A node waits for at most one client. A client is never handed the turn, because it could not
    /// pass it on while its runtime is stuck. So the first client in the queue polls for the turn,
    /// which its holder keeps for one decision or one step of the driver.
    async fn wait_for_turn(&self, is_from_node: bool) -> [Option<MutexGuard<'_, ()>>; 2] {
        if is_from_node {
            return [Some(self.turn.lock().await), None];
        }
        let place = self.client_queue.lock().await;
        loop {
            if let Ok(turn) = self.turn.try_lock() {
                return [Some(turn), Some(place)];
            }
            tokio::task::yield_now().await;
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
