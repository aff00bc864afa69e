//! A follower's watch on the process of its leader, so that the election after a kill need not wait
//! for the promise to expire (decision D18).
//!
//! The follower holds a silent connection on which the leader has identified itself. The process
//! counts as gone only if the other end closes that in order, as a kernel does, and the port then
//! refuses a new one. A reset, which is what a firewall sends, is no evidence, and neither is silence.

use std::sync::Arc;

use super::member::Member;
use super::process_watch::ProcessWatch;
use super::timeouts::PROMISE_MIN;
use super::types::ReplicaKey;

impl Member {
    pub async fn watch_leaders(self: Arc<Self>) {
        let mut leaders = self.leader.subscribe();
        // The sender lives in `self`, so waiting cannot fail.
        while leaders.changed().await.is_ok() {
            // A heartbeat may name the leader before a promise is possible, which then changes nothing.
            let hinted = self.current_hint().map(|hint| (hint.term, hint.leader));
            let promised = self.promises.current_leader().map(|it| (it.term, it.leader));
            let Some((term, leader)) = promised.max(hinted) else { continue };
            tokio::select! {
                biased;
                _ = leaders.changed() => {}
                () = self.watch_process(leader, term) => {}
            }
            leaders.mark_changed();
        }
    }

    async fn watch_process(&self, leader: ReplicaKey, term: u64) {
        let clock = &self.env.clock;
        loop {
            let hold = || self.peers.hold(leader);
            let end = ProcessWatch::default().wait_for_refusal(clock, hold).await;
            if end.was_orderly && clock.now() - end.at < PROMISE_MIN {
                tracing::info!("the process of controller {} has ended", leader.node_id);
                self.promises.presume_dead(leader, term);
                self.gate.wake_monitor.notify_one();
            }
        }
    }
}
