//! What a ShareFetch needs under `--test`: it has a session, and it both changes state and waits.

use super::TestHooks;
use super::observed::ObservedCall;
use crate::Broker;
use crate::handlers::Serving;
use crate::items::Item;
use crate::share_delivery::{forgotten_partitions, session_key};
use ottla_base::common::{IntoBTree, TopicId};
use ottla_net::{IncomingRequest, RequestProgress};
use ottla_protocol::api::ApiKey;
use ottla_protocol::messages::ShareFetchRequest;
use ottla_protocol::wire::WireRequest;
use ottla_replica::share::TopicIdPartition;

impl ObservedCall {
    /// A ShareFetch is also for the partitions that only its session names.
    pub(super) fn add_share_partitions(&mut self, broker: &Broker, incoming: &IncomingRequest) {
        let fetch = ShareFetchRequest::decode(&mut incoming.body.clone(), self.header.version);
        let Some(fetch) = fetch.ok().filter(|it| it.share_session_epoch > 0) else { return };
        let Some(key) = session_key(fetch.group_id.as_ref(), fetch.member_id.as_ref()) else {
            return;
        };
        let mut excluded = forgotten_partitions(&fetch).into_btree_set();
        for topic in &fetch.topics {
            let to_id = |index| TopicIdPartition { topic_id: TopicId(topic.topic_id), index };
            excluded.extend(topic.partitions.iter().map(|it| to_id(it.partition_index)));
        }
        let mut implied = broker.replicas.shares.partitions_of(&key);
        implied.retain(|id| !excluded.contains(id));
        self.request.items.retain(|item| item.partition.is_some() || implied.is_empty());
        self.request.items.extend(implied.iter().map(|id| Item {
            topic: self.image.topics().by_id(id.topic_id).map(|topic| topic.name.clone()),
            partition: Some(id.index),
            group: Some(key.group_id.clone()),
            ..Item::default()
        }));
    }

    /// Awaits `serving`. A ShareFetch stops waiting when a call for tests needs the brokers to itself,
    /// or when there is a new rule for it. It cannot be dropped, because it may have acknowledged.
    pub(super) async fn supervise(
        &self,
        broker: &Broker,
        hooks: &TestHooks,
        mut serving: Serving<'_>,
    ) -> RequestProgress {
        let key = self.header.key;
        if key == ApiKey::ShareFetch {
            tokio::select! {
                biased;
                progress = &mut serving => return progress,
                () = hooks.gate.wait_for_hold() => {}
                () = hooks.rules.wait_for_match(key, &self.request), if self.rule.is_none() => {}
            }
            broker.replicas.shares.interrupt_fetches();
        }
        serving.await
    }
}
