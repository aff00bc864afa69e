//! What a reset, a snapshot and a restore do with share groups.

use super::*;
use ottla_base::common::{LeaderEpoch, TopicId};
use ottla_node::{ResetParams, SnapshotParams};
use ottla_protocol::messages::ShareGroupHeartbeatRequest;
use ottla_protocol::records::share_state::{SharePartitionKey, ShareState, StateBatch};
use ottla_replica::share::{PersisterError, SharePersister};

async fn heartbeat(bench: &Bench<'_>, group_id: &str, epoch: i32) {
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(group_id.into())
        .with_member_id("m".into())
        .with_member_epoch(epoch)
        .with_subscribed_topic_names(Some(vec!["t".into()]));
    assert_eq!(bench.client.call_as_node(&request).await.error_code, 0);
    bench.clock.sleep(SECOND).await;
}

#[test]
fn a_reset_empties_share_groups_and_a_restore_brings_their_states_back() {
    with_bench(async |bench| {
        bench.start_group_coordinator().await;
        bench.produce().await;
        let (persister, epoch) = (&bench.node.broker().share_persister, LeaderEpoch(0));
        let topic_id = TopicId(topic_id(bench.node, "t"));
        let key = |id: &str| SharePartitionKey { group_id: id.into(), topic_id, partition: 0 };
        let read = async |id: &str| {
            persister.read(&key(id), epoch).await.map(|state| (state.start_offset, state.batches))
        };
        let batches = vec![StateBatch::default().with_delivery_count(3)];
        let state =
            ShareState { state_epoch: 2, start_offset: 0, delivery_complete_count: 0, batches };
        for id in ["live", "left"] {
            heartbeat(&bench, id, 0).await;
            persister.write(&key(id), epoch, state.clone()).await.unwrap();
        }
        heartbeat(&bench, "left", -1).await;
        let snapshot = SnapshotParams { name: "s".into() };
        bench.control.snapshot(snapshot.clone()).await.unwrap();

        bench.control.reset(ResetParams::default()).await.unwrap();
        assert_eq!(read("live").await, Ok((2, vec![])));
        assert_eq!(read("left").await, Err(PersisterError::Uninitialized));
        let late_write = persister.write(&key("live"), epoch, state.clone()).await;
        assert_eq!(late_write, Err(PersisterError::FencedStateEpoch));
        // A group of another type takes the free id.
        assert_eq!(bench.commit("left").await, [0, 0]);

        heartbeat(&bench, "later", 0).await;
        persister.write(&key("later"), epoch, state.clone()).await.unwrap();

        bench.control.restore(snapshot).await.unwrap();
        assert_eq!(read("later").await, Ok((2, vec![])), "it goes on from the snapshot's end");
        for id in ["live", "left"] {
            assert_eq!(read(id).await, Ok((0, state.batches.clone())));
        }
        heartbeat(&bench, "live", 2).await;
    });
}
