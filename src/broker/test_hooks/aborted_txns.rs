//! The transactions that a reset or a restore has aborted behind their producers' backs (D32).
//!
//! Until its producer gives such a transaction up, no rest of it may commit. The error must be one
//! that the client survives: Streams recovers only from being fenced, which ends any other producer.

use std::sync::Mutex;

use bytes::Bytes;

use super::observed::ObservedCall;
use super::recent_ids::RecentIds;
use ottla_base::common::{TransactionalId, lock};
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::EndTxnRequest;
use ottla_protocol::wire::WireRequest;

#[derive(Default)]
pub struct AbortedTxns(Mutex<RecentIds>);

impl AbortedTxns {
    pub fn extend(&self, ids: Vec<TransactionalId>) {
        lock(&self.0).extend(ids);
    }

    /// The error for a request that continues one of them. An abort or a new epoch ends that.
    pub(super) fn check(&self, call: &ObservedCall, body: &Bytes) -> Option<ErrorCode> {
        let id = call.request.items.first()?.transactional_id.as_deref()?;
        let mut ids = lock(&self.0);
        if !ids.contains(id) {
            return None;
        }
        let header = &call.header;
        let gives_up = match header.key {
            ApiKey::InitProducerId => true,
            ApiKey::EndTxn => {
                !EndTxnRequest::decode(&mut body.clone(), header.version).ok()?.committed
            }
            _ => false,
        };
        if gives_up {
            ids.remove(id);
            return None;
        }
        let is_streams = call.is_from_streams();
        match (header.key, header.version) {
            (ApiKey::Produce, _) if is_streams => Some(ErrorCode::InvalidProducerEpoch),
            (ApiKey::EndTxn, _) if is_streams => Some(ErrorCode::ProducerFenced),
            // Java before 3.8 sends these versions, and takes TRANSACTION_ABORTABLE as fatal.
            (ApiKey::EndTxn, 2 | 3) => Some(ErrorCode::UnknownProducerId),
            (ApiKey::TxnOffsetCommit, version) if is_streams || version <= 3 => {
                Some(ErrorCode::IllegalGeneration)
            }
            (ApiKey::EndTxn | ApiKey::TxnOffsetCommit, _) => Some(ErrorCode::TransactionAbortable),
            _ => None,
        }
    }
}
