//! Something that went wrong for a client, with the cause that its error code does not tell.

use serde::{Deserialize, Serialize};

use super::{Subject, shorten};
use crate::error_mapping::replica_code;
use crate::items::Item;
use ottla_net::ConnectionFailure;
use ottla_protocol::api::ApiKey;
use ottla_protocol::batch::{BatchError, RecordErrorKind};
use ottla_protocol::error::ErrorCode;
use ottla_replica::{ReplicaClientError, ReplicaError};
use ottla_security::{AclOperation, Resource};

const GROUP_QUESTIONS: [ApiKey; 5] = [
    ApiKey::DescribeGroups,
    ApiKey::ConsumerGroupDescribe,
    ApiKey::ShareGroupDescribe,
    ApiKey::StreamsGroupDescribe,
    ApiKey::OffsetFetch,
];

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub kind: FailureKind,
    pub subject: Option<Subject>,
    pub partition: Option<i32>,
    pub cause: Cause,
    pub security_fault: Option<SecurityFault>,
}

/// How a client and its listener disagree before any password is tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SecurityFault {
    TlsHandshake,
    UnexpectedTls,
    MissingLogin,
}

/// What one error means for the client that gets it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorClass {
    /// It is the answer to a question, and nothing has failed.
    Answer,
    /// Healthy clients get it all the time, and soon succeed.
    Routine,
    /// Clients try again, or recover in another way.
    Retriable,
    /// The client may give up at once.
    Final,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FailureKind {
    Code(i16),
    Throttle,

    Login,
    ConnectionLimit,
    Idleness,
    Disconnection,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    Unknown,
    Text(String),
    /// It has the code of an [`AclOperation`].
    Denial {
        operation: i8,
    },
    Size {
        size_bytes: usize,
        max_bytes: usize,
    },
    Range {
        offset: i64,
        start: i64,
        end: i64,
    },
    Delay {
        delay_ms: u64,
    },
}

impl Failure {
    pub(super) fn new(kind: FailureKind, cause: Cause) -> Self {
        Self { kind, subject: None, partition: None, cause, security_fault: None }
    }

    pub(super) fn of_connection(failure: ConnectionFailure, reason: &str) -> Self {
        let (kind, security_fault) = match failure {
            ConnectionFailure::Tls => (FailureKind::Login, Some(SecurityFault::TlsHandshake)),
            ConnectionFailure::UnexpectedTls => {
                (FailureKind::Login, Some(SecurityFault::UnexpectedTls))
            }
            ConnectionFailure::MissingLogin => {
                (FailureKind::Login, Some(SecurityFault::MissingLogin))
            }
            ConnectionFailure::Login => (FailureKind::Login, None),
            ConnectionFailure::Limit => (FailureKind::ConnectionLimit, None),
            ConnectionFailure::Idleness => (FailureKind::Idleness, None),
            ConnectionFailure::Request => (FailureKind::Disconnection, None),
        };
        Self { security_fault, ..Self::new(kind, Cause::Text(shorten(reason))) }
    }

    pub(crate) fn of_denial(
        code: ErrorCode,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> Self {
        let subject = match resource {
            Resource::Topic(name) => Some(Subject::Topic(shorten(name))),
            Resource::Group(id) => Some(Subject::Group(shorten(id))),
            Resource::TransactionalId(id) => Some(Subject::TransactionalId(shorten(id))),
            Resource::Cluster | Resource::DelegationToken(_) | Resource::User(_) => None,
        };
        let cause = Cause::Denial { operation: operation as i8 };
        Self { subject, ..Self::new(FailureKind::Code(code as i16), cause) }
    }

    pub(super) fn of_replica(topic: &str, partition: i32, error: &ReplicaError) -> Self {
        use ReplicaClientError::{Batch, OffsetOutOfRange};
        let cause = match *error {
            ReplicaError::Client(OffsetOutOfRange { offset, start, end }) => {
                Cause::Range { offset, start, end }
            }
            ReplicaError::Client(Batch(BatchError::TooLarge { size_bytes, max_bytes })) => {
                Cause::Size { size_bytes, max_bytes }
            }
            ReplicaError::Client(Batch(BatchError::InvalidRecords(ref errors))) => {
                errors.listed.first().map_or(Cause::Unknown, |it| Cause::Text(rule_text(it.kind)))
            }
            _ => Cause::Text(shorten(&error.to_string())),
        };
        let kind = FailureKind::Code(replica_code(error) as i16);
        let subject = (!topic.is_empty()).then(|| Subject::Topic(shorten(topic)));
        Self { subject, partition: Some(partition), ..Self::new(kind, cause) }
    }

    /// `owner` is the group or transactional id of the request, which few responses repeat.
    pub(super) fn of_item(key: ApiKey, item: &Item, owner: Option<&Subject>) -> Self {
        let is_of_topic =
            ErrorCode::try_from(item.error_code).is_ok_and(|it| it.name().contains("TOPIC"));
        let subject =
            owner.filter(|_| !is_of_topic).cloned().or_else(|| Subject::all_of(item).next());
        // The refusal of a broker's setting may quote its value, which may be a password.
        let is_secret = subject.is_none()
            && matches!(key, ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs);
        let message = item.error_message.as_deref().filter(|it| !it.is_empty() && !is_secret);
        let cause = message.map(shorten).map_or(Cause::Unknown, Cause::Text);
        let partition = item.partition.filter(|_| matches!(subject, Some(Subject::Topic(_))));
        Self { subject, partition, ..Self::new(FailureKind::Code(item.error_code), cause) }
    }

    pub fn code(&self) -> Option<ErrorCode> {
        let FailureKind::Code(code) = self.kind else { return None };
        code.try_into().ok()
    }

    /// What tells the failures of connections apart. The sizes and offsets of bad requests do not.
    pub fn reason(&self) -> impl Iterator<Item = char> {
        let text = if let Cause::Text(text) = &self.cause { text.as_str() } else { "" };
        text.chars().filter(|it| self.kind != FailureKind::Disconnection || !it.is_ascii_digit())
    }

    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.kind == other.kind && self.subject == other.subject
    }
}

fn rule_text(kind: RecordErrorKind) -> String {
    match kind {
        RecordErrorKind::NullKey => {
            "a record has no key, which a topic with cleanup.policy=compact requires".to_owned()
        }
        RecordErrorKind::Timestamp { timestamp, latest, .. } => {
            let (direction, setting) =
                if timestamp > latest { ("future", "after") } else { ("past", "before") };
            format!(
                "a record's timestamp of {timestamp} ms lies further in the {direction} than message.timestamp.{setting}.max.ms allows"
            )
        }
        RecordErrorKind::AppendTime { .. } => {
            "a record has the timestamp type LogAppendTime, which only a broker may set".to_owned()
        }
    }
}

impl super::ErrorEntry {
    /// Whether healthy clients get this too, and deal with it by themselves.
    pub fn is_routine(&self) -> bool {
        matches!(self.class(), ErrorClass::Answer | ErrorClass::Routine)
    }

    pub fn class(&self) -> ErrorClass {
        use ErrorClass::{Answer, Final, Retriable, Routine};
        use ErrorCode as E;
        let is_in = |key: ApiKey| self.api_key == Some(key as i16);
        let Some(code) = self.failure.code() else {
            return match self.failure.kind {
                FailureKind::Idleness => Answer,
                FailureKind::Login | FailureKind::Code(_) => Final,
                FailureKind::Throttle
                | FailureKind::ConnectionLimit
                | FailureKind::Disconnection => Retriable,
            };
        };
        match code {
            E::UnsupportedVersion if is_in(ApiKey::ApiVersions) => Answer,
            E::UnknownMemberId if is_in(ApiKey::LeaveGroup) => Answer,
            // Tools try one kind of group after the other, and a new group has no offsets.
            E::GroupIdNotFound if GROUP_QUESTIONS.into_iter().any(is_in) => Answer,
            E::SecurityDisabled if is_in(ApiKey::DescribeAcls) => Answer,
            E::TopicAlreadyExists | E::ElectionNotNeeded => Answer,
            // Cooperative members go on committing while a rebalance ends.
            E::IllegalGeneration if is_in(ApiKey::OffsetCommit) => Routine,
            // This is how a consumer learns that one of its topics was deleted.
            E::UnknownTopicId if is_in(ApiKey::Fetch) || is_in(ApiKey::ShareFetch) => Routine,
            E::MemberIdRequired | E::RebalanceInProgress | E::StaleMemberEpoch => Routine,
            E::CoordinatorNotAvailable | E::CoordinatorLoadInProgress | E::NotCoordinator => {
                Routine
            }
            E::LeaderNotAvailable | E::NotLeaderOrFollower | E::NotController => Routine,
            E::FencedLeaderEpoch | E::UnknownLeaderEpoch | E::OffsetNotAvailable => Routine,
            E::FetchSessionIdNotFound | E::InvalidFetchSessionEpoch => Routine,
            E::ShareSessionNotFound | E::InvalidShareSessionEpoch => Routine,
            E::ConcurrentTransactions | E::UnstableOffsetCommit | E::UnknownSubscriptionId => {
                Routine
            }
            // A member joins again, a producer sends its batches again in order, and a queue delivers again.
            E::UnknownMemberId | E::IllegalGeneration | E::FencedMemberEpoch => Retriable,
            E::OutOfOrderSequenceNumber | E::InvalidRecordState => Retriable,
            _ if code.is_retriable() => Retriable,
            _ => Final,
        }
    }
}
