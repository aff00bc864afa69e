//! The transaction coordinator's errors.

/// Why a request to the transaction coordinator failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TxnCoordinatorError {
    /// The request was rejected and its change was not applied.
    #[error(transparent)]
    Txn(#[from] TxnError),
    /// The same request may succeed later or on another broker.
    #[error(transparent)]
    Retriable(#[from] RetriableTxnError),
}

/// Why the coordinator cannot serve a request right now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RetriableTxnError {
    #[error("the coordinator is loading its partition or waiting for producer ids")]
    Loading,
    #[error("another broker coordinates this transactional id")]
    NotCoordinator,
    #[error("the coordinator cannot write to its partition now")]
    NotAvailable,
    #[error("the broker that coordinates this transactional id did not respond")]
    Unreachable,
}

/// Why a request was rejected. The variants are named after the Kafka error codes that they map to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TxnError {
    #[error("the transactional id must not be empty")]
    InvalidRequest,
    #[error("the transaction timeout must be between 1 and transaction.max.timeout.ms")]
    InvalidTransactionTimeout,
    #[error("the producer id does not belong to the transactional id")]
    InvalidProducerIdMapping,
    /// A newer incarnation of the producer has taken over the transactional id.
    #[error("the producer epoch is not the current one")]
    ProducerFenced,
    #[error("the previous transaction has not completed yet")]
    ConcurrentTransactions,
    #[error("the request is not valid in the transaction's current state")]
    InvalidTxnState,
    #[error("the partition is not part of the producer's transaction")]
    TransactionAbortable,
    #[error("no such transactional id")]
    TransactionalIdNotFound,
    /// The transaction has too many partitions to fit in one record.
    #[error("a batch of {bytes} bytes exceeds the limit of {bytes_max} for __transaction_state")]
    TooLarge { bytes: usize, bytes_max: usize },
    #[error("the coordinator on another broker responded with the error code {code}")]
    RemoteFailure { code: i16 },
}
