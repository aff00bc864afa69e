//! What the handlers for ACLs, SCRAM credentials, delegation tokens and client quotas share.

use crate::ControllerApis;
use crate::error_mapping::{self, Outcome};
use ottla_controller::security::{SecurityChange, SecurityRequest};

/// Submits an operator's request. It is rejected only when memory is critical, because a quota or
/// an ACL may be the remedy for a shortage (decision D12).
///
/// # Errors
/// The request failed as a whole.
pub async fn submit<R: SecurityRequest>(
    controller: &ControllerApis,
    request: R,
) -> Result<R::Response, Outcome> {
    let has_free_memory = !controller.headroom.is_critical();
    submit_change(controller, SecurityChange { request, has_free_memory }).await
}

/// # Errors
/// The request failed as a whole.
pub async fn submit_change<R: SecurityRequest>(
    controller: &ControllerApis,
    change: SecurityChange<R>,
) -> Result<R::Response, Outcome> {
    error_mapping::response_or_failure(controller.submit(change).await)
}
