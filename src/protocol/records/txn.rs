//! Records of `__transaction_state` in Kafka 4.4's format. A key starts with the record type, a
//! value with its version, two bytes each.

use bytes::Bytes;

use super::RecordSchemas;
use super::group::{decode_value, encode_record, split_prefix};
use crate::dsl::messages;
#[cfg(any(test, feature = "testing"))]
use crate::schema::{HasMessageSchema, MessageSchema};
use crate::wire::{DecodeError, EncodeError, MessageCodec};

/// The only record type in this topic.
const TRANSACTION: i16 = 0;
/// The first version with the client's transaction version and the next producer id (KIP-890).
const VALUE_VERSION: i16 = 1;

/// A record of `__transaction_state`. A value of `None` is a tombstone.
#[derive(Debug, Clone, PartialEq)]
pub enum TransactionRecord {
    Transaction(TransactionLogKey, Option<TransactionLogValue>),
    /// A record type that Kafka 4.4 does not define. Replay skips it.
    Unknown {
        kind: i16,
    },
}

impl TransactionRecord {
    /// Encodes the key and value of the log record.
    ///
    /// # Errors
    /// [`EncodeError`] if a field is too long or the record is [`TransactionRecord::Unknown`].
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        match self {
            Self::Transaction(key, value) => encode_record(TRANSACTION, key, value, VALUE_VERSION),
            Self::Unknown { kind } => {
                Err(EncodeError::Version { message: "TransactionRecord", version: *kind })
            }
        }
    }

    /// Decodes a record of any version written by Ottla or Kafka.
    ///
    /// # Errors
    /// [`DecodeError`] if the record is corrupt or its value is newer than Kafka 4.4's.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, DecodeError> {
        let (mut key, kind) = split_prefix(key)?;
        if kind != TRANSACTION {
            return Ok(Self::Unknown { kind });
        }
        let key = TransactionLogKey::decode(&mut key, 0)?;
        Ok(Self::Transaction(key, decode_value(value.map(split_prefix).transpose()?)?))
    }
}

/// The schemas of the records above.
#[cfg(any(test, feature = "testing"))]
pub(crate) const MESSAGES: &[&MessageSchema] =
    &[&TransactionLogKey::MESSAGE, &TransactionLogValue::MESSAGE];

/// The key and value schemas of the record type `kind`.
pub fn schemas_for_type(kind: i16) -> Option<RecordSchemas> {
    (kind == TRANSACTION).then(RecordSchemas::new::<TransactionLogKey, TransactionLogValue>)
}

messages! {
    /// Key type 0: a transactional id.
    struct TransactionLogKey "0" flexible "none" {
        transactional_id: text, "0";
    }

    /// The state of the latest transaction of a transactional id.
    struct TransactionLogValue "0-1" flexible "1+" {
        producer_id: int64, "0+";
        previous_producer_id: int64, "1+", tag 0 = -1;
        next_producer_id: int64, "1+", tag 1 = -1;
        producer_epoch: int16, "0+";
        next_producer_epoch: int16, "1+", tag 3 = -1;
        transaction_timeout_ms: int32, "0+";
        transaction_status: int8, "0+";
        transaction_partitions: [PartitionsSchema], "0+", null "0+";
        transaction_last_update_timestamp_ms: int64, "0+";
        transaction_start_timestamp_ms: int64, "0+";
        client_transaction_version: int16, "1+", tag 2 = 0;
        replaced_commits: [ReplacedCommit], "1+", tag 20000;
        marker_ends: [MarkerEnd], "1+", tag 20001;
    }

    /// Ottla's own: a copy of the partition that reaches `end_offset` has the commit marker.
    struct MarkerEnd {
        topic: text, "1+";
        partition: int32, "1+";
        end_offset: int64, "1+";
    }

    /// Ottla's own: the last commit of a producer that got a new id while a partition was away, which
    /// may lack the marker.
    struct ReplacedCommit {
        producer_id: int64, "1+";
        producer_epoch: int16, "1+";
        replacement_ms: int64, "1+";
    }

    /// Partitions of a topic that the transaction writes to.
    struct PartitionsSchema {
        topic: text, "0+";
        partition_ids: [int32], "0+";
    }
}
