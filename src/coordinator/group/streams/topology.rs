//! [`Topology`]: the topics that an application reads and keeps its state in, and the limits on it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::BytesMut;

use super::tasks::SubtopologyId;
use ottla_base::common::TopicName;
use ottla_protocol::messages::streams_group_heartbeat::{Subtopology, TopicInfo};
use ottla_protocol::records::streams_group::StreamsGroupTopologyValue;
use ottla_protocol::wire::MessageCodec;

/// Leaves half of a batch of the default size to the member that joins with the topology.
const TOPOLOGY_BYTES_MAX: usize = 512 << 10;
const SUBTOPOLOGIES_MAX: usize = 1_000;
/// The id is repeated in the assignment of every member.
const SUBTOPOLOGY_ID_BYTES_MAX: usize = 255;
/// The targets of all members are written in one batch.
pub const TASKS_MAX: usize = 20_000;
/// In that batch, each task and each of its standbys may repeat the id of its subtopology.
pub const TASK_ID_BYTES_MAX: usize = 128 << 10;

/// A topology's record, with indexes.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Topology {
    pub value: StreamsGroupTopologyValue,
    positions: BTreeMap<SubtopologyId, usize>,
    /// The subtopology that reads each source or repartition topic.
    pub readers: BTreeMap<TopicName, SubtopologyId>,
}

impl Topology {
    pub fn new(value: StreamsGroupTopologyValue) -> Self {
        let (mut positions, mut readers) = (BTreeMap::new(), BTreeMap::new());
        for (position, subtopology) in value.subtopologies.iter().enumerate() {
            let id = &subtopology.subtopology_id;
            positions.insert(id.clone(), position);
            readers.extend(input_topics(subtopology).map(|topic| (topic.clone(), id.clone())));
        }
        Self { value, positions, readers }
    }

    pub fn subtopology(&self, id: &str) -> Option<&Subtopology> {
        self.value.subtopologies.get(*self.positions.get(id)?)
    }

    /// Ordered by id.
    pub fn subtopologies(&self) -> impl Iterator<Item = &Subtopology> {
        self.positions.values().map(|position| &self.value.subtopologies[*position])
    }

    /// Whether `other` differs at most in the order of its subtopologies.
    pub fn matches(&self, other: &Self) -> bool {
        self.value.epoch == other.value.epoch && self.subtopologies().eq(other.subtopologies())
    }

    /// The repartition and changelog topics.
    pub fn internal_topics(&self) -> impl Iterator<Item = &TopicInfo> {
        self.subtopologies()
            .flat_map(|it| it.repartition_source_topics.iter().chain(&it.state_changelog_topics))
    }

    pub fn required_topics(&self) -> BTreeSet<TopicName> {
        self.readers.keys().chain(self.internal_topics().map(|it| &it.name)).cloned().collect()
    }
}

pub fn input_topics(subtopology: &Subtopology) -> impl Iterator<Item = &TopicName> {
    let repartitioned = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
    subtopology.source_topics.iter().chain(repartitioned)
}

/// Runs the checks that do not depend on the cluster's topics.
pub fn check_topology(topology: &StreamsGroupTopologyValue) -> Result<(), String> {
    if topology.epoch < 0 {
        return Err("Topology epoch must be non-negative.".to_owned());
    }
    if topology.subtopologies.len() > SUBTOPOLOGIES_MAX {
        return Err(format!("The topology has more than {SUBTOPOLOGIES_MAX} subtopologies."));
    }
    let mut bytes = BytesMut::new();
    if topology.encode(&mut bytes, 0).is_err() || bytes.len() > TOPOLOGY_BYTES_MAX {
        return Err(format!("The topology is larger than {TOPOLOGY_BYTES_MAX} bytes."));
    }
    let mut ids = BTreeSet::new();
    for subtopology in &topology.subtopologies {
        check_subtopology(subtopology)?;
        if !ids.insert(&subtopology.subtopology_id) {
            return Err(format!("Subtopology {} is defined twice.", subtopology.subtopology_id));
        }
    }
    Ok(())
}

fn check_subtopology(subtopology: &Subtopology) -> Result<(), String> {
    let Subtopology { subtopology_id: id, repartition_source_topics, .. } = subtopology;
    if id.len() > SUBTOPOLOGY_ID_BYTES_MAX {
        return Err(format!("A subtopology's id is longer than {SUBTOPOLOGY_ID_BYTES_MAX} bytes."));
    }
    if let Some(topic) = subtopology.state_changelog_topics.iter().find(|it| it.partitions != 0) {
        return Err(format!(
            "Changelog topic {} must have an undefined partition count, but it is set to {}.",
            topic.name, topic.partitions
        ));
    }
    if let Some(topic) = repartition_source_topics.iter().find(|it| it.partitions < 0) {
        return Err(format!("Repartition topic {} has a negative partition count.", topic.name));
    }
    let are_below = |indexes: &[i16], count: usize| {
        indexes.iter().all(|index| usize::try_from(*index).is_ok_and(|index| index < count))
    };
    let are_groups_valid = subtopology.copartition_groups.iter().all(|group| {
        are_below(&group.source_topics, subtopology.source_topics.len())
            && are_below(&group.repartition_source_topics, repartition_source_topics.len())
    });
    match are_groups_valid {
        true => Ok(()),
        false => Err(format!("A copartition group of subtopology {id} has an index out of range.")),
    }
}
