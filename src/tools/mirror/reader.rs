//! Reads one partition from its leader, for `--verify` and `--back`.

use bytes::Bytes;

use crate::Exception;
use crate::admin::{
    Admin, AttemptError, RequestTarget, Topics, partition_of, single_result, str_bytes,
};
use crate::console::consumer::delivery::Delivery;
use ottla_base::common::{Offset, TopicPartition};
use ottla_protocol::batch::Record;
use ottla_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use ottla_protocol::wire::ResponseRecords;

pub const LAST_FETCH_BY_NAME: i16 = 12;
const FETCH_BYTES: i32 = 1 << 20;

#[derive(Clone, Copy)]
pub enum Isolation {
    Uncommitted = 0,
    Committed = 1,
}

pub fn bytes_of(data: &PartitionData) -> Bytes {
    match &data.records {
        Some(ResponseRecords::InMemory(bytes)) => bytes.clone(),
        _ => Bytes::new(),
    }
}

pub struct LogReader<'a> {
    admin: &'a mut Admin,
    partition: TopicPartition,
    /// Looking it up costs as much as the topic has partitions, so that is left to retries.
    leader: Option<i32>,
}

impl<'a> LogReader<'a> {
    pub fn new(admin: &'a mut Admin, partition: TopicPartition, topics: &Topics) -> Self {
        let leader = partition_of(topics, &partition).ok().map(|it| it.leader_id.0);
        Self { admin, partition, leader }
    }

    pub fn fetch(
        &mut self,
        offset: Offset,
        isolation: Isolation,
    ) -> Result<PartitionData, Exception> {
        let row = FetchPartition::default()
            .with_partition(self.partition.partition)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(FETCH_BYTES);
        let topic = FetchTopic::default()
            .with_topic(str_bytes(&self.partition.topic))
            .with_partitions(vec![row]);
        let request =
            FetchRequest::default().with_isolation_level(isolation as i8).with_topics(vec![topic]);
        self.admin.retry("Fetch", |admin| {
            let leader = self.leader.take();
            let node = leader.map_or(RequestTarget::Leader(&self.partition), RequestTarget::Node);
            let response = admin.ask(node, &request, 5..=LAST_FETCH_BY_NAME)?;
            // A broker that throttles answers with nothing.
            let topic = single_result(response.responses).map_err(AttemptError::Retriable)?;
            let data = single_result(topic.partitions)?;
            Exception::check(data.error_code, None).map_err(AttemptError::by_code)?;
            self.leader = leader;
            Ok(data)
        })
    }

    /// What a `read_committed` consumer gets at `offset`, and all the batches that came with it.
    pub fn fetch_committed(
        &mut self,
        offset: Offset,
    ) -> Result<(Delivery, PartitionData), Exception> {
        let mut data = self.fetch(offset, Isolation::Committed)?;
        let mut delivery = Delivery::new(self.partition.clone(), 0, offset.into());
        let aborted = data.aborted_transactions.take().unwrap_or_default();
        delivery.add_batches(&bytes_of(&data), aborted, true)?;
        Ok((delivery, data))
    }

    /// Visits the committed records in `offsets`. Returns how far the log is stable within them.
    pub fn scan(
        &mut self,
        offsets: std::ops::Range<Offset>,
        mut visit: impl FnMut(Record),
    ) -> Result<Offset, Exception> {
        let mut offset = offsets.start;
        loop {
            let (delivery, data) = self.fetch_committed(offset)?;
            for record in delivery.records() {
                let record = record?.record;
                if record.offset < offsets.end {
                    visit(record);
                }
            }
            if delivery.end.offset == offset
                || delivery.end.offset >= data.last_stable_offset.min(offsets.end)
            {
                return Ok(delivery.end.offset.min(offsets.end));
            }
            offset = delivery.end.offset;
        }
    }
}

/// A checksum of a record without its offset and timestamp.
pub fn content_digest(record: &Record) -> u32 {
    let headers = record.headers.iter().flat_map(|it| [Some(&it.key), it.value.as_ref()]);
    let parts = [record.key.as_ref(), record.value.as_ref()].into_iter().chain(headers);
    parts.fold(0, |crc, part| {
        let length = part.map_or(-1, |it| it.len() as i64);
        crc32c::crc32c_append(
            crc32c::crc32c_append(crc, &length.to_be_bytes()),
            part.map_or(&[], |it| it),
        )
    })
}
