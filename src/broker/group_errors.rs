//! The codes and messages of errors in the APIs of consumer, share and streams groups.

use std::sync::Arc;

use crate::Broker;
use crate::error_mapping::group_code;
use ottla_base::common::truncate_chars;
use ottla_coordinator::group::GroupError;
use ottla_metadata::MIRROR_FEATURE;
use ottla_protocol::error::ErrorCode;

/// A message quotes the request, and must fit in a string of the protocol.
const MESSAGE_CHARS_MAX: usize = 8_000;

/// An error code and its message, as the APIs of share groups have them.
pub type ErrorFields = (i16, Option<Arc<str>>);

/// The code with Kafka's default message.
pub fn default_error(code: i16) -> ErrorFields {
    (code, ErrorCode::check(code).err().map(|code| code.exception().1.into()))
}

/// The error's own message, if it says more than its code.
pub fn error_message(error: &GroupError) -> Option<Arc<str>> {
    let has_message = matches!(error, GroupError::Membership(_) | GroupError::TooLarge { .. });
    has_message.then(|| truncate_chars(&error.to_string(), MESSAGE_CHARS_MAX).into())
}

pub fn group_error(error: &GroupError) -> ErrorFields {
    let (code, default_message) = default_error(group_code(error) as i16);
    (code, error_message(error).or(default_message))
}

impl Broker {
    /// Clients take GROUP_ID_NOT_FOUND as fatal, and join again after UNKNOWN_MEMBER_ID. A member
    /// of a group that is missing may also have come over from the source of a mirror.
    pub(crate) fn heartbeat_code(
        &self,
        error: &GroupError,
        group_id: &str,
        epoch: i32,
    ) -> ErrorCode {
        let code = group_code(error);
        if code != ErrorCode::GroupIdNotFound || epoch <= 0 {
            return code;
        }
        let hooks = self.test_hooks.as_ref();
        let is_emptied = hooks.is_some_and(|it| it.emptied_groups.contains(group_id));
        let has_mirrored = self.image().feature_level(MIRROR_FEATURE) > 0;
        if is_emptied || has_mirrored { ErrorCode::UnknownMemberId } else { code }
    }
}
