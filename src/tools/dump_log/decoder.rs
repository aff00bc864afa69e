//! Decodes record keys and values for display.

use bytes::Buf;

use crate::coordinator_record::{self, RecordJson, SchemaTable, ValueJson};
use crate::options::Options;
use crate::{ToolError, ToolResult, ensure};
use ottla_coordinator::txn::TxnState;
use ottla_protocol::batch::{EndTxnMarker, Record};
use ottla_protocol::records::{control, group, json, txn};
use ottla_protocol::schema::HasMessageSchema;
use ottla_protocol::wire::DecodeError;

pub enum Decoder {
    Classes { key: DecoderClass, value: DecoderClass },
    Coordinator(SchemaTable),
    Metadata,
}

/// The decoder classes that come with Kafka.
#[derive(Clone, Copy)]
pub enum DecoderClass {
    String,
    Integer,
    Long,
}

pub struct DecodedRecord {
    pub key: Option<String>,
    pub payload: Option<String>,
}

impl Decoder {
    pub fn from_options(options: &Options) -> ToolResult<Option<Self>> {
        if options.has("share-group-state-decoder") {
            return Err(ToolError::message(
                "--share-group-state-decoder needs the records of the WriteShareGroupState API, \
                 which Ottla does not serve yet.",
            ));
        }
        let message = "--remote-log-metadata-decoder is not included: Ottla has no remote storage.";
        ensure(!options.has("remote-log-metadata-decoder"), message)?;
        Ok(if options.has("offsets-decoder") {
            Some(Self::Coordinator(group::schemas_for_type))
        } else if options.has("transaction-log-decoder") {
            Some(Self::Coordinator(txn::schemas_for_type))
        } else if options.has("cluster-metadata-decoder") {
            Some(Self::Metadata)
        } else {
            let key = DecoderClass::from_name(options.value("key-decoder-class")?)?;
            let value = DecoderClass::from_name(options.value("value-decoder-class")?)?;
            let reasons = ["print-data-log", "key-decoder-class", "value-decoder-class"];
            (options.count(&reasons) > 0).then_some(Self::Classes { key, value })
        })
    }

    pub fn decode(&self, record: &Record) -> ToolResult<DecodedRecord> {
        let offset = record.offset;
        Ok(match self {
            Self::Classes { key, value } => DecodedRecord {
                key: record.key.as_deref().map(|bytes| key.decode(bytes)).transpose()?,
                payload: record.value.as_deref().map(|bytes| value.decode(bytes)).transpose()?,
            },
            Self::Coordinator(_) if record.key.is_none() => {
                return Err(ToolError::runtime(format!(
                    "Failed to decode message at offset {offset} using the specified decoder \
                     (message had a missing key)"
                )));
            }
            Self::Coordinator(table) => {
                decode_coordinator_record(*table, record).unwrap_or_else(|error| {
                    let key = format!("Error at offset {offset}, skipping. {error}");
                    DecodedRecord { key: Some(key), payload: None }
                })
            }
            Self::Metadata => {
                let payload =
                    json::format_metadata_record(record.value.clone().unwrap_or_default())
                        .unwrap_or_else(|error| format!("Error at {offset}, skipping. {error}"));
                DecodedRecord { key: None, payload: Some(payload) }
            }
        })
    }
}

impl DecoderClass {
    fn from_name(name: Option<&str>) -> ToolResult<Self> {
        let Some(name) = name else { return Ok(Self::String) };
        let packages = ["org.apache.kafka.tools.api.", "kafka.serializer."];
        match packages.iter().find_map(|package| name.strip_prefix(package)) {
            Some("StringDecoder") => Ok(Self::String),
            Some("IntegerDecoder") => Ok(Self::Integer),
            Some("LongDecoder") => Ok(Self::Long),
            _ => Err(ToolError::runtime(format!(
                "Failed to load decoder class {name}: without a JVM there are only StringDecoder, \
                 IntegerDecoder and LongDecoder of org.apache.kafka.tools.api"
            ))),
        }
    }

    fn decode(self, mut bytes: &[u8]) -> ToolResult<String> {
        let number = match self {
            Self::String => return Ok(String::from_utf8_lossy(bytes).into_owned()),
            Self::Integer => bytes.try_get_i32().map(i64::from),
            Self::Long => bytes.try_get_i64(),
        };
        let underflow = |error| ToolError::exception("java.nio.BufferUnderflowException", error);
        Ok(number.map_err(underflow)?.to_string())
    }
}

fn decode_coordinator_record(
    table: SchemaTable,
    record: &Record,
) -> Result<DecodedRecord, DecodeError> {
    let key = record.key.clone().unwrap_or_default();
    match coordinator_record::decode(table, key, record.value.clone())? {
        RecordJson::Unknown { record_type } => {
            let offset = record.offset;
            let key = format!("Unknown record type {record_type} at offset {offset}, skipping.");
            Ok(DecodedRecord { key: Some(key), payload: None })
        }
        RecordJson::Known { record_type, key, value } => {
            let key = format!(r#"{{"type":"{record_type}","data":{key}}}"#);
            let payload = match value {
                None => "<DELETE>".to_owned(),
                Some(ValueJson { version, data }) => {
                    format!(r#"{{"version":"{version}","data":{}}}"#, with_status_name(data))
                }
            };
            Ok(DecodedRecord { key: Some(key), payload: Some(payload) })
        }
    }
}

/// Kafka prints the status of a transaction by name. Inside a string the quotes would be escaped,
/// so only the field itself can match.
fn with_status_name(json: String) -> String {
    const FIELD: &str = r#""transactionStatus":"#;
    let replacement = json.split_once(FIELD).and_then(|(before, rest)| {
        let (number, after) = rest.split_once(',')?;
        let name = TxnState::from_number(number.parse().ok()?).map_or(number, |state| state.name());
        Some(format!(r#"{before}{FIELD}"{name}",{after}"#))
    });
    replacement.unwrap_or(json)
}

pub fn format_control_record(record: &Record) -> ToolResult<String> {
    let invalid = || {
        let message = format!("Invalid control record at offset {}", record.offset);
        ToolError::exception("org.apache.kafka.common.InvalidRecordException", message)
    };
    let key = record.key.as_deref().unwrap_or_default();
    let value = record.value.clone().unwrap_or_default();
    let (label, message) = match control::control_type(key).ok_or_else(invalid)? {
        0 | 1 => {
            let EndTxnMarker { commit, coordinator_epoch } =
                EndTxnMarker::parse(key, &value).ok_or_else(invalid)?;
            let end = if commit { "COMMIT" } else { "ABORT" };
            return Ok(format!("endTxnMarker: {end} coordinatorEpoch: {coordinator_epoch}"));
        }
        control::LEADER_CHANGE => ("LeaderChange:", control::LeaderChangeMessage::MESSAGE),
        control::SNAPSHOT_HEADER => ("SnapshotHeader", control::SnapshotHeaderRecord::MESSAGE),
        control::SNAPSHOT_FOOTER => ("SnapshotFooter", control::SnapshotFooterRecord::MESSAGE),
        control::KRAFT_VERSION => ("KRaftVersion", control::KRaftVersionRecord::MESSAGE),
        control::KRAFT_VOTERS => ("KRaftVoters", control::VotersRecord::MESSAGE),
        other => return Ok(format!("controlType: UNKNOWN({other})")),
    };
    let version = value.clone().try_get_i16().map_err(|_| invalid())?;
    Ok(format!(
        "{label} {}",
        json::format_message(&message, version, value).map_err(|_| invalid())?
    ))
}
