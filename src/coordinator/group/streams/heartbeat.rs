//! Decides StreamsGroupHeartbeat. `handle_streams_heartbeat` is the outline of the whole protocol.

use std::sync::Arc;

use super::record::StreamsChange;
use super::resolution::ResolvedTopology;
use super::state::{Streams, StreamsDraft, StreamsMember, StreamsMetadata};
use super::tasks::to_lists;
use super::topology::Topology;
use super::types::{StatusCode, StreamsHeartbeatParams, StreamsHeartbeatResult};
use super::watch::partitions_by_endpoint;
use crate::group::GroupCoordinator;
use crate::group::classic::ClassicGroups;
use crate::group::decider::{GroupDecider, GroupRequest};
use crate::group::error::GroupError;
use crate::group::membership::{HeartbeatPace, JOIN_EPOCH, MembershipError, without_epochs};
use crate::group::timers::GroupTimer;
use ottla_base::common::IntoBTree;
use ottla_protocol::messages::streams_group_heartbeat::Status;

impl GroupCoordinator {
    /// Handles StreamsGroupHeartbeat. The caller creates the missing topics of the result.
    ///
    /// # Errors
    /// The errors carry Kafka's messages. A fenced or unknown member must rejoin with epoch 0.
    pub async fn streams_heartbeat(
        &self,
        params: StreamsHeartbeatParams,
    ) -> Result<StreamsHeartbeatResult, GroupError> {
        params.validate()?;
        self.check_memory_for_member(&params.group_id, params.sender())?;
        self.submit(&params.group_id.clone(), params).await?
    }
}

impl GroupRequest for StreamsHeartbeatParams {
    type Response = Result<StreamsHeartbeatResult, GroupError>;

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        if self.member_epoch >= JOIN_EPOCH {
            return decider.handle_streams_heartbeat(groups, &self);
        }
        decider.handle_leave_heartbeat::<Streams>(groups, &self.group_id, self.sender())?;
        decider.note_shutdown_request(&self);
        Ok(StreamsHeartbeatResult { member_epoch: self.member_epoch, ..Default::default() })
    }
}

impl GroupDecider<'_> {
    /// Handles the heartbeat of a joining or existing member.
    fn handle_streams_heartbeat(
        &mut self,
        groups: &mut ClassicGroups,
        params: &StreamsHeartbeatParams,
    ) -> Result<StreamsHeartbeatResult, GroupError> {
        let StreamsHeartbeatParams { group_id: id, member_id, instance_id, .. } = params;
        let is_joining = params.member_epoch == JOIN_EPOCH;
        let is_classic = self.state.classic_metadata(id).is_some();
        let mut draft = match is_joining && is_classic && !self.has_members(groups, id) {
            true => StreamsDraft::replacing_classic(id),
            false => self.open_draft(id, is_joining)?,
        };
        if is_joining {
            self.check_capacity(&draft, member_id, instance_id.as_ref())?;
        }
        let was_empty = draft.group.members.is_empty();
        let cause = draft.rebalance_cause(member_id);
        let predecessor = instance_id.as_ref().and_then(|it| draft.group.static_member(it));
        let predecessor = predecessor.map(|(id, _)| id.clone()).filter(|id| id != member_id);
        let owned = params.owned_tasks();
        let previous = draft.get_or_create_member(params.sender(), owned.as_ref())?;

        // Apply the heartbeat to the draft. An error up to `write_draft` discards its records.
        update_topology(&mut draft, params)?;
        let needs_epoch_bump = update_metadata(&mut draft, params);
        let resolved = self.resolve_topology(id, &draft.group)?;
        owned.iter().try_for_each(|tasks| resolved.check_tasks(tasks))?;
        self.update_streams_epoch(&mut draft, &resolved, needs_epoch_bump.then_some(cause));
        let report = self.offset_report(id, member_id).merge(params, &resolved);
        let timer = GroupTimer::InitialDelay(id.clone());
        let delay_ms = was_empty.then(|| self.streams_settings(id).initial_rebalance_delay_ms);
        if !delay_ms.map_or(self.timers.is_armed(&timer), |delay_ms| delay_ms > 0) {
            self.update_task_targets(&mut draft, &resolved, &|other| match other == member_id {
                true => report.offsets.clone(),
                false => self.offset_report(id, other).offsets,
            });
        }
        draft.reconcile_tasks(member_id, owned.as_ref())?;
        self.write_draft(groups, &mut draft)?;

        if let Some(delay_ms) = delay_ms {
            self.streams_watch(id).restart();
            if delay_ms > 0 { self.arm_timer(timer, delay_ms) } else { self.timers.cancel(&timer) }
        }
        let watch = self.streams_watch(id);
        watch.resolved = Some(resolved.clone());
        watch.reports.insert(member_id.clone(), report);
        predecessor.iter().for_each(|predecessor| watch.forget_member(predecessor));
        self.note_shutdown_request(params);
        Ok(self.finish_streams_heartbeat(&draft, params, &previous, &resolved))
    }

    fn note_shutdown_request(&mut self, params: &StreamsHeartbeatParams) {
        if params.shutdown_application {
            let requester = &mut self.streams_watch(&params.group_id).shutdown_requester;
            requester.get_or_insert_with(|| params.member_id.clone());
        }
    }

    /// Renews the member's timers, and works out what is new to it.
    fn finish_streams_heartbeat(
        &mut self,
        draft: &StreamsDraft,
        params: &StreamsHeartbeatParams,
        previous: &StreamsMember,
        resolved: &ResolvedTopology,
    ) -> StreamsHeartbeatResult {
        let member = draft.group.members.get(&params.member_id).cloned().unwrap_or_default();
        self.renew_member_timers(&draft.id, &params.member_id, &previous.current, &member);
        let settings = self.streams_settings(&draft.id);
        let mut statuses = self.group_statuses(draft, &member.metadata, resolved);
        if params.accepts_requests {
            statuses.extend(missing_tags_status(&member.metadata, &settings.rack_tags));
        }
        let can_describe = params.accepts_requests
            && self.config.streams_topology_description_plugin_class.is_some()
            && member.metadata.topology_epoch == resolved.topology.value.epoch;

        let has_new_tasks = previous.current.assigned != member.current.assigned;
        let endpoint = &member.metadata.user_endpoint;
        let has_new_endpoints =
            *endpoint != previous.metadata.user_endpoint || has_new_tasks && endpoint.is_some();
        // As in Kafka, the join that creates the group leaves the endpoint epoch at 0.
        let raises_epoch = has_new_endpoints && self.state.modern_group(&draft.id).is_some();
        let (now, is_joining) = (self.cx.now, params.member_epoch == JOIN_EPOCH);
        let watch = self.streams_watch(&draft.id);
        watch.endpoint_epoch = watch.endpoint_epoch.wrapping_add(raises_epoch.into());
        let is_uninformed = watch.informed_members.insert(params.member_id.clone()) && !is_joining;
        let sends_endpoints =
            has_new_endpoints || is_uninformed || params.endpoint_epoch != watch.endpoint_epoch;
        // Tasks also change within an epoch. After a lost response, a member reports what it has.
        let assigned = || without_epochs(&member.current.assigned);
        let is_owed_tasks = watch.members_owed_tasks.remove(&params.member_id);
        let is_owed_tasks = params.owned_tasks().map_or(is_owed_tasks, |owned| owned != assigned());
        // While a new target is due, a member would take its old tasks for the new ones.
        let sends_tasks = is_joining
            || has_new_tasks
            || params.member_epoch < previous.current.epoch
            || is_owed_tasks && !draft.group.has_stale_target();
        if is_owed_tasks && !sends_tasks {
            watch.members_owed_tasks.insert(params.member_id.clone());
        }
        StreamsHeartbeatResult {
            is_description_required: can_describe && watch.request_description(now),
            endpoint_epoch: watch.endpoint_epoch,
            endpoints: sends_endpoints.then(|| partitions_by_endpoint(&draft.group, &self.image)),
            member_epoch: member.current.epoch,
            heartbeat_interval_ms: self.heartbeat_interval_ms(draft, pace_of(params, &statuses)),
            task_offset_interval_ms: settings.task_offset_interval_ms,
            acceptable_recovery_lag: Some(settings.acceptable_recovery_lag),
            statuses,
            tasks: sends_tasks.then(|| to_lists(&assigned())),
            missing_topics: resolved.missing_topics.clone(),
        }
    }

    fn group_statuses(
        &self,
        draft: &StreamsDraft,
        member: &StreamsMetadata,
        resolved: &ResolvedTopology,
    ) -> Vec<Status> {
        let mut statuses = Vec::new();
        let (sent, current) = (member.topology_epoch, resolved.topology.value.epoch);
        if sent < current {
            statuses.push(StatusCode::StaleTopology.with_detail(format!(
                "The member's topology epoch {sent} is behind the group's topology epoch {current}."
            )));
        }
        if draft.group.has_stale_target() {
            let is_first = self.timers.is_armed(&GroupTimer::InitialDelay(draft.id.clone()));
            let wait = if is_first { "initial rebalance delay" } else { "assignment interval" };
            let detail = format!("Assignment delayed due to the configured {wait}.");
            statuses.push(StatusCode::AssignmentDelayed.with_detail(detail));
        }
        statuses.extend(resolved.status.clone());
        let watch = self.find_streams_watch(&draft.id);
        if let Some(requester) = watch.and_then(|watch| watch.shutdown_requester.as_ref()) {
            statuses.push(StatusCode::ShutdownApplication.with_detail(format!(
                "Streams group member {requester} encountered a fatal error and requested a \
                 shutdown for the entire application."
            )));
        }
        statuses
    }
}

/// Kafka Streams waits two intervals for a missing source topic, and then fails.
fn pace_of(params: &StreamsHeartbeatParams, statuses: &[Status]) -> HeartbeatPace {
    let lacks_source = |it: &Status| it.status_code == StatusCode::MissingSourceTopics as i8;
    if statuses.iter().any(lacks_source) { HeartbeatPace::Steady } else { params.pace }
}

fn missing_tags_status(member: &StreamsMetadata, required: &[String]) -> Option<Status> {
    let is_missing = |key: &&str| !member.client_tags.iter().any(|tag| *tag.key == **key);
    let missing = Vec::from_iter(required.iter().map(String::as_str).filter(is_missing));
    (!missing.is_empty()).then(|| {
        StatusCode::MissingClientTags.with_detail(format!(
            "Missing required client tags for rack-aware standby assignment: [{}]. Configure them \
             via 'client.tag.<tagKey>' in your Streams config.",
            missing.join(", ")
        ))
    })
}

/// Stores the topology of a joining member. Unlike in Kafka, an empty group accepts a new one.
fn update_topology(
    draft: &mut StreamsDraft,
    params: &StreamsHeartbeatParams,
) -> Result<(), MembershipError> {
    let Some(sent) = params.topology.clone().map(Topology::new) else { return Ok(()) };
    let has_members = !draft.group.members.is_empty();
    match &draft.group.details.topology {
        Some(current) if sent.matches(current) => {}
        Some(current) if has_members && sent.value.epoch < current.value.epoch => {}
        Some(_) if has_members => {
            return Err(MembershipError::InvalidRequest("Topology updates are not supported yet."));
        }
        _ => draft.push_detail(Some(Arc::new(sent))),
    }
    Ok(())
}

/// Records the member's metadata if it has changed. Returns whether that needs a new group epoch.
fn update_metadata(draft: &mut StreamsDraft, params: &StreamsHeartbeatParams) -> bool {
    let previous = draft.group.members.get(&params.member_id).map(|it| it.metadata.clone());
    let blank = || StreamsMetadata::default().with_instance_id(None).with_rack_id(None);
    let next = merge_metadata(previous.as_deref().cloned().unwrap_or_else(blank), params);
    if previous.as_deref() == Some(&next) {
        return false;
    }
    // A static member may return from another host without a rebalance.
    let needs_epoch_bump = previous.is_none_or(|previous| {
        params.instance_id.is_none()
            || previous.topology_epoch != next.topology_epoch
            || previous.rack_id != next.rack_id
            || previous.client_tags != next.client_tags
            || previous.process_id != next.process_id
    });
    draft.push(StreamsChange::Member(params.member_id.clone(), Some(Arc::new(next))));
    needs_epoch_bump
}

/// Omitted fields keep their values, except that a member that joins without an endpoint has none.
fn merge_metadata(previous: StreamsMetadata, params: &StreamsHeartbeatParams) -> StreamsMetadata {
    let endpoint = previous.user_endpoint.filter(|_| params.member_epoch != JOIN_EPOCH);
    let tags = params.client_tags.as_ref().map(|tags| {
        tags.iter().map(|tag| (&tag.key, tag)).into_btree_map().into_values().cloned().collect()
    });
    StreamsMetadata {
        instance_id: params.instance_id.clone().or(previous.instance_id),
        rack_id: params.rack_id.clone().or(previous.rack_id),
        client_id: params.client_id.clone(),
        client_host: params.client_host.clone(),
        rebalance_timeout_ms: params.rebalance_timeout_ms.unwrap_or(previous.rebalance_timeout_ms),
        topology_epoch: params.topology.as_ref().map_or(previous.topology_epoch, |it| it.epoch),
        process_id: params.process_id.clone().unwrap_or(previous.process_id),
        user_endpoint: params.user_endpoint.clone().or(endpoint),
        client_tags: tags.unwrap_or(previous.client_tags),
    }
}
