//! The checks of a heartbeat that do not depend on the state of its group, in Kafka's order.

use super::tasks::TaskRole;
use super::topology::check_topology;
use super::types::StreamsHeartbeatParams;
use crate::group::membership::{JOIN_EPOCH, MembershipError, STATIC_LEAVE_EPOCH};

impl StreamsHeartbeatParams {
    pub(in crate::group) fn validate(&self) -> Result<(), MembershipError> {
        let invalid = |message| Err(MembershipError::InvalidRequest(message));
        let mut subtopologies = self.topology.iter().flat_map(|it| &it.subtopologies);
        if subtopologies.any(|it| !it.source_topic_regex.is_empty()) {
            return invalid("Regular expressions for source topics are not supported yet.");
        }
        check_not_blank("MemberId", Some(&self.member_id))?;
        check_not_blank("GroupId", Some(&self.group_id))?;
        check_not_blank("InstanceId", self.instance_id.as_deref())?;
        check_not_blank("RackId", self.rack_id.as_deref())?;
        match self.member_epoch {
            JOIN_EPOCH => self.validate_join(),
            STATIC_LEAVE_EPOCH if self.instance_id.is_none() => {
                invalid("InstanceId can't be null.")
            }
            epoch if epoch < STATIC_LEAVE_EPOCH => Err(MembershipError::InvalidField(format!(
                "MemberEpoch is {epoch}, but must be greater than or equal to -2."
            ))),
            _ if self.owned.contains(&None) && self.owned.iter().any(Option::is_some) => {
                invalid("If one task-type is non-null, all must be non-null.")
            }
            _ if self.topology.is_some() => {
                invalid("Topology can only be provided when (re-)joining.")
            }
            _ => Ok(()),
        }
    }

    fn validate_join(&self) -> Result<(), MembershipError> {
        let invalid = |message| Err(MembershipError::InvalidRequest(message));
        if self.rebalance_timeout_ms.is_none() {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        }
        for (role, tasks) in TaskRole::ALL.iter().zip(&self.owned) {
            if !tasks.as_ref().is_some_and(Vec::is_empty) {
                let reason = format!("{role:?}Tasks must be empty when (re-)joining.");
                return Err(MembershipError::InvalidField(reason));
            }
        }
        match &self.topology {
            Some(topology) => check_topology(topology).map_err(MembershipError::InvalidTopology),
            None => invalid("Topology must be non-null when (re-)joining."),
        }
    }
}

pub fn check_not_blank(field: &str, value: Option<&str>) -> Result<(), MembershipError> {
    match value.is_some_and(|text| text.trim().is_empty()) {
        true => Err(MembershipError::InvalidField(format!("{field} can't be empty."))),
        false => Ok(()),
    }
}
