//! Feeds the broker of a combined node with the metadata that its own controller has committed.

use std::sync::Arc;

use crate::env::Tasks;
use crate::metadata::Publisher;

/// Passes each new image of `controller` on to `broker`, until the future is dropped. Both then
/// share its memory. Changes that are committed while the broker is busy arrive as one.
pub async fn follow_local_controller(
    tasks: Tasks,
    controller: Arc<Publisher>,
    broker: Arc<Publisher>,
) {
    let mut committed = controller.applied_offset();
    loop {
        let applied = broker.borrow_image().end_offset;
        // The sender lives in `controller`, so waiting cannot fail.
        let _ = committed.wait_for(|offset| *offset > applied).await;
        let (image, broker) = (controller.image(), broker.clone());
        if !run_subscribers(&tasks, move || broker.publish_image(image)).await {
            return;
        }
    }
}

/// Runs `publish` on the blocking pool, since subscribers create and rename directories. Returns
/// `false` if the node is stopping.
pub(super) async fn run_subscribers(
    tasks: &Tasks,
    publish: impl FnOnce() + Send + 'static,
) -> bool {
    match tasks.spawn_blocking(publish).await {
        Ok(()) => true,
        Err(error) if error.is_panic() => {
            // The change is half applied, and only a startup can tell which half.
            tracing::error!(%error, "the broker could not apply a metadata change, stopping");
            tasks.abort_process();
            false
        }
        Err(_) => false,
    }
}
