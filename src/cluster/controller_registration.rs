//! Registers a controller's endpoints and features (Kafka: `ControllerRegistrationManager`).

use std::time::Duration;

use super::client::{ControllerClient, ControllerClientError};
use ottla_controller::{RegisterControllerParams, supports_controller_registration};

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Registers once the metadata version allows it, and again if an operator unregisters this running
/// controller, since no feature can change while a voter is unregistered. A node that `is_combined`
/// waits until there is a second voter, which saves a single node a write at each start.
pub async fn register_controller(
    controller: ControllerClient,
    registration: RegisterControllerParams,
    is_combined: bool,
) {
    let mut leader = controller.leader();
    if is_combined && leader.wait_for(|leader| leader.voter_count > 1).await.is_err() {
        return;
    }
    let clock = controller.clock();
    let mut applied = controller.publisher().applied_offset();
    while !supports_controller_registration(&controller.image()) {
        // The sender lives in `controller`, so waiting cannot fail.
        let _ = applied.changed().await;
    }
    loop {
        match controller.submit(registration.clone(), clock.deadline_in(ATTEMPT_TIMEOUT)).await {
            Ok(()) => {
                let is_unregistered = || {
                    let (image, id) = (controller.image(), registration.id);
                    image.controller(id).is_none() && !image.node_marks().is_retired(id)
                };
                while applied.changed().await.is_ok() && !is_unregistered() {}
            }
            Err(ControllerClientError::Unavailable(_)) => clock.sleep(RETRY_PAUSE).await,
            Err(error) => return tracing::error!(%error, "this controller cannot register"),
        }
    }
}
