//! The three steps by which a streams group advances: bumping the group epoch, computing the target
//! assignment, and reconciling a member.

use std::sync::Arc;

use super::assignor::{MemberSpec, SubtopologySpec, assign};
use super::resolution::ResolvedTopology;
use super::state::{Streams, StreamsDraft, StreamsEpoch};
use super::tasks::{TaskKey, TaskOffsets, TaskRole, Tasks};
use crate::group::classic::ClassicGroups;
use crate::group::decider::GroupDecider;
use crate::group::events::{RebalanceCause, RebalanceReason};
use crate::group::membership::{CurrentAssignment, MembershipError, Reconciler};
use crate::group::types::{GroupId, MemberId};
use ottla_config::StreamsSettings;
use ottla_metadata::ConfigResource;
use ottla_protocol::messages::streams_group_heartbeat::KeyValue;

impl GroupDecider<'_> {
    pub(super) fn streams_settings(&self, id: &GroupId) -> StreamsSettings {
        let overrides = self.image.configs(&ConfigResource::group(id.clone()));
        StreamsSettings::resolve(overrides.map(|overrides| &**overrides), &self.config)
    }

    /// Also bumps the epoch if the group's readiness or the settings of its assignment have changed.
    pub(super) fn update_streams_epoch(
        &mut self,
        draft: &mut StreamsDraft,
        resolved: &ResolvedTopology,
        cause: Option<RebalanceCause>,
    ) {
        let previous = &draft.group.epoch.details;
        let details = StreamsEpoch {
            validated_topology_epoch: resolved.is_ready().then_some(resolved.topology.value.epoch),
            assignment_configs: assignment_configs(&self.streams_settings(&draft.id)),
            description_epochs: previous.description_epochs,
        };
        let reason = match details.assignment_configs == previous.assignment_configs {
            true => RebalanceReason::Topics,
            false => RebalanceReason::Settings,
        };
        let cause = cause.or((details != *previous).then(|| reason.into()));
        // If they differ there is a cause, so that the new epoch's record stores them.
        draft.group.epoch.details = details;
        self.update_group_epoch(draft, cause);
    }

    /// Computes the target if it is due. `offsets` gives what a member has reported.
    pub(super) fn update_task_targets(
        &self,
        draft: &mut StreamsDraft,
        resolved: &ResolvedTopology,
        offsets: &dyn Fn(&MemberId) -> Arc<TaskOffsets>,
    ) {
        if !self.is_assignment_due(draft) {
            return;
        }
        let members = Vec::from_iter(draft.group.members.iter().map(|(id, member)| MemberSpec {
            process_id: member.metadata.process_id.clone(),
            target: draft.group.target_assignment(id),
            offsets: offsets(id),
        }));
        let subtopologies = Vec::from_iter(resolved.topology.subtopologies().filter_map(|it| {
            Some(SubtopologySpec {
                id: it.subtopology_id.clone(),
                task_count: *resolved.task_counts.get(&it.subtopology_id)?,
                is_stateful: !it.state_changelog_topics.is_empty(),
            })
        }));
        let standbys = usize::try_from(self.streams_settings(&draft.id).standby_replicas);
        draft.set_targets(assign(&members, &subtopologies, standbys.unwrap_or(0)), self.cx.now_ms);
    }

    /// Computes the first target. After a failure the next heartbeat tries again, and reports it.
    pub fn end_initial_delay(&mut self, groups: &mut ClassicGroups, id: &GroupId) {
        let group = self.state.group::<Streams>(id);
        let Some(group) = group.filter(|group| !group.members.is_empty()) else { return };
        let Ok(resolved) = self.resolve_topology(id, group) else { return };
        let mut draft = StreamsDraft::new(id, group);
        self.update_streams_epoch(&mut draft, &resolved, None);
        self.update_task_targets(&mut draft, &resolved, &|it| self.offset_report(id, it).offsets);
        _ = self.write_draft(groups, &mut draft);
    }
}

/// In Kafka's form, so that neither broker rebalances a group that it takes over from the other.
fn assignment_configs(settings: &StreamsSettings) -> Vec<KeyValue> {
    let configs = [
        ("num.standby.replicas", settings.standby_replicas.to_string()),
        ("rack.aware.assignment.tags", settings.rack_tags.join(",")),
    ];
    let configs = configs.into_iter().filter(|(_, value)| !value.is_empty());
    configs.map(|(key, value)| KeyValue { key: key.into(), value: value.into() }).collect()
}

impl StreamsDraft {
    /// Advances a member one step towards its target. A task changes its role without a gap, in
    /// which the member would close its stores: a standby stays one until it can become active, and
    /// an active task becomes a standby while it is being revoked.
    pub(super) fn reconcile_tasks(
        &mut self,
        id: &MemberId,
        owned: Option<&Tasks>,
    ) -> Result<(), MembershipError> {
        let target_epoch = self.group.target_epoch.epoch;
        let member = self.group.members.get(id);
        let Some(member) = member.filter(|it| !it.current.is_reconciled_to(target_epoch)) else {
            return Ok(());
        };
        let target = self.group.target_assignment(id);
        let is_target = |role: TaskRole, key: &TaskKey, partition: &i32| {
            target.get(&role.key(&key.subtopology)).is_some_and(|it| it.contains(partition))
        };
        let mut current = CurrentAssignment::clone(&member.current);
        let mut replicas = Vec::new();
        current.assigned.retain(|key, tasks| {
            tasks.retain(|partition, _| {
                let is_promoted =
                    key.role != TaskRole::Active && is_target(TaskRole::Active, key, partition);
                replicas.extend(is_promoted.then(|| (key.clone(), *partition)));
                !is_promoted
            });
            !tasks.is_empty()
        });
        let reconciler = Reconciler::<Streams> {
            target_epoch,
            target: &target,
            is_subscribed: &|_| true,
            subscription_changed: false,
            owned,
            has_owner: &|key, partition| self.group.is_task_held(id, key, partition),
        };
        let mut next = reconciler.reconcile(&current)?;
        for (key, tasks) in next.revoking.iter().filter(|(key, _)| key.role == TaskRole::Active) {
            let demoted = tasks.keys().filter(|it| is_target(TaskRole::Standby, key, it));
            replicas.extend(demoted.map(|it| (TaskRole::Standby.key(&key.subtopology), *it)));
        }
        for (key, partition) in replicas {
            let active = next.assigned.get(&TaskRole::Active.key(&key.subtopology));
            if !active.is_some_and(|tasks| tasks.contains_key(&partition)) {
                next.assigned.entry(key).or_default().insert(partition, 0);
            }
        }
        // The record has assignment epochs only for active tasks.
        for (_, tasks) in next.assigned.iter_mut().filter(|(key, _)| key.role != TaskRole::Active) {
            tasks.values_mut().for_each(|epoch| *epoch = 0);
        }
        self.set_current(id, next);
        Ok(())
    }
}
