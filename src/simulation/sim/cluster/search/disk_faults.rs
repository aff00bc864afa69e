//! What happens to the disks of a complete cluster, while its clients work.

use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::super::client::Destination;
use super::super::findings::report;
use super::super::hosts::NodeStatus;
use super::super::model::{Batch, PartitionKey, PartitionModel, segment_base};
use super::super::topology::NodeId;
use super::super::{RECOVERY_TIME, pick, topics};
use super::faults::Fault;
use super::plan::{Feature, KEYS_TOPIC};
use super::remains::{Demand, Remains};
use super::run::Run;
use crate::sim::DATA_DIR;
use ottla_base::common::Offset;

/// No CRC covers the leader epoch of a batch, so nothing can notice a change there.
const EPOCH_BYTES: Range<usize> = 12..16;
/// The header up to here tells where the next batch is.
const FRAMING_BYTES: usize = 17;

/// A byte of a segment, and the offsets of its batch.
struct BytePlace {
    path: PathBuf,
    position: usize,
    offsets: Range<Offset>,
}

impl Run<'_> {
    /// Stops the nodes in order, or kills them. Returns whether they were killed.
    pub async fn end(&mut self, nodes: &[NodeId]) -> bool {
        self.burst().await;
        let is_killed = self.random.below(2) > 0;
        match is_killed {
            false => self.cluster.stop(nodes).await,
            true => self.cluster.kill(nodes).await,
        }
        is_killed
    }

    /// A log that has lost its state once can no longer tell that it was never compacted.
    fn may_have_gaps(&self, partition: &PartitionModel) -> bool {
        partition.is_compacted() || self.stateless_logs.contains(&partition.name)
    }

    /// No CRC covers a batch's offset. After a kill, a recovery cannot tell a wrong one from the gaps of
    /// compaction, so the bytes of such a log change only after a clean shutdown.
    async fn end_before_flip(&mut self, partition: &PartitionModel, nodes: &[NodeId]) {
        if !self.may_have_gaps(partition) {
            self.end(nodes).await;
            return;
        }
        // A node does not close a directory that it still takes for stalled.
        let hang_end = self.cluster.observer().hang_ends.values().max().copied();
        if let Some(end) = hang_end {
            self.cluster.clock.sleep_until(end + RECOVERY_TIME).await;
        }
        self.burst().await;
        self.cluster.stop(nodes).await;
    }

    /// Compacted logs have the most to lose.
    pub fn pick_partition(&self) -> Option<PartitionKey> {
        let compacted = self.cluster.observer().records.keys_of(KEYS_TOPIC);
        self.pick_any([self.keys(), compacted.repeat(2)].concat())
    }

    /// Starts the nodes in any order, and asserts that the cluster keeps what the disks hold now.
    pub async fn restart(&mut self, demand: Demand) {
        let remains = Remains::find(self.cluster, &self.keys());
        let mut nodes = self.cluster.topology.nodes();
        nodes.sort_by_cached_key(|_| self.random.next_u64());
        for node in &nodes {
            self.cluster.start(*node).await;
            self.pause(&[0, 0, 0, 500, 3_000]).await;
        }
        // Any step of a repair may be its last.
        if self.random.below(4) == 0 {
            self.pause(&[50, 500, 2_000]).await;
            self.expect_failovers();
            self.cluster.kill(&[pick(&self.random, &nodes)]).await;
        }
        self.settle().await;
        remains.verify(self.cluster, demand);
    }

    pub async fn black_out(&mut self) {
        self.settle().await;
        self.burst().await;
        let mut nodes = self.cluster.topology.nodes();
        self.cluster.kill(&nodes).await;
        nodes.retain(|_| self.random.below(4) > 0);
        self.cluster.cut_power(&nodes).await;
        // Sessions and leases may expire meanwhile.
        self.pause(&[0, 0, 0, 30_000]).await;
        self.restart(Demand::ServedOrKeptAside).await;
    }

    pub async fn wipe(&mut self) -> Option<()> {
        let victim = self.pick_spare(self.cluster.topology.nodes())?;
        self.settle().await;
        self.burst().await;
        self.cluster.wipe(victim).await;
        self.restart(Demand::Served).await;
        Some(())
    }

    pub async fn put_old_disk_back(&mut self) -> Option<()> {
        let victim = self.pick_spare(self.cluster.topology.nodes())?;
        self.settle().await;
        if self.random.below(3) == 0 {
            self.cluster.stop(&[victim]).await;
        }
        let mut backup = self.cluster.back_up(victim);
        // As `docs/operate/backup.md` says. With this file, the copy of a running broker passes for a crashed one.
        if self.cluster.status(victim) == NodeStatus::Running {
            backup.files.retain(|path, _| !path.ends_with(".ottla_registration"));
        }
        self.recover().await;
        self.pause(&[500, 3_000, 8_000]).await;
        self.settle().await;
        self.end(&[victim]).await;
        self.cluster.restore(victim, &backup).await;
        self.restart(Demand::Served).await;
        Some(())
    }

    pub async fn unmount_one(&mut self) -> Option<()> {
        let victim = self.pick_spare(self.cluster.topology.nodes())?;
        self.settle().await;
        if self.random.below(2) == 0 {
            // This can leave the victim as the only replica in sync.
            self.cluster.stop(&[pick(&self.random, &self.cluster.topology.brokers)]).await;
            self.pause(&[2_000]).await;
        }
        self.end(&[victim]).await;
        let remains = Remains::find(self.cluster, &self.keys());
        let volume = self.cluster.unmount(victim).await;
        self.cluster.start_all().await;
        self.pause(&[300, 3_000, 8_000]).await;
        self.end(&[victim]).await;
        self.cluster.mount(victim, volume).await;
        self.settle().await;
        remains.verify(self.cluster, Demand::Served);
        Some(())
    }

    pub async fn fill_disks(&mut self) {
        self.settle().await;
        self.expect_failovers();
        let nodes = self.cluster.topology.nodes();
        let spare = self.pick_spare(nodes.clone());
        let victims = pick(&self.random, &[spare, None]).map_or(nodes.clone(), |node| vec![node]);
        tracing::info!(?victims);
        let mut client = self.cluster.insisting_client();
        let topic_id = topics::create_unmodelled(&mut client, "spare", 1, &[]).await;
        victims.iter().for_each(|node| self.cluster.fill_disk(*node));
        self.burst().await;
        if victims != nodes {
            client.brokers.retain(|broker| !victims.contains(broker));
        }
        // Deleting a topic is how an operator makes room.
        if victims != nodes || self.cluster.topology.has_preallocation {
            client.insist_until(self.cluster.clock.deadline_in(self.recovery_time()));
            topics::delete(&mut client, Destination::AnyBroker, topic_id).await;
        }
        // A leader hands over only to two others.
        let has_two_heirs =
            self.cluster.topology.replication.factor > 2 && !self.plan.has(Feature::Reassignments);
        if victims != nodes
            && has_two_heirs
            && let Some(refusal) = self.find_refusal(&victims, self.recovery_time()).await
        {
            report(format!("with one full disk, {refusal}"));
        }
        self.pause(&[1_000, 6_000]).await;
        victims.iter().for_each(|node| self.cluster.free_disk(*node));
        // A cut that the full disk has interrupted takes its directory offline.
        self.end_nodes_with_failed_dirs(&victims).await;
        self.settle().await;
    }

    /// Now and then the metadata log of a stopped controller that the quorum can do without.
    async fn pick_metadata_log(&mut self) -> Option<(NodeId, PathBuf)> {
        let node = self.pick_spare(self.cluster.topology.controllers.clone())?;
        if self.random.below(6) > 0 {
            return None;
        }
        self.end(&[node]).await;
        let dir = Path::new(DATA_DIR).join(ottla_config::METADATA_DIR_NAME);
        Some((node, dir.join(ottla_quorum::LOG_FILE_NAME)))
    }

    /// Flips a byte in one replica, or in another batch on each replica of a log that is not compacted.
    pub async fn flip_bytes(&mut self) -> Option<()> {
        self.settle().await;
        if let Some((node, path)) = self.pick_metadata_log().await {
            let size = self.cluster.files(node).file_size(&path).expect("a metadata log");
            self.cluster.flip_byte(node, &path, self.random.below(size) as usize);
            self.restart(Demand::Served).await;
            return Some(());
        }
        let key = self.pick_partition()?;
        let partition = self.cluster.observer().records[key].clone();
        let mut victims = Vec::from_iter(partition.registration.replicas.iter().map(|id| id.0));
        // Only another replica repairs a batch, and a restore may have left a single one.
        if victims.len() == 1 {
            return None;
        }
        if self.may_have_gaps(&partition) || self.random.below(3) > 0 {
            victims = vec![pick(&self.random, &victims)];
        }
        self.end_before_flip(&partition, &victims).await;
        let mut flipped = Vec::new();
        for node in &victims {
            let first_byte = if victims.len() > 1 { FRAMING_BYTES } else { 0 };
            let Some(place) = self.pick_place(*node, &partition, first_byte, &flipped) else {
                continue;
            };
            self.cluster.flip_byte(*node, &place.path, place.position);
            flipped.push(place.offsets);
        }
        self.restart(Demand::ServedOrKeptAside).await;
        Some(())
    }

    /// Picks a byte from `first_byte` of a batch on, but none of the `spared` batches.
    fn pick_place(
        &self,
        node: NodeId,
        partition: &PartitionModel,
        first_byte: usize,
        spared: &[Range<Offset>],
    ) -> Option<BytePlace> {
        let path = self.pick_any(self.cluster.segments(node, &partition.name))?;
        let content = self.cluster.files(node).read(&path).expect("read");
        let batches = Batch::split(&Bytes::from(content));
        let indexes = (0..batches.len()).filter(|it| !spared.contains(&batches[*it].offsets()));
        let index = self.pick_any(indexes.collect())?;
        let bytes = (first_byte..batches[index].bytes.len()).filter(|it| !EPOCH_BYTES.contains(it));
        let start: usize = batches[..index].iter().map(|it| it.bytes.len()).sum();
        let position = start + self.pick_any(bytes.collect())?;
        Some(BytePlace { path, position, offsets: batches[index].offsets() })
    }

    /// No bad block may take its directory offline.
    pub async fn spoil_block(&mut self) -> Option<()> {
        self.settle().await;
        let key = self.pick_partition()?;
        let partition = self.cluster.observer().records[key].clone();
        let replicas = &partition.registration.replicas;
        if replicas.len() == 1 {
            return None;
        }
        let node = pick(&self.random, replicas).0;
        self.end_before_flip(&partition, &[node]).await;
        let place = self.pick_place(node, &partition, 0, &[])?;
        self.cluster.flip_byte(node, &place.path, place.position);
        self.cluster.disk(node).make_unreadable(&place.path, place.position as u64);
        self.cluster.observer().excused_exits.remove(&node);
        self.restart(Demand::ServedOrKeptAside).await;
        self.cluster.disk(node).clear_faults();
        Some(())
    }

    /// Picks a partition, and ends one of its brokers or all. Its backup may lag behind its cleaner.
    async fn stop_replicas(&mut self) -> Option<(PartitionModel, Vec<NodeId>)> {
        if self.plan.has_bucket() && self.random.below(2) == 0 {
            self.disturb_store(Fault::StoreOutage);
            self.burst().await;
            self.pause(&[1_000]).await;
            self.wait_for_pass().await;
        }
        let key = self.pick_partition()?;
        let partition = self.cluster.observer().records[key].clone();
        let mut victims = Vec::from_iter(partition.registration.replicas.iter().map(|id| id.0));
        if self.may_have_gaps(&partition) || self.random.below(4) > 0 {
            victims = vec![pick(&self.random, &victims)];
        }
        self.end(&victims).await;
        Some((partition, victims))
    }

    pub async fn shorten_log(&mut self) -> Option<()> {
        self.settle().await;
        let (partition, victims) = self.stop_replicas().await?;
        for node in victims {
            for path in self.cluster.segments(node, &partition.name).iter().rev() {
                let size_bytes = self.cluster.files(node).file_size(path).expect("a segment");
                if size_bytes > 0 {
                    self.cluster.shorten_file(node, path, self.random.below(size_bytes) as usize);
                    break;
                }
                self.cluster.remove_file(node, path);
            }
        }
        self.restart(Demand::ServedOrKeptAside).await;
        Some(())
    }

    pub async fn remove_files(&mut self) -> Option<()> {
        self.settle().await;
        if let Some((node, path)) = self.pick_metadata_log().await {
            self.cluster.observer().forget_disk(node);
            self.cluster.remove_file(node, &path);
            self.restart(Demand::Served).await;
            return Some(());
        }
        let (partition, victims) = self.stop_replicas().await?;
        let is_last_copy = victims.len() == partition.registration.replicas.len();
        for node in victims {
            let mut segments = self.cluster.segments(node, &partition.name);
            let dir = segments.first()?.parent()?.to_owned();
            let paths = match self.random.below(4) {
                0 => {
                    let mut others = self.cluster.disk(node).peek_dir(&dir);
                    // The absence of a transaction index means that nothing was aborted.
                    others.retain(|it| {
                        segment_base(it).is_none() && it.extension() != Some("txnindex".as_ref())
                    });
                    let root = self.cluster.disk(node).peek_dir(dir.parent()?);
                    others.extend(
                        root.into_iter()
                            .filter(|it| it.to_string_lossy().ends_with("offset-checkpoint")),
                    );
                    // Only this file shows what a test's reset has taken from a segment.
                    if self.cluster.test_control.is_some() {
                        others.retain(|it| !it.ends_with("log-start-offset-checkpoint"));
                    }
                    Vec::from_iter(self.pick_any(others))
                }
                1 if is_last_copy && self.may_have_gaps(&partition) => {
                    // A hole in the last copy of a compacted log stays, unless the bucket fills it.
                    let uploaded = segments
                        .windows(2)
                        .filter(|it| segment_base(&it[1]) <= Some(partition.backed_up_end()));
                    Vec::from_iter(self.pick_any(uploaded.map(|it| it[0].clone()).collect()))
                }
                1 => Vec::from_iter(self.pick_any(segments)),
                _ => {
                    segments.split_off(segments.len().saturating_sub(
                        1 + self.random.below(pick(&self.random, &[3, 8])) as usize,
                    ))
                }
            };
            if paths.iter().any(|it| it.ends_with("partition.metadata")) {
                self.stateless_logs.insert(partition.name.clone());
            }
            paths.iter().for_each(|path| self.cluster.remove_file(node, path));
            if is_last_copy && partition.is_compacted() && self.random.below(2) == 0 {
                self.hide_spare_chunk(node, &partition.name);
            }
        }
        self.restart(Demand::ServedOrKeptAside).await;
        self.cluster.store.iter().for_each(|store| store.hide(None));
        Some(())
    }

    /// Takes from the bucket a chunk that has just the batches of a segment on the node's disk.
    fn hide_spare_chunk(&self, node: NodeId, partition: &str) -> Option<()> {
        let store = self.cluster.store.as_ref()?;
        // A replica that was added while the node stopped may win an election without that segment.
        let is_sole =
            |it: &mut PartitionModel| it.name == partition && it.registration.replicas.len() == 1;
        self.cluster.observer().records.iter_mut().any(is_sole).then_some(())?;
        let segment = self.pick_any(self.cluster.segments(node, partition))?;
        let batches = self.cluster.disk(node).peek(&segment, |bytes| bytes.to_vec())?;
        let is_spare = |chunk: &[u8]| {
            !batches.is_empty()
                && chunk
                    .strip_prefix(&batches[..])
                    .is_some_and(|rest| Batch::salvage(rest).is_empty())
        };
        let (key, _) = store.objects().into_iter().find(|(_, chunk)| is_spare(chunk))?;
        tracing::info!(partition, ?segment, key, "hide");
        store.hide(Some(key));
        Some(())
    }
}
