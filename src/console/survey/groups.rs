//! What coordinators tell of their groups, and how far each is behind the leaders' logs.

use serde::{Deserialize, Serialize};

use super::Survey;
use crate::page::PageResult;
use crate::parts::Severity;
use crate::query::Query;
use crate::visit::Visit;
use ottla_config::GroupType;
use ottla_coordinator::group::GroupOverview;
use ottla_lag::{LogReports, PartitionLag, TopicLag, add_share_offsets, count_items};

/// An answer takes no further group once it has this many items.
const ANSWER_ITEMS_MAX: usize = 200_000;
/// A group without members counts as active for so long after a commit.
const ACTIVE_MS: i64 = 600_000;

#[derive(Serialize, Deserialize)]
pub struct GroupsQuery {
    pub only: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub struct GroupsAnswer {
    pub groups: Vec<GroupOverview>,
    pub is_complete: bool,
}

/// What the states of all types of group come to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum GroupPhase {
    Empty,
    Stable,
    /// A streams group lacks topics.
    NotReady,
    Rebalance,
}

impl GroupPhase {
    /// The class of its badge.
    pub fn tone(self) -> &'static str {
        match self {
            Self::Stable => "ok",
            Self::Empty => "",
            Self::NotReady | Self::Rebalance => "note",
        }
    }
}

/// An overview has its type and its state by name, which is how brokers send them.
pub trait TypedGroup {
    fn phase(&self) -> GroupPhase;

    /// `None` for a classic group.
    fn group_type(&self) -> Option<GroupType>;

    fn is_classic(&self) -> bool {
        self.group_type().is_none()
    }
}

impl TypedGroup for GroupOverview {
    fn phase(&self) -> GroupPhase {
        match self.state.as_str() {
            "Empty" => GroupPhase::Empty,
            "Stable" => GroupPhase::Stable,
            "NotReady" => GroupPhase::NotReady,
            _ => GroupPhase::Rebalance,
        }
    }

    fn group_type(&self) -> Option<GroupType> {
        GroupType::ALL.into_iter().find(|it| it.name() == self.kind)
    }
}

impl Query for GroupsQuery {
    const NAME: &'static str = "survey-groups";
    type Answer = GroupsAnswer;

    fn answer(&self, visit: &Visit) -> PageResult<GroupsAnswer> {
        let (mut groups, mut items) = (Vec::new(), 0);
        let is_loaded = visit.broker().groups.visit_overviews(self.only.as_deref(), |group| {
            items += count_items(&group);
            groups.push(group);
            items < ANSWER_ITEMS_MAX || self.only.is_some()
        });
        let (groups, has_offsets) = match groups.iter().any(GroupOverview::is_share) {
            true => visit.wait(|broker| async move {
                let has_offsets = add_share_offsets(&broker, &mut groups).await;
                (groups, has_offsets)
            })?,
            false => (groups, true),
        };
        Ok(GroupsAnswer {
            groups,
            is_complete: is_loaded && has_offsets && items < ANSWER_ITEMS_MAX,
        })
    }
}

#[derive(Clone)]
pub struct GroupSurvey {
    /// Its topics have moved to `topics`.
    pub overview: GroupOverview,
    pub topics: Vec<TopicLag>,
    /// The worst finding for a user with all rights. Pages skip the groups without one.
    pub trouble: Option<Severity>,
}

impl GroupSurvey {
    pub fn new(mut overview: GroupOverview, logs: &LogReports, now_ms: i64) -> Self {
        let topics = TopicLag::take_all(&mut overview, logs, now_ms);
        Self { topics, overview, trouble: None }
    }

    pub fn topic(&self, name: &str) -> Option<&TopicLag> {
        self.topics.get(self.topics.binary_search_by_key(&name, |it| &it.name).ok()?)
    }

    pub fn is_out_of_range(&self, topic: &str) -> bool {
        self.topic(topic).is_some_and(|it| it.partitions.iter().any(PartitionLag::is_out_of_range))
    }

    /// Offsets are read before logs, so an active group may have committed and then deleted in between.
    pub fn has_doubtful_loss(&self, now_ms: i64) -> bool {
        let mut partitions = self.topics.iter().flat_map(|it| &it.partitions);
        partitions.any(|it| {
            let has_committed =
                it.position.commit_ms.is_some_and(|ms| now_ms.saturating_sub(ms) < ACTIVE_MS);
            it.deleted_count() > 0 && (it.position.owner.is_some() || has_committed)
        })
    }

    /// Takes back the losses that the offsets of a `later` overview have passed.
    pub fn confirm_losses(&mut self, later: &GroupOverview) {
        for topic in &mut self.topics {
            let Ok(at) = later.topics.binary_search_by_key(&&topic.name, |it| &it.0) else {
                continue;
            };
            for position in &later.topics[at].1 {
                let Some(partition) = topic.partition_mut(position.index) else { continue };
                let start = partition.log.map(|it| it.start_offset);
                if partition.deleted_count() > 0 && position.offset >= start {
                    partition.position.offset = start;
                }
            }
        }
    }

    /// Takes the histories and the rates from an `earlier` survey.
    pub fn follow(&mut self, earlier: &Survey) {
        let group = earlier.group(&self.overview.id);
        for topic in &mut self.topics {
            if let Some(before) = group.and_then(|it| it.topic(&topic.name)) {
                topic.history = before.history.clone();
                topic.trend = before.trend.clone();
                for old in &before.partitions {
                    if let Some(partition) = topic.partition_mut(old.position.index) {
                        partition.follow(old);
                    }
                }
            }
            let logs = earlier.topic(&topic.name);
            for log in topic.partitions.iter_mut().filter_map(|it| it.log.as_mut()) {
                log.rate = logs.and_then(|it| it.partition(log.index)).map_or(0.0, |it| it.rate);
            }
        }
    }
}
