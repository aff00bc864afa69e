//! The gauges of partitions, log directories and waiting requests, which are read at each scrape.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::log_dirs::{DirectoryState, LogDirectories};
use super::partition::PartitionStats;
use super::replicas::Replicas;
use super::topics::TopicTable;
use ottla_base::common::{BrokerId, LocalArc, Offset, ShardedArc};
use ottla_base::env::{Clock, Instant};
use ottla_base::telemetry::{Metrics, MetricsPage, ScrapedMetric};

/// How long a transaction may exceed the maximum timeout before it counts as hanging (KIP-664).
const LATE_TRANSACTION_PADDING_MS: i64 = 5 * 60 * 1_000;

/// Counts the waiting requests of one API.
pub(super) struct DelayedRequests {
    api: &'static str,
    guards: ShardedArc<()>,
}

/// A request counts as waiting for as long as it holds this.
pub(super) type GaugeGuard = LocalArc<()>;

impl DelayedRequests {
    pub fn new(api: &'static str) -> Self {
        Self { api, guards: ShardedArc::new(Arc::new(())) }
    }

    pub fn enter(&self) -> GaugeGuard {
        self.guards.local()
    }

    pub fn count(&self) -> usize {
        self.guards.local_count()
    }

    pub fn report(&self, page: &mut MetricsPage) {
        page.put_labelled(ScrapedMetric::DelayedOperations, &[self.api], self.count());
        page.put_labelled(ScrapedMetric::PurgatorySize, &[self.api], self.count());
    }
}

/// Counts the led partitions with a transaction that its coordinator should have ended long ago.
/// `timeout_ms` is `transaction.max.timeout.ms`.
pub fn count_partitions_with_late_transactions(
    topics: &TopicTable,
    timeout_ms: i32,
    now_ms: i64,
) -> usize {
    let late = 1..now_ms - i64::from(timeout_ms) - LATE_TRANSACTION_PADDING_MS;
    let partitions = topics.responsive_partitions();
    let last_writes = partitions.filter_map(|partition| partition.oldest_transaction_ms());
    last_writes.filter(|last_write_ms| late.contains(last_write_ms)).count()
}

/// Adds the gauges to every scrape for as long as `replicas` exists.
pub(super) fn register_gauges(metrics: &Metrics, replicas: &Arc<Replicas>, clock: Clock) {
    let replicas = Arc::downgrade(replicas);
    metrics.on_scrape(move |page| {
        let Some(replicas) = replicas.upgrade() else { return };
        let Replicas { topics, log_dirs, writer, reader, fetch_sessions, .. } = &*replicas;
        report_partitions(topics, page);
        report_mirrors(&replicas, clock.now(), page);
        page.put(ScrapedMetric::FetchSessions, fetch_sessions.count());
        page.put(ScrapedMetric::FetchSessionPartitions, fetch_sessions.partition_count());
        reader.delayed_requests.report(page);
        writer.delayed_requests.report(page);
        report_directories(log_dirs, page);
        replicas.shares.report(page);
        if let Some(remote) = reader.remote.get() {
            remote.report(page);
        }
    });
}

fn report_mirrors(replicas: &Replicas, now: Instant, page: &mut MetricsPage) {
    for topic in replicas.refused_mirrors.reasons(now).keys() {
        page.put_labelled(ScrapedMetric::MirrorFailed, &["", topic], 1);
    }
    for partition in replicas.topics.local_partitions().into_iter().filter(|it| it.has_mirror()) {
        let Some(status) = partition.mirror_status(now).filter(|it| it.is_closed) else { continue };
        let labels = &[&*partition.index.to_string(), &partition.topic];
        page.put_labelled(ScrapedMetric::MirrorFailed, labels, u8::from(status.failure.is_some()));
        if let Some(lag) = status.lag {
            page.put_labelled(ScrapedMetric::MirrorLag, labels, lag);
        }
        let age = status.contact_age.map_or("+Inf".to_owned(), |age| age.as_secs().to_string());
        page.put_labelled(ScrapedMetric::MirrorContactAge, labels, age);
    }
}

fn report_directories(log_dirs: &Arc<LogDirectories>, page: &mut MetricsPage) {
    let settings = log_dirs.settings();
    let mut cordoned = 0;
    let opened = log_dirs.opened().iter().map(|dir| (dir.storage().path(), dir.is_offline()));
    let unopened = log_dirs.unopened_paths().iter().map(|path| (Path::new(path), true));
    for (path, is_offline) in opened.chain(unopened) {
        let label = path.to_string_lossy();
        let is_cordoned = settings.cordoned.iter().any(|entry| entry == path);
        page.put_labelled(ScrapedMetric::LogDirectoryOffline, &[&label], u8::from(is_offline));
        page.put_labelled(ScrapedMetric::LogDirectoryCordoned, &[&label], u8::from(is_cordoned));
        cordoned += usize::from(is_cordoned);
    }
    page.put(ScrapedMetric::CordonedLogDirectories, cordoned);
    (0..log_dirs.opened().len()).for_each(|dir_index| report_disk(log_dirs, dir_index, page));
}

fn report_disk(log_dirs: &Arc<LogDirectories>, dir_index: usize, page: &mut MetricsPage) {
    let (dir, state) = (log_dirs.opened()[dir_index].storage(), log_dirs.state(dir_index));
    let labels = &[&*dir.path().to_string_lossy()];
    let is_unreadable = matches!(state, DirectoryState::Unreadable(_));
    page.put_labelled(ScrapedMetric::LogDirectoryUnreadable, labels, u8::from(is_unreadable));
    page.put_labelled(
        ScrapedMetric::LogDirectoryStalled,
        labels,
        u8::from(state == DirectoryState::Stalled),
    );
    if state == DirectoryState::Offline {
        return;
    }
    let usage = log_dirs.usage(dir_index);
    if let Some(space) = usage.space {
        page.put_labelled(ScrapedMetric::LogDirectoryFree, labels, space.usable_bytes);
        page.put_labelled(ScrapedMetric::LogDirectoryCapacity, labels, space.total_bytes);
    }
    if let Some(bytes) = usage.cut_records_bytes {
        page.put_labelled(ScrapedMetric::CutRecords, labels, bytes);
    }
}

fn report_partitions(topics: &TopicTable, page: &mut MetricsPage) {
    let partitions = topics.local_partitions();
    let mut leaders = 0;
    let mut offline = 0;
    let mut producers = 0;
    let mut under_replicated = 0;
    let mut under_min_isr = 0;
    let mut at_min_isr = 0;
    let mut follower_lags: BTreeMap<BrokerId, Offset> = BTreeMap::new();
    for partition in &partitions {
        let stats = partition.stats();
        let index = partition.index.to_string();
        let PartitionStats { is_leader, replica_count, isr_size, min_isr, .. } = stats;
        let labels = page.share_labels(ScrapedMetric::LogSize, &[&index, &partition.topic]);
        leaders += usize::from(is_leader);
        offline += usize::from(stats.is_offline);
        producers += stats.producer_count;
        page.put_shared(ScrapedMetric::PartitionReplicas, &labels, replica_count as i64);
        page.put_shared(ScrapedMetric::PartitionInSync, &labels, isr_size as i64);
        for (metric, is_set, sum) in [
            (
                ScrapedMetric::PartitionUnderReplicated,
                isr_size < replica_count,
                &mut under_replicated,
            ),
            (ScrapedMetric::PartitionUnderMinIsr, isr_size < min_isr, &mut under_min_isr),
            (ScrapedMetric::PartitionAtMinIsr, is_leader && isr_size == min_isr, &mut at_min_isr),
        ] {
            page.put_shared(metric, &labels, i64::from(is_set));
            *sum += usize::from(is_set);
        }
        for (follower, lag) in &stats.follower_lags {
            let greatest = follower_lags.entry(*follower).or_default();
            *greatest = (*lag).max(*greatest);
        }
        for (metric, number) in stats.log.into_iter().flatten() {
            page.put_shared(metric, &labels, number);
        }
    }
    for (follower, lag) in follower_lags {
        page.put_labelled(ScrapedMetric::FollowerLag, &[&follower.to_string()], lag);
    }
    page.put(ScrapedMetric::Partitions, partitions.len());
    page.put(ScrapedMetric::Leaders, leaders);
    page.put(ScrapedMetric::UnderReplicated, under_replicated);
    page.put(ScrapedMetric::UnderMinIsr, under_min_isr);
    page.put(ScrapedMetric::AtMinIsr, at_min_isr);
    page.put(ScrapedMetric::OfflineReplicas, offline);
    page.put(ScrapedMetric::ProducerIds, producers);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::PartitionJournal;
    use crate::testing::*;
    use ottla_base::common::{ProducerEpoch, ProducerId, VerificationGuard};
    use ottla_base::machine::{AppendMode, Journal, JournalBatch, JournalRecord};

    fn assert_metrics(node: &TestNode, suffixes: &[&str]) {
        let text = node.metrics.render();
        suffixes
            .iter()
            .for_each(|suffix| assert!(text.contains(&format!("_{suffix}\n")), "{suffix}: {text}"));
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_leader_reports_under_replicated_partitions() {
        let mut node = TestNode::with_topic(&[("min.insync.replicas", "2")]);
        node.apply((2..5).map(|index| partition_record(1, index, 1, &[1, 2, 3])));
        node.apply([
            partition_change(1, 2, -2, Some(&[1, 2])),
            partition_change(1, 3, -2, Some(&[1])),
        ]);
        node.apply([partition_change(1, 4, 2, Some(&[2]))]);
        let suffixes = [
            "underreplicatedpartitions 2",
            "underminisrpartitioncount 1",
            "atminisrpartitioncount 3",
            r#"underminisr{partition="3",topic="t"} 1"#,
            r#"insyncreplicascount{partition="2",topic="t"} 2"#,
            r#"replicascount{partition="4",topic="t"} 0"#,
        ];
        assert_metrics(&node, &suffixes);
    }

    #[tokio::test(start_paused = true)]
    async fn a_coordinators_open_transaction_is_counted_and_eventually_reported_late() {
        let node = TestNode::with_topic(&[]);
        let producer_id = ProducerId(5);
        let producer_epoch = ProducerEpoch(0);
        let mode = AppendMode::Transactional {
            producer_id,
            producer_epoch,
            verification_guard: VerificationGuard::NotRequired,
        };
        let records = vec![JournalRecord { key: None, value: None }; 2];
        let journal = PartitionJournal::new(node.replicas.writer.clone(), node.partition(0));
        journal.append(0, 0, JournalBatch { mode, records, timestamp_ms: NOW_MS }).unwrap();
        let lag = r#"laststableoffsetlag{partition="0",topic="t"} 2"#;
        assert_metrics(&node, &[lag, "messagesin_total 2", "totalproducerequests_total 1"]);
        for (seconds, late) in [(359, 0), (2, 1)] {
            node.env.clock.sleep(Duration::from_secs(seconds)).await;
            let now_ms = node.env.clock.wall_ms();
            let count = super::count_partitions_with_late_transactions(
                &node.replicas.topics,
                60_000,
                now_ms,
            );
            assert_eq!(count, late);
        }
    }
}
