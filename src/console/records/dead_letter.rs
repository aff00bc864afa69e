//! Where a dead letter came from, as its headers tell.

use super::decoder::binary_integer;
use crate::text::link;
use ottla_base::common::{Offset, TOPIC_NAME_BYTES_MAX};
use ottla_protocol::batch::Record;

/// What comes before `topic`, `partition` and `offset` in the names of the headers: for share groups,
/// Connect, Spring's dead letters and retry topics, and Spring Cloud Stream.
const PREFIXES: [&str; 5] =
    ["__dlq.errors.", "__connect.errors.", "kafka_dlt-original-", "kafka_original-", "x-original-"];

pub struct DeadLetter<'a> {
    pub topic: &'a str,
    pub partition: Option<i32>,
    offset: Option<Offset>,
    /// A share group's letter has only headers, unless the group is set to copy its records.
    pub lacks_record: bool,
}

impl<'a> DeadLetter<'a> {
    /// A record that fails again gets more such headers. The first ones name the topic where it began.
    pub fn of(record: &'a Record) -> Option<Self> {
        PREFIXES.iter().find_map(|prefix| {
            let header = |suffix: &str| {
                let name = [prefix, suffix].concat();
                record.headers.iter().find(|it| it.key == name)?.value.as_deref()
            };
            let number = |suffix| {
                let bytes = header(suffix)?;
                binary_integer(bytes).or_else(|| str::from_utf8(bytes).ok()?.parse().ok())
            };
            let topic =
                header("topic").filter(|it| (1..=TOPIC_NAME_BYTES_MAX).contains(&it.len()))?;
            Some(Self {
                topic: str::from_utf8(topic).ok()?,
                partition: number("partition").and_then(|it| it.try_into().ok()),
                offset: number("offset"),
                lacks_record: record.key.is_none() && record.value.is_none(),
            })
        })
    }

    pub fn original_link(&self) -> Option<String> {
        let partition = self.partition?.to_string();
        let offset = self.offset?.to_string();
        Some(link(
            "record",
            &[("topic", self.topic), ("partition", &partition), ("offset", &offset)],
        ))
    }
}
