//! Authorization of ShareFetch and ShareAcknowledge.

use std::sync::Arc;

use super::{AccessContext, AccessDecision};
use ottla_replica::ReplicaClientError;
use ottla_replica::share::ShareAccessCheck;
use ottla_security::AclOperation::Read;
use ottla_security::Resource::{Group, Topic};

/// Denies the request with a code, or sets the `check` for its partitions. That is applied again
/// after a wait, during which the client may have lost either permission.
pub fn authorize_share_member(
    group_id: &Arc<str>,
    check: &mut Option<ShareAccessCheck>,
    access: AccessContext,
) -> AccessDecision<i16> {
    let (denial, group_id) = (access.denial(Read, Group(group_id)), group_id.clone());
    *check = Some(Box::new(move |topic, index| {
        if access.denial(Read, Topic(&topic.name)).is_some()
            || !access.allows(Read, Group(&group_id))
        {
            return Some(ReplicaClientError::TopicAuthorizationFailed);
        }
        access
            .injected_partition_code(|| topic.name.clone(), index)
            .map(ReplicaClientError::Injected)
    }));
    AccessDecision::deny_if(denial, |code| code)
}
