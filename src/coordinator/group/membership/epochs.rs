//! When the group epoch rises, and when the target assignment follows it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{
    Assignment, CurrentAssignment, GroupChange, GroupDraft, GroupKind, TargetEpoch, hash_topics,
};
use crate::group::decider::GroupDecider;
use crate::group::events::{RebalanceCause, RebalanceReason};
use crate::group::machine::GroupEffect;
use crate::group::streams::StreamsWatch;
use crate::group::types::{GroupId, MemberId};
use ottla_base::common::Offset;
use ottla_base::env::Instant;
use ottla_config::{GroupSettings, GroupType};
use ottla_metadata::ConfigResource;

/// The soft state of a group.
#[derive(Debug, Default)]
pub struct GroupWatch {
    /// The end offset of the image from which the metadata hash was last computed.
    pub checked_image_offset: Option<Offset>,
    /// When an epoch, a member or an assignment last changed.
    pub last_change: Option<Instant>,
    /// Whether a consumer group's regular expressions are being resolved in the background.
    pub is_resolving: bool,
    pub streams: Option<Box<StreamsWatch>>,
}

pub type GroupWatches = BTreeMap<GroupId, GroupWatch>;

impl GroupDecider<'_> {
    /// The group's dynamic configs, with the broker's settings as defaults.
    pub fn group_settings(&self, kind: GroupType, id: &GroupId) -> GroupSettings {
        let overrides = self.image.configs(&ConfigResource::group(id.clone()));
        GroupSettings::resolve(kind, overrides.map(|overrides| &**overrides), &self.config)
    }

    /// Bumps the group epoch if a `cause` is given or the metadata of the group's topics has
    /// changed. Without a cause, the hash is computed only once per image.
    pub fn update_group_epoch<K: GroupKind>(
        &mut self,
        draft: &mut GroupDraft<K>,
        cause: Option<RebalanceCause>,
    ) {
        let checked_offset = self.watches.get(&draft.id).and_then(|it| it.checked_image_offset);
        if cause.is_none() && checked_offset == Some(self.image.end_offset) {
            return;
        }
        let metadata_hash = hash_topics(&K::topics(&draft.group), &self.image);
        if cause.is_some() || metadata_hash != draft.group.epoch.metadata_hash {
            draft.bump_epoch(metadata_hash, cause.unwrap_or(RebalanceReason::Topics.into()));
            draft.effects.push(GroupEffect::EpochBumped(K::TYPE));
        }
        draft.checked_image_offset = Some(self.image.end_offset);
    }

    /// A target is due if the group epoch is ahead of it, but at most once per assignment interval,
    /// so that many joining members share one computation (KIP-1263).
    pub fn is_assignment_due<K: GroupKind>(&self, draft: &GroupDraft<K>) -> bool {
        let last = draft.group.target_epoch;
        if last.epoch >= draft.group.epoch.epoch {
            return false;
        }
        let interval_ms = self.group_settings(K::TYPE, &draft.id).assignment_interval_ms;
        last.timestamp_ms == 0
            || self.cx.now_ms >= last.timestamp_ms.saturating_add(interval_ms.into())
    }
}

impl<K: GroupKind> GroupDraft<K> {
    /// Stores the target assignment for the group epoch. `targets` are in the order of the members.
    pub fn set_targets(&mut self, targets: Vec<Assignment<K::Key>>, timestamp_ms: i64) {
        for (id, target) in self.group.members.clone().keys().zip(targets) {
            if self.group.targets.get(id).is_none_or(|previous| **previous != target) {
                self.push(GroupChange::Target(id.clone(), Some(Arc::new(target))));
            }
        }
        let target = TargetEpoch { epoch: self.group.epoch.epoch, timestamp_ms };
        self.push(GroupChange::TargetEpoch(Some(target)));
    }

    /// Stores a member's assignment if it has changed.
    pub fn set_current(&mut self, id: &MemberId, current: CurrentAssignment<K::Key>) {
        if self.group.members.get(id).is_none_or(|member| *member.current != current) {
            self.push(GroupChange::Current(id.clone(), Some(Arc::new(current))));
        }
    }
}
