//! How entries and snapshots reach followers and brokers, and what becomes of a deposed leader's.

use openraft::network::RPCOption;
use openraft::raft::AppendEntriesRequest;
use openraft::{BasicNode, RaftNetwork, RaftNetworkFactory};

use super::*;
use crate::network::{LaterTerm, QuorumNetwork};
use crate::observers::NotLeader;
use crate::types::Vote;
use crate::{FetchSnapshotError, MetadataFetchParams, decode_batches, decode_checkpoint};
use ottla_base::common::Offset;
use ottla_base::machine::testing::on_virtual_time;

fn fetch_from(offset: Offset) -> MetadataFetchParams {
    MetadataFetchParams { replica_id: 7, offset, bytes_max: 1 << 20, wait_max: ms(500) }
}

fn large_value(n: usize) -> String {
    format!("{n}{}", "x".repeat(1 << 20))
}

fn has_snapshot(cluster: &TestCluster, id: i32) -> bool {
    cluster.quorum(id).member.log.lock().snapshot.is_some()
}

#[test]
fn a_deposed_leader_that_caught_up_by_a_snapshot_can_lead_again() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        cluster.isolate(1);
        let old = cluster.quorum(1);
        let end = old.append(1, old.end_offset(), batch(&["lost".into()])).expect("accepted");
        cluster.wait_for_leader_other_than(1).await;
        // Replacing the proposal's entry would answer it, so the snapshot must reach further.
        for _ in 0..5 {
            cluster.commit().await;
        }
        cluster.sleep(ms(10)).await;
        for id in [2, 3] {
            cluster.quorum(id).compact().await;
        }
        cluster.sleep(ms(3_000)).await;
        cluster.heal();
        cluster.converge().await;
        assert!(has_snapshot(&cluster, 1));
        // Only node 1 gets the last value, so only node 1 can win the next election.
        let leader = cluster.wait_for_leader().await;
        lock(&cluster.links).cuts.insert((leader, 5 - leader));
        cluster.commit().await;
        assert!(*old.committed().borrow() < end, "another leader's records pass for the lost one");
        cluster.kill(leader).await;
        assert_eq!(cluster.commit().await, 1);
        cluster.converge().await;
    });
}

#[test]
fn a_follower_that_was_away_gets_a_snapshot_of_several_chunks_over_a_slow_disk() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        cluster.kill(3).await;
        for n in 0..5 {
            cluster.commit_value(large_value(n)).await;
        }
        cluster.sleep(ms(10)).await;
        assert!(has_snapshot(&cluster, 1) && has_snapshot(&cluster, 2), "each takes its own");
        assert_eq!(cluster.quorum(1).start_offset(), 0, "the entries are retained");
        cluster.quorum(1).compact().await;
        cluster.commit().await;
        lock(&cluster.links).sync_time = ms(900);
        cluster.start(3);
        cluster.sleep(ms(10_000)).await;
        cluster.converge().await;
        assert!(lock(&cluster.links).snapshot_chunks > 5);
        assert_eq!(cluster.quorum(1).term(), 1);
    });
}

#[test]
fn a_power_loss_while_a_snapshot_is_installed_leaves_a_log_that_opens() {
    for calls in 0..20 {
        on_virtual_time(async {
            let mut cluster = TestCluster::of_three_static(calls).await;
            cluster.shut_down(3).await;
            for _ in 0..3 {
                cluster.commit().await;
            }
            cluster.quorum(1).compact().await;
            cluster.commit().await;
            cluster.node(3).disk.lose_power_after(calls);
            cluster.start(3);
            cluster.sleep(ms(1_000)).await;
            cluster.kill(3).await;
            cluster.node(3).disk.crash(calls);
            cluster.start(3);
            cluster.commit().await;
            cluster.converge().await;
            cluster.kill(3).await;
            cluster.start(3);
            cluster.converge().await;
        });
    }
}

#[test]
fn only_a_log_with_readers_retains_much_behind_its_snapshot() {
    for (ids, has_broker) in [(&[1][..], false), (&[1], true), (&[1, 2], false)] {
        on_virtual_time(async {
            let mut cluster = TestCluster::new(1);
            for id in ids {
                cluster.add(*id, static_voters(ids));
                cluster.start(*id);
            }
            for _ in 0..200 {
                cluster.commit().await;
            }
            let leader = cluster.quorum(1);
            if has_broker {
                leader.fetch(fetch_from(0)).await.expect("fetched");
            }
            leader.trigger_snapshot().await.expect("triggered");
            cluster.sleep(ms(10)).await;
            assert_eq!(leader.start_offset() == 0, has_broker || ids.len() > 1);
            assert_eq!(leader.member.log.lock().entries.len() > 100, ids.len() > 1);
        });
    }
}

#[test]
fn what_is_retained_behind_a_snapshot_is_bounded_in_bytes() {
    let sizes = || (1..=10).map(|index| (index, 100));
    assert_eq!(crate::wal::last_index_in_excess(sizes(), 8, 300), Some(5));
    assert_eq!(crate::wal::last_index_in_excess(sizes(), 8, 800), None);
}

#[test]
fn a_fetch_waits_for_the_next_commit_and_ends_with_the_leadership() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        let leader = cluster.quorum(1);
        assert_eq!(cluster.quorum(2).fetch(fetch_from(0)).await, Err(NotLeader));
        let all = leader.fetch(fetch_from(0)).await.expect("fetched");
        assert_eq!(decode_batches(&all.batches).map(|entries| entries.len()), Ok(3));

        let start = cluster.now();
        let (next, _) = tokio::join!(leader.fetch(fetch_from(3)), cluster.commit());
        let next = next.expect("fetched");
        assert_eq!((next.high_watermark, cluster.now()), (4, start));
        assert_eq!(next.batches, leader.committed_batches(3).concat());
        let idle = leader.fetch(fetch_from(4)).await.expect("fetched");
        assert_eq!((idle.batches.len(), cluster.now() - start), (0, ms(500)));

        let (parked, _) = tokio::join!(leader.fetch(fetch_from(4)), leader.shutdown());
        assert_eq!((parked, cluster.now() - start), (Err(NotLeader), ms(500)));
    });
}

#[test]
fn a_broker_below_the_log_start_downloads_the_snapshot() {
    on_virtual_time(async {
        let cluster = TestCluster::of_three_static(1).await;
        let leader = cluster.quorum(1);
        leader.compact().await;
        let id = leader.fetch(fetch_from(0)).await.expect("fetched").snapshot.expect("a snapshot");
        let mut file = Vec::new();
        let end = loop {
            match leader.fetch_snapshot(id, file.len() as u64, 100).await {
                Ok(chunk) => file.extend_from_slice(&chunk.bytes),
                Err(error) => break error,
            }
        };
        assert!(matches!(end, FetchSnapshotError::PositionOutOfRange), "{end}");
        assert_eq!(decode_checkpoint(&file.into()).map(|records| records.len()), Ok(3));
        let other = crate::CheckpointId { end_offset: 2, ..id };
        let missing = leader.fetch_snapshot(other, 0, 100).await;
        assert!(matches!(missing, Err(FetchSnapshotError::NotFound)), "{missing:?}");
    });
}

/// Compacts the log of the leader 1, and returns the path of its snapshot.
async fn compact_leader(cluster: &mut TestCluster) -> std::path::PathBuf {
    cluster.commit().await;
    cluster.quorum(1).compact().await;
    let id = cluster.quorum(1).member.log.lock().checkpoint_id().expect("a snapshot");
    Path::new(DIR).join(id.file_name())
}

#[test]
fn a_leader_writes_an_unreadable_snapshot_anew_for_a_voter() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        cluster.shut_down(3).await;
        let path = compact_leader(&mut cluster).await;
        cluster.node(1).disk.make_unreadable(&path, 100);
        cluster.add(3, static_voters(&[1, 2, 3]));
        cluster.start(3);
        cluster.converge().await;
        assert_eq!(cluster.leader(), Some(1));
    });
}

#[test]
fn a_leader_writes_a_corrupt_snapshot_anew_for_a_broker() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        let path = compact_leader(&mut cluster).await;
        let files = Files::Sim(cluster.node(1).disk.clone());
        let mut content = files.read(&path).expect("read");
        content[70] ^= 1;
        files.write(&path, &content).expect("written");
        let leader = cluster.quorum(1);
        let download = async || {
            let id = leader.fetch(fetch_from(0)).await.ok()?.snapshot?;
            decode_checkpoint(&leader.fetch_snapshot(id, 0, 1 << 20).await.ok()?.bytes).ok()
        };
        assert!(download().await.or(download().await).is_some());
    });
}

#[test]
fn the_leader_describes_the_lag_of_voters_and_brokers() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        cluster.sleep(ms(1_000)).await;
        cluster.kill(3).await;
        cluster.commit().await;
        cluster.sleep(ms(2_000)).await;
        cluster.quorum(1).fetch(fetch_from(2)).await.expect("fetched");
        let description = cluster.quorum(1).describe();
        assert_eq!((description.leader_id, description.high_watermark), (Some(1), 4));
        let now_ms = cluster.env.clock.wall_ms();
        let replicas = description.voters.iter().chain(&description.observers);
        let rows = replicas.map(|replica| {
            let is_current = now_ms - replica.last_caught_up_ms <= 200;
            (replica.key.node_id, replica.end_offset, is_current)
        });
        assert_eq!(
            rows.collect::<Vec<_>>(),
            [(1, 4, true), (2, 4, true), (3, 3, false), (7, 2, false)]
        );
        let of_follower = cluster.quorum(2).describe();
        assert_eq!((of_follower.is_leader, of_follower.leader_id), (false, Some(1)));
    });
}

#[test]
fn a_follower_that_is_restored_from_a_backup_catches_up() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        cluster.converge().await;
        let member = cluster.quorum(3).member.clone();
        let (files, path) = (member.env.files.clone(), member.dir.join(crate::LOG_FILE_NAME));
        drop(member);
        let backup = files.read(&path).expect("read");
        cluster.commit().await;
        cluster.converge().await;
        cluster.kill(3).await;
        files.write_atomic(&path, &backup).expect("written");
        cluster.start(3);
        cluster.converge().await;
    });
}

/// openraft would end the replication task, and fail if it then had a snapshot for that task.
#[test]
fn a_later_term_deposes_the_leader_without_reaching_its_replication_task() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        let member = cluster.quorum(1).member.clone();
        let (later_terms, reported) = tokio::sync::watch::channel(LaterTerm::default());
        let (peers, lease, log) = (member.peers.clone(), member.lease.clone(), member.log.clone());
        let mut network = QuorumNetwork { peers, lease, log, later_terms };
        let mut client = network.new_client(cluster.key(3), &BasicNode::default()).await;
        // With a latency, the leader cannot learn of the term before this request is sent.
        lock(&cluster.links).latency = ms(10);
        cluster.quorum(3).member.enter_term(7).await.expect("entered");
        let vote = Vote::new_committed(1, member.key);
        let request =
            AppendEntriesRequest { vote, prev_log_id: None, entries: vec![], leader_commit: None };
        let result = client.append_entries(request, RPCOption::new(ms(1_000))).await;
        assert!(result.is_err(), "{result:?}");
        assert_eq!(*reported.borrow(), LaterTerm { own: 1, later: 7 });

        cluster.wait_until("the leader is in that term", |_| member.term() >= 7).await;
        cluster.sleep(ms(3_000)).await;
        cluster.commit().await;
        cluster.converge().await;
    });
}
