//! What the handlers for ACLs, SCRAM credentials, delegation tokens and client quotas share.

use crate::convert::wire_str;
use crate::{ControllerApis, error_mapping};
use ottla_controller::security::{SecurityChange, SecurityError, SecurityRequest};
use ottla_protocol::StrBytes;
use ottla_protocol::error::ErrorCode;

/// Without a [`SecurityError`], UNSUPPORTED_VERSION comes only from forwarding.
const OLD_CONTROLLER: &str =
    "The active controller is of a release without this API. Upgrade all nodes first.";

/// The error fields of a response, or of one of its items.
#[derive(Debug, Clone)]
pub struct Outcome {
    pub code: i16,
    pub message: Option<StrBytes>,
}

impl Outcome {
    pub fn new(code: ErrorCode, message: &str) -> Self {
        Self { code: code as i16, message: Some(wire_str(message)) }
    }

    pub fn of<T>(result: &Result<T, SecurityError>) -> Self {
        result.as_ref().map_or_else(Self::from, |_| ErrorCode::None.into())
    }
}

impl From<ErrorCode> for Outcome {
    fn from(code: ErrorCode) -> Self {
        let message = (code == ErrorCode::UnsupportedVersion).then(|| wire_str(OLD_CONTROLLER));
        Self { code: code as i16, message }
    }
}

impl From<&SecurityError> for Outcome {
    fn from(error: &SecurityError) -> Self {
        match error_mapping::security_code(error) {
            // Kafka never sends a message with this code.
            code @ ErrorCode::UnknownServerError => code.into(),
            code => Self::new(code, &error.to_string()),
        }
    }
}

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
    match controller.submit(change).await {
        Ok(result) => result.map_err(|error| Outcome::from(&error)),
        Err(error) => Err(error_mapping::controller_call_code(&error).into()),
    }
}
