//! Keeps the controller informed about this broker's log directories: which are cordoned (KIP-1066),
//! which have failed, and which replicas they hold (KIP-858).

use std::sync::Arc;
use std::time::Duration;

use ottla_base::common::BrokerId;
use ottla_broker::Broker;
use ottla_cluster::{ControllerClient, ControllerClientError};
use ottla_controller::{
    AssignDirectoriesParams, CordonDirectoriesParams, FailDirectoriesParams, supports_cordons,
};
use ottla_replica::{AssignDirsCallback, ReportFailedDirsCallback};

/// A report that takes longer is given up, and made anew from the state at that time.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a report of cordons that no controller answered.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Brings the broker's registration in line with `cordoned.log.dirs`, and returns the task that
/// does so after every change of the metadata.
pub async fn start_cordon_reports(broker: &Arc<Broker>) -> impl Future<Output = ()> + use<> {
    let mut applied = broker.applied_metadata.applied_offset();
    let mut is_settled = report_cordons(broker).await;
    let broker = broker.clone();
    async move {
        loop {
            match is_settled {
                // The sender lives in `broker`, so waiting cannot fail.
                true => _ = applied.changed().await,
                false => broker.env.clock.sleep(RETRY_PAUSE).await,
            }
            is_settled = report_cordons(&broker).await;
        }
    }
}

/// Returns `false` if the report should be repeated.
async fn report_cordons(broker: &Broker) -> bool {
    let image = broker.applied_metadata.image();
    let cordoned = broker.replicas.log_dirs.cordoned_directory_ids();
    let Some(registration) = image.broker(broker.id) else { return true };
    let registered = registration.cordoned_log_dirs.as_deref().unwrap_or_default();
    if registered == cordoned || !supports_cordons(&image) {
        return true;
    }
    let request = CordonDirectoriesParams {
        broker: broker.id,
        broker_epoch: registration.epoch,
        cordoned_dirs: cordoned,
    };
    let deadline = broker.env.clock.deadline_in(REPORT_TIMEOUT);
    let Err(error) = broker.controller.submit_and_apply(request, deadline).await else {
        return true;
    };
    log_failure("cordoned log directories", &error);
    !matches!(error, ControllerClientError::Unavailable(_))
}

fn log_failure(report: &str, error: &ControllerClientError) {
    match error {
        ControllerClientError::Unavailable(_) => tracing::debug!(%error, "cannot report {report}"),
        _ => tracing::warn!(%error, "the controller rejected the report of {report}"),
    }
}

/// Reports to the controller which directories hold this broker's replicas.
pub fn assignment_reporter(controller: ControllerClient, broker: BrokerId) -> AssignDirsCallback {
    Box::new(move |replicas| {
        let controller = controller.clone();
        Box::pin(async move {
            let Some(node) = controller.image().broker(broker).cloned() else { return false };
            let replica_count = replicas.len();
            let request = AssignDirectoriesParams { broker, broker_epoch: node.epoch, replicas };
            let deadline = controller.clock().deadline_in(REPORT_TIMEOUT);
            let result = controller.submit_and_apply(request, deadline).await;
            let result = result.inspect_err(|error| log_failure("directory assignments", error));
            result.is_ok_and(|assigned_count| assigned_count == replica_count)
        })
    })
}

/// Reports this broker's failed directories to the controller.
pub fn failure_reporter(
    controller: ControllerClient,
    broker: BrokerId,
) -> ReportFailedDirsCallback {
    Box::new(move |failed| {
        let controller = controller.clone();
        Box::pin(async move {
            loop {
                let Some(node) = controller.image().broker(broker).cloned() else { return false };
                let failed_dirs = failed.clone();
                let request =
                    FailDirectoriesParams { broker, broker_epoch: node.epoch, failed_dirs };
                let deadline = controller.clock().deadline_in(REPORT_TIMEOUT);
                match controller.submit_and_apply(request, deadline).await {
                    Ok(true) => return true,
                    Ok(false) => {}
                    Err(error) => {
                        log_failure("failed log directories", &error);
                        return false;
                    }
                }
            }
        })
    })
}
