//! Errors of the group coordinator. The broker maps them to Kafka error codes.

use super::membership::MembershipError;
use super::types::GroupId;
use crate::txn::TxnCoordinatorError;
use ottla_base::common::TopicId;
use ottla_base::machine::JournalProducerError;

/// Why the group coordinator rejected a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    /// The request is invalid or the client's state is stale; an identical retry fails again.
    #[error(transparent)]
    Client(#[from] GroupClientError),
    /// The same request may succeed later or on another broker.
    #[error(transparent)]
    Retriable(#[from] RetriableGroupError),
    /// A consumer, share or streams group rejected the request.
    #[error(transparent)]
    Membership(#[from] MembershipError),
    /// The offsets log rejected the producer of a transactional commit or marker.
    #[error(transparent)]
    Producer(#[from] JournalProducerError),
    /// The transaction coordinator did not admit the offsets to the transaction.
    #[error(transparent)]
    Transaction(#[from] TxnCoordinatorError),
    /// The records exceed the batch size limit, which only the operator can raise.
    #[error("{bytes} bytes of records do not fit a batch of __consumer_offsets ({bytes_max})")]
    TooLarge { bytes: usize, bytes_max: usize },
}

/// An error that the client must fix before it retries.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GroupClientError {
    #[error("the group id must not be empty")]
    InvalidGroupId,
    #[error("session timeout {sent_ms} ms is outside {min_ms}..={max_ms} ms")]
    InvalidSessionTimeout { sent_ms: i32, min_ms: i32, max_ms: i32 },
    #[error("the coordinator does not know this member")]
    UnknownMember,
    #[error("generation {sent} is not the current one, {current}")]
    IllegalGeneration { sent: i32, current: i32 },
    /// Another member now owns this `group.instance.id` (KIP-345).
    #[error("the group instance id belongs to another member")]
    FencedInstance,
    #[error("the protocol type or the protocols do not fit the group's")]
    InconsistentProtocol,
    #[error("the group has {size_max} members, its largest size")]
    GroupFull { size_max: usize },
    /// A member id issued to a dynamic member was sent back together with an instance id.
    #[error("a pending member must not carry a group instance id")]
    PendingMemberWithInstance,
    /// The message is Kafka's; DescribeGroups and DeleteGroups return it to the client.
    #[error("Group {0} not found.")]
    GroupNotFound(String),
    /// The message is Kafka's.
    #[error("Group {0} is not a classic group.")]
    NotClassic(String),
    #[error("The group is not empty.")]
    GroupNotEmpty,
    /// A group id, client id or protocol name is too long to be stored in a record.
    #[error("a name is longer than 32767 bytes")]
    NameTooLong,
    #[error("members of the group are subscribed to the topic")]
    SubscribedToTopic,
    #[error("the commit's metadata is longer than offset.metadata.max.bytes")]
    MetadataTooLarge,
    #[error("no such topic or partition")]
    UnknownTopicOrPartition,
    #[error("no topic has the id {0}")]
    UnknownTopicId(TopicId),
}

/// A temporary condition: the client should retry, rejoin or look up the coordinator again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RetriableGroupError {
    /// The client must join again with the member id in the response (KIP-394).
    #[error("join again with the member id given")]
    MemberIdRequired,
    #[error("the group is rebalancing")]
    RebalanceInProgress,
    /// An open transaction has a pending commit for this offset (KIP-447).
    #[error("a transaction that commits the offset is still open")]
    UnstableOffset,
    #[error("the coordinator is reading its partition")]
    Loading,
    #[error("another broker coordinates this group")]
    NotCoordinator,
    #[error("the coordinator cannot write to its partition now")]
    NotAvailable,
}

pub fn group_not_found(group_id: &GroupId) -> GroupError {
    GroupClientError::GroupNotFound(group_id.to_string()).into()
}
