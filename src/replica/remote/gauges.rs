//! What metrics and the console learn of the bucket. Nothing here asks the store or waits for a disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{RemoteLog, RemoteStorage};
use crate::partition::{BucketDuty, Partition};
use ottla_base::common::{Offset, TopicName, lock};
use ottla_base::telemetry::{MetricsPage, ScrapedMetric};

#[derive(Default)]
pub(super) struct Counts {
    pub copy_bytes: u64,
    pub copy_requests: u64,
    pub copy_errors: u64,
    pub fetch_bytes: u64,
    pub fetch_requests: u64,
    pub fetch_errors: u64,
    pub delete_requests: u64,
    pub delete_errors: u64,
}

impl Counts {
    fn report(&self, labels: &[&str], page: &mut MetricsPage) {
        page.put_labelled(ScrapedMetric::RemoteCopyBytes, labels, self.copy_bytes);
        page.put_labelled(ScrapedMetric::RemoteCopyRequests, labels, self.copy_requests);
        page.put_labelled(ScrapedMetric::RemoteCopyErrors, labels, self.copy_errors);
        page.put_labelled(ScrapedMetric::RemoteFetchBytes, labels, self.fetch_bytes);
        page.put_labelled(ScrapedMetric::RemoteFetchRequests, labels, self.fetch_requests);
        page.put_labelled(ScrapedMetric::RemoteFetchErrors, labels, self.fetch_errors);
        page.put_labelled(ScrapedMetric::RemoteDeleteRequests, labels, self.delete_requests);
        page.put_labelled(ScrapedMetric::RemoteDeleteErrors, labels, self.delete_errors);
    }
}

#[derive(Default)]
pub(super) struct Traffic {
    total: Counts,
    by_topic: BTreeMap<TopicName, Counts>,
}

/// What retention goes by when it comes to a chunk.
pub struct ChunkSurvey {
    pub newest_ms: Option<i64>,
    /// The size of the log after it, in the bucket or not.
    pub later_bytes: u64,
}

impl RemoteStorage {
    pub(super) fn count(&self, partition: &Partition, change: impl Fn(&mut Counts)) {
        let mut traffic = lock(&self.traffic);
        change(&mut traffic.total);
        change(traffic.by_topic.entry(partition.topic.clone()).or_default());
    }

    pub(super) fn forget_counts_of_deleted_topics(&self) {
        lock(&self.traffic).by_topic.retain(|name, _| self.topics.by_name(name).is_some());
    }

    pub(super) fn known_log(&self, partition: &Partition) -> Option<Arc<RemoteLog>> {
        lock(&self.logs).get(&(partition.topic_id, partition.index)).cloned()
    }

    /// The partition's size in the bucket, if this broker has seen its manifest.
    pub fn size_bytes(&self, partition: &Partition) -> Option<u64> {
        Some(self.known_log(partition)?.manifest()?.size_bytes())
    }

    /// Describes the chunk of `offset`, as far as this broker knows it.
    pub fn survey_chunk(&self, partition: &Partition, offset: Offset) -> Option<ChunkSurvey> {
        let log = self.known_log(partition)?;
        let (manifest, pending_bytes) = (log.manifest()?, lock(&log.progress).pending_bytes);
        let (chunk, later_bytes) = log.folder.known_chunk(&manifest, offset)?;
        Some(ChunkSurvey {
            newest_ms: Some(chunk.max_timestamp).filter(|it| *it >= 0),
            later_bytes: later_bytes.saturating_add(pending_bytes),
        })
    }

    pub(super) fn uploading_logs(&self) -> Vec<Arc<RemoteLog>> {
        let mut logs = Vec::from_iter(lock(&self.logs).values().cloned());
        logs.retain(|it| {
            it.term.duty == BucketDuty::Lead && it.partition.config().bucket_mode().has_copy()
        });
        logs
    }

    /// How many elected replicas do not serve before they have seen the bucket.
    pub fn waiting_count(&self) -> usize {
        lock(&self.logs).values().filter(|it| it.term.duty == BucketDuty::Reconcile).count()
    }

    pub(crate) fn report(&self, page: &mut MetricsPage) {
        let (mut sizes, mut backlogs) = (BTreeMap::new(), BTreeMap::new());
        let (logs, mut point_bytes) = (self.uploading_logs(), BTreeMap::new());
        for log in &logs {
            let (topic, progress) = (&*log.partition.topic, *lock(&log.progress));
            *sizes.entry(topic).or_insert(0) += log.manifest().map_or(0, |it| it.size_bytes());
            *backlogs.entry(topic).or_insert(0) += progress.pending_bytes;
            let retired = log.manifest().zip(progress.expired_bytes);
            *point_bytes.entry(topic).or_insert(0) +=
                retired.map_or(0, |(it, expired)| it.past.retired_bytes.saturating_sub(expired));
        }
        page.put(ScrapedMetric::RemoteLag, self.lag().as_secs());
        page.put(ScrapedMetric::RemoteWaitingPartitions, self.waiting_count());
        let damaged = logs.iter().filter(|it| lock(&it.progress).has_lost_objects);
        page.put(ScrapedMetric::RemoteDamagedPartitions, damaged.count());
        report_bytes(ScrapedMetric::RemoteLogSize, &sizes, page);
        report_bytes(ScrapedMetric::RemoteCopyLagBytes, &backlogs, page);
        report_bytes(ScrapedMetric::RemotePointBytes, &point_bytes, page);
        let traffic = lock(&self.traffic);
        traffic.total.report(&[], page);
        traffic.by_topic.iter().for_each(|(topic, counts)| counts.report(&[topic], page));
    }
}

fn report_bytes(metric: ScrapedMetric, by_topic: &BTreeMap<&str, u64>, page: &mut MetricsPage) {
    page.put(metric, by_topic.values().sum::<u64>());
    by_topic.iter().for_each(|(topic, bytes)| page.put_labelled(metric, &[topic], bytes));
}
