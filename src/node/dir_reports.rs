//! Keeps the controller informed about this broker's log directories: which are cordoned (KIP-1066),
//! which have failed, and which replicas they hold (KIP-858).

use std::sync::Arc;

use crate::broker::Broker;
use crate::common::BrokerId;
use crate::controller::{
    AssignDirectoriesParams, ControllerHandle, CordonDirectoriesParams, FailDirectoriesParams,
    supports_cordons,
};
use crate::replica::{AssignDirsCallback, ReportFailedDirsCallback};

/// Brings the broker's registration in line with `cordoned.log.dirs`, now and after every change of
/// the metadata.
pub async fn start_cordon_reports(broker: &Arc<Broker>) {
    let mut applied = broker.publisher.applied_offset();
    report_cordons(broker).await;
    let weak_broker = Arc::downgrade(broker);
    broker.env.tasks.spawn_control(async move {
        while applied.changed().await.is_ok()
            && let Some(broker) = weak_broker.upgrade()
        {
            report_cordons(&broker).await;
        }
    });
}

async fn report_cordons(broker: &Broker) {
    let image = broker.publisher.image();
    let cordoned = broker.replicas.log_dirs.cordoned_directory_ids();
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
        Ok(Err(rejection)) => rejection.to_string(),
        Err(error) => error.to_string(),
    };
    tracing::warn!(error, "cannot report cordoned log directories to the controller");
}

/// Reports to the controller which directories hold this broker's replicas.
pub fn assignment_reporter(controller: ControllerHandle, broker: BrokerId) -> AssignDirsCallback {
    Box::new(move |replicas| {
        let controller = controller.clone();
        Box::pin(async move {
            let Some(node) = controller.image().broker(broker).cloned() else { return false };
            let replica_count = replicas.len();
            let request = AssignDirectoriesParams { broker, broker_epoch: node.epoch, replicas };
            match controller.submit(request).await {
                Ok(Ok(assigned_count)) => assigned_count == replica_count,
                Ok(Err(error)) => {
                    tracing::warn!(%error, "the controller rejected the directory assignments");
                    false
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot report directory assignments to the controller");
                    false
                }
            }
        })
    })
}

/// Reports this broker's failed directories to the controller.
pub fn failure_reporter(
    controller: ControllerHandle,
    broker: BrokerId,
) -> ReportFailedDirsCallback {
    Box::new(move |failed| {
        let controller = controller.clone();
        Box::pin(async move {
            loop {
                let Some(node) = controller.image().broker(broker).cloned() else { return false };
                let failed = failed.clone();
                let request =
                    FailDirectoriesParams { broker, broker_epoch: node.epoch, failed_dirs: failed };
                match controller.submit(request).await {
                    Ok(Ok(true)) => return true,
                    Ok(Ok(false)) => {}
                    Ok(Err(error)) => {
                        tracing::warn!(%error, "the controller rejected the failed directories");
                        return false;
                    }
                    Err(error) => {
                        tracing::debug!(%error, "cannot report failed directories to the controller");
                        return false;
                    }
                }
            }
        })
    })
}
