//! The table of fuzz targets, which cover every decoder of bytes from a peer or from disk. A target
//! accepts arbitrary input; it must not panic, and whatever it encodes must decode unchanged.
//!
//! The targets are defined in their own modules, and the fuzzing engine is in
//! `compat-tests/protocol/fuzz`.

/// The name and entry point of a target.
pub type FuzzTarget = (&'static str, fn(&[u8]));

/// All fuzz targets.
pub const TARGETS: &[FuzzTarget] = &[
    ("requests", ottla_protocol::fuzz::requests),
    ("batches", ottla_protocol::fuzz::batches),
    ("group_records", ottla_protocol::fuzz::group_records),
    ("txn_records", ottla_protocol::fuzz::txn_records),
    ("metadata_records", ottla_protocol::fuzz::metadata_records),
    ("patterns", ottla_coordinator::fuzz_patterns),
    ("properties", ottla_config::fuzz_properties),
    ("client_metrics", ottla_security::client_metrics::fuzz_payload),
    ("jaas", ottla_security::sasl::fuzz::jaas),
    ("sasl_plain", ottla_security::sasl::fuzz::plain),
    ("sasl_scram", ottla_security::sasl::fuzz::scram),
    ("sasl_oauth", ottla_security::sasl::fuzz::oauth),
    ("tls_stores", ottla_security::tls::fuzz::stores),
    ("offset_index", ottla_storage::fuzz::offset_index),
    ("time_index", ottla_storage::fuzz::time_index),
    ("txn_index", ottla_storage::fuzz::txn_index),
    ("producer_snapshot", ottla_storage::fuzz::producer_snapshot),
    ("checkpoint", ottla_storage::fuzz::checkpoint),
    ("leader_epochs", ottla_storage::fuzz::leader_epochs),
    ("small_files", ottla_storage::fuzz::small_files),
    ("bucket_objects", ottla_remote::fuzz::objects),
    ("avro_schemas", ottla_schema::fuzz::avro),
    ("json_schemas", ottla_schema::fuzz::json),
    ("protobuf_schemas", ottla_schema::fuzz::protobuf),
    ("registry_history", ottla_registry::fuzz::history),
    ("quorum_log", ottla_quorum::fuzz::log),
    ("quorum_checkpoint", ottla_quorum::fuzz::checkpoint),
    ("quorum_message", ottla_quorum::fuzz::message),
];
