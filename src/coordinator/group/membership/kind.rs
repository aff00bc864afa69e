//! [`GroupKind`]: all that the common membership must know about one kind of group.

use std::collections::BTreeSet;
use std::fmt::Debug;

use super::{Group, GroupChange, GroupDraft, Member};
use crate::group::classic::ClassicGroups;
use crate::group::decider::GroupDecider;
use crate::group::error::GroupError;
use crate::group::events::RebalanceCause;
use crate::group::record::GroupRecord;
use crate::group::types::{GroupId, InstanceId, MemberId, OffsetCommitTopic};
use ottla_base::common::TopicName;
use ottla_config::GroupType;

/// A kind of group. A value is the state that only this kind has, and must be cheap to clone.
pub trait GroupKind: Debug + Clone + Default + Eq + Send + Sync + 'static {
    const TYPE: GroupType;
    /// What the assigned partitions belong to, such as a topic.
    type Key: Debug + Clone + Ord + Send + Sync;
    type Metadata: MemberMetadata;
    /// What else the record of the group epoch holds.
    type EpochDetails: Debug + Clone + Default + Eq + Send + Sync;
    /// A record that only this kind has.
    type Change: Debug + Clone + Eq + Send + Sync;

    fn to_record(group_id: GroupId, change: GroupChange<Self>) -> GroupRecord;

    fn apply(&mut self, change: &Self::Change);

    fn is_tombstone(change: &Self::Change) -> bool;

    /// The tombstones of this kind's own records.
    fn tombstones(&self) -> Vec<Self::Change>;

    /// Updates what is derived from the members. One that comes or goes is the default on that side.
    fn index_member(&mut self, _id: &MemberId, _before: &Member<Self>, _after: &Member<Self>) {}

    /// The topics whose metadata decides the assignment.
    fn topics(group: &Group<Self>) -> BTreeSet<TopicName>;

    /// Whether the topic's committed offsets are in use.
    fn is_subscribed(group: &Group<Self>, topic: &str) -> bool;

    /// Under which key a member owns the partitions of `topic` for which it commits offsets.
    fn commit_key(group: &Group<Self>, topic: &OffsetCommitTopic) -> Option<Self::Key>;

    /// Kafka's name for the group's state.
    fn state(group: &Group<Self>) -> &'static str {
        group.reconciliation_state()
    }

    /// Removes members that have left or timed out, and writes the draft.
    fn fence(
        decider: &mut GroupDecider<'_>,
        groups: &mut ClassicGroups,
        mut draft: GroupDraft<Self>,
        members: &BTreeSet<MemberId>,
        cause: RebalanceCause,
    ) -> Result<(), GroupError> {
        members.iter().for_each(|id| draft.remove_member(id));
        decider.write_removal(groups, draft, members, cause)
    }
}

/// What a member has said about itself.
pub trait MemberMetadata: Debug + Clone + Default + Eq + Send + Sync {
    fn instance_id(&self) -> Option<&InstanceId> {
        None
    }

    /// How long the member may take to revoke partitions.
    fn rebalance_timeout_ms(&self) -> i32 {
        0
    }

    /// Set if the member uses the classic protocol, in which it chooses this itself.
    fn classic_session_timeout_ms(&self) -> Option<i32> {
        None
    }

    fn is_classic(&self) -> bool {
        self.classic_session_timeout_ms().is_some()
    }
}
