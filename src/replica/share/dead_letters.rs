//! Writes the dead letters of rejected and exhausted records (KIP-1191). A record is stored as
//! archiving, then its letter is produced, and only then is it finished.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::context::ShareHost;
use super::partition::{RoundPurpose, SharePartition};
use super::states::{DeadLetter, DeadLetterCause};
use crate::fetch::BatchReadParams;
use crate::partition::IsolationLevel;
use ottla_base::common::Offset;
use ottla_config::ShareSettings;
use ottla_protocol::batch::{
    BatchBuilder, HEADER_BYTES, Record, RecordHeader, batches, records_with_limit,
};

const RETRY_DELAY: Duration = Duration::from_secs(1);
const LETTERS_PER_BATCH_MAX: usize = 1_000;
/// What is read and written at once, unless one batch or record is larger.
const BATCH_BYTES: usize = 512 << 10;
/// The largest record that is decompressed.
const RECORD_BYTES_MAX: usize = 16 << 20;
/// The most that the lengths and deltas of a record, or of a header, take.
const RECORD_OVERHEAD_BYTES: usize = 32;
const HEADER_OVERHEAD_BYTES: usize = 10;

impl SharePartition {
    pub(super) async fn run_dead_letters(self: Arc<Self>) {
        while let Some(host) = self.host.upgrade().filter(|_| self.continues_dead_letters()) {
            let letters =
                self.inspect(|it| it.dead_letters().take(LETTERS_PER_BATCH_MAX).collect());
            let letters: Vec<DeadLetter> = letters.unwrap_or_default();
            // A letter must not be sent for a record that the next leader would deliver again.
            let is_stored = self.check(RoundPurpose::Write).wait().await.is_ok();
            let settings = host.share_settings(&self.key.group_id);
            let count = if is_stored { self.send(&*host, &settings, &letters).await } else { 0 };
            drop(host);
            if count == 0 {
                self.context.env.clock.sleep(RETRY_DELAY).await;
                continue;
            }
            _ = self.change(&settings, |states| {
                states.finish_dead_letters(&letters[..count]);
                Ok(())
            });
        }
    }

    /// Returns how many of the first `letters` are done.
    async fn send(
        self: &Arc<Self>,
        host: &dyn ShareHost,
        settings: &ShareSettings,
        letters: &[DeadLetter],
    ) -> usize {
        let Some(topic) = &settings.dead_letter_topic else { return letters.len() };
        let (metrics, group) = (&self.context.metrics, &*self.key.group_id);
        metrics.dead_letter_writes.with_label_values(&[group]).inc();
        match self.produce(host, topic, settings, letters.to_vec()).await {
            Ok(count) => {
                metrics.dead_letters.with_label_values(&[group]).inc_by(count as u64);
                count
            }
            Err(reason) => {
                metrics.failed_dead_letter_writes.with_label_values(&[group]).inc();
                if self.may_warn() {
                    tracing::warn!(group, topic, reason, "cannot write dead letters, so they wait");
                }
                0
            }
        }
    }

    async fn produce(
        self: &Arc<Self>,
        host: &dyn ShareHost,
        topic: &str,
        settings: &ShareSettings,
        mut letters: Vec<DeadLetter>,
    ) -> Result<usize, String> {
        let bytes_max = host.prepare_dead_letter_topic(topic).await?;
        let _permit = self.context.dead_letter_permits.acquire().await;
        let (Some(first), Some(last)) = (letters.first(), letters.last()) else { return Ok(0) };
        let mut source = Bytes::new();
        if settings.copies_dead_letters {
            let offsets = first.offset..last.offset + 1;
            let isolation = IsolationLevel::ReadUncommitted;
            let params = BatchReadParams { offsets, isolation, max_bytes: BATCH_BYTES };
            let read = host.reader().read_batches(&self.replica, &params).await;
            let end: Offset;
            (source, end) = read.map_err(|error| format!("cannot read the records: {error}"))?;
            letters.retain(|letter| letter.offset < end);
        }
        if letters.is_empty() {
            return Err("the records are above the high watermark".to_owned());
        }
        let share = self.clone();
        let build = move || share.build_batch(&letters, &source, bytes_max);
        let batch =
            self.context.env.tasks.spawn_blocking(build).await.map_err(|it| it.to_string())?;
        let count = batch.records_count() as usize;
        host.write_dead_letters(topic, self.key.partition, batch.build()).await?;
        Ok(count)
    }

    /// Takes as many of `letters` as fit. One whose record is not in `source`, or could never fit, has
    /// only the headers that say where the record was.
    fn build_batch(
        &self,
        letters: &[DeadLetter],
        source: &Bytes,
        bytes_max: usize,
    ) -> BatchBuilder {
        let data = batches(source).flatten().filter(|(header, _)| !header.is_control());
        let records = data.flat_map(|(_, batch)| records_with_limit(&batch, RECORD_BYTES_MAX));
        let mut records = records.flatten().peekable();
        let (mut batch, now_ms) = (BatchBuilder::new(0), self.context.env.clock.wall_ms());
        let fits = |record: &Record| HEADER_BYTES + size_bytes_max(record) <= bytes_max;
        for letter in letters {
            while records.next_if(|record| record.offset < letter.offset).is_some() {}
            let headers = self.headers_of(letter);
            let mut record = Record { offset: 0, timestamp: 0, key: None, value: None, headers };
            if let Some(mut copy) = records.next_if(|record| record.offset == letter.offset) {
                copy.headers.extend_from_slice(&record.headers);
                if fits(&copy) {
                    record = copy;
                } else if fits(&record) && self.may_warn() {
                    tracing::warn!(
                        group = &*self.key.group_id, partition = %self.replica.name(), letter.offset,
                        "a dead letter lacks its record: raise `max.message.bytes` of its topic"
                    );
                }
            }
            let size_bytes = batch.size_bytes() + size_bytes_max(&record);
            if batch.records_count() > 0 && size_bytes > bytes_max.min(BATCH_BYTES) {
                break;
            }
            batch.push(now_ms, record.key.as_deref(), record.value.as_deref(), &record.headers);
        }
        batch
    }

    fn headers_of(&self, letter: &DeadLetter) -> Vec<RecordHeader> {
        let message = match letter.cause {
            DeadLetterCause::Rejection => "Offset rejected by client.",
            DeadLetterCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        };
        let headers = [
            ("__dlq.errors.topic", self.replica.topic.to_string()),
            ("__dlq.errors.partition", self.key.partition.to_string()),
            ("__dlq.errors.offset", letter.offset.to_string()),
            ("__dlq.errors.group", self.key.group_id.to_string()),
            ("__dlq.errors.delivery.count", letter.delivery_count.to_string()),
            ("__dlq.errors.message", message.to_owned()),
        ];
        headers.map(|(key, text)| RecordHeader { key: key.into(), value: Some(text.into()) }).into()
    }
}

fn size_bytes_max(record: &Record) -> usize {
    let size = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter();
    let headers = headers.map(|it| HEADER_OVERHEAD_BYTES + it.key.len() + size(&it.value));
    RECORD_OVERHEAD_BYTES + size(&record.key) + size(&record.value) + headers.sum::<usize>()
}
