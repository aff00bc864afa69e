//! Members that are restored from backups, recovered, or left over from another founding.

use super::*;
use crate::{LOG_FILE_NAME, RecoveryRefusal, StoredLog};
use ottla_base::machine::testing::on_virtual_time;

/// A copy of a node's log, and the values that had been acknowledged by then.
struct Backup {
    content: Vec<u8>,
    values: Vec<String>,
}

impl TestCluster {
    fn files(&self, id: i32) -> Files {
        Files::Sim(self.nodes[&id].disk.clone())
    }

    fn back_up(&self, id: i32) -> Backup {
        let content = self.files(id).read(&Path::new(DIR).join(LOG_FILE_NAME)).expect("read");
        Backup { content, values: self.values.clone() }
    }

    fn restore(&mut self, id: i32, backup: &Backup) {
        let path = Path::new(DIR).join(LOG_FILE_NAME);
        self.files(id).write_atomic(&path, &backup.content).expect("written");
        self.values.clone_from(&backup.values);
    }

    async fn commit_many(&mut self, prefix: &str, count: usize) {
        for number in 0..count {
            self.commit_value(format!("{prefix} {number}")).await;
        }
        self.converge().await;
    }

    async fn kill_all(&mut self) {
        for id in 1..=3 {
            if self.node(id).run.is_some() {
                self.kill(id).await;
            }
        }
    }

    /// Does what a node does about a conflict. Returns the values in the log that it has set aside.
    async fn rejoin(&mut self, id: i32) -> Vec<String> {
        let has_conflict =
            |it: &Self| it.try_quorum(id).is_some_and(|it| it.member.conflict.borrow().is_some());
        self.wait_until("the member notices the conflict", has_conflict).await;
        let quorum = self.quorum(id);
        assert!(!*quorum.member.is_verified.borrow());
        let error = quorum.give_way(quorum.wait_for_conflict().await).await;
        let QuorumError::SetAside { path, .. } = error else { panic!("{error}") };
        drop(quorum);
        self.kill(id).await;
        let sink = Arc::new(RecordingSink::default());
        StoredLog::read(&self.files(id), &path, sink.clone()).expect("readable");
        self.start(id);
        sink.values()
    }

    async fn recover(&mut self, id: i32) -> Result<(), RecoveryRefusal> {
        let env = Env { files: self.files(id), ..self.env.clone() };
        let log = StoredLog::read(&env.files, Path::new(DIR), Arc::new(RecordingSink::default()));
        let log = log.expect("readable").expect("a log");
        let (links, clock) = (self.links.clone(), env.clock.clone());
        let transport = MemoryTransport { links, id, is_running: Arc::new(true.into()), clock };
        let findings = log.survey(self.node(id).voters.clone(), Arc::new(transport), &env).await;
        log.check_recovery(&findings)?;
        self.values.push("recovered".into());
        log.recover(&env, Path::new(DIR), &[batch(&["recovered".into()])]).expect("written");
        Ok(())
    }

    async fn assert_whole(&mut self) {
        self.wait_for_voters(&[1, 2, 3]).await;
        self.commit().await;
        self.converge().await;
    }
}

/// Restores nodes 1 and 2 to before `elections` and `later_count` commits, which node 3 keeps.
/// Returns the values of node 3, with all nodes down.
async fn restore_majority(
    cluster: &mut TestCluster,
    elections: usize,
    later_count: usize,
) -> Vec<String> {
    let backups = [1, 2].map(|id| cluster.back_up(id));
    for _ in 0..elections {
        let leader = cluster.wait_for_leader().await;
        cluster.shut_down(leader).await;
        cluster.start(leader);
    }
    cluster.commit_many("later", later_count).await;
    let newest = cluster.values_of(3);
    cluster.kill_all().await;
    (1..).zip(&backups).for_each(|(id, backup)| cluster.restore(id, backup));
    newest
}

/// One election gives both histories the same terms, and more give the late member higher ones.
#[test]
fn a_member_with_commits_that_a_restored_majority_lacks_sets_them_aside_and_follows() {
    for elections in [0, 1, 3] {
        for (later_count, after_count) in [(5, 0), (5, 5), (5, 20), (20, 3)] {
            on_virtual_time(async {
                let mut cluster = TestCluster::of_three_static(later_count as u64).await;
                let newest = restore_majority(&mut cluster, elections, later_count).await;
                (1..=2).for_each(|id| cluster.start(id));
                cluster.wait_for_leader().await;
                cluster.commit_many("after", after_count).await;
                cluster.start(3);
                assert_eq!(cluster.rejoin(3).await, newest);
                cluster.assert_whole().await;
            });
        }
    }
}

#[test]
fn a_log_that_is_too_old_to_compare_is_copied_before_a_snapshot_replaces_it() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        let newest = restore_majority(&mut cluster, 0, 5).await;
        (1..=2).for_each(|id| cluster.start(id));
        cluster.commit_many("after", 20).await;
        for id in 1..=2 {
            cluster.quorum(id).compact().await;
        }
        cluster.sleep(ms(3_000)).await;
        cluster.start(3);
        cluster.assert_whole().await;
        let (copy, sink) =
            (Path::new(DIR).join("replaced-1-stray"), Arc::<RecordingSink>::default());
        StoredLog::read(&cluster.files(3), &copy, sink.clone()).expect("readable");
        assert_eq!(sink.values(), newest);
    });
}

#[test]
fn a_founder_that_is_restored_to_when_it_was_alone_gives_way_to_the_quorum_it_grew_into() {
    on_virtual_time(async {
        let mut cluster = TestCluster::new(1);
        cluster.add(1, bootstrap_servers(&[], true)).founding = Founding::Alone;
        cluster.start(1);
        cluster.commit_many("alone", 2).await;
        let (backup, founding_id) = (cluster.back_up(1), cluster.quorum(1).founding_id());
        for id in 2..=3 {
            cluster.add(id, bootstrap_servers(&[1], true)).founding = Founding::Never;
            cluster.start(id);
        }
        cluster.assert_whole().await;
        cluster.kill(1).await;
        let leader = cluster.commit().await;
        assert_eq!(cluster.quorum(leader).founding_id(), founding_id);
        let values = cluster.values.clone();
        cluster.restore(1, &backup);
        cluster.values = values;
        cluster.isolate(1);
        cluster.start(1);
        cluster.sleep(ms(2_000)).await;
        let alone = cluster.quorum(1);
        alone.append(1, alone.end_offset(), batch(&["alone again".into()])).expect("it leads");
        cluster.sleep(ms(100)).await;
        cluster.heal();
        cluster.sleep(ms(5_000)).await;
        let conflict = alone.member.conflict.borrow().clone().expect("noticed");
        assert!(matches!(alone.give_way(conflict).await, QuorumError::SetAside { .. }));
        drop(alone);
        cluster.kill(1).await;
        cluster.start(1);
        cluster.assert_whole().await;
    });
}

#[test]
fn the_newest_backup_leads_if_all_start_at_about_the_same_time() {
    for delay_ms in [0, 300, 1_500] {
        on_virtual_time(async {
            let mut cluster = TestCluster::of_three_static(delay_ms).await;
            let newest = restore_majority(&mut cluster, 0, 5).await;
            (1..=2).for_each(|id| cluster.start(id));
            cluster.sleep(ms(delay_ms)).await;
            cluster.start(3);
            assert_eq!(cluster.wait_for_leader().await, 3);
            cluster.values = newest[with_bootstrap(&[]).len()..].to_vec();
            cluster.assert_whole().await;
        });
    }
}

#[test]
fn a_higher_term_of_another_history_wins_no_election() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        restore_majority(&mut cluster, 3, 20).await;
        (1..=2).for_each(|id| cluster.start(id));
        cluster.commit_many("after", 3).await;
        cluster.kill_all().await;
        [1, 3].into_iter().for_each(|id| cluster.start(id));
        cluster.sleep(ms(10_000)).await;
        assert_eq!(cluster.leader(), None);
        cluster.start(2);
        cluster.rejoin(3).await;
        cluster.assert_whole().await;
    });
}

#[test]
fn a_voter_of_another_founding_stops_untouched_even_under_the_same_ids() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        let stray = cluster.back_up(3);
        cluster.kill_all().await;
        for id in 1..=3 {
            cluster.node(id).disk = empty_disk();
            cluster.start(id);
        }
        cluster.wait_for_voters(&[1, 2, 3]).await;
        cluster.kill(3).await;
        cluster.restore(3, &stray);
        cluster.start(3);
        cluster.sleep(ms(1_000)).await;
        let failure = lock(&cluster.failures).remove(&3).expect("it has stopped");
        assert!(failure.contains("founded separately"), "{failure}");
        assert_eq!(cluster.back_up(3).content, stray.content);

        // It notices that later too, if it is the first to start.
        cluster.kill_all().await;
        cluster.start(3);
        cluster.sleep(ms(3_000)).await;
        (1..=2).for_each(|id| cluster.start(id));
        let quorum = cluster.quorum(3);
        let error = quorum.give_way(quorum.wait_for_conflict().await).await;
        assert!(matches!(error, QuorumError::OtherFounding { .. }), "{error}");
        cluster.wait_for_leader().await;
    });
}

#[test]
fn a_recovered_survivor_is_joined_by_empty_disks_and_by_old_ones() {
    for (wiped, delay_ms) in [(&[2, 3][..], 0), (&[2], 5_000), (&[], 0), (&[], 1_000)] {
        on_virtual_time(async {
            let mut cluster = TestCluster::of_three_static(delay_ms).await;
            let (old_values, founding_id) = (cluster.values_of(1), cluster.quorum(1).founding_id());
            cluster.kill_all().await;
            wiped.iter().for_each(|id| _ = cluster.add(*id, static_voters(&[1, 2, 3])));
            assert_eq!(cluster.recover(1).await, Ok(()));
            (2..=3).for_each(|id| cluster.start(id));
            cluster.sleep(ms(delay_ms)).await;
            cluster.start(1);
            for id in (2..=3).filter(|id| !wiped.contains(id)) {
                assert_eq!(cluster.rejoin(id).await, old_values);
            }
            cluster.assert_whole().await;
            cluster.kill(1).await;
            let leader = cluster.commit().await;
            assert_eq!(cluster.quorum(leader).founding_id(), founding_id);
        });
    }
}

#[test]
fn a_recovery_is_refused_while_a_quorum_a_newer_log_or_a_majority_answers() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        cluster.kill(3).await;
        cluster.commit_many("without node 3", 1).await;
        assert_eq!(cluster.recover(3).await, Err(RecoveryRefusal::QuorumWorks(address_of(1))));
        cluster.kill(1).await;
        cluster.sleep(ms(3_000)).await;
        assert_eq!(cluster.recover(3).await, Err(RecoveryRefusal::NewerLog(address_of(2))));
        assert_eq!(cluster.recover(1).await, Err(RecoveryRefusal::MajorityLeft));
    });
}

#[test]
fn a_recovered_survivor_does_not_start_beside_the_earlier_quorum() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        cluster.kill_all().await;
        assert_eq!(cluster.recover(1).await, Ok(()));
        (2..=3).for_each(|id| cluster.start(id));
        let leader = cluster.wait_for_leader().await;
        cluster.start(1);
        cluster.sleep(ms(3_000)).await;
        let failure = lock(&cluster.failures).remove(&1).expect("it has stopped");
        assert!(failure.contains("the earlier one, which works"), "{failure}");
        assert_eq!(cluster.leader(), Some(leader));
    });
}

#[test]
fn of_two_nodes_that_were_recovered_separately_the_later_stops_and_names_only_its_metadata() {
    on_virtual_time(async {
        let mut cluster = TestCluster::of_three_static(1).await;
        cluster.kill_all().await;
        for id in 1..=2 {
            assert_eq!(cluster.recover(id).await, Ok(()));
        }
        for id in 1..=2 {
            cluster.start(id);
            cluster.sleep(ms(1_000)).await;
        }
        let failure = lock(&cluster.failures).remove(&2).expect("it has stopped");
        assert!(failure.contains("recovered separately") && failure.contains("only the files"));
    });
}
