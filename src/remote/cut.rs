//! Taking the end off a partition, because a mirror's source (D47) or a later leader lacks it. Those records
//! may be on no disk anymore, so they are first copied to `cut/`, where they stay until the operator removes them.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::change::ManifestChange;
use crate::folder::PartitionFolder;
use crate::manifest::{Compaction, Entry, Manifest, Transaction};
use crate::moment::end_at;
use crate::object::RemoteError;
use crate::owner::{Bucket, TOPICS_FOLDER};
use crate::past::Mark;
use ottla_base::common::{IntoBTree, Offset};
use ottla_base::reached;
use ottla_protocol::batch::{BatchHeader, batches};

const CUT_FOLDER: &str = "cut/";

/// What the records after a cut tell of those before it.
#[derive(Default)]
struct Tail {
    /// The size of its batches in the chunk that the cut goes through.
    shared_bytes: u64,
    /// The producers whose markers may end a transaction from before the cut.
    producer_ids: BTreeSet<i64>,
    /// The chunks that have nothing from before the cut.
    chunks: Vec<Entry>,
}

fn segment_name(base_offset: Offset) -> String {
    format!("{base_offset:020}.log")
}

fn headers_below(chunk: &Bytes, offset: Offset) -> impl Iterator<Item = BatchHeader> {
    let headers = batches(chunk).flatten().map(|it| it.0);
    headers.take_while(move |it| it.next_offset() <= offset)
}

impl PartitionFolder {
    fn cut_folder(&self) -> String {
        self.path.replacen(TOPICS_FOLDER, CUT_FOLDER, 1)
    }

    /// The last end of a batch up to `offset`.
    async fn find_cut(&self, manifest: &Manifest, offset: Offset) -> Result<Offset, RemoteError> {
        if offset <= manifest.start_offset || offset >= manifest.end_offset {
            return Ok(offset.min(manifest.end_offset));
        }
        let chunk = self.read_at(manifest, offset - 1).await?;
        let last = headers_below(&chunk.batches, offset).last();
        Ok(last.map_or(chunk.base_offset, |it| it.next_offset()).max(manifest.start_offset))
    }

    /// The transactions of these producers that are open at `end`. No manifest notes where a committed one
    /// began, so this reads backwards until it has found that.
    async fn find_open_txns(
        &self,
        manifest: &Manifest,
        mut end: Offset,
        mut producer_ids: BTreeSet<i64>,
    ) -> Result<Vec<Transaction>, RemoteError> {
        let known = manifest.open_txns.iter().filter(|it| it.first_offset < end);
        let mut txns = known.map(|it| (it.producer_id, *it)).into_btree_map();
        while !producer_ids.is_empty() && end > manifest.start_offset {
            let chunk = self.read_at(manifest, end - 1).await?;
            for header in Vec::from_iter(headers_below(&chunk.batches, end)).iter().rev() {
                let producer_id = header.producer_id.0;
                if !header.is_transactional() || !producer_ids.contains(&producer_id) {
                    continue;
                }
                if !header.is_control() {
                    txns.insert(producer_id, Transaction::beginning_with(header));
                }
                if header.is_control() || header.base_sequence == 0 {
                    producer_ids.remove(&producer_id);
                }
            }
            end = chunk.base_offset;
        }
        Ok(txns.into_values().collect())
    }
}

impl Bucket {
    /// The folders with records that were cut, which no purge removes.
    pub async fn cut_folders(&self) -> Result<Vec<String>, RemoteError> {
        Ok(self.0.list(CUT_FOLDER).await?.iter().map(|it| format!("{CUT_FOLDER}{it}")).collect())
    }
}

impl ManifestChange<'_> {
    /// Where [`Self::cut`] puts the records, as segments in Kafka's format.
    pub fn cut_path(&self) -> String {
        format!("{}{}/", self.folder.cut_folder(), self.landed().version)
    }

    /// Gives up the records from `offset` on, with the whole batch that has it. The log may lose markers even
    /// if the bucket ends before `offset`, and the source may end those transactions otherwise.
    pub async fn cut(&mut self, offset: Offset) -> Result<(), RemoteError> {
        let (folder, mut manifest) = (self.folder, self.manifest().clone());
        let end_offset = folder.find_cut(&manifest, offset).await?;
        let tail = self.set_tail_aside(end_offset).await?;
        if end_offset <= manifest.start_offset {
            return self.begin_anew(end_offset, Compaction::default()).await;
        }
        if end_offset < manifest.end_offset {
            reached!("cut of the bucket");
            let open_txns = folder.find_open_txns(&manifest, end_offset, tail.producer_ids).await?;
            folder.drop_entries_from(&mut manifest, end_offset).await?;
            let size_bytes = manifest.size_bytes() - tail.shared_bytes;
            let mark = Mark { end_offset, size_bytes, open_txns, ..manifest.mark(0) };
            self.shorten(end_at(manifest, mark), tail.chunks);
        }
        self.revoke_outcomes();
        Ok(())
    }

    async fn set_tail_aside(&self, from: Offset) -> Result<Tail, RemoteError> {
        let (folder, manifest) = (self.folder, self.manifest());
        let (mut tail, mut seen_ids, mut offset) = (Tail::default(), BTreeSet::new(), from);
        while let Some(entry) = folder.find_chunk(manifest, offset, i64::MIN).await? {
            let chunk = match folder.read(manifest, &entry).await {
                // Records that are given up must not hold the cut up.
                Err(error) if error.is_loss() && entry.base_offset >= from => {
                    tracing::warn!(%error, "a cut cannot set the records of a lost object aside");
                    Bytes::new()
                }
                chunk => chunk?.batches,
            };
            let kept_bytes: usize = headers_below(&chunk, from).map(|it| it.size_bytes()).sum();
            let cut = chunk.slice(kept_bytes..);
            if entry.base_offset < from {
                tail.shared_bytes = cut.len() as u64;
            } else {
                tail.chunks.push(entry);
            }
            for (header, _) in batches(&cut).flatten().filter(|it| it.0.is_transactional()) {
                // A producer's sequences begin anew only between its transactions.
                let is_telling = header.is_control() || header.base_sequence == 0;
                if is_telling && seen_ids.insert(header.producer_id.0) && header.is_control() {
                    tail.producer_ids.insert(header.producer_id.0);
                }
            }
            if let Ok(first) = BatchHeader::parse(&cut) {
                let key = self.cut_path() + &segment_name(first.base_offset);
                self.put(&key, vec![cut]).await?;
            }
            offset = entry.end_offset;
        }
        Ok(tail)
    }
}
