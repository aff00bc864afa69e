//! Broker sessions (Kafka: `BrokerHeartbeatManager`). They are not replicated: a new active
//! controller counts every session anew.

use std::collections::BTreeMap;
use std::time::Duration;

use super::machine::ControllerContext;
use super::placement::is_active;
use ottla_base::common::{BrokerId, Offset};
use ottla_base::env::Instant;
use ottla_metadata::{BrokerRegistration, Image};

/// How often per session timeout the controller looks at its clock while a session can expire. If
/// it misses a whole such interval, it takes itself to have been paused.
const CLOCK_CHECKS_PER_TIMEOUT: u32 = 4;
/// How long a broker may apply nothing although another is further. This is far above a session
/// timeout, because one change can create thousands of logs, and a fencing would add to that work.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct BrokerSessions {
    by_broker: BTreeMap<BrokerId, BrokerSession>,
    /// When the controller must look at its clock again.
    next_clock_check: Instant,
    /// The highest metadata offset that any broker has reported.
    highest_offset: Offset,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct BrokerSession {
    /// `None` for a broker in the controller's own process that has sent no heartbeat.
    deadline: Option<Instant>,
    /// The highest metadata offset that the broker has reported as applied.
    metadata_offset: Offset,
    /// The offset of the broker's latest registration, if this controller wrote it. That of an
    /// amended registration is later than the broker epoch.
    pub registration_offset: Offset,
    /// The offset of the record with which a heartbeat last had the broker fenced.
    pub fence_offset: Offset,
    /// Since when the broker has applied nothing although another is further.
    behind_since: Option<Instant>,
    /// During controlled shutdown, the offset of the last record that moved its leaderships.
    pub shutdown_offset: Option<Offset>,
    /// This controller has registered the broker after an unclean shutdown.
    pub has_crashed: bool,
}

impl BrokerSession {
    const NEW: Self = Self {
        deadline: None,
        metadata_offset: -1,
        registration_offset: -1,
        fence_offset: -1,
        behind_since: None,
        shutdown_offset: None,
        has_crashed: false,
    };
}

impl BrokerSessions {
    pub fn new(image: &Image, cx: &ControllerContext<'_>) -> Self {
        let mut sessions = Self::default();
        for broker in image.alive_brokers() {
            sessions.start(broker.id, false, cx);
        }
        sessions
    }

    /// Starts the session of a new registration, in place of any other with that id.
    pub fn start(
        &mut self,
        id: BrokerId,
        is_in_process: bool,
        cx: &ControllerContext<'_>,
    ) -> &mut BrokerSession {
        self.check_clock(cx);
        let can_expire = !is_in_process && cx.inputs.local_broker != Some(id);
        let deadline = can_expire.then(|| cx.now + cx.inputs.session_timeout);
        let session = self.by_broker.entry(id).or_insert(BrokerSession::NEW);
        *session = BrokerSession { deadline, ..BrokerSession::NEW };
        session
    }

    /// Notes a heartbeat of the broker's current registration.
    pub fn renew(&mut self, id: BrokerId, metadata_offset: Offset, cx: &ControllerContext<'_>) {
        self.check_clock(cx);
        let session = self.by_broker.entry(id).or_insert(BrokerSession::NEW);
        session.deadline = Some(cx.now + cx.inputs.session_timeout);
        // An offset beyond the log is from a lost history, and no other broker could ever reach it.
        if metadata_offset < cx.position.0 {
            self.highest_offset = self.highest_offset.max(metadata_offset);
        }
        let is_stuck = metadata_offset <= session.metadata_offset
            && session.metadata_offset < self.highest_offset;
        session.behind_since = is_stuck.then(|| session.behind_since.unwrap_or(cx.now));
        session.metadata_offset = session.metadata_offset.max(metadata_offset);
    }

    /// Whether the broker sends heartbeats but no longer follows the metadata.
    pub fn is_stalled(&self, id: BrokerId, now: Instant) -> bool {
        let behind_since = self.by_broker.get(&id).and_then(|session| session.behind_since);
        behind_since.is_some_and(|since| since + STALL_TIMEOUT <= now)
    }

    pub fn get_mut(&mut self, id: BrokerId) -> Option<&mut BrokerSession> {
        self.by_broker.get_mut(&id)
    }

    pub fn remove(&mut self, id: BrokerId) {
        self.by_broker.remove(&id);
    }

    /// Whether this controller has had a heartbeat of the broker's current registration.
    pub fn has_heard_from(&self, id: BrokerId) -> bool {
        self.by_broker.get(&id).is_some_and(|session| session.metadata_offset >= 0)
    }

    pub fn has_crashed(&self, id: BrokerId) -> bool {
        self.by_broker.get(&id).is_some_and(|session| session.has_crashed)
    }

    pub fn is_valid(&mut self, id: BrokerId, cx: &ControllerContext<'_>) -> bool {
        self.check_clock(cx);
        let session = self.by_broker.get(&id);
        session.is_some_and(|session| session.deadline.is_none_or(|deadline| cx.now < deadline))
    }

    /// Removes the expired sessions and returns their brokers.
    pub fn take_expired(&mut self, cx: &ControllerContext<'_>) -> Vec<BrokerId> {
        self.check_clock(cx);
        let mut expired = Vec::new();
        self.by_broker.retain(|id, session| {
            let is_expired = session.deadline.is_some_and(|deadline| deadline <= cx.now);
            expired.extend(is_expired.then_some(*id));
            !is_expired
        });
        expired
    }

    /// When [`Self::take_expired`] must be called next. An idle single node has no such time.
    pub fn next_deadline(&self) -> Option<Instant> {
        let first = self.by_broker.values().filter_map(|session| session.deadline).min();
        first.map(|deadline| deadline.min(self.next_clock_check))
    }

    /// Whether every active broker has applied the record at `offset`. One that sends no heartbeats
    /// shares the controller's process and is not waited for.
    pub fn have_all_applied(&self, image: &Image, offset: Offset) -> bool {
        let has_applied = |broker: &BrokerRegistration| {
            let session = self.by_broker.get(&broker.id);
            session.is_none_or(|it| it.deadline.is_none() || it.metadata_offset >= offset)
        };
        image.brokers().all(|broker| !is_active(image, broker.id) || has_applied(broker))
    }

    /// Counts all sessions anew after a time in which the controller did not run, or could not
    /// write. It heard no heartbeats then, and that says nothing about the brokers.
    fn check_clock(&mut self, cx: &ControllerContext<'_>) {
        let timeout = cx.inputs.session_timeout;
        let interval = (timeout / CLOCK_CHECKS_PER_TIMEOUT).max(Duration::from_millis(1));
        if cx.now > self.next_clock_check + interval {
            let deadlines = self.by_broker.values_mut().filter_map(|it| it.deadline.as_mut());
            let sessions = deadlines.map(|deadline| *deadline = cx.now + timeout).count();
            self.by_broker.values_mut().for_each(|session| session.behind_since = None);
            if sessions > 0 {
                let delay = cx.now.0 - self.next_clock_check.0;
                tracing::warn!(?delay, sessions, "the controller was paused; sessions start anew");
            }
        }
        self.next_clock_check = cx.now + interval;
    }
}
