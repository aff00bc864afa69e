//! The bootstrap metadata of a new cluster: its feature levels, SCRAM users and quorum voters.

use std::collections::BTreeMap;
use std::fmt;

use bytes::{Bytes, BytesMut};
use uuid::Uuid;

use super::format::FormatOptions;
use super::{random_uuid, scram};
use crate::feature_levels::{
    FEATURES, Feature, KRAFT_VERSION, METADATA_VERSION, MetadataVersion, parse_metadata_version,
    parse_name_and_level,
};
use crate::{ToolError, ToolResult, java};
use ottla_base::common::{IntoBTree, parse_uuid};
use ottla_base::machine::{JournalRecord, Record};
use ottla_config::BrokerConfig;
use ottla_controller::security::SCRAM_METADATA_VERSION;
use ottla_protocol::records::control::{
    self, Endpoint, KRaftVersionFeature, KRaftVersionRecord, Voter, VotersRecord,
};
use ottla_protocol::records::metadata::{FeatureLevelRecord, MetadataRecord};
use ottla_protocol::wire::EncodeError;
use ottla_protocol::wire::MessageCodec;
use ottla_quorum::KafkaCheckpoint;

type Levels<'a> = BTreeMap<&'a str, i16>;

/// Displays as Kafka's `BootstrapMetadata`.
pub struct BootstrapMetadata {
    pub version: MetadataVersion,
    pub voters: Vec<Voter>,
    /// Whether one of the options for a dynamic quorum applies.
    is_dynamic_quorum: bool,
    records: Vec<MetadataRecord>,
}

impl BootstrapMetadata {
    pub fn new(options: &FormatOptions, config: &BrokerConfig) -> ToolResult<Self> {
        let levels = options.feature.iter().map(|text| parse_name_and_level(text));
        let levels: ToolResult<Levels> = levels.try_into_btree_map();
        let mut levels = levels?;
        let release = options.release_version.as_deref();
        let version = metadata_version(release, levels.remove(METADATA_VERSION))?;
        let voters = voters(options, config)?;
        let is_static = !config.node.controller_quorum_voters.is_empty();
        let is_dynamic_quorum =
            !voters.is_empty() || (options.no_initial_controllers && !is_static);
        check_levels(&levels, version)?;
        for feature in FEATURES.iter().filter(|feature| feature.name != KRAFT_VERSION) {
            levels.entry(feature.name).or_insert(feature.default_level(version));
        }
        check_kraft_version(levels.remove(KRAFT_VERSION), !is_static)?;
        levels.retain(|_, level| *level > 0);
        let mut records: Vec<MetadataRecord> = std::iter::once((METADATA_VERSION, version.level()))
            .chain(levels)
            .map(|(name, feature_level)| FeatureLevelRecord { name: name.into(), feature_level })
            .map(Into::into)
            .collect();
        if !options.add_scram.is_empty() && version.level() < SCRAM_METADATA_VERSION {
            let message = "SCRAM is only supported in metadata.version 3.5-IV2 or later.";
            return Err(ToolError::message(message));
        }
        for argument in &options.add_scram {
            records.push(scram::parse_credential(argument).map_err(ToolError::message)?);
        }
        Ok(Self { version, voters, is_dynamic_quorum, records })
    }

    pub fn checkpoint(&self) -> Result<KafkaCheckpoint, EncodeError> {
        let control_records =
            if self.is_dynamic_quorum { dynamic_quorum_records(&self.voters)? } else { Vec::new() };
        let records = self.records.iter().map(Record::encode).collect();
        Ok(KafkaCheckpoint { end_offset: 0, control_records, records })
    }
}

/// The control records of a snapshot at `kraft.version` 1.
pub fn dynamic_quorum_records(voters: &[Voter]) -> Result<Vec<JournalRecord>, EncodeError> {
    let control_record = |kind: i16, value: BytesMut| JournalRecord {
        key: Some(Bytes::copy_from_slice(&control::control_key(kind))),
        value: Some(value.freeze()),
    };
    let mut value = BytesMut::new();
    KRaftVersionRecord { version: 0, k_raft_version: 1 }.encode(&mut value, 0)?;
    let mut records = vec![control_record(control::KRAFT_VERSION, value.split())];
    if !voters.is_empty() {
        VotersRecord { version: 0, voters: voters.to_vec() }.encode(&mut value, 0)?;
        records.push(control_record(control::KRAFT_VOTERS, value.split()));
    }
    Ok(records)
}

impl fmt::Display for BootstrapMetadata {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let records = self.records.iter().filter_map(|record| match record {
            MetadataRecord::FeatureLevel(FeatureLevelRecord { name, feature_level }) => {
                Some(format!("FeatureLevelRecord(name='{name}', featureLevel={feature_level})"))
            }
            // Kafka prints the salt and the keys too, which would put them in a container's log.
            MetadataRecord::UserScramCredential(user) => Some(format!(
                "UserScramCredentialRecord(name='{}', mechanism={}, iterations={})",
                user.name, user.mechanism, user.iterations
            )),
            _ => None,
        });
        let records = records.map(|record| format!("ApiMessageAndVersion({record} at version 0)"));
        write!(
            f,
            "BootstrapMetadata(records=[{}], metadataVersionLevel={}, source=format command)",
            java::join(records, ", "),
            self.version.level()
        )
    }
}

fn metadata_version(release: Option<&str>, level: Option<i16>) -> ToolResult<MetadataVersion> {
    let newest = MetadataVersion::LATEST_PRODUCTION;
    match (release, level) {
        (None, None) => Ok(newest),
        (Some(release), None) => parse_metadata_version(release, newest),
        (Some(_), Some(_)) => Err(ToolError::message(
            "Use --release-version instead of --feature metadata.version=X to avoid ambiguity.",
        )),
        (None, Some(level)) => match MetadataVersion::from_level(level) {
            Some(version) if version <= newest => Ok(version),
            Some(version) => {
                Err(ToolError::message(format!("metadata.version {version} is not yet stable.")))
            }
            None => Err(ToolError::illegal_argument(format!(
                "No MetadataVersion with feature level {level}."
            ))),
        },
    }
}

fn check_levels(levels: &Levels, version: MetadataVersion) -> ToolResult {
    for (&name, &level) in levels {
        let Some(feature) = Feature::from_name(name) else {
            let mut names: Vec<&str> = FEATURES.iter().map(|feature| feature.name).collect();
            names.sort_unstable();
            return Err(ToolError::message(format!(
                "Unsupported feature: {name}. Supported features are: {}",
                names.join(", ")
            )));
        };
        if !feature.has_level(level) {
            let message = format!("No feature:{name} with feature level {level}");
            return Err(ToolError::illegal_argument(message));
        }
        if let Some(needed) = feature.dependency(level).filter(|needed| *needed > version) {
            return Err(ToolError::illegal_argument(format!(
                "{name} could not be set to {level} because it depends on metadata.version level {}",
                needed.level()
            )));
        }
    }
    Ok(())
}

fn check_kraft_version(level: Option<i16>, is_dynamic_quorum: bool) -> ToolResult {
    const FLAGS: &str = "--standalone, --initial-controllers, or --no-initial-controllers";
    match level {
        Some(0) if is_dynamic_quorum => Err(ToolError::message(format!(
            "Cannot set kraft.version to 0 if controller.quorum.voters is empty and one of the \
             flags {FLAGS} is used. For dynamic controllers support, try removing the --feature \
             flag for kraft.version."
        ))),
        Some(level @ 1..) if !is_dynamic_quorum => Err(ToolError::message(format!(
            "Cannot set kraft.version to {level} unless controller.quorum.voters is empty and one \
             of the flags {FLAGS} is used. For dynamic controllers support, try using one of \
             {FLAGS} and removing controller.quorum.voters."
        ))),
        _ => Ok(()),
    }
}

fn voters(options: &FormatOptions, config: &BrokerConfig) -> ToolResult<Vec<Voter>> {
    let is_static = !config.node.controller_quorum_voters.is_empty();
    if is_static && (options.standalone || options.initial_controllers.is_some()) {
        return Err(ToolError::message(
            "You cannot specify controller.quorum.voters and format the node with \
             --initial-controllers or --standalone. If you want to use dynamic quorum, please \
             remove controller.quorum.voters and specify controller.quorum.bootstrap.servers \
             instead.",
        ));
    }
    if let Some(list) = &options.initial_controllers {
        let listener = config.node.controller_listener_names.first().map_or("", String::as_str);
        return parse_voters(list, listener);
    }
    // Unlike Kafka, Ottla can form a single-node quorum without a controller listener.
    let listener = config.listeners.controller_advertised.first();
    if options.standalone {
        let endpoint = listener.map(|listener| {
            let host = if listener.host.is_empty() { "localhost" } else { &listener.host };
            Endpoint { name: listener.name.as_str().into(), host: host.into(), port: listener.port }
        });
        return Ok(vec![voter(config.node.node_id, random_uuid(), endpoint.into_iter().collect())]);
    }
    let is_kafka_controller = config.node.has_controller_role()
        && listener.is_some()
        && config.is_explicit("process.roles");
    if is_kafka_controller && !is_static && !options.no_initial_controllers {
        return Err(ToolError::message(
            "Because controller.quorum.voters is not set on this controller, you must specify one \
             of the following: --standalone, --initial-controllers, or --no-initial-controllers.",
        ));
    }
    Ok(Vec::new())
}

fn parse_voters(list: &str, listener: &str) -> ToolResult<Vec<Voter>> {
    let parse = |text: &str| {
        let (id, rest) = text.split_once('@')?;
        let (address, directory) = rest.rsplit_once(':')?;
        let endpoint = parse_endpoint(listener, address)?;
        let id = id.parse().ok().filter(|id| *id >= 0)?;
        Some(voter(id, parse_uuid(directory).ok()?, vec![endpoint]))
    };
    let mut voters = BTreeMap::new();
    for text in list.trim_end_matches(',').split(',').map(str::trim) {
        let voter = parse(text).ok_or_else(|| {
            ToolError::illegal_argument(format!("'{text}' is not ID@HOST:PORT:DIRECTORY."))
        })?;
        if let Some(Voter { voter_id, .. }) = voters.insert(voter.voter_id, voter) {
            let message = format!("Node id {voter_id} was specified more than once.");
            return Err(ToolError::illegal_argument(message));
        }
    }
    Ok(voters.into_values().collect())
}

pub fn parse_endpoint(listener: &str, address: &str) -> Option<Endpoint> {
    let (host, port) = address.rsplit_once(':')?;
    let host = host.trim_matches(['[', ']']).into();
    Some(Endpoint { name: listener.into(), host, port: port.parse().ok()? })
}

pub fn voter(voter_id: i32, voter_directory_id: Uuid, endpoints: Vec<Endpoint>) -> Voter {
    let k_raft_version_feature =
        KRaftVersionFeature { min_supported_version: 0, max_supported_version: 1 };
    Voter { voter_id, voter_directory_id, endpoints, k_raft_version_feature }
}
