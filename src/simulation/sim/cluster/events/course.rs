//! What happens in each event. It begins in a complete cluster, and ends with all nodes started.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;

use super::super::super::DATA_DIR;
use super::super::client::Destination;
use super::super::disks::{dir_name, is_segment};
use super::super::faults::pick;
use super::super::hosts::SimCluster;
use super::super::topology::NodeId;
use super::super::{RECOVERY_TIME, topics};
use super::records::{Records, Remains};
use super::{Event, EventKind, Scope, keys};
use ottla_base::common::Offset;
use ottla_protocol::batch::batches;

pub async fn run(event: Event, cluster: &mut SimCluster, records: &mut Records) {
    let Event(kind, scope) = event;
    let mut victims = match scope {
        Scope::One => vec![pick_spare_node(cluster, kind)],
        Scope::All => shuffled(cluster, cluster.topology.nodes()),
    };
    if event == Event(EventKind::Wipe, Scope::All) {
        let survivor = pick(&cluster.random, &cluster.topology.controllers);
        victims.retain(|node| *node != survivor);
    }
    tracing::info!(?victims);
    let remains = match kind {
        EventKind::Restore => restore(cluster, &victims, records).await,
        EventKind::Unmount => unmount(cluster, &victims).await,
        EventKind::Wipe => wipe(cluster, &victims).await,
        EventKind::Full => fill(cluster, &victims, records).await,
        EventKind::Flip => flip(cluster, &victims).await,
        EventKind::Remove => remove(cluster, &victims).await,
        EventKind::Absence => stay_away(cluster, &victims).await,
        EventKind::Crash => crash(cluster, &victims).await,
    };
    if event.may_lose_records() {
        match kind {
            EventKind::Restore | EventKind::Wipe => cluster.excuse_lost_metadata(),
            _ => cluster.excuse_lost_records(),
        }
        records.excuse_loss(cluster, remains).await;
    }
    for node in shuffled(cluster, cluster.topology.nodes()) {
        cluster.start(node).await;
        if scope == Scope::All {
            pause(cluster, &[0, 0, 1_000, 6_000]).await;
        }
    }
    // Any step of a repair may be its last.
    if cluster.random.below(4) == 0 {
        pause(cluster, &[50, 500, 2_000]).await;
        let node = pick(&cluster.random, &victims);
        cluster.kill(&[node]).await;
        cluster.start(node).await;
    }
}

fn pick_spare_node(cluster: &SimCluster, kind: EventKind) -> NodeId {
    let topology = &cluster.topology;
    let mut nodes = match kind {
        EventKind::Flip | EventKind::Remove | EventKind::Absence => topology.brokers.clone(),
        _ => topology.nodes(),
    };
    nodes.retain(|node| topology.controllers != [*node]);
    pick(&cluster.random, &nodes)
}

fn shuffled(cluster: &SimCluster, mut nodes: Vec<NodeId>) -> Vec<NodeId> {
    nodes.sort_by_cached_key(|_| cluster.random.next_u64());
    nodes
}

/// Sleeps for up to one of `limits_ms`.
async fn pause(cluster: &SimCluster, limits_ms: &[u64]) {
    let limit_ms = pick(&cluster.random, limits_ms);
    cluster.clock.sleep(Duration::from_millis(cluster.random.below(limit_ms + 1))).await;
}

/// Stops the nodes in order or kills them, and returns whether it was in order.
async fn end(cluster: &mut SimCluster, nodes: &[NodeId]) -> bool {
    let is_orderly = cluster.random.below(2) == 0;
    match is_orderly {
        true => cluster.stop(nodes).await,
        false => cluster.kill(nodes).await,
    }
    is_orderly
}

async fn restore(cluster: &mut SimCluster, victims: &[NodeId], records: &mut Records) -> Remains {
    let mut backups = Vec::new();
    let later_topic_turn = pick(&cluster.random, victims);
    for node in victims {
        if cluster.random.below(3) == 0 {
            cluster.stop(&[*node]).await;
        }
        backups.push((*node, cluster.back_up(*node)));
        cluster.start_complete().await;
        if *node == later_topic_turn {
            records.add_topic(cluster, "later").await;
        }
        pause(cluster, &[500, 3_000]).await;
    }
    end(cluster, victims).await;
    for (node, backup) in &backups {
        cluster.restore(*node, backup).await;
    }
    Remains::MayBeSetAside
}

async fn unmount(cluster: &mut SimCluster, victims: &[NodeId]) -> Remains {
    let is_alone = victims.len() == 1;
    let other = pick(&cluster.random, &cluster.topology.brokers);
    if is_alone && cluster.random.below(2) == 0 {
        // This can leave the victim as the only replica in sync.
        cluster.stop(&[other]).await;
        pause(cluster, &[2_000]).await;
    }
    end(cluster, victims).await;
    let mut volumes = Vec::new();
    for node in victims {
        volumes.push((*node, cluster.unmount(*node).await));
        // Together they found another cluster.
        cluster.set_stranger(*node, !is_alone);
    }
    cluster.start_all().await;
    pause(cluster, &[300, 3_000, 8_000]).await;
    let is_rolling = cluster.random.below(2) == 0;
    for (node, volume) in volumes {
        end(cluster, &[node]).await;
        cluster.mount(node, volume).await;
        cluster.set_stranger(node, false);
        if is_rolling {
            cluster.start(node).await;
            pause(cluster, &[2_000]).await;
        }
    }
    Remains::MustBeServed
}

async fn wipe(cluster: &mut SimCluster, victims: &[NodeId]) -> Remains {
    cluster.kill(victims).await;
    for node in victims {
        cluster.wipe(*node).await;
    }
    Remains::MayBeSetAside
}

async fn fill(cluster: &mut SimCluster, victims: &[NodeId], records: &mut Records) -> Remains {
    let spare_topic = cluster.fill_topic("spare").await;
    victims.iter().for_each(|node| cluster.fill_disk(*node));
    let mut client = cluster.client();
    client.brokers.retain(|broker| victims != [*broker]);
    client
        .insist_until(cluster.clock.deadline_in(RECOVERY_TIME + cluster.topology.session_timeout));
    if victims.len() == 1 || cluster.topology.has_preallocation {
        topics::delete(&mut client, Destination::AnyBroker, spare_topic).await;
    }
    // A leader hands over only to two others.
    if victims.len() == 1 && cluster.topology.replication.factor > 2 {
        records.write_to_each_partition(&mut client).await;
        records.add_topic(cluster, "later").await;
    }
    pause(cluster, &[1_000, 8_000]).await;
    victims.iter().for_each(|node| cluster.free_disk(*node));
    Remains::MustBeServed
}

/// The metadata log, now and then, if the quorum can do without this copy.
fn pick_metadata_log(cluster: &SimCluster, victims: &[NodeId]) -> Option<PathBuf> {
    let dir = Path::new(DATA_DIR).join(ottla_config::METADATA_DIR_NAME);
    let is_spare = matches!(victims, [node] if cluster.topology.controllers.contains(node));
    (is_spare && cluster.random.below(4) == 0).then(|| dir.join(ottla_quorum::LOG_FILE_NAME))
}

/// The length and the format of a batch. Without them the next one is found only by the index.
const FRAMING_BYTES: [usize; 5] = [8, 9, 10, 11, 16];

struct Flip {
    path: PathBuf,
    byte: usize,
    /// The partition and the base offset.
    batch: (String, Offset),
    hides_rest: bool,
}

impl Flip {
    fn overlaps(&self, other: &Self) -> bool {
        self.batch == other.batch
            || (self.path == other.path && (self.hides_rest || other.hides_rest))
    }
}

async fn flip(cluster: &mut SimCluster, victims: &[NodeId]) -> Remains {
    let is_orderly = end(cluster, victims).await;
    if let Some(path) = pick_metadata_log(cluster, victims) {
        let size = cluster.files(victims[0]).file_size(&path).expect("a metadata log");
        cluster.flip_byte(victims[0], &path, cluster.random.below(size) as usize);
        return Remains::MustBeServed;
    }
    let (mut flipped, mut cut_count) = (Vec::new(), 0);
    for node in victims {
        let mut intact = Vec::new();
        for (path, content) in cluster.back_up(*node).files {
            if !is_segment(&path) || !Records::is_own_dir(dir_name(&path)) {
                continue;
            }
            let mut position = 0;
            for (header, _) in batches(&Bytes::from(content)).flatten() {
                let batch = (dir_name(&path).to_owned(), header.base_offset);
                let byte = position + cluster.random.below(header.size_bytes() as u64) as usize;
                let hides_rest = FRAMING_BYTES.contains(&(byte - position));
                let flip = Flip { path: path.clone(), byte, batch, hides_rest };
                intact.extend((!flipped.iter().any(|it| flip.overlaps(it))).then_some(flip));
                position += header.size_bytes();
            }
        }
        if !intact.is_empty() {
            let flip = intact.remove(cluster.random.below(intact.len() as u64) as usize);
            let Flip { path, byte, batch, .. } = &flip;
            tracing::info!(node, ?path, byte, "flip");
            cluster.flip_byte(*node, path, *byte);
            cut_count += usize::from(cluster.segments(*node, &batch.0).last() == Some(path));
            flipped.push(flip);
        }
    }
    // After a kill, a corrupt batch cannot be told from the torn end of a log. A startup may also cut
    // a corrupt last segment, and then needs another replica that has all of it.
    if is_orderly && cut_count < 2 { Remains::MustBeServed } else { Remains::MayBeSetAside }
}

async fn remove(cluster: &mut SimCluster, victims: &[NodeId]) -> Remains {
    end(cluster, victims).await;
    for node in victims {
        let mut paths = Vec::from_iter(cluster.back_up(*node).files.into_keys());
        // Without `partition.metadata` a gap may be compaction's, and gets only a warning.
        let is_wanted = pick::<fn(&Path) -> bool>(
            &cluster.random,
            &[is_segment, |path| !is_segment(path), |path| !path.ends_with("partition.metadata")],
        );
        paths.retain(|path| {
            let is_checkpoint = path.to_string_lossy().ends_with("offset-checkpoint");
            (is_checkpoint || Records::is_own_dir(dir_name(path))) && is_wanted(path)
        });
        if let Some(path) = pick_metadata_log(cluster, victims) {
            paths = vec![path];
            cluster.observer().forget_disk(*node);
        }
        for _ in 0..(1 + cluster.random.below(3)).min(paths.len() as u64) {
            let path = paths.remove(cluster.random.below(paths.len() as u64) as usize);
            tracing::info!(node, ?path, "remove");
            cluster.remove_file(*node, &path);
        }
    }
    Remains::MayBeSetAside
}

/// If all go, one stays away for twice as long.
async fn stay_away(cluster: &mut SimCluster, victims: &[NodeId]) -> Remains {
    end(cluster, victims).await;
    cluster.clock.sleep(keys::LONG_ABSENCE).await;
    if victims.len() > 1 {
        let last = pick_spare_node(cluster, EventKind::Absence);
        for node in victims.iter().filter(|node| **node != last) {
            cluster.start(*node).await;
        }
        cluster.clock.sleep(keys::LONG_ABSENCE).await;
    }
    Remains::MustBeServed
}

async fn crash(cluster: &mut SimCluster, victims: &[NodeId]) -> Remains {
    let mut powerless = victims.to_vec();
    powerless.retain(|_| victims.len() == 1 || cluster.random.below(2) == 0);
    tracing::info!(?powerless);
    cluster.kill(victims).await;
    cluster.cut_power(&powerless).await;
    Remains::UpToFirstTear
}
