//! What becomes of a voter whose log has lost its end.

use super::*;
use crate::frame::{WalFrame, scan};
use crate::{LOG_FILE_NAME, wal};
use ottla_base::machine::testing::on_virtual_time;

/// The size of a running member's log without the commit hints at its end, which are not synced.
fn size_without_hints(content: Vec<u8>) -> usize {
    let log = scan(&content.into()).expect("intact");
    let is_hint =
        |it: &&WalFrame| matches!(it, WalFrame::Committed(_) | WalFrame::SyncMarker { .. });
    let mut hints = Vec::new();
    log.frames.iter().rev().take_while(is_hint).for_each(|frame| frame.encode(&mut hints));
    log.valid_bytes - hints.len()
}

/// Ends the node, and asserts that its log is refused if it is cut anywhere in what it had synced.
async fn assert_cuts_are_noticed(cluster: &mut TestCluster, id: i32, is_killed: bool) {
    let files = Files::Sim(cluster.node(id).disk.clone());
    let (dir, path) = (Path::new(DIR), Path::new(DIR).join(LOG_FILE_NAME));
    let synced_bytes = size_without_hints(files.read(&path).expect("read"));
    if is_killed {
        cluster.kill(id).await;
    } else {
        cluster.shut_down(id).await;
    }
    let content = files.read(&path).expect("read");
    assert!(wal::load(&files, dir).is_ok());
    for size in 0..synced_bytes {
        files.write(&path, &content[..size]).expect("written");
        let is_refused = matches!(wal::load(&files, dir), Err(QuorumError::Corrupt { .. }));
        assert!(is_refused, "node {id}, {size} of {synced_bytes} bytes, killed: {is_killed}");
    }
}

#[test]
fn a_voter_whose_log_was_cut_short_returns_only_as_a_new_member() {
    for (id, is_killed) in [(1, false), (1, true), (3, false), (3, true)] {
        on_virtual_time(async {
            let mut cluster = TestCluster::of_three_static(1).await;
            let old_key = cluster.key(id);
            assert_cuts_are_noticed(&mut cluster, id, is_killed).await;

            let files = Files::Sim(cluster.node(id).disk.clone());
            files.remove_file(&Path::new(DIR).join(LOG_FILE_NAME)).expect("removed");
            cluster.start(id);
            cluster.wait_for_voters(&[1, 2, 3]).await;
            assert_ne!(cluster.key(id), old_key);
            cluster.commit().await;
            cluster.converge().await;
        });
    }
}

#[test]
fn a_cut_is_noticed_as_soon_as_a_sole_voter_has_company() {
    on_virtual_time(async {
        let mut cluster = TestCluster::new(1);
        cluster.add(1, bootstrap_servers(&[1], false)).founding = Founding::Alone;
        cluster.start(1);
        cluster.commit().await;
        cluster.add(2, bootstrap_servers(&[1], true));
        cluster.start(2);
        cluster.wait_for_voters(&[1, 2]).await;
        cluster.commit().await;
        cluster.converge().await;
        assert_cuts_are_noticed(&mut cluster, 1, true).await;
    });
}
