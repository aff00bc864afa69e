//! Feeds a broker with the committed metadata that its node has: that of its own controller, or
//! what its observer has fetched.

use std::sync::Arc;

use ottla_base::env::Tasks;
use ottla_metadata::Publisher;

/// Passes each new image of `committed` on to `broker`, until the future is dropped. Both then
/// share its memory. Changes that are committed while the broker is busy arrive as one.
pub async fn apply_committed(tasks: Tasks, committed: Arc<Publisher>, broker: Arc<Publisher>) {
    let mut end_offset = committed.applied_offset();
    loop {
        let applied = broker.borrow_image().end_offset;
        // The sender lives in `committed`, so waiting cannot fail.
        let _ = end_offset.wait_for(|offset| *offset > applied).await;
        let (image, broker) = (committed.image(), broker.clone());
        if !run_subscribers(&tasks, move || broker.publish_image(image)).await {
            return;
        }
    }
}

/// Runs `publish` on the blocking pool, since it decodes a snapshot or works on directories.
/// Returns `false` if the node is stopping.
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
