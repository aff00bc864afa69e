//! The active controller, and how far the other nodes follow it. Nothing here waits for an election.

use std::time::Duration;

use crate::parts::{Finding, FindingKind, Severity};
use crate::visit::Visit;
use ottla_metadata::METADATA_TOPIC;
use ottla_protocol::StrBytes;
use ottla_protocol::messages::DescribeQuorumRequest;
use ottla_protocol::messages::describe_quorum_request::{PartitionData, TopicData};

const TIMEOUT: Duration = Duration::from_millis(800);
/// A member that runs is heard many times within this.
const SILENCE_MS: i64 = 3000;

pub struct Quorum {
    pub leader: Option<i32>,
    pub epoch: i32,
    /// Empty unless the leader has answered, since only it knows their progress.
    pub members: Vec<Member>,
}

pub struct Member {
    pub id: i32,
    pub role: &'static str,
    pub is_voter: bool,
    /// How many records of metadata it lacks.
    pub lag: Option<i64>,
    /// How long the leader has not heard it, if it ever has.
    pub silence_ms: Option<i64>,
}

impl Member {
    pub fn is_heard(&self) -> bool {
        self.silence_ms.is_some_and(|ms| ms < SILENCE_MS)
    }
}

impl Quorum {
    pub fn describe(visit: &Visit) -> Self {
        let leader = visit.broker().controller.leader().borrow().clone();
        let unanswered = Self { leader: leader.node_id, epoch: leader.epoch, members: Vec::new() };
        leader.node_id.and_then(|_| Self::ask_leader(visit)).unwrap_or(unanswered)
    }

    fn ask_leader(visit: &Visit) -> Option<Self> {
        let topic = TopicData::default()
            .with_topic_name(StrBytes::from_static_str(METADATA_TOPIC).into())
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let log = visit.send_within(TIMEOUT, &request, 1).ok()?.topics.pop()?.partitions.pop()?;
        // The times are those of the leader's clock, and its own is the present.
        let now_ms = log.current_voters.iter().map(|it| it.last_fetch_timestamp).max()?;
        let replicas = log.current_voters.iter().chain(&log.observers).enumerate();
        let members = replicas.map(|(index, it)| {
            let is_voter = index < log.current_voters.len();
            Member {
                id: it.replica_id.0,
                role: match is_voter {
                    true if it.replica_id == log.leader_id => "leader",
                    true => "voter",
                    false => "observer",
                },
                is_voter,
                lag: (it.log_end_offset >= 0)
                    .then(|| (log.high_watermark - it.log_end_offset).max(0)),
                silence_ms: (it.last_fetch_timestamp >= 0)
                    .then(|| now_ms - it.last_fetch_timestamp),
            }
        });
        Some(Self {
            leader: Some(log.leader_id.0),
            epoch: log.leader_epoch,
            members: members.collect(),
        })
    }

    pub fn problem(&self) -> Option<Finding> {
        match self.leader {
            None => Some(Severity::Fault.finding(
                FindingKind::Controller,
                "No controller is active, or this node cannot reach it.",
                "No leader can be elected and no topic changed, and the states of partitions may be \
                 out of date. Bring back a majority of the controllers, and check their disks and \
                 the network between them.",
            )),
            Some(id) if self.members.is_empty() => Some(Severity::Warning.finding(
                FindingKind::Controller,
                format!("The active controller, node {id}, did not answer in time."),
                "If this lasts, check its load, and that a majority of the controllers runs.",
            )),
            Some(_) => None,
        }
    }
}
