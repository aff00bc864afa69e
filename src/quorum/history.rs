//! What a member does whose log conflicts with the quorum's.
//!
//! A member is *verified* once it has led, or a leader has matched all that it knows to be
//! committed. Until then, and whenever it hears no leader, it asks the others about their logs.
//!
//! - If the working quorum has another history of the same cluster, after a restore from backups or
//!   a recovery, the member sets its log aside and becomes a new member with an empty one.
//! - If the other voters belong to another founding, it stops and changes nothing.
//!
//! Raft assumes that disks never go back in time, so the vote of a restored member cannot be
//! trusted.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::error::QuorumError;
use super::log_store::SharedRaftLog;
use super::member::Member;
use super::message::{HelloResponse, Message, Refusal, Request, Response};
use super::node::Quorum;
use super::peers::{CallError, CallOutcome, CallTarget, Peers, is_usable_address};
use super::types::{LogId, Membership, ReplicaKey, is_majority};
use super::wal::{self, RaftLog};
use ottla_base::common::lock;
use ottla_base::env::Files;

/// The advice of a controller that has seen too many others without their metadata.
const RECOVERY_ADVICE: &str = "if a majority of the controllers have lost their disks \
    for good, stop the one with the newest metadata and run `ottla tools storage recover-quorum \
    --config FILE` there";
const WAITING_ADVICE: &str = "check that a majority of the controllers run, reach each other and can write; round trips of \
     half a second need a longer controller.quorum.fetch.timeout.ms";

const CONFLICT_PREFIX: &str = "conflict";
const REPLACED_PREFIX: &str = "replaced";

const SURVEY_INTERVAL: Duration = Duration::from_millis(500);
/// An election is over sooner than this.
const FIRST_REPORT_DELAY: Duration = Duration::from_secs(5);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Why a member cannot go on with its log.
#[derive(Debug, Clone)]
pub struct HistoryConflict {
    /// What the other controller has, continuing "…, because".
    reason: String,
    is_other_founding: bool,
}

/// Asks the other voters whether enough of them belong to this founding to ever elect a leader.
pub(super) async fn check_founding(
    peers: &Arc<Peers>,
    membership: &Membership,
) -> Result<(), HistoryConflict> {
    let voter_sets = membership.get_joint_config();
    let mut outcomes = peers.call_all(peers.targets(membership.voter_ids()), &Request::Hello);
    let (mut possible, mut foreign) = (BTreeSet::from([peers.local().key]), BTreeSet::new());
    while !is_majority(voter_sets, |key| possible.contains(&key))
        && let Some(CallOutcome { target, result }) = outcomes.recv().await
    {
        let Err(error @ CallError::Foreign { has_log: true, .. }) = result else {
            possible.extend(target.key);
            continue;
        };
        foreign.extend(target.key);
        if !is_majority(voter_sets, |key| !foreign.contains(&key)) {
            let reason = format!("at {} {error}", target.address);
            return Err(HistoryConflict { reason, is_other_founding: true });
        }
    }
    Ok(())
}

impl HistoryConflict {
    pub(super) fn into_founding_error(self, dir: &Path) -> QuorumError {
        QuorumError::OtherFounding { path: dir.to_owned(), reason: self.reason }
    }
}

impl Member {
    pub fn mark_verified(&self) {
        self.is_verified.send_if_modified(|is_verified| !std::mem::replace(is_verified, true));
    }

    /// Stops this member, because the quorum that `leader` speaks for has another history.
    pub fn report_divergence(&self, leader: ReplicaKey) -> Refusal {
        let reason = format!(
            "controller {} leads without changes that it has, as after a restore from backups",
            leader.node_id
        );
        self.report_conflict(HistoryConflict { reason, is_other_founding: false });
        Refusal::Inconsistent
    }

    /// Copies a log that no leader has matched, before the snapshot up to `covered` replaces it.
    /// Nothing shows whether that has its commits, as the entries to compare are purged. Most such logs
    /// are merely outdated, so a failure does not keep the member from catching up.
    pub async fn keep_unverified_log(&self, covered: Option<LogId>) {
        let is_replaced = {
            let log = self.log.lock();
            let last_index = log.last_log_id().map(|id| id.index);
            last_index.is_some() && last_index < covered.map(|id| id.index)
        };
        if !is_replaced || *self.is_verified.borrow() {
            return;
        }
        let (dir, log) = (self.dir.clone(), self.log.clone());
        let copying =
            self.writer.run(move |file| Ok(copy_aside(&file.files, &dir, REPLACED_PREFIX, &log)));
        match copying.await.and_then(|copied| copied) {
            Ok(path) => tracing::warn!(
                copy = %path.display(),
                "the leader's snapshot replaces this controller's metadata, which is too old to \
                 compare; delete the copy unless the quorum was restored from backups"
            ),
            Err(error) => {
                tracing::warn!(%error, "cannot copy the metadata that a snapshot replaces")
            }
        }
    }

    /// A founder's settings need not name any other controller. Once it has set its log aside, it finds
    /// its quorum only by the calls that are meant for its old self.
    pub fn note_former_peer(&self, request: &Message<Request>) {
        let Message { sender, recipient, .. } = request;
        if recipient.is_some_and(|key| key.node_id == self.key.node_id && key != self.key)
            && is_usable_address(&sender.address)
            && self
                .log
                .lock()
                .origin
                .zip(sender.origin)
                .is_some_and(|(own, other)| own.founding_id == other.founding_id)
        {
            *lock(&self.former_peer) = Some(sender.address.clone());
        }
    }

    fn report_conflict(&self, conflict: HistoryConflict) {
        if !self.is_stopped() {
            self.conflict.send_replace(Some(conflict));
            self.stop();
        }
    }

    fn is_settled(&self) -> bool {
        *self.is_verified.borrow() && self.leader.borrow().node_id.is_some()
    }

    /// Has no timer while this member is verified and hears a leader.
    pub async fn watch_history(self: Arc<Self>) {
        let clock = &self.env.clock;
        let mut leaders = self.leader.subscribe();
        loop {
            let mut report_at = clock.deadline_in(FIRST_REPORT_DELAY);
            while !self.is_settled() {
                clock.sleep(SURVEY_INTERVAL).await;
                if self.is_settled() {
                    break;
                }
                let hellos = self.survey().await;
                if clock.now() >= report_at && self.leader.borrow().node_id.is_none() {
                    report_at = clock.deadline_in(REPORT_INTERVAL);
                    tracing::warn!(
                        "the metadata quorum has no leader; {}",
                        self.explain_wait(&hellos)
                    );
                }
            }
            tokio::select! {
                biased;
                _ = leaders.changed() => {}
                () = self.on_later_history.notified() => drop(self.survey().await),
            }
        }
    }

    /// Looks among the contacts and the voters for a quorum that this log does not belong to.
    /// Returns the answers of those that belong to no other.
    async fn survey(&self) -> Vec<(ReplicaKey, HelloResponse)> {
        // Only what was committed before the question must be in the log of a leader that answers.
        let committed = self.log.lock().known_committed();
        let addresses = self.other_addresses();
        let targets = addresses.iter().map(|address| CallTarget::anybody_at(address));
        let mut outcomes = self.peers.call_all(targets, &Request::Hello);
        let mut has_met_stranger = false;
        let mut hellos = Vec::new();
        while let Some(CallOutcome { result, .. }) = outcomes.recv().await {
            match result {
                Ok(Message { sender, body: Response::Hello(hello), .. })
                    if committed.is_some_and(|id| leads_without(&hello, id)) =>
                {
                    self.report_divergence(sender.key);
                }
                Ok(Message { sender, body: Response::Hello(hello), .. }) => {
                    hellos.push((sender.key, hello))
                }
                Err(CallError::LaterHistory { node_id, has_leader: true }) => {
                    let reason = format!("controller {node_id} is in a quorum that was recovered");
                    self.report_conflict(HistoryConflict { reason, is_other_founding: false });
                }
                // An election here would make a second quorum beside the recovered one.
                Err(CallError::LaterHistory { .. }) => self.promises.defer(SURVEY_INTERVAL * 3),
                Err(CallError::Foreign { .. }) => has_met_stranger = true,
                Ok(_) | Err(_) => {}
            }
        }
        // A member that has been part of its quorum is not stopped by names that lead astray.
        let is_verified = *self.is_verified.borrow();
        if has_met_stranger
            && !is_verified
            && let Err(conflict) = check_founding(&self.peers, self.membership().membership()).await
        {
            self.report_conflict(conflict);
        }
        hellos
    }

    /// Only voters that answer without their metadata are evidence of a loss. Silence is none.
    fn explain_wait(&self, hellos: &[(ReplicaKey, HelloResponse)]) -> String {
        let stored = self.membership();
        let membership = stored.membership();
        let mut lost = Vec::new();
        let mut findings = Vec::new();
        for voter in membership.voter_ids().filter(|voter| *voter != self.key) {
            let node_id = voter.node_id;
            match hellos.iter().find(|(key, _)| key.node_id == node_id) {
                Some((key, hello))
                    if *key == voter
                        && (hello.has_log || hello.has_identity || hello.has_leader) => {}
                None if node_id != self.key.node_id => {
                    findings.push(format!("controller {node_id} does not answer"))
                }
                _ => {
                    findings.push(format!("controller {node_id} lacks the metadata that it had"));
                    lost.push(voter);
                }
            }
        }
        // A member that has only just joined knows no voters, and so no majority.
        let can_elect = lost.is_empty()
            || is_majority(membership.get_joint_config(), |key| !lost.contains(&key));
        findings.push(if can_elect { WAITING_ADVICE } else { RECOVERY_ADVICE }.to_owned());
        findings.join("; ")
    }
}

/// Whether `hello` comes from a leader with a lease whose log ends before `committed`.
fn leads_without(hello: &HelloResponse, committed: LogId) -> bool {
    let is_before = |last: LogId| last < committed || last.index < committed.index;
    hello.is_leader && hello.last_log_id.is_some_and(is_before)
}

impl Quorum {
    /// Waits until all that this member has published is known to be the quorum's history too.
    pub async fn wait_until_verified(&self) {
        // The sender lives in `self`, so waiting cannot fail.
        let _ = self.member.is_verified.subscribe().wait_for(|is_verified| *is_verified).await;
    }

    /// Completes when this member has stopped because of a conflict.
    pub async fn wait_for_conflict(&self) -> HistoryConflict {
        let mut conflict = self.member.conflict.subscribe();
        loop {
            if let Some(conflict) = conflict.borrow_and_update().clone() {
                return conflict;
            }
            // The sender lives in `self`, so waiting cannot fail.
            let _ = conflict.changed().await;
        }
    }

    /// Ends this member after a conflict, and returns what the operator has to know. After
    /// [`QuorumError::SetAside`], the directory is unlocked and can be opened again.
    pub async fn give_way(&self, conflict: HistoryConflict) -> QuorumError {
        let member = &self.member;
        if conflict.is_other_founding {
            return conflict.into_founding_error(&member.dir);
        }
        if let Err(error) = member.raft.shutdown().await {
            return QuorumError::raft(error);
        }
        // Under its old key, this member could vote twice in a term, or against what it has synced.
        let key = ReplicaKey { directory_id: member.env.random.uuid(), ..member.key };
        // An origin without entries says that the member has a cluster, and must not found one.
        let origin = member.peers.local().origin;
        let (dir, log) = (member.dir.clone(), member.log.clone());
        let replacing = member.writer.run(move |file| {
            let copy = copy_aside(&file.files, &dir, CONFLICT_PREFIX, &log)?;
            file.replace(&RaftLog { origin, ..RaftLog::default() }.encode_file(key))?;
            file.close(Vec::new()).map(|()| copy)
        });
        match replacing.await {
            Ok(path) => QuorumError::SetAside { path, reason: conflict.reason },
            Err(source) => QuorumError::Io { path: member.dir.clone(), source },
        }
    }
}

fn copy_path(dir: &Path, prefix: &str, number: u32) -> PathBuf {
    dir.join(format!("{prefix}-{number}-stray"))
}

fn count_copies(files: &Files, dir: &Path, prefix: &str) -> io::Result<u32> {
    let mut count = 0;
    while files.try_exists(&copy_path(dir, prefix, count + 1))? {
        count += 1;
    }
    Ok(count)
}

/// The directory of the log that was last set aside in the quorum's `dir`.
pub fn last_set_aside_log(files: &Files, dir: &Path) -> Result<Option<PathBuf>, QuorumError> {
    let count = count_copies(files, dir, CONFLICT_PREFIX).map_err(QuorumError::io(dir))?;
    Ok((count > 0).then(|| copy_path(dir, CONFLICT_PREFIX, count)))
}

/// Copies the files of `log` into a new directory below `dir`, which keeps them as private as they
/// were. The originals stay, so that a crash at any step leaves a log that opens.
fn copy_aside(files: &Files, dir: &Path, prefix: &str, log: &SharedRaftLog) -> io::Result<PathBuf> {
    let copy = copy_path(dir, prefix, count_copies(files, dir, prefix)? + 1);
    files.create_dir_all(&copy)?;
    let checkpoint = log.lock().checkpoint_id().map(|id| id.file_name());
    for name in checkpoint.iter().map(String::as_str).chain([wal::FILE_NAME]) {
        let content = files.read(&dir.join(name));
        if let Err(error) = content.and_then(|it| files.write_atomic(&copy.join(name), &it)) {
            // Half a copy is of no use, and the disk may be full.
            let _ = files.remove_dir_all(&copy);
            return Err(error);
        }
    }
    files.sync_dir(dir).map(|()| copy)
}
