//! Who founds a cluster, who waits, and how a node with an empty disk gets into one.

use super::*;
use crate::LOG_FILE_NAME;
use crate::frame::{WalFrame, scan};
use ottla_base::machine::testing::on_virtual_time;

/// Whether the log has the frame that makes a release with only one voter refuse it.
fn is_marked(cluster: &mut TestCluster, id: i32) -> bool {
    let files = Files::Sim(cluster.node(id).disk.clone());
    let file = files.read(&Path::new(DIR).join(LOG_FILE_NAME)).expect("read");
    let frames = scan(&file.into()).expect("readable").frames;
    frames.iter().any(|frame| matches!(frame, WalFrame::Origin(_)))
}

async fn assert_nobody_starts(cluster: &TestCluster) {
    cluster.sleep(ms(20_000)).await;
    assert!(cluster.nodes.keys().all(|id| cluster.try_quorum(*id).is_none()));
}

#[test]
fn three_empty_nodes_found_one_cluster_without_an_election_or_a_pause() {
    for voters in [static_voters(&[1, 2, 3]), bootstrap_servers(&[1, 2, 3], false)] {
        on_virtual_time(async {
            let cluster = TestCluster::of_three(1, voters).await;
            assert!(cluster.now().0 <= ms(10), "{:?}", cluster.now());
            assert_eq!((cluster.leader(), cluster.quorum(1).term()), (Some(1), 1));
            cluster.wait_for_voters(&[1, 2, 3]).await;
            for id in 1..=3 {
                assert_eq!(cluster.cluster_id(id), cluster.cluster_id(1));
                let leader = cluster.quorum(id).leader().borrow().clone();
                assert_eq!((leader.node_id, leader.address), (Some(1), Some(address_of(1))));
            }
        });
    }
}

#[test]
fn the_first_start_waits_for_all_voters_and_no_longer() {
    for last in 1..=3 {
        on_virtual_time(async {
            let mut cluster = TestCluster::new(1);
            (1..=3).for_each(|id| _ = cluster.add(id, static_voters(&[1, 2, 3])));
            cluster.others(last).into_iter().for_each(|id| cluster.start(id));
            assert_nobody_starts(&cluster).await;
            assert!(lock(&cluster.links).calls < 500, "the waiting nodes call too often");
            let start = cluster.now();
            cluster.start(last);
            cluster.commit().await;
            cluster.converge().await;
            assert!(cluster.now() - start <= ms(10), "{:?}", cluster.now() - start);
        });
    }
}

/// Adds the voters from 1 to `count`, each with the same cluster id.
fn with_given_cluster_id(seed: u64, count: i32) -> TestCluster {
    let mut cluster = TestCluster::new(seed);
    let ids: Vec<_> = (1..=count).collect();
    for id in &ids {
        *lock(&cluster.add(*id, static_voters(&ids)).cluster_id) = Some("given".into());
    }
    cluster
}

#[test]
fn with_a_cluster_id_a_majority_founds_after_ten_seconds_and_the_late_voter_joins() {
    for late in 1..=3 {
        on_virtual_time(async {
            let mut cluster = with_given_cluster_id(1, 3);
            let early = cluster.others(late);
            cluster.start(early[0]);
            assert_nobody_starts(&cluster).await;
            cluster.start(early[1]);
            cluster.sleep(ms(9_900)).await;
            assert!(early.iter().all(|id| cluster.try_quorum(*id).is_none()));
            cluster.sleep(ms(1_100)).await;
            assert_eq!((cluster.leader(), cluster.voters().len()), (Some(early[0]), 3));
            cluster.commit().await;
            cluster.start(late);
            cluster.wait_for_voters(&[1, 2, 3]).await;
            cluster.kill(early[0]).await;
            cluster.commit().await;
            cluster.converge().await;
        });
    }
}

#[test]
fn a_majority_that_has_seen_a_log_does_not_found_when_its_owner_stops() {
    on_virtual_time(async {
        let mut cluster = with_given_cluster_id(1, 3);
        (1..=3).for_each(|id| cluster.start(id));
        cluster.commit().await;
        cluster.converge().await;
        for id in [1, 2] {
            cluster.kill(id).await;
            *lock(&cluster.add(id, static_voters(&[1, 2, 3])).cluster_id) = Some("given".into());
        }
        cluster.sleep(ms(3_000)).await;
        (1..=2).for_each(|id| cluster.start(id));
        cluster.sleep(ms(20_000)).await;
        cluster.kill(3).await;
        assert_nobody_starts(&cluster).await;
        // One that remembers is enough.
        cluster.kill(1).await;
        cluster.start(1);
        assert_nobody_starts(&cluster).await;
    });
}

/// Cuts links at random, often just when a majority is due to found, and restarts nodes.
async fn found_amid_faults(seed: u64) {
    let random = Random::seeded(seed);
    let count = [3, 5, 5][random.below(3) as usize];
    let ids: Vec<_> = (1..=count).collect();
    let mut cluster = with_given_cluster_id(seed, count);
    lock(&cluster.links).latency = ms(random.below(100));
    ids.iter().for_each(|id| cluster.start(*id));
    for step in 0..6 {
        let links = ids.iter().flat_map(|from| ids.iter().map(move |to| (*from, *to)));
        let cuts = links.filter(|(from, to)| from != to && random.below(8) == 0);
        lock(&cluster.links).cuts = cuts.collect();
        let pause = if step % 3 == 0 { 10_000 + random.below(2_000) } else { random.below(1_000) };
        for _ in 0..pause / 100 {
            cluster.sleep(ms(100)).await;
            cluster.leader();
        }
        if random.below(4) == 0 {
            let id = 1 + random.below(count as u64) as i32;
            cluster.kill(id).await;
            cluster.start(id);
        }
    }
    cluster.heal();
    cluster.wait_for_voters(&ids).await;
    cluster.commit().await;
    cluster.converge().await;
}

#[test]
fn one_cluster_with_all_voters_is_founded_whoever_sees_whom() {
    for seed in ottla_base::env::seeds::sample(40) {
        println!("seed {seed}");
        on_virtual_time(found_amid_faults(seed));
    }
}

#[test]
fn two_majorities_that_share_one_node_found_one_cluster() {
    on_virtual_time(async {
        let mut cluster = with_given_cluster_id(1, 5);
        let across = [1, 2].into_iter().flat_map(|a| [3, 4].map(|b| [(a, b), (b, a)])).flatten();
        lock(&cluster.links).cuts.extend(across);
        (1..=5).for_each(|id| cluster.start(id));
        cluster.sleep(ms(30_000)).await;
        assert_eq!(cluster.leader(), Some(1));
        assert!(cluster.try_quorum(3).is_none_or(|node| node.last_index() == 0));
        cluster.heal();
        cluster.wait_for_voters(&[1, 2, 3, 4, 5]).await;
    });
}

#[test]
fn a_node_whose_contact_leads_back_to_it_through_a_balancer_only_joins() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three(1, bootstrap_servers(&[1, 2, 3], false)).await;
        let contacts = vec![Contact { node_id: None, address: "all:80".into() }];
        cluster.add(4, VoterSource::Bootstrap { contacts, auto_join: true });
        cluster.start(4);
        let lead_to = |id| {
            let listener = lock(&cluster.links).listeners[&address_of(id)].clone();
            lock(&cluster.links).listeners.insert("all:80".into(), listener);
        };
        lead_to(4);
        cluster.sleep(ms(20_000)).await;
        assert!(cluster.try_quorum(4).is_none());
        lead_to(2);
        cluster.wait_for_voters(&[1, 2, 3, 4]).await;
    });
}

#[test]
fn the_id_of_a_formatted_voter_is_adopted_unless_another_has_a_different_one() {
    on_virtual_time(async {
        let mut cluster = TestCluster::new(1);
        for (id, cluster_id) in [(1, None), (2, Some("a")), (3, Some("b"))] {
            let node = cluster.add(id, static_voters(&[1, 2, 3]));
            *lock(&node.cluster_id) = cluster_id.map(String::from);
            cluster.start(id);
        }
        assert_nobody_starts(&cluster).await;
        cluster.kill(3).await;
        cluster.add(3, static_voters(&[1, 2, 3]));
        cluster.start(3);
        cluster.commit().await;
        cluster.converge().await;
        assert!((1..=3).all(|id| cluster.cluster_id(id).as_deref() == Some("a")));
    });
}

#[test]
fn nobody_founds_with_a_node_that_belongs_to_an_earlier_cluster() {
    for earlier in [1, 3] {
        on_virtual_time(async {
            let mut cluster = TestCluster::new(1);
            (1..=3).for_each(|id| _ = cluster.add(id, static_voters(&[1, 2, 3])));
            cluster.node(earlier).founding = Founding::Never;
            (1..=3).for_each(|id| cluster.start(id));
            assert_nobody_starts(&cluster).await;
        });
    }
}

#[test]
fn a_node_recognises_itself_as_its_only_contact_and_founds_alone() {
    on_virtual_time(async {
        let mut cluster = TestCluster::new(1);
        cluster.add(1, bootstrap_servers(&[1], false)).address = "another-name:9093".into();
        cluster.start(1);
        let listener = lock(&cluster.links).listeners["another-name:9093"].clone();
        lock(&cluster.links).listeners.insert(address_of(1), listener);
        cluster.commit().await;
        cluster.wait_for_voters(&[1]).await;
        assert!(!is_marked(&mut cluster, 1));
    });
}

#[test]
fn initial_controllers_found_among_themselves_and_others_only_join() {
    on_virtual_time(async {
        let mut cluster = TestCluster::new(1);
        let founders = static_voters(&[2, 3]).contacts().to_vec();
        for id in 1..=3 {
            let node = cluster.add(id, bootstrap_servers(&[1, 2], false));
            node.founding = Founding::Among(founders.clone());
            cluster.start(id);
        }
        cluster.commit().await;
        cluster.converge().await;
        cluster.wait_for_voters(&[2, 3]).await;
        assert_eq!(cluster.observer_ids(), [1]);
    });
}

#[test]
fn a_wiped_voter_waits_for_the_others_and_then_replaces_its_old_identity() {
    for keeps_directory_id in [false, true] {
        on_virtual_time(async {
            let mut cluster = TestCluster::of_three_static(1).await;
            let (old_key, cluster_id) = (cluster.key(1), cluster.cluster_id(1));
            for id in 1..=3 {
                cluster.kill(id).await;
            }
            let wiped = cluster.add(1, static_voters(&[1, 2, 3]));
            if keeps_directory_id {
                wiped.directory_id = old_key.directory_id;
            }
            cluster.start(1);
            assert_nobody_starts(&cluster).await;

            // One old voter and the new node would be a majority, if the new one voted.
            cluster.start(2);
            cluster.sleep(ms(20_000)).await;
            assert_eq!(cluster.leader(), None);

            cluster.start(3);
            cluster.commit().await;
            cluster.converge().await;
            assert_ne!(cluster.key(1), old_key);
            cluster.wait_for_voters(&[1, 2, 3]).await;
            assert_eq!((cluster.cluster_id(1), cluster.observer_ids()), (cluster_id, vec![]));
            cluster.kill(3).await;
            cluster.commit().await;
            cluster.converge().await;
        });
    }
}

#[test]
fn all_voters_can_be_wiped_in_turn_a_second_apart() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        for id in [3, 2, 1] {
            cluster.shut_down(id).await;
            cluster.add(id, static_voters(&[1, 2, 3]));
            cluster.start(id);
            cluster.converge().await;
            cluster.sleep(ms(1_000)).await;
        }
        cluster.commit().await;
        cluster.wait_for_voters(&[1, 2, 3]).await;
    });
}

#[test]
fn a_wiped_voter_at_a_new_address_waits_until_its_old_self_has_been_silent_long_enough() {
    on_virtual_time(async {
        let voters = bootstrap_servers(&[1, 2, 3], false);
        let mut cluster = TestCluster::of_three(1, voters.clone()).await;
        let start = cluster.now();
        cluster.kill(3).await;
        cluster.add(3, voters).address = "moved:9093".into();
        cluster.start(3);
        cluster.converge().await;
        cluster.quorum(3).wait_until_old_self_is_replaced().await;
        assert!(cluster.now() - start >= REPLACEMENT_DELAY - ms(1_000));
        cluster.sleep(ms(10)).await;
        assert_eq!(cluster.voters(), [1, 2, 3].map(|id| cluster.key(id)));
    });
}

#[test]
fn a_replaced_voter_that_returns_with_its_old_disk_gets_in_again() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        cluster.kill(3).await;
        let old = cluster.nodes.remove(&3).expect("a node");
        cluster.add(3, static_voters(&[1, 2, 3]));
        cluster.start(3);
        cluster.wait_for_voters(&[1, 2, 3]).await;
        cluster.commit().await;
        cluster.kill(3).await;
        cluster.nodes.insert(3, old);
        cluster.start(3);
        cluster.converge().await;
        cluster.wait_for_voters(&[1, 2, 3]).await;
        assert_eq!(cluster.quorum(1).term(), 1);
    });
}

#[test]
fn a_single_node_grows_to_three_and_only_then_marks_its_log() {
    on_virtual_time(async {
        let mut cluster = TestCluster::new(1);
        cluster.add(3, static_voters(&[3])).founding = Founding::Alone;
        cluster.start(3);
        cluster.commit().await;
        cluster.quorum(3).compact().await;
        cluster.commit().await;
        cluster.shut_down(3).await;
        assert_eq!((is_marked(&mut cluster, 3), lock(&cluster.links).calls), (false, 0));

        for id in [1, 2] {
            cluster.add(id, static_voters(&[1, 2, 3]));
            cluster.start(id);
        }
        assert_nobody_starts(&cluster).await;
        cluster.node(3).voters = static_voters(&[1, 2, 3]);
        cluster.start(3);
        cluster.wait_for_voters(&[1, 2, 3]).await;
        cluster.converge().await;
        cluster.kill(3).await;
        cluster.node(3).disk.crash(1);
        assert!((1..=3).all(|id| is_marked(&mut cluster, id)));
        cluster.commit().await;
        cluster.start(3);
        cluster.converge().await;
        cluster.quorum(3).compact().await;
        cluster.shut_down(3).await;
        assert!(is_marked(&mut cluster, 3), "a rewrite of the file has lost the mark");
    });
}

/// Adds two nodes that each found a cluster alone, although `voters` names both.
fn add_rivals(cluster: &mut TestCluster, voters: &VoterSource, second_id: &str) {
    for (id, cluster_id) in [(1, "first"), (2, second_id)] {
        let node = cluster.add(id, voters.clone());
        node.founding = Founding::Alone;
        *lock(&node.cluster_id) = Some(cluster_id.into());
    }
}

#[test]
fn the_later_of_two_single_nodes_that_are_configured_as_one_quorum_does_not_start() {
    for (second_id, reason) in [("first", "founded separately"), ("second", "first and not second")]
    {
        on_virtual_time(async {
            let mut cluster = TestCluster::new(1);
            add_rivals(&mut cluster, &static_voters(&[1, 2]), second_id);
            cluster.start(1);
            cluster.commit().await;
            cluster.start(2);
            cluster.sleep(ms(5_000)).await;
            let failures = lock(&cluster.failures).clone();
            assert!(failures.len() == 1 && failures[&2].contains(reason), "{failures:?}");
            assert!(cluster.leader() == Some(1) && cluster.try_quorum(2).is_none());
        });
    }
}

#[test]
fn two_single_nodes_that_meet_only_after_their_start_do_not_both_go_on() {
    on_virtual_time(async {
        let mut cluster = TestCluster::new(1);
        add_rivals(&mut cluster, &static_voters(&[1, 2]), "second");
        cluster.isolate(1);
        (1..=2).for_each(|id| cluster.start(id));
        cluster.sleep(ms(5_000)).await;
        assert!(lock(&cluster.failures).is_empty());
        cluster.heal();
        cluster.sleep(ms(2_000)).await;
        assert!(!lock(&cluster.failures).is_empty());
        assert!((1..=2).any(|id| cluster.quorum(id).check_ready().is_err()));
    });
}

#[test]
fn two_clusters_among_the_bootstrap_servers_stay_apart_even_with_the_same_cluster_id() {
    for second_id in ["first", "second"] {
        on_virtual_time(async {
            let mut cluster = TestCluster::new(1);
            add_rivals(&mut cluster, &bootstrap_servers(&[1, 2], true), second_id);
            (1..=2).for_each(|id| cluster.start(id));
            cluster.sleep(ms(5_000)).await;
            for id in [1, 2] {
                let description = cluster.quorum(id).describe();
                assert_eq!((description.voters.len(), description.observers.len()), (1, 0));
                assert!(description.is_leader && !is_marked(&mut cluster, id));
            }
        });
    }
}
