//! What metrics and the console learn of the bucket. Nothing here asks the store or waits for a disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{RemoteLog, RemoteStorage};
use crate::partition::{Duty, Partition};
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

    fn known_log(&self, partition: &Partition) -> Option<Arc<RemoteLog>> {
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
        let mut entries = log.folder.known_entries(&manifest).into_iter();
        let chunk = entries.find(|it| (it.base_offset..it.end_offset).contains(&offset))?;
        Some(ChunkSurvey {
            newest_ms: Some(chunk.max_timestamp).filter(|it| *it >= 0),
            later_bytes: entries.map(|it| it.size_bytes).fold(pending_bytes, u64::saturating_add),
        })
    }

    pub(crate) fn report(&self, page: &mut MetricsPage) {
        let logs = Vec::from_iter(lock(&self.logs).values().cloned());
        let with_duty = |duty| logs.iter().filter(move |it| it.term.duty == duty);
        let (mut lag, mut sizes, mut backlogs) = (Duration::ZERO, BTreeMap::new(), BTreeMap::new());
        for log in with_duty(Duty::Lead)
            .filter(|it| it.partition.config().is_in_bucket() && !self.is_read_only())
        {
            let (topic, progress) = (&*log.partition.topic, *lock(&log.progress));
            lag = lag.max(self.env.clock.now() - progress.caught_up_at);
            *sizes.entry(topic).or_insert(0) += log.manifest().map_or(0, |it| it.size_bytes());
            *backlogs.entry(topic).or_insert(0) += progress.pending_bytes;
        }
        page.put(ScrapedMetric::RemoteLag, lag.as_secs());
        page.put(ScrapedMetric::RemoteWaitingPartitions, with_duty(Duty::Reconcile).count());
        report_bytes(ScrapedMetric::RemoteLogSize, &sizes, page);
        report_bytes(ScrapedMetric::RemoteCopyLagBytes, &backlogs, page);
        let traffic = lock(&self.traffic);
        traffic.total.report(&[], page);
        traffic.by_topic.iter().for_each(|(topic, counts)| counts.report(&[topic], page));
    }
}

fn report_bytes(metric: ScrapedMetric, by_topic: &BTreeMap<&str, u64>, page: &mut MetricsPage) {
    page.put(metric, by_topic.values().sum::<u64>());
    by_topic.iter().for_each(|(topic, bytes)| page.put_labelled(metric, &[topic], bytes));
}
