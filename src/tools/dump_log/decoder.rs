//! Decodes record keys and values for display.

use bytes::{Buf, TryGetError};

use crate::coordinator_record::{self, RecordJson, SchemaTable, ValueJson};
use crate::options::Options;
use crate::{ToolError, ToolResult, ensure};
use ottla_coordinator::txn::TxnState;
use ottla_protocol::batch::{EndTxnMarker, Record};
use ottla_protocol::records::{control, group, json, share_state, txn};
use ottla_protocol::schema::HasMessageSchema;
use ottla_protocol::wire::DecodeError;

pub enum Decoder {
    Classes { key: DecoderClass, value: DecoderClass },
    Coordinator(SchemaTable),
    Metadata,
}

/// One of the decoder classes that come with Kafka.
type DecoderClass = fn(&[u8]) -> Result<String, TryGetError>;

pub struct DecodedRecord {
    pub key: Option<String>,
    pub payload: Option<String>,
}

impl Decoder {
    pub fn from_options(options: &Options) -> ToolResult<Option<Self>> {
        let message = "--remote-log-metadata-decoder is not included: Ottla has no remote storage.";
        ensure(!options.has("remote-log-metadata-decoder"), message)?;
        Ok(if options.has("offsets-decoder") {
            Some(Self::Coordinator(group::schemas_for_type))
        } else if options.has("transaction-log-decoder") {
            Some(Self::Coordinator(txn::schemas_for_type))
        } else if options.has("share-group-state-decoder") {
            Some(Self::Coordinator(share_state::schemas_for_type))
        } else if options.has("cluster-metadata-decoder") {
            Some(Self::Metadata)
        } else {
            let key = decoder_class(options.value("key-decoder-class")?)?;
            let value = decoder_class(options.value("value-decoder-class")?)?;
            let reasons = ["print-data-log", "key-decoder-class", "value-decoder-class"];
            (options.count(&reasons) > 0).then_some(Self::Classes { key, value })
        })
    }

    pub fn decode(&self, record: &Record) -> ToolResult<DecodedRecord> {
        let offset = record.offset;
        let underflow = |error| ToolError::exception("java.nio.BufferUnderflowException", error);
        Ok(match self {
            Self::Classes { key, value } => DecodedRecord {
                key: record.key.as_deref().map(key).transpose().map_err(underflow)?,
                payload: record.value.as_deref().map(value).transpose().map_err(underflow)?,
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

fn decoder_class(name: Option<&str>) -> ToolResult<DecoderClass> {
    let name = name.unwrap_or("kafka.serializer.StringDecoder");
    let packages = ["org.apache.kafka.tools.api.", "kafka.serializer."];
    match packages.iter().find_map(|package| name.strip_prefix(package)) {
        Some("StringDecoder") => Ok(|bytes| Ok(String::from_utf8_lossy(bytes).into_owned())),
        Some("IntegerDecoder") => Ok(|mut bytes| Ok(bytes.try_get_i32()?.to_string())),
        Some("LongDecoder") => Ok(|mut bytes| Ok(bytes.try_get_i64()?.to_string())),
        _ => Err(ToolError::runtime(format!(
            "Failed to load decoder class {name}: without a JVM there are only StringDecoder, \
             IntegerDecoder and LongDecoder of org.apache.kafka.tools.api"
        ))),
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
