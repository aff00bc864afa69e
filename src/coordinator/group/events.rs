//! Telemetry for [`GroupEffect`]s: counters, and one log line per rebalance with its cause.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::history::FormerMember;
use super::machine::GroupEffect;
use super::types::{GroupId, MemberId};
use ottla_base::common::truncate_chars;
use ottla_base::telemetry::Metrics;
use ottla_config::GroupType;

/// Client-supplied strings are truncated to this length in the log. Kafka's clients apply the same
/// limit to their reasons.
const TEXT_CHARS_MAX: usize = 255;

/// The start of a rebalance, as it is logged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RebalanceStart {
    pub group_id: GroupId,
    /// The group type, such as `classic`.
    pub protocol: &'static str,
    /// The generation or group epoch that the rebalance leads to.
    pub epoch: i32,
    pub cause: RebalanceCause,
}

/// Why a rebalance started, and which member triggered it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RebalanceCause {
    pub reason: RebalanceReason,
    /// The triggering member; the first one if several are removed together.
    pub member_id: Option<MemberId>,
    /// The reason that this member sent in its request (KIP-800).
    pub client_reason: Option<Arc<str>>,
    pub former_member: Option<FormerMember>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RebalanceReason {
    Join,
    Leave,
    LeaderRejoin,
    StaticRejoin,
    Subscription,
    Topics,
    Settings,
    SessionTimeout,
    JoinTimeout,
    SyncTimeout,
    RevocationTimeout,
    AssignmentTooLarge,
    GroupTooLarge,
}

impl RebalanceReason {
    pub fn caused_by(self, member_id: &MemberId) -> RebalanceCause {
        RebalanceCause { member_id: Some(member_id.clone()), ..self.into() }
    }

    pub fn description(self) -> &'static str {
        match self {
            Self::Join => "a member joined",
            Self::Leave => "a member left",
            Self::LeaderRejoin => "the leader joined again",
            Self::StaticRejoin => "a static member came back",
            Self::Subscription => "a member changed its subscription or metadata",
            Self::Topics => "the subscribed topics changed",
            Self::Settings => "the group's settings changed",
            Self::SessionTimeout => "a member's session timed out",
            Self::JoinTimeout => "a member did not join again in time",
            Self::SyncTimeout => "a member did not fetch its assignment in time",
            Self::RevocationTimeout => "a member did not give up its partitions in time",
            Self::AssignmentTooLarge => "the assignment is too large to be stored",
            Self::GroupTooLarge => "the group has more members than group.max.size",
        }
    }
}

impl From<RebalanceReason> for RebalanceCause {
    fn from(reason: RebalanceReason) -> Self {
        Self { reason, member_id: None, client_reason: None, former_member: None }
    }
}

impl RebalanceCause {
    pub fn with_client_reason(self, text: Option<&Arc<str>>) -> Self {
        Self { client_reason: text.filter(|text| !text.is_empty()).cloned(), ..self }
    }
}

impl GroupEffect {
    /// Counts the effect, logs it, or both.
    pub fn emit(self, metrics: &Metrics) {
        match self {
            // `str` fields are quoted and escaped, so a client cannot inject a line break.
            Self::RebalanceStarted(RebalanceStart { group_id, protocol, epoch, cause }) => {
                tracing::info!(
                    group = truncate_for_log(&group_id),
                    protocol,
                    epoch,
                    reason = cause.reason.description(),
                    member = cause.member_id.as_deref().map(truncate_for_log),
                    client_reason = cause.client_reason.as_deref().map(truncate_for_log),
                    "preparing to rebalance"
                );
            }
            Self::RebalanceCompleted => metrics.group_rebalances.inc(),
            Self::EpochBumped(GroupType::Consumer) => metrics.consumer_group_rebalances.inc(),
            Self::EpochBumped(GroupType::Share) => metrics.share_group_rebalances.inc(),
            Self::EpochBumped(GroupType::Streams) => metrics.streams_group_rebalances.inc(),
            Self::OffsetsCommitted { count } => metrics.offset_commits.inc_by(count as u64),
            Self::OffsetsDeleted { count } => metrics.offset_deletions.inc_by(count as u64),
            Self::OffsetsExpired { count } => metrics.offset_expirations.inc_by(count as u64),
            // The coordinator executes these effects itself; there is nothing to report.
            Self::ResolveRegexes { .. } | Self::SyncShareState(_) | Self::MemberLost(_) => {}
        }
    }
}

pub(super) fn truncate_for_log(text: &str) -> &str {
    truncate_chars(text, TEXT_CHARS_MAX)
}
