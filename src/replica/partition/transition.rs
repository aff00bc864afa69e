//! The one function that changes a replica's slot, role and duty, and tells those who wait for that.

use super::duty::{BucketLead, Duty, Facts, Leader};
use super::mirror::update_mirror_state;
use super::policy::LogPolicy;
use super::purges::may_purge;
use super::role::ReplicaRole;
use super::slot::LogSlot;
use super::state::PartitionState;
use super::tier::is_behind_restore;
use super::waiters::PendingWakeups;
use super::{Partition, PartitionCloseReason};
use ottla_base::common::{LeaderEpoch, Offset};
use ottla_metadata::{LOST_DIRECTORY_ID, LogReport};
use ottla_storage::Log;

pub(super) enum Event {
    /// The metadata has a new entry for the partition.
    Registered(ReplicaRole),
    /// The records from this offset on are to be fetched from another replica.
    Damaged(Offset),
    /// The owner of a bucket that this node only reads has gone on beyond the log.
    BucketAhead,
    /// The log continues the bucket, whose records end at this offset.
    Reconciled(Offset),
    /// The log has lost its end, or has skipped.
    LogCut,
    LogCreated(Box<Log>),
    /// The log's directory is gone for good, so an empty log is wanted.
    LogGivenUp,
    Frozen,
    Thawed,
    /// All replicas have got the log of a test's snapshot.
    LogReplaced,
    DirFailed,
    Closed(PartitionCloseReason),
}

impl Partition {
    /// Returns the log if it has left the partition.
    pub(super) fn transition(
        &self,
        state: &mut PartitionState,
        event: Event,
        wakeups: &mut PendingWakeups,
    ) -> Option<Box<Log>> {
        let old_role = state.role.clone();
        let suspects_bucket = match event {
            Event::BucketAhead => true,
            Event::Reconciled(_) => false,
            _ => state.is_reconciling(),
        };
        let old_log = self.apply_event(state, event, wakeups);
        let is_new_epoch = state.role.leader_epoch > old_role.leader_epoch;
        if is_new_epoch {
            state.tier.begin_epoch();
        }
        if is_new_epoch || old_log.is_some() {
            state.waiters.wake_all(wakeups);
        }
        let duty = Duty::derive(self.gather_facts(state, &old_role, suspects_bucket));
        self.take_up(state, duty, is_new_epoch, wakeups);
        state.check_invariants();
        self.advance_handover(state, wakeups);
        self.notify_leadership(state);
        self.advance_high_watermark(state, wakeups);
        // Below the minimum ISR, markers and coordinators fail instead of waiting for a commit.
        if state.is_leader() && state.role.isr().len() < state.role.min_isr(&self.config()) {
            state.waiters.wake_all(wakeups);
            self.journal_watches.get().inspect(|watches| watches.committed.send_modify(|_| {}));
        }
        old_log
    }

    /// A log that refuses copied batches may have marked itself as damaged. Returns whether it is.
    pub(super) fn take_up_damage(
        &self,
        state: &mut PartitionState,
        wakeups: &mut PendingWakeups,
    ) -> bool {
        let Some(offset) = state.damaged_from() else { return false };
        self.transition(state, Event::Damaged(offset), wakeups);
        true
    }

    fn apply_event(
        &self,
        state: &mut PartitionState,
        event: Event,
        wakeups: &mut PendingWakeups,
    ) -> Option<Box<Log>> {
        let damaged_from = state.damaged_from();
        match event {
            Event::Registered(role) => self.replace_role(state, role),
            Event::Closed(PartitionCloseReason::Removed) => {
                return state.slot.replace(LogSlot::Removed);
            }
            _ if state.slot.is_final() => {}
            Event::Closed(PartitionCloseReason::Shutdown) => {
                return state.slot.replace(LogSlot::Closed);
            }
            Event::Damaged(offset) => {
                state.slot.set_damaged_from(Some(offset.min(damaged_from.unwrap_or(offset))));
                state.waiters.wake_all(wakeups);
            }
            Event::BucketAhead => {}
            Event::Reconciled(bucket_end) => {
                state.tier.reconciled_epoch = Some(state.role.leader_epoch);
                // The bucket was the last copy that could have more.
                state.slot.give_up_damage();
                state.set_high_watermark(state.high_watermark.max(bucket_end));
            }
            Event::LogCut => {
                self.repair_flags.mark_replaced();
                state.cut_count = state.cut_count.wrapping_add(1);
                state.lead_after_cut();
                state.waiters.wake_all(wakeups);
            }
            Event::LogCreated(log) => state.install_log(log),
            Event::LogGivenUp => {
                let is_damaged = damaged_from.is_some() || self.config().bucket_mode().has_copy();
                state.high_watermark = 0;
                state.cut_count = state.cut_count.wrapping_add(1);
                state.slot = LogSlot::Wanted { is_damaged };
            }
            Event::Frozen => state.refill_slot(LogSlot::Frozen),
            Event::Thawed => state.refill_slot(LogSlot::Online),
            Event::LogReplaced => {
                self.repair_flags.mark_replaced();
                state.forget_log();
                note_cuts_made(state);
                self.take_up(state, Duty::Follow, true, wakeups);
                state.waiters.wake_all(wakeups);
            }
            Event::DirFailed => {
                // The copy of a move can no longer be completed.
                state.take_future();
                state.waiters.wake_all(wakeups);
                return state
                    .slot
                    .replace(LogSlot::DirFailed { is_damaged: damaged_from.is_some() });
            }
        }
        None
    }

    fn replace_role(&self, state: &mut PartitionState, role: ReplicaRole) {
        // An unclean election clears the lost directory: no other replica will mend the log.
        let is_uncleanly_elected = role.is_elected
            && state.role.directory_id == LOST_DIRECTORY_ID
            && role.directory_id.is_nil();
        let policy = LogPolicy::new(&self.config(), &role.partition);
        let is_last_replica = is_uncleanly_elected || !role.is_replicated();
        if is_last_replica
            && !policy.can_reconcile(state.log())
            && policy.recopy_offset(state.log()).is_none()
        {
            state.slot.give_up_damage();
        }
        if !may_purge(state) {
            state.last_out_of_sync = Some(self.disks.clock.now());
        }
        if role.isr().contains(&self.broker_id) {
            state.committed_before_start = 0;
            // The source may now purge more without saying so.
            state.copy_source = None;
            // The leader of an opened mirror gives up the rest of its source.
            let is_opened = state.role.partition.is_closed() && !role.partition.is_closed();
            if is_opened
                && !role.is_elected
                && let Some(log) = state.log_mut()
            {
                log.limit_compacted_against();
            }
        }
        state.role = role;
    }

    fn gather_facts(
        &self,
        state: &PartitionState,
        old_role: &ReplicaRole,
        suspects_bucket: bool,
    ) -> Facts {
        let role = &state.role;
        let has_led = state.is_leader() && old_role.leader_epoch == role.leader_epoch;
        let is_new_leader = !has_led && state.tier.reconciled_epoch != Some(role.leader_epoch);
        // Nobody clears the flag of a sole replica, so its own damage decides instead.
        let is_unclean =
            role.partition.is_recovering && (role.is_replicated() || old_role.is_replicated());
        let is_bucket_next = suspects_bucket || (is_new_leader && is_unclean);
        let policy = state.policy(&self.config());
        // Only its job ends a reconciliation, even if the topic has left the bucket since.
        let is_cut_left_to_bucket = state.is_cut_left_to_bucket(self.broker_id);
        let bucket = if suspects_bucket
            || is_cut_left_to_bucket
            || (is_new_leader && is_behind_restore(state.log(), role))
        {
            BucketLead::MaybeAhead
        } else if !policy.can_reconcile(state.log()) {
            BucketLead::NoBucket
        } else if is_bucket_next {
            BucketLead::MaybeAhead
        } else {
            BucketLead::Behind
        };
        let is_last_resort =
            is_bucket_next && bucket == BucketLead::MaybeAhead && role.isr().len() == 1;
        let awaits_source = policy.recopy_offset(state.log()).is_some();
        let last_epoch = state.log().and_then(Log::last_epoch);
        Facts {
            is_elected: role.is_elected && !state.slot.is_final(),
            has_other_log: (role.is_replicated() && !is_last_resort) || awaits_source,
            is_log_newer: last_epoch
                .is_some_and(|it| LogReport::is_epoch_ahead(it, role.leader_epoch)),
            awaits_cut: state.pending_cut().is_some() && !is_cut_left_to_bucket,
            is_damaged: state.damaged_from().is_some(),
            bucket,
        }
    }

    /// A leader keeps what it knows for as long as its epoch lasts.
    fn take_up(
        &self,
        state: &mut PartitionState,
        duty: Duty,
        is_new_epoch: bool,
        wakeups: &mut PendingWakeups,
    ) {
        let old_duty = std::mem::replace(&mut state.duty, duty);
        if old_duty.leader().is_some() != state.is_leader() {
            state.resignation_count += u32::from(!state.is_leader());
            state.waiters.wake_all(wakeups);
        }
        if let (Some(log), Some(mirror)) = (state.slot.log_mut(), &state.role.partition.mirror) {
            log.set_copy_id(mirror.creation_offset);
            if state.pending_cut().is_none() {
                note_cuts_made(state);
            }
        }
        if !state.is_leader() {
            return;
        }
        state.tier.note_lead(state.role.leader_epoch);
        // No other copy has more, so what was lost stays lost.
        state.slot.give_up_damage();
        match old_duty {
            Duty::Lead(leader) if !is_new_epoch => state.duty = Duty::Lead(leader),
            Duty::Lead(Leader { mirror, .. }) => {
                state.duty = Duty::Lead(Leader { mirror, ..Leader::default() });
                state.begin_epoch();
                update_mirror_state(state);
            }
            _ => {
                state.begin_epoch();
                update_mirror_state(state);
            }
        }
        let Duty::Lead(Leader { followers, .. }) = &mut state.duty else { return };
        if state.role.is_replicated() {
            let (registration, now) = (&state.role.partition, self.disks.clock.now());
            followers.get_or_insert_default().apply_registration(registration, self.broker_id, now);
        } else {
            *followers = None;
        }
    }
}

/// The log stores this before it appends another copied batch.
fn note_cuts_made(state: &mut PartitionState) {
    let last = state.role.partition.cut_after(LeaderEpoch::NONE);
    if let Some(log) = state.slot.log_mut() {
        log.set_cut_epoch(last.map(|it| LeaderEpoch(it.leader_epoch)));
    }
}
