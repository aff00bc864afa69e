//! What a member can tell about the quorum: who leads, who belongs to it, and how far each has come.

use tokio::sync::watch;
use uuid::Uuid;

use super::node::Quorum;
use super::types::{ReplicaKey, is_voter};
use ottla_base::common::{NO_OFFSET, NO_TIMESTAMP, Offset, lock};
use ottla_base::env::Instant;

/// The leader as far as this member knows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QuorumLeader {
    pub epoch: i32,
    /// `None` while no leader is heard. This node names itself only once it accepts batches.
    pub node_id: Option<i32>,
    pub address: Option<String>,
    /// 0 until this member has received the beginning of the log.
    pub voter_count: usize,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumDescription {
    pub leader_id: Option<i32>,
    pub epoch: i32,
    pub high_watermark: Offset,
    /// Only the leader knows the progress of the others.
    pub is_leader: bool,
    pub voters: Vec<ReplicaDescription>,
    /// The learners, and then the brokers that fetch.
    pub observers: Vec<ReplicaDescription>,
}

/// An offset or a time that is unknown is -1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaDescription {
    /// A broker keeps no metadata on disk, and has the nil directory id.
    pub key: ReplicaKey,
    pub address: Option<String>,
    /// The end of the committed records that the replica has.
    pub end_offset: Offset,
    pub last_fetch_ms: i64,
    pub last_caught_up_ms: i64,
}

impl Quorum {
    /// Changes only when one of its fields does.
    pub fn leader(&self) -> watch::Receiver<QuorumLeader> {
        self.member.leader.subscribe()
    }

    /// The first offset that this member does not know to be committed. Unlike
    /// `Journal::committed`, it also moves while another member leads.
    pub fn high_watermark(&self) -> Offset {
        self.member.state.high_watermark()
    }

    /// Whether this member's log waits for disk space or other resources, so that it learns nothing.
    pub fn is_log_stalled(&self) -> bool {
        self.member.is_writer_stalled()
    }

    /// While a disk of this node hangs, a leader resigns sooner if its own write does too.
    pub fn set_disk_suspect(&self, is_suspect: bool) {
        self.member.set_disk_suspect(is_suspect);
    }

    /// Identifies the founding of this member's log, which a configured cluster id does not. A
    /// recovery keeps it.
    pub fn founding_id(&self) -> Option<Uuid> {
        self.member.peers.local().origin.map(|origin| origin.founding_id)
    }

    pub fn describe(&self) -> QuorumDescription {
        let member = &self.member;
        let leader = member.leader.borrow().clone();
        let is_leader = member.gate.leading_epoch().is_some();
        let (last_applied, high_watermark) = (member.state.last_applied(), self.high_watermark());
        let (now, now_ms) = (member.env.clock.now(), member.env.clock.wall_ms());
        let wall_ms = |at: Option<Instant>| {
            at.map_or(NO_TIMESTAMP, |at| now_ms - (now - at).as_millis() as i64)
        };
        let followers = if is_leader { member.lease.followers() } else { Default::default() };
        let describe_member = |key: ReplicaKey| {
            let (end_offset, fetched_at, caught_up_at) = match followers.get(&key) {
                _ if key == member.key => (high_watermark, Some(now), Some(now)),
                Some(peer) if peer.matched >= last_applied => {
                    (high_watermark, peer.answered_at, peer.caught_up_at)
                }
                Some(peer) => {
                    let reported = peer.heartbeat.map(|heartbeat| heartbeat.high_watermark);
                    (reported.unwrap_or(NO_OFFSET), peer.answered_at, peer.caught_up_at)
                }
                None => (NO_OFFSET, None, None),
            };
            ReplicaDescription {
                key,
                address: member.peers.address(key),
                end_offset,
                last_fetch_ms: wall_ms(fetched_at),
                last_caught_up_ms: wall_ms(caught_up_at),
            }
        };
        let stored = member.membership();
        let membership = stored.membership();
        let members = membership.nodes().map(|(key, _)| describe_member(*key));
        let (voters, mut observers): (Vec<_>, Vec<_>) =
            members.partition(|replica| is_voter(membership, replica.key));
        let brokers = lock(&member.observers);
        observers.extend(brokers.current(now).map(|(node_id, broker)| ReplicaDescription {
            key: ReplicaKey { node_id, directory_id: Uuid::nil() },
            address: None,
            end_offset: broker.offset,
            last_fetch_ms: wall_ms(Some(broker.fetched_at)),
            last_caught_up_ms: wall_ms(broker.caught_up_at),
        }));
        let leader_id = leader.node_id.filter(|id| is_leader || *id != member.key.node_id);
        let epoch = leader.epoch;
        QuorumDescription { leader_id, epoch, high_watermark, is_leader, voters, observers }
    }
}
