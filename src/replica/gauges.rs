//! What a scrape reads of the replicas. A partition's lock is held only to copy its numbers.

use std::path::Path;

use super::partition::{Partition, last_stable};
use super::replicas::Replicas;
use crate::telemetry::{MetricsPage, ScrapedMetric};

/// How long after the longest timeout an open transaction counts as hanging (KIP-664).
const LATE_TRANSACTION_PADDING_MS: i64 = 5 * 60 * 1_000;

/// The numbers of one replica. Those of replication are zero where it does not lead, as in Kafka.
#[derive(Default)]
struct Figures {
    leads: bool,
    replicas: usize,
    in_sync: usize,
    in_sync_needed: usize,
    producers: usize,
    /// `None`: it is offline.
    log: Option<[(ScrapedMetric, i64); 5]>,
}

impl Partition {
    fn figures(&self) -> Figures {
        let config = self.config.load();
        self.with_state(|state, _| {
            let mut figures = Figures { leads: state.role.leads, ..Figures::default() };
            if figures.leads {
                (figures.replicas, figures.in_sync) = (state.role.replicas, state.role.isr.len());
                figures.in_sync_needed = state.in_sync_needed(&config);
            }
            if let Some(log) = &mut state.log {
                let held_back = state.high_watermark - last_stable(log, state.high_watermark);
                figures.producers = log.producers().iter().count();
                figures.log = Some([
                    (ScrapedMetric::LogSize, log.size_bytes() as i64),
                    (ScrapedMetric::LogStartOffset, log.start_offset()),
                    (ScrapedMetric::LogEndOffset, log.end_offset()),
                    (ScrapedMetric::LogSegments, log.segment_count() as i64),
                    (ScrapedMetric::LastStableOffsetLag, held_back),
                ]);
            }
            figures
        })
    }

    /// When the producer of the oldest open transaction last wrote, if this replica leads.
    fn oldest_transaction_ms(&self) -> Option<i64> {
        self.with_state(|state, _| {
            let producers = state.leader_log().ok()?.producers().iter();
            let open =
                producers.filter_map(|(_, of)| Some((of.txn_first_offset?, of.last_timestamp)));
            open.min().map(|(_, written_ms)| written_ms)
        })
    }
}

impl Replicas {
    /// Led partitions with a transaction that its coordinator should have ended long ago.
    /// - `timeout_ms`: `transaction.max.timeout.ms`.
    pub fn partitions_with_late_transactions(&self, timeout_ms: i32) -> usize {
        let late =
            1..self.env().clock.wall_ms() - i64::from(timeout_ms) - LATE_TRANSACTION_PADDING_MS;
        let written = self.partitions().into_iter().filter_map(|one| one.oldest_transaction_ms());
        written.filter(|written_ms| late.contains(written_ms)).count()
    }

    pub(super) fn measure(&self, page: &mut MetricsPage) {
        self.measure_partitions(page);
        page.put(ScrapedMetric::FetchSessions, self.sessions().count());
        page.put(ScrapedMetric::FetchSessionPartitions, self.sessions().partition_count());
        page.put_labelled(ScrapedMetric::PurgatorySize, &["Fetch"], self.waiting.fetch.get());
        page.put_labelled(ScrapedMetric::PurgatorySize, &["Produce"], self.waiting.produce.get());
        self.measure_directories(page);
    }

    fn measure_directories(&self, page: &mut MetricsPage) {
        let (settings, mut cordoned) = (self.directory_settings.load(), 0);
        let opened = self.dirs.iter().enumerate();
        let opened = opened.map(|(at, dir)| (dir.logs.path(), self.is_offline(at)));
        let dead = self.config.unopened_dirs.iter().map(|path| (Path::new(path), true));
        for (path, is_offline) in opened.chain(dead) {
            let label = path.to_string_lossy();
            let is_cordoned = settings.cordoned.iter().any(|one| one == path);
            page.put_labelled(ScrapedMetric::LogDirectoryOffline, &[&label], u8::from(is_offline));
            page.put_labelled(
                ScrapedMetric::LogDirectoryCordoned,
                &[&label],
                u8::from(is_cordoned),
            );
            cordoned += usize::from(is_cordoned);
        }
        page.put(ScrapedMetric::CordonedLogDirectories, cordoned);
    }

    fn measure_partitions(&self, page: &mut MetricsPage) {
        let (partitions, mut leaders, mut offline, mut producers) = (self.partitions(), 0, 0, 0);
        let (mut under_replicated, mut under_min_isr, mut at_min_isr) = (0, 0, 0);
        for partition in &partitions {
            let (figures, index) = (partition.figures(), partition.index.to_string());
            let Figures { leads, replicas, in_sync, in_sync_needed, .. } = figures;
            let labels = [index.as_str(), &*partition.topic];
            leaders += usize::from(leads);
            offline += usize::from(figures.log.is_none());
            producers += figures.producers;
            page.put_labelled(ScrapedMetric::PartitionReplicas, &labels, replicas);
            page.put_labelled(ScrapedMetric::PartitionInSync, &labels, in_sync);
            for (reading, holds, sum) in [
                (
                    ScrapedMetric::PartitionUnderReplicated,
                    in_sync < replicas,
                    &mut under_replicated,
                ),
                (ScrapedMetric::PartitionUnderMinIsr, in_sync < in_sync_needed, &mut under_min_isr),
                (
                    ScrapedMetric::PartitionAtMinIsr,
                    leads && in_sync == in_sync_needed,
                    &mut at_min_isr,
                ),
            ] {
                page.put_labelled(reading, &labels, u8::from(holds));
                *sum += usize::from(holds);
            }
            for (reading, number) in figures.log.into_iter().flatten() {
                page.put_labelled(reading, &labels, number);
            }
        }
        page.put(ScrapedMetric::Partitions, partitions.len());
        page.put(ScrapedMetric::Leaders, leaders);
        page.put(ScrapedMetric::UnderReplicated, under_replicated);
        page.put(ScrapedMetric::UnderMinIsr, under_min_isr);
        page.put(ScrapedMetric::AtMinIsr, at_min_isr);
        page.put(ScrapedMetric::OfflineReplicas, offline);
        page.put(ScrapedMetric::ProducerIds, producers);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::common::{ProducerEpoch, ProducerId, VerificationGuard};
    use crate::machine::{AppendMode, Journal, JournalBatch, JournalRecord};
    use crate::replica::PartitionJournal;
    use crate::replica::testing::*;

    fn assert_metrics(node: &TestNode, ends: &[&str]) {
        let text = node.metrics.render();
        ends.iter().for_each(|end| assert!(text.contains(&format!("_{end}\n")), "{end}: {text}"));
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
        let ends = [
            "underreplicatedpartitions 2",
            "underminisrpartitioncount 1",
            "atminisrpartitioncount 3",
            r#"underminisr{partition="3",topic="t"} 1"#,
            r#"insyncreplicascount{partition="2",topic="t"} 2"#,
            r#"replicascount{partition="4",topic="t"} 0"#,
        ];
        assert_metrics(&node, &ends);
    }

    #[tokio::test(start_paused = true)]
    async fn a_coordinators_open_transaction_is_counted_and_eventually_reported_late() {
        let node = TestNode::with_topic(&[]);
        let (producer_id, producer_epoch) = (ProducerId(5), ProducerEpoch(0));
        let write = AppendMode::Transactional {
            producer_id,
            producer_epoch,
            verification_guard: VerificationGuard::NotRequired,
        };
        let records = vec![JournalRecord { key: None, value: None }; 2];
        let journal = PartitionJournal::new(node.replicas.clone(), node.partition(0));
        journal.append(0, 0, JournalBatch { mode: write, records, timestamp_ms: NOW_MS }).unwrap();
        let lag = r#"laststableoffsetlag{partition="0",topic="t"} 2"#;
        assert_metrics(&node, &[lag, "messagesin_total 2", "totalproducerequests_total 1"]);
        for (seconds, late) in [(359, 0), (2, 1)] {
            node.env.clock.sleep(Duration::from_secs(seconds)).await;
            assert_eq!(node.replicas.partitions_with_late_transactions(60_000), late);
        }
    }
}
