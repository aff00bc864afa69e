//! Kafka's and Confluent's message formatters for the console consumer, selected by class name.

use ottla_protocol::batch::{Record, RecordHeader, TimestampType};

use super::delivery::ConsumerRecord;
use super::deserializer::{self, Deserializer};
use crate::client::properties::ClientProperties;
use crate::console::schemas::{self, RecordDecoder, Side};
use crate::console::unknown_class;
use crate::coordinator_record::{self, RecordJson, SchemaTable, ValueJson};
use crate::output::warn;
use crate::{Output, ToolError, ToolResult};
use ottla_protocol::records::{group, share_group, share_state, txn};
use ottla_protocol::wire::DecodeError;

type RenderFunction = Box<dyn FnMut(&ConsumerRecord) -> Vec<u8>>;

pub enum Formatter {
    Default(DefaultFormatter),
    Coordinator(SchemaTable),
    NoOp,
    /// Another tool's format.
    Function(RenderFunction),
}

impl Formatter {
    pub fn new(class: Option<&str>, mut properties: ClientProperties) -> ToolResult<Self> {
        let class = class.unwrap_or("org.apache.kafka.tools.consumer.DefaultMessageFormatter");
        if schemas::type_of_class(class, "Formatter").is_some() {
            let decoder = Box::new(RecordDecoder::new(&mut properties)?);
            if properties.get("key.deserializer").is_some_and(schemas::uses_registry) {
                properties.remove("key.deserializer");
            }
            if properties
                .remove("value.deserializer")
                .is_some_and(|it| !schemas::uses_registry(&it))
            {
                warn("Warning: value.deserializer has no effect, as in Confluent's tool.");
            }
            return DefaultFormatter::new(&properties, Some(decoder)).map(Self::Default);
        }
        let name = PACKAGES.iter().find_map(|package| class.strip_prefix(package));
        let formatter = match name.and_then(|name| name.strip_suffix("MessageFormatter")) {
            // The logging formatter's extra output is below the log level of Kafka's tools.
            Some("Default" | "Logging") => {
                return DefaultFormatter::new(&properties, None).map(Self::Default);
            }
            Some("Offsets") => Self::Coordinator(|kind| {
                group::schemas_for_type(kind).filter(|_| kind < GROUP_METADATA)
            }),
            Some("GroupMetadata") => Self::Coordinator(|kind| {
                group::schemas_for_type(kind).filter(|_| kind == GROUP_METADATA)
            }),
            Some("TransactionLog") => Self::Coordinator(txn::schemas_for_type),
            Some("ShareGroup") => Self::Coordinator(share_group::schemas_for_type),
            Some("group.share.ShareGroupState") => Self::Coordinator(share_state::schemas_for_type),
            Some("NoOp") => Self::NoOp,
            _ => return Err(unknown_class(class, CLASSES)),
        };
        properties.warn_of_unknown_keys("formatter", &[]);
        Ok(formatter)
    }

    /// Fails with an `Exception` if the record is malformed; any other error is not its fault.
    pub fn write(&mut self, record: &ConsumerRecord, out: &mut Output) -> ToolResult {
        match self {
            Self::Default(columns) => columns.write(record, out),
            Self::Coordinator(table) => match coordinator_json(*table, &record.record) {
                Ok(json) => out.write_all(json.as_bytes()),
                Err(error) => Err(ToolError::runtime(format!(
                    "Could not read record at offset {} due to: {error}",
                    record.record.offset
                ))),
            },
            Self::NoOp => Ok(()),
            Self::Function(render) => out.write_all(&render(record)),
        }
    }
}

/// The formatters' Java packages in Kafka 4 and Kafka 3.
const PACKAGES: &[&str] = &["org.apache.kafka.tools.consumer.", "kafka.tools."];
const CLASSES: &str = "org.apache.kafka.tools.consumer.{Default,Logging,NoOp,Offsets,GroupMetadata,\
                       TransactionLog,ShareGroup,group.share.ShareGroupState}MessageFormatter";
/// The type of a classic group's record. The types below it are committed offsets.
const GROUP_METADATA: i16 = 2;

/// Returns an empty string for a type that is not in `table`. Kafka prints no newline between
/// records.
fn coordinator_json(table: SchemaTable, record: &Record) -> Result<String, DecodeError> {
    let Some(key) = record.key.clone() else { return Ok(String::new()) };
    let json = coordinator_record::decode(table, key, record.value.clone())?;
    let RecordJson::Known { record_type, key, value } = json else { return Ok(String::new()) };
    let value = match value {
        None => "null".to_owned(),
        Some(ValueJson { version, data }) => format!(r#"{{"version":{version},"data":{data}}}"#),
    };
    Ok(format!(r#"{{"key":{{"type":{record_type},"data":{key}}},"value":{value}}}"#))
}

#[derive(Clone, Copy)]
enum Column {
    Timestamp,
    Partition,
    Offset,
    Delivery,
    Epoch,
    Headers(Option<Deserializer>),
    Key(Option<Deserializer>),
    Value(Option<Deserializer>),
}

/// Kafka's `DefaultMessageFormatter`, or with a `decoder` one of Confluent's.
pub struct DefaultFormatter {
    columns: Vec<Column>,
    decoder: Option<Box<RecordDecoder>>,
    key_separator: String,
    line_separator: String,
    headers_separator: String,
    null_literal: String,
}

#[rustfmt::skip]
const KEYS: &[&str] = &[
    "headers.deserializer", "headers.separator", "key.deserializer", "key.separator",
    "line.separator", "null.literal", "value.deserializer",
];

impl DefaultFormatter {
    fn new(properties: &ClientProperties, decoder: Option<Box<RecordDecoder>>) -> ToolResult<Self> {
        let class = |key| properties.get(key).map(deserializer::by_class).transpose();
        let columns = [
            ("print.timestamp", Column::Timestamp),
            ("print.partition", Column::Partition),
            ("print.offset", Column::Offset),
            ("print.delivery", Column::Delivery),
            ("print.epoch", Column::Epoch),
            ("print.headers", Column::Headers(class("headers.deserializer")?)),
            ("print.key", Column::Key(class("key.deserializer")?)),
            ("print.value", Column::Value(class("value.deserializer")?)),
        ];
        let decoder_keys = if decoder.is_some() { RecordDecoder::KEYS } else { &[] };
        let keys = [KEYS, decoder_keys, &columns.map(|row| row.0)].concat();
        properties.warn_of_unknown_keys("formatter", &keys);
        let is_printed = |key| properties.flag(key).unwrap_or(key == "print.value");
        let text = |key, default| properties.verbatim(key).unwrap_or(default).to_owned();
        Ok(Self {
            columns: columns.iter().filter(|row| is_printed(row.0)).map(|row| row.1).collect(),
            decoder,
            key_separator: text("key.separator", "\t"),
            line_separator: text("line.separator", "\n"),
            headers_separator: text("headers.separator", ","),
            null_literal: text("null.literal", "null"),
        })
    }

    fn write(&mut self, record: &ConsumerRecord, out: &mut Output) -> ToolResult {
        let Record { offset, timestamp, key, value, headers } = &record.record;
        // Both are decoded first, so that a record which is skipped leaves no part of a line.
        let (mut key, mut value) = (key.clone(), value.clone());
        if let Some(decoder) = &mut self.decoder {
            for column in &self.columns {
                let (side, field) = match column {
                    Column::Key(None) => (Side::Key, &mut key),
                    Column::Value(None) => (Side::Value, &mut value),
                    _ => continue,
                };
                *field = Some(decoder.decode(side, field.as_deref(), headers)?.into());
            }
        }
        for (index, column) in self.columns.iter().enumerate() {
            match *column {
                Column::Timestamp => match record.timestamp_type {
                    None => write!(out, "NO_TIMESTAMP"),
                    Some(TimestampType::CreateTime) => write!(out, "CreateTime:{timestamp}"),
                    Some(TimestampType::LogAppendTime) => write!(out, "LogAppendTime:{timestamp}"),
                },
                Column::Partition => write!(out, "Partition:{}", record.partition),
                Column::Offset => write!(out, "Offset:{offset}"),
                Column::Delivery => match record.delivery_count {
                    Some(count) => write!(out, "Delivery:{count}"),
                    None => write!(out, "Delivery:NOT_PRESENT"),
                },
                // Kafka's console consumers do not pass it to their formatter.
                Column::Epoch => write!(out, "Epoch:NOT_PRESENT"),
                Column::Headers(class) => self.write_headers(headers, class, out),
                Column::Key(class) => self.write_field(key.as_deref(), class, out),
                Column::Value(class) => self.write_field(value.as_deref(), class, out),
            }?;
            let is_last = index + 1 == self.columns.len();
            out.write_all(
                if is_last { &self.line_separator } else { &self.key_separator }.as_bytes(),
            )?;
        }
        Ok(())
    }

    fn write_headers(
        &self,
        headers: &[RecordHeader],
        class: Option<Deserializer>,
        out: &mut Output,
    ) -> ToolResult {
        if headers.is_empty() {
            return write!(out, "NO_HEADERS");
        }
        for (index, header) in headers.iter().enumerate() {
            let separator = if index == 0 { "" } else { &self.headers_separator };
            write!(out, "{separator}{}:", String::from_utf8_lossy(&header.key))?;
            self.write_field(header.value.as_deref(), class, out)?;
        }
        Ok(())
    }

    /// In Kafka's formatter, but not in Confluent's, the null literal goes through the deserializer.
    fn write_field(
        &self,
        data: Option<&[u8]>,
        class: Option<Deserializer>,
        out: &mut Output,
    ) -> ToolResult {
        let class = class.filter(|_| data.is_some() || self.decoder.is_none());
        let data = data.unwrap_or(self.null_literal.as_bytes());
        match class {
            Some(deserialize) => out.write_all(deserialize(data)?.as_bytes()),
            None => out.write_all(data),
        }
    }
}
