//! A broker's registration, heartbeats and controlled shutdown (Kafka: `BrokerLifecycleManager`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use super::client::{ControllerClient, ControllerClientError};
use super::metadata_stall::StallDetector;
use ottla_base::common::BrokerId;
use ottla_base::env::Instant;
use ottla_controller::{
    BrokerHeartbeatParams, BrokerRequestError, ControllerError, RegisterBrokerParams,
};
use ottla_metadata::{BrokerRegistration, Image};
use ottla_protocol::error::ErrorCode;
use ottla_replica::IsrManager;

/// When a broker that cannot register first says so. Each attempt writes a record, and gets twice
/// the time of the last, in case the quorum is merely slow.
const REGISTRATION_ATTEMPT: Duration = Duration::from_secs(5);
const REGISTRATION_ATTEMPT_MAX: Duration = Duration::from_secs(30);
/// The pause after finding the id in use. The other registration's session must expire first.
const DUPLICATE_PAUSE: Duration = Duration::from_millis(500);
/// The least time that a heartbeat gets, however short the interval is.
const HEARTBEAT_TIMEOUT_MIN: Duration = Duration::from_secs(2);
/// The pause between heartbeats while the broker waits for the controller's next step.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A controlled shutdown waits this long for the other brokers to learn of it, since one of them
/// may be dead. It then asks to be fenced regardless, and waits as long again for that.
const SHUTDOWN_STEP: Duration = Duration::from_secs(1);
/// Between those steps, it waits this long for successors that are still catching up.
const HANDOVER_WAIT_MAX: Duration = Duration::from_secs(2);

/// How a node with the broker role comes up. This is decided once, from its disk and its settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartMode {
    /// It is the only controller too, so it has all metadata and registers within its process.
    SoleVoter,
    /// It is one node of several, and must ask the active controller.
    Member,
}

/// Registers the broker, fenced, and returns its epoch once its own image has the registration.
/// This waits for a controller as long as it takes.
///
/// # Errors
/// The controller's rejection. An id that is in use counts as one only after `timeout`.
pub async fn register_broker(
    controller: &ControllerClient,
    registration: RegisterBrokerParams,
    timeout: Duration,
) -> Result<i64, ControllerClientError> {
    let clock = controller.clock();
    let give_up_at = clock.deadline_in(timeout);
    let mut has_warned = false;
    let mut attempt_time = REGISTRATION_ATTEMPT;
    loop {
        match controller.submit(registration.clone(), clock.deadline_in(attempt_time)).await {
            Ok(result) => {
                controller.wait_for_offset(result.broker_epoch + 1).await;
                return Ok(result.broker_epoch);
            }
            Err(error @ ControllerClientError::Unavailable(_)) => {
                tracing::warn!(%error, "this broker cannot register yet");
                attempt_time = REGISTRATION_ATTEMPT_MAX.min(attempt_time * 2);
            }
            Err(error) if is_duplicate(&error) && clock.now() < give_up_at => {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(
                        node.id = registration.id.0,
                        "another broker has this `node.id`; waiting for its session to expire"
                    );
                }
            }
            Err(error) => return Err(error),
        }
        clock.sleep(DUPLICATE_PAUSE).await;
    }
}

fn is_duplicate(error: &ControllerClientError) -> bool {
    match error {
        ControllerClientError::Code(code) => *code == ErrorCode::DuplicateBrokerRegistration,
        ControllerClientError::Rejected(error) => {
            *error == ControllerError::from(BrokerRequestError::DuplicateRegistration)
        }
        ControllerClientError::Unavailable(_) => false,
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum BrokerPhase {
    Running,
    /// The followers are fetching what this broker has acknowledged.
    Draining,
    HandingOver,
    Fencing,
    /// The controller has released the broker, or the broker has stopped waiting for that.
    Stopped,
}

/// Keeps a registered broker's session alive, and ends it.
pub struct BrokerLifecycle {
    pub(super) controller: ControllerClient,
    pub(super) id: BrokerId,
    epoch: i64,
    /// `broker.heartbeat.interval.ms`
    interval: Duration,
    phase: watch::Sender<BrokerPhase>,
    /// When the last heartbeat was sent that a controller has accepted.
    renewed_at: watch::Sender<Option<Instant>>,
    /// The broker has given up waiting for its followers.
    is_undrained: AtomicBool,
}

impl BrokerLifecycle {
    pub fn new(controller: ControllerClient, id: BrokerId, epoch: i64, interval: Duration) -> Self {
        let interval = interval.max(POLL_INTERVAL);
        let (phase, renewed_at) =
            (watch::Sender::new(BrokerPhase::Running), watch::Sender::new(None));
        Self { controller, id, epoch, interval, phase, renewed_at, is_undrained: false.into() }
    }

    /// The epoch of this broker's registration.
    pub fn epoch(&self) -> i64 {
        self.epoch
    }

    /// Sends heartbeats until the broker stops. A sole voter needs none before another node appears.
    pub async fn run(self: Arc<Self>, mode: StartMode) {
        if mode == StartMode::SoleVoter {
            self.wait_for_other_nodes().await;
        }
        let clock = self.controller.clock();
        let mut phases = self.phase.subscribe();
        let mut leader = self.controller.leader();
        let mut is_failing = false;
        let (stall, mut detector) = (self.controller.stall(), StallDetector::default());
        loop {
            let phase = *phases.borrow_and_update();
            if phase == BrokerPhase::Stopped {
                return;
            }
            let started = clock.now();
            leader.mark_unchanged();
            let image = self.controller.image();
            let (metadata_offset, alive_count) =
                (image.end_offset - 1, image.alive_brokers().count());
            drop(image);
            let is_stalled =
                detector.wants_fence(self.controller.is_local_log_stalled(), metadata_offset);
            let request = BrokerHeartbeatParams {
                id: self.id,
                broker_epoch: self.epoch,
                metadata_offset,
                wants_fence: is_stalled || phase == BrokerPhase::Fencing,
                wants_shutdown: phase > BrokerPhase::Draining,
                is_draining: phase == BrokerPhase::Draining
                    || self.is_undrained.load(Ordering::Relaxed),
            };
            let deadline = started + self.interval.max(HEARTBEAT_TIMEOUT_MIN);
            let result = self.controller.submit(request, deadline).await;
            match &result {
                Err(error) if !is_failing => tracing::warn!(%error, "a heartbeat failed"),
                Ok(_) if is_failing => tracing::info!("heartbeats reach the controller again"),
                _ => {}
            }
            is_failing = result.is_err();
            if let Ok(result) = &result {
                detector.on_response(result, metadata_offset, stall);
                self.renewed_at.send_replace(Some(started));
            }
            let pause = match result {
                Ok(result) if result.should_shut_down => return self.stop(),
                Ok(_) if stall.is_fenced() => self.interval,
                Ok(result) if result.is_fenced || request.wants_shutdown => POLL_INTERVAL,
                Ok(_) | Err(ControllerClientError::Unavailable(_)) => self.interval,
                // The broker was unregistered, so it has nothing to hand over.
                Err(_) if request.wants_shutdown => return self.stop(),
                Err(_) => self.interval,
            };
            tokio::select! {
                biased;
                _ = phases.changed() => {}
                // A new controller elects no eligible replica that it has not heard from.
                Ok(()) = leader.changed() => {}
                () = self.wait_for_urgent_change(metadata_offset, alive_count) => {}
                () = clock.sleep_until(started + pause) => {}
            }
        }
    }

    pub(super) fn is_running(&self) -> bool {
        *self.phase.borrow() == BrokerPhase::Running
    }

    pub(super) fn send_heartbeat_now(&self) {
        self.phase.send_modify(|_| {});
    }

    /// Completes when a controller has accepted a heartbeat that was sent after the call.
    pub(super) async fn renew_session(&self) {
        let now = self.controller.clock().now();
        self.send_heartbeat_now();
        // The sender lives in `self`, so waiting cannot fail.
        let _ = self.renewed_at.subscribe().wait_for(|at| *at >= Some(now)).await;
    }

    fn is_handing_over(&self, image: &Image) -> bool {
        let mut partitions = image.topics().partitions();
        image.broker(self.id).is_some_and(|own| own.in_controlled_shutdown)
            && partitions.any(|(.., partition)| partition.leader == Some(self.id))
    }

    fn is_alone(&self) -> bool {
        self.controller.is_sole_voter()
            && self.controller.image().brokers().all(|broker| broker.id == self.id)
    }

    async fn wait_for_other_nodes(&self) {
        let mut leader = self.controller.leader();
        let mut applied = self.controller.publisher().applied_offset();
        while self.is_alone() {
            tokio::select! {
                biased;
                Ok(()) = leader.changed() => {}
                _ = applied.changed() => {}
            }
        }
    }

    /// Completes when the controller waits to hear that this broker is past `reported_offset`:
    /// to unfence it, to release another broker that is shutting down, or to know that it has
    /// outlived one of the `alive_count` brokers.
    async fn wait_for_urgent_change(&self, reported_offset: i64, alive_count: usize) {
        self.wait_for_image(|image| {
            let is_waiting = |broker: &Arc<BrokerRegistration>| match broker.id == self.id {
                true => broker.is_fenced,
                false => broker.in_controlled_shutdown && !broker.is_fenced,
            };
            image.end_offset - 1 > reported_offset
                && (image.brokers().any(is_waiting) || image.alive_brokers().count() != alive_count)
        })
        .await;
    }

    /// Waits until this broker's own image shows it unfenced, with the leaderships that come along.
    pub async fn wait_until_unfenced(&self) {
        self.wait_for_image(|image| image.broker(self.id).is_none_or(|own| !own.is_fenced)).await;
    }

    pub(super) async fn wait_for_image(&self, is_awaited: impl Fn(&Image) -> bool) {
        let mut applied = self.controller.publisher().applied_offset();
        // The sender lives in `self`, so waiting cannot fail.
        while !is_awaited(&self.controller.image()) && applied.changed().await.is_ok() {}
    }

    /// Lets the followers of `leaders` catch up, while the brokers that stop at the same time wait.
    /// Call [`Self::shut_down`] next.
    pub async fn drain(&self, leaders: &IsrManager) {
        self.phase.send_modify(|phase| *phase = BrokerPhase::Draining.max(*phase));
        let lagging_count = leaders.prepare_stop().await;
        self.is_undrained.store(lagging_count > 0, Ordering::Relaxed);
    }

    /// Hands this broker's leaderships over and has it fenced, so that clients turn elsewhere
    /// before its listeners close. This gives up early enough if the quorum is gone.
    pub async fn shut_down(&self, deadline: Instant) {
        let clock = self.controller.clock();
        if self.is_alone() {
            return self.stop();
        }
        let mut phases = self.phase.subscribe();
        let started = clock.now();
        for step in [BrokerPhase::HandingOver, BrokerPhase::Fencing] {
            if step == BrokerPhase::Fencing {
                // A controller that answers and leaves this broker active waits for another to drain.
                let is_answered = *self.renewed_at.borrow() >= Some(started);
                let is_held = |image: &Image| {
                    is_answered && image.broker(self.id).is_some_and(|own| own.is_active())
                };
                let handover =
                    self.wait_for_image(|image| !self.is_handing_over(image) && !is_held(image));
                clock
                    .timeout_at(deadline.min(clock.deadline_in(HANDOVER_WAIT_MAX)), handover)
                    .await;
            }
            self.phase.send_modify(|phase| *phase = step.max(*phase));
            let released = phases.wait_for(|phase| *phase == BrokerPhase::Stopped);
            let step_end = deadline.min(clock.deadline_in(SHUTDOWN_STEP));
            if clock.timeout_at(step_end, released).await.is_some() {
                return;
            }
        }
        // A quorum that has a leader is only slow.
        let mut leaders = self.controller.leader();
        tokio::select! {
            biased;
            _ = phases.wait_for(|phase| *phase == BrokerPhase::Stopped) => return,
            _ = leaders.wait_for(|leader| leader.node_id.is_none()) => {}
            () = clock.sleep_until(deadline) => {}
        }
        tracing::warn!("no controller confirmed the shutdown; this broker's session will expire");
        self.stop();
    }

    /// Ends the heartbeats without telling the controller.
    pub fn stop(&self) {
        self.phase.send_replace(BrokerPhase::Stopped);
    }
}
