//! Makes a stopped member the only voter of its cluster, after the majority has been lost.
//!
//! The log keeps all its entries and gets a new history id. Members of the earlier history then
//! neither vote with it nor replicate to it, and set their logs aside (`history.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use openraft::{BasicNode, EntryPayload};

use super::batches;
use super::config::VoterSource;
use super::error::QuorumError;
use super::message::{Message, Response, Sender};
use super::peers::{CallError, CallTarget, Peers, QuorumTransport, is_usable_address};
use super::stored_log::StoredLog;
use super::timeouts::QuorumTimeouts;
use super::types::{Proposal, RaftEntry, ReplicaKey, Vote, is_majority, log_id, term_to_epoch};
use super::wal;
use ottla_base::common::Offset;
use ottla_base::env::Env;
use ottla_base::machine::JournalBatch;

/// What is at the address of another controller. The texts continue "it …".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerFinding {
    #[error("does not answer ({0})")]
    Absent(String),
    #[error("has no metadata")]
    Empty,
    #[error("has no newer metadata")]
    NoNewer(ReplicaKey),
    #[error("belongs to another cluster")]
    Foreign,
    #[error("is in a quorum that has a leader")]
    Working,
    #[error("has newer metadata")]
    Newer,
    #[error("runs, but does not say what it has ({0})")]
    Unknown(String),
}

/// Why a quorum must not be recovered from this log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryRefusal {
    #[error("the controller at {0} is in a quorum that works; start this node, and it joins")]
    QuorumWorks(String),
    #[error("the controller at {0} has newer metadata; stop it, and recover the quorum there")]
    NewerLog(String),
    #[error("the controller at {0} may have newer metadata; stop it, and compare there")]
    UnknownLog(String),
    #[error("this node and the voters that answer are a majority; start it, and they elect")]
    MajorityLeft,
}

impl StoredLog {
    /// Asks the members and the contacts what they have. Returns the findings by address.
    pub async fn survey(
        &self,
        voters: VoterSource,
        transport: Arc<dyn QuorumTransport>,
        env: &Env,
    ) -> BTreeMap<String, PeerFinding> {
        let own_id = self.owner.node_id;
        let contacts = voters.contacts().iter().filter(|it| it.node_id != Some(own_id));
        let members = self.members.iter().filter(|(key, _)| key.node_id != own_id);
        let mut addresses: BTreeSet<_> = contacts.map(|it| it.address.clone()).collect();
        addresses.extend(members.map(|(_, address)| address.clone()));
        addresses.retain(|it| is_usable_address(it) && Some(it) != self.members.get(&self.owner));
        let origin = self.log.effective_origin(self.owner);
        let local = Sender { key: self.owner, origin, ..Sender::default() };
        let timeouts = QuorumTimeouts::default();
        let peers = Peers::with_transport(voters, transport, timeouts, local, env.clone());
        let mut findings = BTreeMap::new();
        let targets = addresses.iter().map(|address| CallTarget::anybody_at(address));
        let mut outcomes = peers.survey(targets.collect());
        while let Some(outcome) = outcomes.recv().await {
            findings.insert(outcome.target.address, self.judge(outcome.result));
        }
        findings
    }

    fn judge(&self, result: Result<Message<Response>, CallError>) -> PeerFinding {
        match result {
            Ok(Message { sender, body: Response::Hello(hello), .. }) => match hello.last_log_id {
                _ if hello.has_leader => PeerFinding::Working,
                _ if !hello.has_log => PeerFinding::Empty,
                None => PeerFinding::Unknown("it is starting".to_owned()),
                last if last > self.log.last_log_id() => PeerFinding::Newer,
                Some(_) => PeerFinding::NoNewer(sender.key),
            },
            Ok(_) => PeerFinding::Unknown(CallError::InvalidResponse.to_string()),
            Err(ref failure @ CallError::Unreachable(ref error)) if failure.is_absence() => {
                PeerFinding::Absent(error.to_string())
            }
            Err(
                CallError::LaterHistory { has_leader: true, .. }
                | CallError::EarlierHistory { has_leader: true },
            ) => PeerFinding::Working,
            Err(CallError::LaterHistory { .. }) => PeerFinding::Newer,
            // It cannot vote with this member, so its key does not matter.
            Err(CallError::EarlierHistory { .. }) => PeerFinding::NoNewer(ReplicaKey::default()),
            Err(CallError::Foreign { .. }) => PeerFinding::Foreign,
            Err(error) => PeerFinding::Unknown(error.to_string()),
        }
    }

    /// # Errors
    /// [`RecoveryRefusal`] if the `findings` show a way that loses less.
    pub fn check_recovery(
        &self,
        findings: &BTreeMap<String, PeerFinding>,
    ) -> Result<(), RecoveryRefusal> {
        let find = |is_wanted: fn(&PeerFinding) -> bool| {
            findings.iter().find(|(_, it)| is_wanted(it)).map(|(address, _)| address.clone())
        };
        let answers = |key| findings.values().any(|it| *it == PeerFinding::NoNewer(key));
        let has_majority = self.log.membership().is_some_and(|membership| {
            membership.voter_ids().any(answers)
                && is_majority(membership.get_joint_config(), |it| it == self.owner || answers(it))
        });
        let refusal = (find(|it| *it == PeerFinding::Working).map(RecoveryRefusal::QuorumWorks))
            .or(find(|it| *it == PeerFinding::Newer).map(RecoveryRefusal::NewerLog))
            .or(find(|it| matches!(it, PeerFinding::Unknown(_))).map(RecoveryRefusal::UnknownLog))
            .or(has_majority.then_some(RecoveryRefusal::MajorityLeft));
        refusal.map_or(Ok(()), Err)
    }

    /// Rewrites the log in `dir`, atomically, as that of a sole voter that has just been elected and
    /// has appended `first_batches`.
    ///
    /// # Errors
    /// [`QuorumError`] if the log is empty or cannot be written.
    pub fn recover(
        self,
        env: &Env,
        dir: &Path,
        first_batches: &[JournalBatch],
    ) -> Result<(), QuorumError> {
        let Self { owner, members, mut log, mut end_offset, .. } = self;
        let path = dir.join(wal::FILE_NAME);
        let (Some(origin), Some(last)) = (log.effective_origin(owner), log.last_log_id()) else {
            return Err(QuorumError::Io { path, source: ErrorKind::NotFound.into() });
        };
        let term = log.vote.map_or(0, |vote| vote.leader_id.term).max(last.leader_id.term) + 1;
        let address = members.get(&owner).cloned().unwrap_or_default();
        let membership = BTreeMap::from([(owner, BasicNode::new(address))]).into();
        let mut payloads = vec![EntryPayload::Membership(membership)];
        for JournalBatch { records, timestamp_ms, .. } in first_batches {
            let encoded = batches::encode(records, *timestamp_ms, term_to_epoch(term), end_offset);
            payloads.push(EntryPayload::Normal(Proposal(encoded)));
            end_offset += records.len() as Offset;
        }
        for (index, payload) in (last.index + 1..).zip(payloads) {
            log.push(RaftEntry { log_id: log_id(term, index), payload });
        }
        log.origin = Some(origin.after_recovery(env.random.uuid()));
        log.vote = Some(Vote::new_committed(term, owner));
        log.committed = log.last_log_id();
        env.files.write_atomic(&path, &log.encode_file(owner)).map_err(QuorumError::io(&path))
    }
}
