//! What differs between the tools for consumer, share and streams groups in their common actions.

use kafka_protocol::messages::ListGroupsRequest;
use kafka_protocol::messages::list_groups_response::ListedGroup;

use super::partitions::Offsets;
use super::{group, share_offsets, share_views, streams_topics, unchecked_call};
use crate::admin::{Admin, Position, str_bytes};
use crate::{Exception, groups};
use ottla_base::common::{IntoBTree, TopicPartition};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum GroupKind {
    Consumer,
    Share,
    Streams,
}

impl GroupKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }

    #[rustfmt::skip]
    pub fn states(self) -> &'static [&'static str] {
        match self {
            Self::Consumer => &["PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty", "Assigning", "Reconciling"],
            Self::Share => &["Stable", "Dead", "Empty"],
            Self::Streams => &["Stable", "Dead", "Empty", "Assigning", "Reconciling", "NotReady"],
        }
    }

    pub fn topic_option(self) -> &'static str {
        if self == Self::Streams { "input-topic" } else { "topic" }
    }

    pub fn all_topics_option(self) -> &'static str {
        if self == Self::Streams { "all-input-topics" } else { "all-topics" }
    }

    pub fn list(
        self,
        admin: &mut Admin,
        mut request: ListGroupsRequest,
    ) -> Result<Vec<ListedGroup>, Exception> {
        if self != Self::Consumer {
            request.types_filter = vec![str_bytes(self.name())];
        }
        let is_listed = |group: &ListedGroup| {
            self != Self::Consumer || groups::is_consumer_protocol(&group.protocol_type)
        };
        groups::list(admin, &request, is_listed).map_err(Exception::into_execution_exception)
    }

    pub fn fetch_state(self, admin: &mut Admin, id: &str) -> Result<String, Exception> {
        Ok(match self {
            Self::Consumer => group::describe(admin, id)?.state,
            Self::Share => share_views::describe(admin, id)?.group_state.to_string(),
            Self::Streams => streams_topics::describe(admin, id, false)?.group_state.to_string(),
        })
    }

    /// The partitions that the option for all topics stands for.
    pub fn fetch_partitions(
        self,
        admin: &mut Admin,
        id: &str,
    ) -> Result<Vec<TopicPartition>, Exception> {
        let partitions = match self {
            Self::Consumer => admin.fetch_commits(id).map(|it| it.into_keys().collect()),
            Self::Share => share_offsets::fetch(admin, id).map(|it| it.into_keys().collect()),
            Self::Streams => streams_topics::fetch_input_partitions(admin, id),
        };
        partitions.map_err(unchecked_call)
    }

    pub fn fetch_offsets(self, admin: &mut Admin, id: &str) -> Result<Offsets, Exception> {
        if self == Self::Share {
            let rows = share_offsets::fetch(admin, id).map_err(unchecked_call)?.into_iter();
            return Ok(rows.filter_map(|(it, row)| Some((it, row?.start_offset))).into_btree_map());
        }
        let commits = admin.fetch_commits(id).map_err(unchecked_call)?;
        Ok(commits
            .into_iter()
            .map(|(partition, commit)| (partition, commit.offset))
            .into_btree_map())
    }

    pub fn commit(self, admin: &mut Admin, id: &str, offsets: &Offsets) -> Result<(), Exception> {
        if self == Self::Share {
            return share_offsets::alter(admin, id, offsets);
        }
        let positions =
            offsets.iter().map(|(partition, it)| (partition.clone(), Position::from(*it)));
        admin.commit(id, &positions.into_btree_map())
    }
}
