//! Reports to the controller which log directories accept no new replicas (KIP-1066).

use std::sync::Arc;

use crate::broker::Broker;
use crate::controller::{CordonDirectoriesParams, supports_cordons};

/// Brings the broker's registration in line with `cordoned.log.dirs`, now and after every change of
/// the metadata.
pub async fn start_reporting(broker: &Arc<Broker>) {
    let mut applied = broker.publisher.applied_offset();
    report(broker).await;
    let weak_broker = Arc::downgrade(broker);
    broker.env.tasks.spawn_control(async move {
        while applied.changed().await.is_ok()
            && let Some(broker) = weak_broker.upgrade()
        {
            report(&broker).await;
        }
    });
}

async fn report(broker: &Broker) {
    let (image, cordoned) =
        (broker.publisher.image(), broker.replicas.log_dirs.cordoned_directory_ids());
    let Some(registration) = image.broker(broker.id) else { return };
    let registered = registration.cordoned_log_dirs.as_deref().unwrap_or_default();
    if registered == cordoned || !supports_cordons(&image) {
        return;
    }
    let request = CordonDirectoriesParams {
        broker: broker.id,
        broker_epoch: registration.epoch,
        cordoned_dirs: cordoned,
    };
    let error = match broker.controller.submit(request).await {
        Ok(Ok(())) => return,
        Ok(Err(refusal)) => refusal.to_string(),
        Err(error) => error.to_string(),
    };
    tracing::warn!(error, "the controller was not told which log directories are cordoned");
}
