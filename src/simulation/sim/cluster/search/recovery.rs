//! The operator after a fault, who restarts what exits, waits, and does only what the log says. The
//! cluster may need a command only for what an injected fault has destroyed.

use std::path::Path;
use std::time::Duration;

use kafka_protocol::messages::TopicName;

use super::super::client::Destination;
use super::super::hosts::{NodeStatus, SimCluster};
use super::super::model::PartitionKey;
use super::super::scenarios::SECOND;
use super::super::topology::NodeId;
use super::super::workload::Consumer;
use super::super::{RECOVERY_TIME, operator};
use super::plan::Feature;
use super::run::Run;
use crate::sim::DATA_DIR;
use ottla_base::common::{Offset, TopicId};

/// The background scan finds the corruption that no reader meets within this time.
const REPAIR_TIME: Duration = Duration::from_secs(90);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Remedy {
    /// The node joins the quorum anew, and keeps its partitions.
    MoveMetadataAway(NodeId),
    /// The controller with the newest metadata becomes the only voter.
    RecoverQuorum,
    Elect(Vec<PartitionKey>),
}

impl Run<'_> {
    pub fn recovery_time(&self) -> Duration {
        RECOVERY_TIME + self.cluster.topology.session_timeout
    }

    pub fn has_said(&self, node: NodeId, words: &str) -> bool {
        self.cluster.warnings.of(node).iter().any(|line| line.contains(words))
    }

    /// Only a restart brings a directory back.
    pub async fn end_nodes_with_failed_dirs(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            if self.has_said(*node, "log directory offline") {
                self.cluster.kill(&[*node]).await;
            }
        }
    }

    /// Ends all faults, and asserts that the cluster becomes complete. No command may be needed twice.
    pub async fn recover(&mut self) {
        self.cluster.heal().await;
        self.cluster.model().is_operator_waiting = true;
        let mut applied = Vec::new();
        let old_lines = self.cluster.warnings.count();
        while let Some(defect) = self.wait_for_return().await {
            if self.give_up_missing_records().await {
                continue;
            }
            let Some(remedy) =
                self.find_remedies(old_lines).into_iter().find(|it| !applied.contains(it))
            else {
                let nodes = self.cluster.topology.nodes().into_iter();
                let last: String =
                    nodes.filter_map(|node| self.cluster.warnings.of(node).pop()).collect();
                panic!("the log names no command, and {defect}\n  after {applied:?}\n{last}");
            };
            tracing::info!(?remedy, defect);
            self.apply(remedy.clone()).await;
            applied.push(remedy);
        }
        self.cluster.model().is_operator_waiting = false;
    }

    /// Like [`Self::recover`], and waits until every replica is whole. That ends all excuses.
    pub async fn settle(&mut self) {
        self.recover().await;
        let deadline = self.cluster.clock.deadline_in(REPAIR_TIME);
        loop {
            // A leader may still be asking to shrink its ISR because of an earlier fault.
            self.cluster.model().is_operator_waiting = true;
            self.cluster.clock.sleep(SECOND).await;
            self.recover().await;
            let Some((key, node, offsets)) = self.cluster.observer().records.find_unrepaired()
            else {
                break;
            };
            assert!(
                self.cluster.clock.now() < deadline,
                "broker {node} is not repaired\n{}",
                self.cluster.observer().records[key]
            );
            let mut client = self.cluster.client();
            let mut consumer = Consumer::new(&mut client, key, Some(node));
            consumer.isolation_level = 0;
            let mut position = Some(offsets.start);
            while let Some(offset) = position.filter(|it| *it < offsets.end) {
                position = consumer.fetch(offset).await;
            }
            self.give_up_missing_records().await;
        }
        let has_moves = self.plan.has(Feature::Balancer) || self.plan.has(Feature::Reassignments);
        let mut observer = self.cluster.observer();
        observer.excused_exits.clear();
        for partition in observer.records.iter_mut() {
            partition.end_excuses();
            partition.has_failovers = has_moves;
        }
    }

    /// Returns what is wrong with the cluster when its time to return by itself is over.
    async fn wait_for_return(&mut self) -> Option<String> {
        // A leader may have to see the bucket first.
        let deadline = self.cluster.clock.now().max(self.store_calm_at)
            + self.recovery_time()
            + self.cluster.topology.session_timeout;
        let is_complete = |it: &SimCluster| it.find_defect().is_none();
        while self.cluster.clock.now() < deadline {
            self.cluster.start_all().await;
            if self.cluster.holds_within(SECOND, is_complete).await {
                break;
            }
        }
        self.cluster.find_defect()
    }

    /// The remedies that the log names and that have something to mend, the most urgent first. A node that
    /// cannot start says so at each attempt, so the `old_lines` of an earlier fault do not count for that.
    fn find_remedies(&self, old_lines: usize) -> Vec<Remedy> {
        let cluster = &*self.cluster;
        let nodes = cluster.topology.nodes();
        let is_advised = |words| nodes.iter().any(|node| self.has_said(*node, words));
        let stuck =
            nodes.iter().copied().filter(|node| cluster.status(*node) != NodeStatus::Running);
        let stuck = stuck.filter(|node| {
            let lines = cluster.warnings.after(old_lines, *node);
            cluster.observer().may_exit(*node)
                && lines.iter().any(|it| it.contains("away and start again"))
        });
        let mut remedies = Vec::from_iter(stuck.map(Remedy::MoveMetadataAway));
        let observer = cluster.observer();
        if observer.has_lost_metadata()
            && observer.active_controller().is_none()
            && is_advised("recover-quorum")
        {
            remedies.push(Remedy::RecoverQuorum);
        }
        let image = observer.newest_image();
        let offline = image.topics().partitions().filter(|it| it.2.leader.is_none());
        let mut keys = Vec::from_iter(
            offline.map(|(topic, index, _)| PartitionKey { topic_id: topic.id.0, index }),
        );
        let may_need_election = |key: PartitionKey| {
            let partition = &observer.records[key];
            // It was created while its only broker had another volume, which may have got records.
            let is_on_other_disk = matches!(partition.registration.replicas[..], [id]
                if observer.may_exit(id.0) && !image.has_online_replica(&partition.registration, id));
            partition.may_need_election() || (is_on_other_disk && partition.history.end() == 0)
        };
        keys.retain(|key| observer.has_lost_metadata() || may_need_election(*key));
        if !keys.is_empty() && is_advised("leader-election") {
            remedies.push(Remedy::Elect(keys));
        }
        remedies
    }

    async fn apply(&mut self, remedy: Remedy) {
        match remedy {
            Remedy::MoveMetadataAway(node) => {
                self.cluster.kill(&[node]).await;
                let dir = Path::new(DATA_DIR).join(ottla_config::METADATA_DIR_NAME);
                for path in self.cluster.disk(node).peek_dir(&dir) {
                    self.cluster.remove_file(node, &path);
                }
                self.cluster.observer().forget_disk(node);
            }
            Remedy::RecoverQuorum => _ = self.cluster.recover_newest_controller().await,
            Remedy::Elect(keys) => self.request_elections(keys).await,
        }
    }

    pub fn topic_name(&self, key: PartitionKey) -> Option<TopicName> {
        Some(TopicName(
            self.cluster.image().topics().by_id(TopicId(key.topic_id))?.name.to_string().into(),
        ))
    }

    /// Asks for unclean elections in those of the partitions that have no leader.
    pub async fn request_elections(&self, keys: Vec<PartitionKey>) {
        let image = self.cluster.image();
        let mut client = self.cluster.client();
        client.brokers = image.alive_brokers().map(|it| it.id.0).collect();
        for (topic, index, partition) in image.topics().partitions() {
            let key = PartitionKey { topic_id: topic.id.0, index };
            let has_candidate = partition.replicas.iter().any(|id| client.brokers.contains(&id.0));
            if keys.contains(&key) && partition.leader.is_none() && has_candidate {
                operator::elect_unclean_in(
                    &mut client,
                    TopicName(topic.name.to_string().into()),
                    index,
                )
                .await;
            }
        }
    }

    /// Deletes the records before an offset that the log names for that, if a fault has taken the last
    /// copy of some. Returns whether there was such an offset.
    async fn give_up_missing_records(&mut self) -> bool {
        let nodes = self.cluster.topology.nodes();
        let lines =
            Vec::from_iter(nodes.into_iter().flat_map(|node| self.cluster.warnings.of(node)));
        for line in lines.iter().filter(|line| line.contains("kafka-delete-records")) {
            let field = |name: &str| line.split_whitespace().find_map(|it| it.strip_prefix(name));
            let end: Offset = field("to=").and_then(|it| it.parse().ok()).expect("an offset");
            let leader_if_lost = |key: PartitionKey| {
                let partition = &self.cluster.observer().records[key];
                // A leader that has missed a deletion is the last to have those records.
                let is_deleted_elsewhere = end <= partition.start_max;
                let is_lost = Some(&*partition.name) == field("partition=")
                    && (partition.is_damaged_everywhere() || is_deleted_elsewhere);
                is_lost.then_some((key, partition.leader()?))
            };
            let Some((key, leader)) = self.keys().into_iter().find_map(leader_if_lost) else {
                continue;
            };
            if self.followed_advice.insert(line.clone()) {
                tracing::info!(?key, end, "give up records");
                let name = self.topic_name(key).expect("a topic of the plan");
                operator::delete_records(
                    &mut self.cluster.client(),
                    Destination::Broker(leader),
                    name,
                    key.index,
                    end,
                )
                .await;
                return true;
            }
        }
        false
    }
}
