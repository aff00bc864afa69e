//! Lists and replaces the state of share groups, during a pause.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::brokers::RunningBrokers;
use ottla_base::common::{IntoBTree, TopicPartition};
use ottla_broker::Broker;
use ottla_coordinator::group::{GroupId, GroupOffset};
use ottla_metadata::{GROUP_TOPIC, SHARE_TOPIC};
use ottla_protocol::records::share_state::{SharePartitionKey, ShareState};

/// One share group's state of one partition.
pub(super) struct GroupShare {
    pub group_id: GroupId,
    pub partition: TopicPartition,
    pub state: ShareState,
}

type StatesByGroup = BTreeMap<GroupId, BTreeMap<SharePartitionKey, ShareState>>;

impl RunningBrokers<'_> {
    /// The states of all share partitions, each with whether its group has members.
    pub async fn list_shares(&self) -> Result<Vec<(GroupShare, bool)>, String> {
        let list = |broker: Arc<Broker>, shard| async move {
            let states = broker.share_persister.coordinator().list_states(shard).await;
            states.map_err(|error| error.to_string())
        };
        let lists = self.retry(|| self.ask_shards(SHARE_TOPIC, list)).await?;
        let (groups, image) = (self.list_share_groups().await?, self.image());
        Ok(Vec::from_iter(lists.into_iter().flatten().filter_map(|(key, state)| {
            let has_members = *groups.get(&key.group_id)?;
            let topic = image.topics().by_id(key.topic_id)?;
            let partition = TopicPartition::new(topic.name.clone(), key.partition);
            Some((GroupShare { group_id: key.group_id, partition, state }, has_members))
        })))
    }

    async fn list_share_groups(&self) -> Result<BTreeMap<GroupId, bool>, String> {
        if self.image().topic(SHARE_TOPIC).is_none() {
            return Ok(BTreeMap::new());
        }
        let list = |broker: Arc<Broker>, shard| async move {
            broker.groups.list_share_groups(shard).await.map_err(|error| error.to_string())
        };
        let lists = self.retry(|| self.ask_shards(GROUP_TOPIC, list)).await?;
        Ok(lists.into_iter().flatten().into_btree_map())
    }

    /// Has the leaders forget their share partitions, so that they write nothing more.
    pub fn unload_shares(&self) {
        self.brokers.iter().for_each(|broker| broker.replicas.shares.clear());
    }

    /// Makes `offsets` and `shares` the only ones, and deletes the groups that then have neither
    /// those nor members.
    pub async fn replace_groups(
        &self,
        offsets: Vec<GroupOffset>,
        shares: Vec<GroupShare>,
    ) -> Result<(), String> {
        let (image, mut wanted) = (self.image(), StatesByGroup::new());
        for GroupShare { group_id, partition: TopicPartition { topic, partition }, state } in shares
        {
            let Some(topic_id) = image.topics().id(&topic) else { continue };
            let key = SharePartitionKey { group_id: group_id.clone(), topic_id, partition };
            wanted.entry(group_id).or_default().insert(key, state);
        }
        self.note_empty_groups().await?;
        let others = self.list_share_groups().await?.into_keys();
        let others = others.filter(|id| !wanted.contains_key(id)).map(|id| (id, BTreeMap::new()));
        // An id may be needed for a group of another type, so those that go do that first.
        self.replace_shares(Arc::new(others.into_btree_map())).await?;
        self.replace_offsets(offsets).await?;
        self.replace_shares(Arc::new(wanted)).await
    }

    async fn replace_shares(&self, groups: Arc<StatesByGroup>) -> Result<(), String> {
        if groups.is_empty() {
            return Ok(());
        }
        let replace = |broker, shard| replace_in_shard(broker, shard, groups.clone());
        self.retry(|| self.ask_shards(GROUP_TOPIC, replace)).await.map(drop)
    }
}

async fn replace_in_shard(
    broker: Arc<Broker>,
    shard: i32,
    groups: Arc<StatesByGroup>,
) -> Result<(), String> {
    for (id, states) in groups.iter() {
        if broker.groups.coordinator_partition(id) == shard {
            let result = broker.groups.replace_share_states(id, states).await;
            result.map_err(|error| format!("share group `{id}`: {error}"))?;
        }
    }
    Ok(())
}
