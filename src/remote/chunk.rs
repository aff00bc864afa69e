//! A chunk is whole, unchanged batches, and a footer. One put writes it, and one get reads it.

use bytes::Bytes;
use futures_util::TryStreamExt;
use prost::Message;

use crate::manifest::Transaction;
use crate::object::{Body, RemoteError, crc_of_key, encode, read_message};
use ottla_base::common::{CompactSort, Offset};
use ottla_base::machine::JournalRecord;
use ottla_protocol::batch::{batches, records};

pub struct Chunk {
    /// The first batch may begin later after a gap, or earlier at the start of a log.
    pub base_offset: Offset,
    pub batches: Bytes,
    /// Those that overlap the batches, wherever their markers are.
    pub aborted_txns: Vec<Transaction>,
}

#[derive(Message)]
struct Footer {
    #[prost(message, repeated, tag = "1")]
    aborted_txns: Vec<Transaction>,
}

/// A task yields after checksumming this much.
const CRC_STEP_BYTES: usize = 512 << 10;

impl Chunk {
    /// Passes on the records of a coordinator's journal, apart from the aborted ones.
    pub fn replay(self, sink: &mut dyn FnMut(&JournalRecord)) {
        let mut aborts = self.aborted_txns;
        aborts.compact_sort_by_key(|it| (it.producer_id, it.marker_offset));
        for (header, batch) in batches(&self.batches).flatten() {
            let (id, offset) = (header.producer_id.0, header.base_offset);
            let next_abort = aborts.get(
                aborts.partition_point(|it| (it.producer_id, it.marker_offset) < (id, offset)),
            );
            let is_aborted =
                next_abort.is_some_and(|it| it.producer_id == id && it.first_offset <= offset);
            if !header.is_control() && !is_aborted {
                for record in records(&batch).map_while(Result::ok) {
                    sink(&JournalRecord { key: record.key, value: record.value });
                }
            }
        }
    }

    pub(crate) async fn into_parts(self, key: &str) -> Vec<Bytes> {
        let mut crc = crc_of_key(key);
        for step in self.batches.chunks(CRC_STEP_BYTES) {
            crc = crc32c::crc32c_append(crc, step);
            tokio::task::yield_now().await;
        }
        vec![self.batches, encode(&Footer { aborted_txns: self.aborted_txns }, crc)]
    }
}

/// Nothing of it may be used before [`Self::finish`] has checked it.
pub struct ChunkDownload {
    pub(crate) key: String,
    pub(crate) body: Body,
    pub(crate) remaining_bytes: usize,
    /// See [`crate::Entry::surplus_bytes`].
    pub(crate) surplus_bytes: usize,
    pub(crate) end_offset: Offset,
    pub(crate) late_aborts: Vec<Transaction>,
    pub(crate) crc: u32,
    pub(crate) footer: Vec<u8>,
}

impl ChunkDownload {
    /// Appends at least `bytes_min` of the batches, or their rest, or nothing at their end.
    pub async fn read_into(
        &mut self,
        buffer: &mut Vec<u8>,
        bytes_min: usize,
    ) -> Result<(), RemoteError> {
        let start = buffer.len();
        let rest_bytes = self.remaining_bytes.saturating_sub(bytes_min);
        while self.remaining_bytes > rest_bytes {
            let part = self.body.try_next().await?;
            let mut part =
                part.ok_or_else(|| RemoteError::unreadable(&self.key, "is cut short"))?;
            self.footer.extend_from_slice(&part.split_off(part.len().min(self.remaining_bytes)));
            self.remaining_bytes -= part.len();
            buffer.extend_from_slice(&part);
        }
        self.crc = crc32c::crc32c_append(self.crc, &buffer[start..]);
        Ok(())
    }

    /// Returns the aborted transactions that overlap the chunk.
    pub async fn finish(mut self) -> Result<Vec<Transaction>, RemoteError> {
        let early_bytes = self.surplus_bytes.min(self.footer.len());
        self.crc = crc32c::crc32c_append(self.crc, self.footer.drain(..early_bytes).as_slice());
        self.remaining_bytes = self.surplus_bytes - early_bytes;
        while self.remaining_bytes > 0 {
            self.read_into(&mut Vec::new(), 1).await?;
        }
        let mut footer: Footer = read_message(&self.key, self.body, self.footer, self.crc).await?;
        // A cut finds no record below the start. So a transaction from 23 on may be revoked as one from 27 on.
        for revoked in self.late_aborts.iter().filter(|it| it.is_revoked) {
            footer.aborted_txns.retain(|it| {
                it.producer_id != revoked.producer_id
                    || !(it.first_offset..it.marker_offset).contains(&revoked.first_offset)
            });
        }
        // A late abort replaces one whose marker an election has cut.
        let mut txns = [self.late_aborts, footer.aborted_txns].concat();
        txns.retain(|it| it.first_offset < self.end_offset);
        txns.compact_sort_by_key(Transaction::key);
        txns.dedup_by_key(|it| it.key());
        txns.retain(|it| !it.is_revoked);
        Ok(txns)
    }
}
