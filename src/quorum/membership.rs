//! Changes of the membership, one at a time and only on the leader: those that an operator asks
//! for, and those that the leader makes by itself.
//!
//! A node always enters as a learner, and becomes a voter only when it has caught up. So no change
//! leaves the quorum waiting for a member that may never come.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::{BasicNode, ChangeMembers};
use tokio::sync::OwnedMutexGuard;

use super::leader::{HEARTBEAT_INTERVAL, ResignReason};
use super::lease::FollowerProgress;
use super::member::Member;
use super::message::{Request, Sender};
use super::monitor::RaftStatus;
use super::node::Quorum;
use super::peers::{CallTarget, is_usable_address};
use super::types::{Membership, ReplicaKey, is_majority, is_voter};
use ottla_base::common::{IntoBTree, lock};
use ottla_base::env::Instant;
use ottla_base::machine::Leadership;

/// The limit of voters and learners together.
const MEMBERS_MAX: usize = 64;
/// A learner that has been silent for this long is dropped. It joins again if it returns.
const LEARNER_SILENCE_MAX: Duration = Duration::from_secs(30);
/// The time limit of a change whose request has none.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(5);

type MembershipChange = ChangeMembers<ReplicaKey, BasicNode>;

/// Why the voters were not changed. The variants are Kafka's cases.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VoterChangeError {
    /// If the leadership ended during the change, the next leader may still complete it.
    #[error("This controller is not the leader of the metadata quorum")]
    NotLeader,
    /// The change may still be completed.
    #[error("{0}")]
    TimedOut(String),
    #[error("{0}")]
    DuplicateVoter(String),
    #[error("{0}")]
    VoterNotFound(String),
    #[error("{0}")]
    InvalidRequest(String),
    /// The voter is in `controller.quorum.voters`. Kafka answers UNSUPPORTED_VERSION.
    #[error("{0}")]
    StaticVoter(String),
}

impl Quorum {
    /// Makes the controller at `address` a voter, once it has caught up.
    ///
    /// # Errors
    /// [`VoterChangeError`].
    pub async fn add_voter(
        &self,
        key: ReplicaKey,
        address: String,
        deadline: Instant,
    ) -> Result<(), VoterChangeError> {
        let member = &self.member;
        let _turn = member.begin_voter_change(deadline).await?;
        check_address(&address)?;
        let stored = member.membership();
        let membership = stored.membership();
        if membership.voter_ids().any(|voter| voter.node_id == key.node_id) {
            let voters = list_voters(membership);
            let message = format!("The id of {key} is already part of the set of voters: {voters}");
            return Err(VoterChangeError::DuplicateVoter(message));
        }
        let target = CallTarget { address: address.clone(), key: Some(key) };
        let mut outcomes = member.peers.call_all([target], &Request::Hello);
        let Some(outcome) = member.env.clock.timeout_at(deadline, outcomes.recv()).await else {
            let message = format!("Cannot add {key} at {address}, because it is silent");
            return Err(VoterChangeError::TimedOut(message));
        };
        if let Some(Err(error)) = outcome.map(|outcome| outcome.result) {
            let message = format!("Cannot add {key} at {address}, because {error}");
            return Err(VoterChangeError::TimedOut(message));
        }
        if membership.get_node(&key).is_none() {
            if membership.nodes().count() >= MEMBERS_MAX {
                let message = format!("The quorum already has {MEMBERS_MAX} controllers");
                return Err(VoterChangeError::InvalidRequest(message));
            }
            member.change_by(ChangeMembers::AddNodes(nodes([(key, address)])), deadline).await?;
        }
        member.wait_until_caught_up(key, deadline).await?;
        member.change_by(ChangeMembers::AddVoterIds([key].into()), deadline).await
    }

    /// Makes a voter a learner. If it is the leader, it resigns afterwards. A leader that is in its
    /// own `controller.quorum.voters` resigns instead, because the setting that counts is that of
    /// the voters who stay. The request is then repeated at its successor.
    ///
    /// # Errors
    /// [`VoterChangeError`].
    pub async fn remove_voter(&self, key: ReplicaKey) -> Result<(), VoterChangeError> {
        let member = &self.member;
        let deadline = member.env.clock.deadline_in(CHANGE_TIMEOUT);
        let _turn = member.begin_voter_change(deadline).await?;
        let stored = member.membership();
        let mut remaining: BTreeSet<_> = stored.membership().voter_ids().collect();
        if !remaining.remove(&key) || remaining.is_empty() {
            let voters = list_voters(stored.membership());
            let message = format!("Cannot remove {key} from the set of voters: {voters}");
            return Err(VoterChangeError::VoterNotFound(message));
        }
        let is_configured =
            member.peers.voters.static_voter(key.node_id).is_some() && !member.is_retired(key);
        if is_configured && key != member.key {
            return Err(VoterChangeError::StaticVoter(format!(
                "Cluster doesn't support removing voter {}, because it is in \
                 controller.quorum.voters; remove it there first",
                key.node_id
            )));
        }
        let (followers, now) = (member.lease.followers(), member.env.clock.now());
        let is_alive =
            |key| key == member.key || followers.get(&key).is_some_and(|peer| peer.is_alive(now));
        if !is_majority(&[remaining], is_alive) {
            let message = format!("Cannot remove {key} while too few of the other voters answer");
            return Err(VoterChangeError::TimedOut(message));
        }
        if is_configured {
            member.resign(member.term(), ResignReason::RemovalRequested);
            return Err(VoterChangeError::NotLeader);
        }
        member.change_by(ChangeMembers::RemoveVoters([key].into()), deadline).await
    }

    /// Waits while the vote of this node still belongs to a disk that it has lost. An operator who
    /// replaces the disks one by one must not go on to the next before that has changed.
    ///
    /// The wait is limited, because the voter may be a live node with the same id.
    pub async fn wait_until_old_self_is_replaced(&self) {
        let member = &self.member;
        let (key, clock) = (member.key, &member.env.clock);
        let is_old_self = move |voter: ReplicaKey| voter.node_id == key.node_id && voter != key;
        let mut metrics = member.raft.metrics();
        let replaced = async move {
            while metrics.borrow_and_update().membership_config.voter_ids().any(is_old_self) {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        clock.timeout_at(clock.deadline_in(member.replacement_delay * 2), replaced).await;
    }

    /// These nodes can be removed although they are configured as voters, and get no vote by themselves.
    pub fn set_retired_nodes(&self, node_ids: Vec<i32>) {
        *lock(&self.member.retired_nodes) = node_ids;
    }

    /// Records the new address of a voter.
    ///
    /// # Errors
    /// [`VoterChangeError`].
    pub async fn update_voter(
        &self,
        key: ReplicaKey,
        address: String,
    ) -> Result<(), VoterChangeError> {
        let member = &self.member;
        let deadline = member.env.clock.deadline_in(CHANGE_TIMEOUT);
        let _turn = member.begin_voter_change(deadline).await?;
        check_address(&address)?;
        let stored = member.membership();
        let membership = stored.membership();
        match membership.get_node(&key).filter(|_| is_voter(membership, key)) {
            None => {
                let voters = list_voters(membership);
                Err(VoterChangeError::VoterNotFound(format!(
                    "{key} is not among the voters: {voters}"
                )))
            }
            Some(node) if node.addr == address => Ok(()),
            Some(_) => {
                member.change_by(ChangeMembers::SetNodes(nodes([(key, address)])), deadline).await
            }
        }
    }
}

fn check_address(address: &str) -> Result<(), VoterChangeError> {
    match is_usable_address(address) {
        true => Ok(()),
        false => {
            Err(VoterChangeError::InvalidRequest("The listener needs a host and a port".into()))
        }
    }
}

fn list_voters(membership: &Membership) -> String {
    membership.voter_ids().map(|key| key.to_string()).collect::<Vec<_>>().join(", ")
}

fn nodes(
    members: impl IntoIterator<Item = (ReplicaKey, String)>,
) -> BTreeMap<ReplicaKey, BasicNode> {
    members.into_iter().map(|(key, addr)| (key, BasicNode { addr })).into_btree_map()
}

impl Member {
    fn is_retired(&self, key: ReplicaKey) -> bool {
        lock(&self.retired_nodes).contains(&key.node_id)
    }

    async fn begin_voter_change(
        &self,
        deadline: Instant,
    ) -> Result<OwnedMutexGuard<()>, VoterChangeError> {
        let turn = self.env.clock.timeout_at(deadline, self.membership_turn.clone().lock_owned());
        let turn = turn.await;
        self.gate.leading_epoch().ok_or(VoterChangeError::NotLeader)?;
        let is_settled = self.membership().membership().get_joint_config().len() == 1;
        turn.filter(|_| is_settled).ok_or_else(|| {
            let message = "Request timed out waiting for leader to handle previous voter change";
            VoterChangeError::TimedOut(message.to_owned())
        })
    }

    async fn wait_until_caught_up(
        &self,
        key: ReplicaKey,
        deadline: Instant,
    ) -> Result<(), VoterChangeError> {
        let clock = &self.env.clock;
        // Other changes wait meanwhile, so a generous deadline is not used up.
        let deadline = deadline.min(clock.deadline_in(LEARNER_SILENCE_MAX));
        loop {
            self.gate.leading_epoch().ok_or(VoterChangeError::NotLeader)?;
            let learner = self.lease.follower(self.term(), key);
            if learner.is_some_and(|learner| learner.is_ready_to_vote(clock.now())) {
                return Ok(());
            }
            if clock.now() >= deadline {
                let message =
                    format!("Aborted add voter operation for {key} since it is lagging behind");
                return Err(VoterChangeError::TimedOut(message));
            }
            clock.sleep(CATCH_UP_POLL_INTERVAL).await;
        }
    }

    async fn change_by(
        &self,
        change: MembershipChange,
        deadline: Instant,
    ) -> Result<(), VoterChangeError> {
        self.env.clock.timeout_at(deadline, self.change(change)).await.unwrap_or_else(|| {
            let message = "Request timed out waiting for the voters to commit the change";
            Err(VoterChangeError::TimedOut(message.to_owned()))
        })
    }

    /// Commits `change`. Voters that it replaces are dropped, and those that it removes stay as
    /// learners.
    async fn change(&self, change: MembershipChange) -> Result<(), VoterChangeError> {
        let epoch = self.gate.leading_epoch().ok_or(VoterChangeError::NotLeader)?;
        if let Some(origin) = self.peers.local().origin {
            self.record_origin(origin);
        }
        let keeps_learners = !matches!(change, ChangeMembers::ReplaceAllVoters(_));
        let mut leadership = self.gate.leadership();
        let has_ended = |current: &Leadership| *current != Leadership { epoch, is_leader: true };
        tokio::select! {
            biased;
            result = self.raft.change_membership(change, keeps_learners) => match result {
                Ok(_) => Ok(()),
                Err(error) if error.forward_to_leader().is_some() => Err(VoterChangeError::NotLeader),
                Err(error) => Err(VoterChangeError::TimedOut(error.to_string())),
            },
            () = async { drop(leadership.wait_for(has_ended).await) } => {
                Err(VoterChangeError::NotLeader)
            }
        }
    }

    /// Queues the sender of a Join as a learner, if this member leads and it is none yet.
    pub fn consider_applicant(&self, sender: Sender) {
        let mut applicants = lock(&self.applicants);
        if self.gate.leading_epoch().is_some()
            && is_usable_address(&sender.address)
            && applicants.len() < MEMBERS_MAX
            && self.membership().membership().get_node(&sender.key).is_none()
        {
            applicants.insert(sender.key, sender.address);
            self.gate.wake_monitor.notify_one();
        }
    }

    /// Starts the next change that the leader makes by itself, unless one is under way.
    pub fn maintain_membership(self: &Arc<Self>, status: &RaftStatus) {
        if !status.is_membership_applied() || self.gate.leading_epoch().is_none() {
            return;
        }
        let Ok(turn) = self.membership_turn.clone().try_lock_owned() else { return };
        let Some(change) = self.next_change(status.membership.membership()) else { return };
        let member = self.clone();
        self.spawn(async move {
            if let Err(error) = member.change(change).await {
                tracing::info!(%error, "the members of the metadata quorum were not changed");
                member.env.clock.sleep(HEARTBEAT_INTERVAL).await;
            }
            drop(turn);
            member.gate.wake_monitor.notify_one();
        });
    }

    fn next_change(&self, membership: &Membership) -> Option<MembershipChange> {
        if membership.get_joint_config().len() > 1 {
            // A change was interrupted between its two entries. An empty one completes it.
            return Some(ChangeMembers::AddVoterIds(BTreeSet::new()));
        }
        let applicants = std::mem::take(&mut *lock(&self.applicants)).into_iter();
        let applicants = applicants.filter(|(key, _)| membership.get_node(key).is_none());
        let vacancies = MEMBERS_MAX.saturating_sub(membership.nodes().count());
        let moved = membership.nodes().filter_map(|(key, node)| {
            let address = self.peers.announced_address(*key)?;
            (address != node.addr && is_usable_address(&address)).then_some((*key, address))
        });
        let updates = nodes(applicants.take(vacancies).chain(moved));
        if !updates.is_empty() {
            for (key, node) in &updates {
                tracing::info!("{key} is a member of the metadata quorum at {}", node.addr);
            }
            return Some(ChangeMembers::SetNodes(updates));
        }
        membership.learner_ids().next()?;
        let (followers, now) = (self.lease.followers(), self.env.clock.now());
        let is_dead = |key: &ReplicaKey| {
            followers.get(key).is_some_and(|learner| learner.silence(now) >= LEARNER_SILENCE_MAX)
        };
        let dead: BTreeSet<_> = membership.learner_ids().filter(is_dead).collect();
        if !dead.is_empty() {
            return Some(ChangeMembers::RemoveNodes(dead));
        }
        membership.learner_ids().find_map(|key| self.promotion(key, membership, &followers))
    }

    /// The change that makes the learner `key` a voter, if it is to become one and is ready.
    fn promotion(
        &self,
        key: ReplicaKey,
        membership: &Membership,
        followers: &BTreeMap<ReplicaKey, FollowerProgress>,
    ) -> Option<MembershipChange> {
        let now = self.env.clock.now();
        let learner = followers.get(&key).filter(|learner| learner.is_ready_to_vote(now))?;
        let Some(old) = membership.voter_ids().find(|voter| voter.node_id == key.node_id) else {
            let is_wanted = self.peers.voters.static_voter(key.node_id).is_some()
                || learner.heartbeat.is_some_and(|heartbeat| heartbeat.wants_vote);
            return (is_wanted && !self.is_retired(key)).then(|| {
                tracing::info!("{key} becomes a voter");
                ChangeMembers::AddVoterIds([key].into())
            });
        };
        // Two live nodes may have been given one id by mistake. Then the voter keeps its place. But
        // it is gone if only the learner answers at its address, and each moment of waiting is one
        // in which the loss of another disk would end the quorum for good.
        let voter = followers.get(&old)?;
        let is_displaced = self.peers.address(old) == self.peers.address(key)
            && voter.answered_at <= Some(learner.known_since);
        if !is_displaced && voter.silence(now) < self.replacement_delay {
            return None;
        }
        tracing::warn!("{key} replaces the voter {old}, which is silent");
        let others = membership.voter_ids().filter(|voter| *voter != old);
        Some(ChangeMembers::ReplaceAllVoters(others.chain([key]).collect()))
    }
}
