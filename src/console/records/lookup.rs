//! Gets one record from its leader.

use serde::{Deserialize, Serialize};

use super::batch::{Omission, Order, memory_bytes};
use super::leader_of;
use super::memory::{Blob, Charge, Memory};
use super::source::{LocalTopic, Source, Status};
use crate::page::PageResult;
use crate::query::Query;
use crate::text::link;
use crate::topics::find_topic;
use crate::visit::Visit;
use crate::{PageError, Params};
use ottla_base::common::Offset;
use ottla_protocol::batch::{self, BatchBuilder, Record, TimestampType};
use ottla_security::AclOperation;

/// A larger record takes a second query, once memory is reserved for its size.
const USUAL_BYTES_MAX: usize = 1 << 20;

#[derive(Serialize, Deserialize)]
pub struct RecordQuery {
    topic: String,
    partition: i32,
    offset: Offset,
    /// What the asking node has reserved memory for.
    bytes_max: usize,
}

#[derive(Serialize, Deserialize)]
pub struct Origin {
    pub partition: i32,
    pub status: Status,
    pub is_append_time: bool,
    pub compression: String,
    pub producer_id: i64,
    memory_bytes: usize,
}

pub struct StoredRecord {
    pub record: Record,
    pub origin: Origin,
    /// It covers the whole batch, which any slice of it keeps in memory.
    pub charge: Charge,
}

impl Query for RecordQuery {
    const NAME: &'static str = "record";
    /// The bytes are a batch with only this record, or empty if that exceeds `bytes_max`.
    type Answer = (Blob, Origin);

    fn answer(&self, visit: &Visit) -> PageResult<Self::Answer> {
        Memory::lend(visit, |memory| {
            let StoredRecord { record, origin, mut charge } = self.read(visit, memory)?;
            if self.bytes_max < origin.memory_bytes {
                return Ok((Blob::default(), origin));
            }
            charge.add((Blob::MEMORY_FACTOR - 1) * origin.memory_bytes)?;
            let mut copy = BatchBuilder::new(self.offset);
            copy.push(
                record.timestamp,
                record.key.as_deref(),
                record.value.as_deref(),
                &record.headers,
            );
            Ok((Blob(memory.hand_over(copy.build(), charge.bytes())), origin))
        })
    }
}

impl RecordQuery {
    fn read(&self, visit: &Visit, memory: &Memory) -> PageResult<StoredRecord> {
        let Self { partition, offset, .. } = *self;
        let missing = || {
            PageError::not_found(format!(
                "Partition {partition} has no record at offset {offset}. Retention or compaction has removed it, or it is not written yet. See the topic for those that it has."
            ))
        };
        let source = LocalTopic::open(visit, &self.topic, memory)?;
        let fetched = source.fetch(partition, offset, 1)?.ok_or_else(missing)?;
        let batch = fetched.batches.first().ok_or_else(missing)?;
        let part = batch.part(&(offset..offset.saturating_add(1)), Order::OldestFirst, memory);
        let mut part = part.map_err(|omission| match omission {
            Omission::Memory(shortage) => shortage.into(),
            _ => PageError::invalid(format!("This record is {omission}")),
        })?;
        let record = part.records.pop_back().ok_or_else(missing)?;
        let origin = Origin {
            partition,
            status: batch.status,
            is_append_time: batch.header.timestamp_type() == TimestampType::LogAppendTime,
            compression: format!("{:?}", batch.header.compression().unwrap_or_default())
                .to_lowercase(),
            producer_id: batch.header.producer_id.0,
            memory_bytes: memory_bytes(&record),
        };
        part.charge.absorb(fetched.charge);
        Ok(StoredRecord { record, origin, charge: part.charge })
    }
}

/// Reads the record that the page's link names.
pub fn read(visit: &Visit, memory: &Memory) -> PageResult<StoredRecord> {
    let params = &visit.params;
    let topic = find_topic(visit, AclOperation::Read)?;
    let Some((partition, offset)) = params.number("partition")?.zip(params.number("offset")?)
    else {
        return Err(PageError::invalid("The link to a record needs a partition and an offset."));
    };
    let leader = leader_of(&topic, partition)?;
    let query =
        |bytes_max| RecordQuery { topic: topic.name.to_string(), partition, offset, bytes_max };
    if leader == visit.broker().id {
        return query(usize::MAX).read(visit, memory);
    }
    let mut charge = memory.charge(0)?;
    let mut ask = |bytes_max: usize| {
        charge.resize(bytes_max.saturating_mul(Blob::MEMORY_FACTOR))?;
        visit.ask(leader, &query(bytes_max))
    };
    let (copy, origin) = match ask(USUAL_BYTES_MAX)? {
        (copy, origin) if copy.0.is_empty() => ask(origin.memory_bytes)?,
        answer => answer,
    };
    let record = batch::records(&copy.0).next().and_then(Result::ok);
    let record = record
        .ok_or_else(|| PageError::unavailable("The leader's answer is damaged. Try again."))?;
    charge.resize(memory_bytes(&record))?;
    Ok(StoredRecord { record, origin, charge })
}

/// The query that names the page's topic and record, with its question mark.
pub fn address(params: &Params) -> String {
    link("", &["topic", "partition", "offset"].map(|name| (name, params.get(name))))
        .split_off("./".len())
}
