//! Something that went wrong for a client, with the cause that its error code does not tell.

use serde::{Deserialize, Deserializer, Serialize};

use super::{Subject, shorten};
use crate::error_mapping::replica_code;
use crate::items::Item;
use ottla_protocol::api::ApiKey;
use ottla_protocol::batch::BatchError;
use ottla_protocol::error::ErrorCode;
use ottla_replica::{ReplicaClientError, ReplicaError};
use ottla_security::{AclOperation, Resource};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub kind: FailureKind,
    pub subject: Option<Subject>,
    pub partition: Option<i32>,
    pub cause: Cause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FailureKind {
    Code(i16),
    Throttle,
    /// Release 0.3.0 would refuse a whole report for a kind that it does not know.
    #[serde(rename(serialize = "Login"))]
    Tls,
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
        Self { kind, subject: None, partition: None, cause }
    }

    /// Reads another broker's failure, in which only the text tells TLS from a login.
    pub(super) fn from_report<'de, D: Deserializer<'de>>(report: D) -> Result<Self, D::Error> {
        let mut failure = Self::deserialize(report)?;
        let names_tls = matches!(&failure.cause, Cause::Text(text) if text.starts_with("TLS"));
        if failure.kind == FailureKind::Login && names_tls {
            failure.kind = FailureKind::Tls;
        }
        Ok(failure)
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
            _ => Cause::Text(shorten(&error.to_string())),
        };
        let kind = FailureKind::Code(replica_code(error) as i16);
        let subject = (!topic.is_empty()).then(|| Subject::Topic(shorten(topic)));
        Self { kind, subject, partition: Some(partition), cause }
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
        Self { kind: FailureKind::Code(item.error_code), subject, partition, cause }
    }

    pub fn code(&self) -> Option<ErrorCode> {
        let FailureKind::Code(code) = self.kind else { return None };
        code.try_into().ok()
    }

    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.kind == other.kind && self.subject == other.subject
    }
}

impl super::ErrorEntry {
    /// Whether healthy clients get this too, and deal with it by themselves.
    pub fn is_routine(&self) -> bool {
        use ErrorCode as E;
        let is_in = |key: ApiKey| self.api_key == Some(key as i16);
        let Some(code) = self.failure.code() else {
            return self.failure.kind == FailureKind::Idleness;
        };
        match code {
            E::UnsupportedVersion => is_in(ApiKey::ApiVersions),
            E::UnknownMemberId => is_in(ApiKey::LeaveGroup),
            // Tools try one kind of group after the other, and a new group has no offsets.
            E::GroupIdNotFound => {
                is_in(ApiKey::ConsumerGroupDescribe) || is_in(ApiKey::OffsetFetch)
            }
            E::MemberIdRequired | E::RebalanceInProgress | E::StaleMemberEpoch => true,
            E::CoordinatorNotAvailable | E::CoordinatorLoadInProgress | E::NotCoordinator => true,
            E::LeaderNotAvailable | E::NotLeaderOrFollower | E::NotController => true,
            E::FencedLeaderEpoch | E::UnknownLeaderEpoch | E::OffsetNotAvailable => true,
            E::FetchSessionIdNotFound | E::InvalidFetchSessionEpoch => true,
            E::ShareSessionNotFound | E::InvalidShareSessionEpoch => true,
            E::ConcurrentTransactions | E::UnstableOffsetCommit => true,
            E::TopicAlreadyExists | E::ElectionNotNeeded | E::UnknownSubscriptionId => true,
            _ => false,
        }
    }
}
