//! The requests about a group that must go to its coordinator, or to a partition's leader.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::PageError;
use crate::audit::Target;
use crate::page::PageResult;
use crate::query::{Change, Query};
use crate::text::{NumberText, wire};
use crate::visit::Visit;
use ottla_base::common::Offset;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use ottla_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::offsets::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use ottla_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteGroupsRequest, ListOffsetsRequest, OffsetCommitRequest,
};

/// Offsets by topic and partition.
pub type NewOffsets = BTreeMap<String, BTreeMap<i32, Offset>>;

/// Asks for the first offsets at or after a time. Partitions without one are left out.
#[derive(Serialize, Deserialize)]
pub struct TimeLookup {
    pub time_ms: i64,
    pub partitions: BTreeMap<String, Vec<i32>>,
}

impl Query for TimeLookup {
    const NAME: &'static str = "offsets-for-reset";
    type Answer = NewOffsets;

    fn answer(&self, visit: &Visit) -> PageResult<NewOffsets> {
        let partition = |index: &i32| ListOffsetsPartition {
            partition_index: *index,
            timestamp: self.time_ms.max(0),
            ..Default::default()
        };
        let topics = self.partitions.iter().map(|(name, indexes)| ListOffsetsTopic {
            name: wire(name),
            partitions: indexes.iter().map(partition).collect(),
        });
        let request =
            ListOffsetsRequest { replica_id: -1, topics: topics.collect(), ..Default::default() };
        let mut offsets = NewOffsets::new();
        for topic in visit.send(&request, 7)?.topics {
            let found = offsets.entry(topic.name.to_string()).or_default();
            for partition in topic.partitions {
                if ErrorCode::check(partition.error_code) == Err(ErrorCode::KafkaStorageError)
                    && visit.image().is_tiered(&topic.name)
                {
                    return Err(PageError::bucket_unreadable());
                }
                PageError::check(partition.error_code, None)?;
                if partition.offset >= 0 {
                    found.insert(partition.partition_index, partition.offset);
                }
            }
        }
        Ok(offsets)
    }
}

#[derive(Serialize, Deserialize)]
pub struct GroupDeletion {
    pub id: String,
}

impl Change for GroupDeletion {
    fn target(&self) -> Target {
        Target::of(&[("id", &self.id)])
    }
}

impl Query for GroupDeletion {
    const NAME: &'static str = "delete-group";
    type Answer = ();

    fn answer(&self, visit: &Visit) -> PageResult<()> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![wire(&self.id)]);
        visit.send(&request, 2)?.results.iter().try_for_each(|result| {
            let has_members = result.error_code == ErrorCode::NonEmptyGroup as i16;
            PageError::check(
                result.error_code,
                has_members.then_some("Nothing was deleted. Its members must stop first."),
            )
        })
    }
}

/// Its answer is the number of partitions.
#[derive(Serialize, Deserialize)]
pub struct OffsetReset {
    pub id: String,
    pub is_share: bool,
    pub offsets: NewOffsets,
}

impl Change for OffsetReset {
    fn target(&self) -> Target {
        let topics = super::names_text(self.offsets.keys().cloned());
        Target::of(&[("id", &self.id), ("topics", &topics)])
    }
}

impl Query for OffsetReset {
    const NAME: &'static str = "reset-offsets";
    type Answer = usize;

    fn answer(&self, visit: &Visit) -> PageResult<usize> {
        let send = if self.is_share { alter_share_offsets } else { commit_offsets };
        let codes = send(visit, &self.id, &self.offsets)?;
        let count = codes.iter().filter(|code| **code == 0).count();
        let failure = format!(
            "{count} of {} could be reset, and the rest were refused. Open the preview again.",
            codes.len().count_of("offset")
        );
        codes.iter().try_for_each(|code| PageError::check(*code, Some(&failure)))?;
        Ok(count)
    }
}

/// Returns the error code of each partition.
fn commit_offsets(visit: &Visit, id: &str, offsets: &NewOffsets) -> PageResult<Vec<i16>> {
    let topics = offsets.iter().map(|(name, offsets)| {
        let partitions = offsets.iter().map(|(&partition_index, &committed_offset)| {
            OffsetCommitRequestPartition { partition_index, committed_offset, ..Default::default() }
        });
        OffsetCommitRequestTopic {
            name: wire(name),
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    let request =
        OffsetCommitRequest { group_id: wire(id), topics: topics.collect(), ..Default::default() };
    let response = visit.send(&request, 9)?;
    Ok(response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code).collect())
}

fn alter_share_offsets(visit: &Visit, id: &str, offsets: &NewOffsets) -> PageResult<Vec<i16>> {
    let topics = offsets.iter().map(|(name, offsets)| {
        let partitions = offsets.iter().map(|(&partition_index, &start_offset)| {
            AlterShareGroupOffsetsRequestPartition { partition_index, start_offset }
        });
        AlterShareGroupOffsetsRequestTopic {
            topic_name: name.as_str().into(),
            partitions: partitions.collect(),
        }
    });
    let request = AlterShareGroupOffsetsRequest { group_id: id.into(), topics: topics.collect() };
    let response = visit.send(&request, 0)?;
    PageError::check(response.error_code, response.error_message.as_deref())?;
    Ok(response.responses.iter().flat_map(|it| &it.partitions).map(|it| it.error_code).collect())
}
