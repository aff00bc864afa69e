//! Failover, pre-vote, the lease, and resignation.

use std::task::Poll;

use super::*;
use ottla_base::machine::NotReadyError;
use ottla_base::machine::testing::on_virtual_time;

/// Moves the clock while no task runs, as happens to a process that is suspended.
async fn suspend_all(duration: Duration) {
    let mut advance = std::pin::pin!(tokio::time::advance(duration));
    // The first poll moves the clock. Only the second would let other tasks run.
    let _ = std::future::poll_fn(|cx| Poll::Ready(advance.as_mut().poll(cx))).await;
}

#[test]
fn a_new_leader_commits_soon_after_the_old_one_is_killed_or_cut_off() {
    for seed in 0..40 {
        on_virtual_time(async {
            let mut cluster = TestCluster::of_three_static(seed).await;
            lock(&cluster.links).latency = ms(seed % 4 * 3);
            cluster.sleep(ms(cluster.env.random.below(400))).await;
            cluster.commit().await;
            let start = cluster.now();
            if seed % 2 == 0 {
                cluster.kill(1).await
            } else {
                cluster.isolate(1)
            }
            cluster.wait_for_leader_other_than(1).await;
            cluster.commit().await;
            let elapsed = cluster.now() - start;
            let limit = if seed % 2 == 0 { ms(150) } else { ms(1_600) };
            assert!(elapsed <= limit, "seed {seed}: {elapsed:?}");
        });
    }
}

#[test]
fn a_leader_is_watched_even_if_its_heartbeat_arrives_before_its_first_entry() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        lock(&cluster.links).sync_time = ms(10);
        for _ in 0..3 {
            let (old, start) = (cluster.wait_for_leader().await, cluster.now());
            cluster.kill(old).await;
            cluster.commit().await;
            assert!(cluster.now() - start <= ms(150), "{:?}", cluster.now() - start);
            cluster.start(old);
            cluster.converge().await;
            cluster.sleep(ms(300)).await;
        }
    });
}

/// The test's cluster asserts that two never lead at once.
#[test]
fn neither_a_reset_before_a_refusal_nor_a_closed_connection_alone_ends_a_promise() {
    for is_firewall in [false, true] {
        on_virtual_time(async {
            let cluster = TestCluster::of_three_static(1).await;
            lock(&cluster.links).firewalled.extend(is_firewall.then_some(1));
            assert_eq!(lock(&cluster.links).held.len(), 2);
            lock(&cluster.links).end_connections(1, !is_firewall);
            cluster.sleep(ms(900)).await;
            assert!((2..=3).all(|id| cluster.quorum(id).leader().borrow().node_id == Some(1)));
            assert_eq!(cluster.leader(), Some(1));
        });
    }
}

#[test]
fn a_follower_that_takes_its_leader_for_dead_by_mistake_follows_it_again() {
    on_virtual_time(async {
        let cluster = TestCluster::of_three_static(1).await;
        let follower = cluster.quorum(2);
        follower.member.promises.presume_dead(cluster.key(1), 1);
        cluster.sleep(ms(500)).await;
        assert!(!follower.member.promises.is_bound(), "a late request must not bind it again");
        cluster.sleep(ms(1_000)).await;
        assert!(follower.member.promises.is_bound());
        assert_eq!((cluster.leader(), follower.term()), (Some(1), 1));
    });
}

#[test]
fn a_follower_that_was_cut_off_or_restarted_leaves_the_term_alone() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        cluster.isolate(2);
        cluster.sleep(ms(3_000)).await;
        assert_eq!(cluster.quorum(2).leader().borrow().node_id, None);
        cluster.heal();
        cluster.sleep(ms(3_000)).await;
        cluster.kill(3).await;
        cluster.start(3);
        cluster.converge().await;
        cluster.commit().await;
        cluster.converge().await;
        assert!((1..=3).all(|id| cluster.quorum(id).term() == 1));
    });
}

/// Node 3 is free to vote, and the leader's lease rests on node 2 alone.
#[test]
fn a_restarted_voter_keeps_the_promise_that_it_may_have_given() {
    for is_orderly in [false, true] {
        on_virtual_time(async {
            let mut cluster = TestCluster::of_three_static(1).await;
            lock(&cluster.links).cuts.extend([(1, 3), (3, 1)]);
            cluster.sleep(ms(3_000)).await;
            cluster.isolate(1);
            if is_orderly {
                cluster.shut_down(2).await
            } else {
                cluster.kill(2).await
            }
            let start = cluster.now();
            cluster.start(2);
            assert_eq!(cluster.leader(), Some(1));
            cluster.wait_for_leader_other_than(1).await;
            assert!(cluster.now() - start >= ms(1_000), "{:?}", cluster.now() - start);
        });
    }
}

#[test]
fn a_leader_gives_way_when_it_cannot_send_or_hear_or_be_called() {
    let faults: [fn(&mut Links); 3] = [
        |links| links.cuts.extend([(1, 2), (1, 3)]),
        |links| links.cuts.extend([(2, 1), (3, 1)]),
        |links| _ = links.firewalled.insert(1),
    ];
    for fault in faults {
        on_virtual_time(async {
            let mut cluster = TestCluster::of_three_static(1).await;
            let start = cluster.now();
            fault(&mut lock(&cluster.links));
            let leader = cluster.wait_for_leader_other_than(1).await;
            assert!(cluster.now() - start <= ms(2_400), "{:?}", cluster.now() - start);
            let term = cluster.quorum(leader).term();
            cluster.sleep(ms(5_000)).await;
            cluster.commit().await;
            cluster.heal();
            lock(&cluster.links).firewalled.clear();
            cluster.converge().await;
            assert_eq!((cluster.leader(), cluster.quorum(leader).term()), (Some(leader), term));
        });
    }
}

#[test]
fn a_one_way_cut_to_one_follower_changes_nothing() {
    for cut in [(1, 2), (2, 1)] {
        on_virtual_time(async {
            let mut cluster = TestCluster::of_three_static(1).await;
            lock(&cluster.links).cuts.insert(cut);
            cluster.sleep(ms(10_000)).await;
            assert_eq!((cluster.commit().await, cluster.quorum(1).term()), (1, 1));
        });
    }
}

#[test]
fn a_paused_leader_serves_nothing_from_its_old_state_and_costs_one_election() {
    for seed in 0..8 {
        on_virtual_time(async {
            let mut cluster = TestCluster::of_three_static(seed).await;
            let old = cluster.quorum(1);
            suspend_all(ms(30_000)).await;
            assert!(old.leadership().borrow().is_leader, "no task has run yet");
            assert_eq!(old.check_ready(), Err(NotReadyError::NotLeader));
            assert!(!old.has_lease() && !old.describe().is_leader);
            let leader = cluster.commit().await;
            let term = cluster.quorum(leader).term();
            assert_eq!(term, 2, "seed {seed}");
            cluster.sleep(ms(5_000)).await;
            assert_eq!((cluster.leader(), cluster.quorum(leader).term()), (Some(leader), term));
        });
    }
}

#[test]
fn a_restarted_leader_leads_only_in_a_new_term_and_with_all_that_was_committed() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        for _ in 0..5 {
            let old = cluster.commit().await;
            let term = cluster.quorum(old).term();
            cluster.kill(old).await;
            cluster.start(old);
            let leader = cluster.wait_for_leader().await;
            assert!(cluster.quorum(leader).term() > term);
            assert_eq!(cluster.values_of(leader), with_bootstrap(&cluster.values));
        }
    });
}

#[test]
fn a_leader_that_shuts_down_hands_over_at_once() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        for _ in 0..5 {
            let (old, start) = (cluster.commit().await, cluster.now());
            cluster.shut_down(old).await;
            cluster.commit().await;
            assert!(cluster.now() - start <= ms(20), "{:?}", cluster.now() - start);
            cluster.start(old);
            cluster.converge().await;
        }
    });
}

#[test]
fn after_an_orderly_stop_of_all_a_leader_is_back_without_waiting_for_a_lease() {
    let orders: [&[i32]; 7] =
        [&[], &[1, 2, 3], &[1, 3, 2], &[2, 1, 3], &[2, 3, 1], &[3, 1, 2], &[3, 2, 1]];
    for (seed, order) in (0..).zip(orders.repeat(3)) {
        on_virtual_time(async {
            let mut cluster = TestCluster::of_three_static(seed).await;
            for id in order {
                cluster.shut_down(*id).await;
                cluster.sleep(ms(seed % 3 * 40)).await;
            }
            if order.is_empty() {
                let [a, b, c] = [1, 2, 3].map(|id| cluster.quorum(id));
                let (a, b, c) = tokio::join!(a.shutdown(), b.shutdown(), c.shutdown());
                a.and(b).and(c).expect("closed");
                for id in 1..=3 {
                    cluster.kill(id).await;
                }
            }
            let start = cluster.now();
            (1..=3).for_each(|id| cluster.start(id));
            cluster.commit().await;
            cluster.converge().await;
            assert!(cluster.now() - start <= ms(50), "{order:?}: {:?}", cluster.now() - start);
        });
    }
}

#[test]
fn voters_that_were_released_before_their_shutdown_wait_only_for_the_roll_call() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        lock(&cluster.links).cuts.extend([(2, 3), (3, 2)]);
        for id in 1..=3 {
            cluster.shut_down(id).await;
        }
        cluster.heal();
        let start = cluster.now();
        (2..=3).for_each(|id| cluster.start(id));
        cluster.sleep(ms(10)).await;
        assert!((2..=3).all(|id| !cluster.quorum(id).member.promises.is_bound()));
        cluster.commit().await;
        let elapsed = cluster.now() - start;
        assert!((ms(2_000)..ms(2_600)).contains(&elapsed), "{elapsed:?}");
    });
}

#[test]
fn shutdown_needs_no_quorum() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        cluster.isolate(1);
        let leader = cluster.quorum(1);
        leader.append(1, leader.end_offset(), batch(&["in doubt".into()])).expect("accepted");
        cluster.sleep(ms(10)).await;
        let start = cluster.now();
        cluster.shut_down(1).await;
        assert!(cluster.now() - start <= ms(250), "{:?}", cluster.now() - start);
    });
}

#[test]
fn slow_disks_cost_neither_the_lease_nor_the_next_election() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        lock(&cluster.links).sync_time = ms(1_200);
        for _ in 0..4 {
            assert_eq!((cluster.commit().await, cluster.quorum(1).term()), (1, 1));
        }
        cluster.converge().await;
        cluster.kill(1).await;
        lock(&cluster.links).sync_time = ms(700);
        cluster.commit().await;
    });
}

/// Only a writer with a thread of its own can wait for space, so this runs on real time.
#[test]
fn a_leader_with_a_full_disk_lets_another_lead_and_catches_up_later() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let mut cluster = TestCluster::new(1);
        for id in 1..=3 {
            cluster.add(id, static_voters(&[1, 2, 3])).write_mode = WalWriteMode::DedicatedThread;
            cluster.start(id);
        }
        let full = cluster.commit().await;
        cluster.converge().await;
        cluster.node(full).disk.set_full(true);
        let old = cluster.quorum(full);
        let epoch = old.leadership().borrow().epoch;
        // On a busy machine the lease may have ended already, which leads to the same.
        let _ = old.append(epoch, old.end_offset(), batch(&["never written".into()]));
        cluster.wait_for_leader_other_than(full).await;
        cluster.commit().await;
        // It cannot store its vote, but its node's broker must still find the new leader.
        let published = old.leader();
        let knows_leader = |cluster: &TestCluster| {
            let node_id = published.borrow().node_id;
            node_id.is_some_and(|id| id != full) && node_id == cluster.leader()
        };
        cluster.wait_until("the full member knows the leader", knows_leader).await;
        cluster.node(full).disk.set_full(false);
        cluster.converge().await;
    });
}

/// Only a writer with a thread of its own can hang, so this runs on real time.
#[test]
fn a_leader_whose_disk_hangs_during_a_purge_lets_another_lead() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let mut cluster = TestCluster::new(1);
        for id in 1..=3 {
            cluster.add(id, static_voters(&[1, 2, 3])).write_mode = WalWriteMode::DedicatedThread;
            cluster.start(id);
        }
        let hung = cluster.commit().await;
        cluster.converge().await;
        let old = cluster.quorum(hung);
        old.trigger_snapshot().await.expect("triggered");
        let metrics = old.member.raft.metrics();
        cluster.wait_until("it has a snapshot", |_| metrics.borrow().snapshot.is_some()).await;
        let (release, blocked) = std::sync::mpsc::channel::<()>();
        old.member.writer.submit(move |_| _ = blocked.recv());
        old.member.raft.trigger().purge_log(1).await.expect("triggered");
        cluster.wait_for_leader_other_than(hung).await;
        cluster.commit().await;
        drop(release);
        cluster.converge().await;
    });
}

/// The test's cluster asserts that two never lead at once.
#[test]
fn a_lease_is_longer_only_where_the_leader_and_its_followers_have_a_longer_timeout() {
    for (patient, leads_on) in [(&[1, 2, 3][..], true), (&[1], false), (&[2, 3], false)] {
        on_virtual_time(async {
            let mut cluster = TestCluster::new(1);
            for id in 1..=3 {
                let fetch = ms(if patient.contains(&id) { 5_000 } else { 1 });
                cluster.add(id, static_voters(&[1, 2, 3])).timeouts.fetch = fetch;
                cluster.start(id);
            }
            assert_eq!(cluster.commit().await, 1);
            cluster.sleep(ms(1_000)).await;
            cluster.isolate(1);
            cluster.sleep(ms(4_000)).await;
            assert_eq!(cluster.leader() == Some(1), leads_on, "{patient:?}");
            cluster.wait_for_leader_other_than(1).await;
        });
    }
}
