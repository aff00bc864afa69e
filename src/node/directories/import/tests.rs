//! Tests of which Kafka metadata is imported, and of the reasons given when it is rejected.

use super::*;
use ottla_base::common::Offset;
use ottla_base::env::SimFiles;
use ottla_base::machine::Record;
use ottla_protocol::batch::BatchBuilder;
use ottla_protocol::records::control::{
    self, KRaftVersionRecord, LeaderChangeMessage, Voter, VoterKey, VotersRecord,
};
use ottla_protocol::records::metadata::*;
use ottla_protocol::wire::MessageCodec;

fn broker(id: i32) -> Vec<u8> {
    let record = RegisterBrokerRecord { broker_id: id, ..Default::default() };
    encode(record.into())
}

fn topic(name: &str, id: u128) -> Vec<u8> {
    let topic_id = uuid::Uuid::from_u128(id);
    encode(TopicRecord { name: name.into(), topic_id, ..Default::default() }.into())
}

fn feature(name: &str, feature_level: i16) -> Vec<u8> {
    encode(FeatureLevelRecord { name: name.into(), feature_level }.into())
}

fn encode(record: MetadataRecord) -> Vec<u8> {
    Record::encode(&record).value.unwrap_or_default().to_vec()
}

fn kafka_only(record: impl Into<KafkaOnlyRecord>) -> Vec<u8> {
    record.into().encode().unwrap().to_vec()
}

fn acl(id: u128, operation: i8) -> Vec<u8> {
    let record = AccessControlEntryRecord {
        id: uuid::Uuid::from_u128(id),
        resource_type: 2,
        resource_name: format!("t{id}").into(),
        pattern_type: 3,
        principal: "User:ann".into(),
        host: "*".into(),
        operation,
        permission_type: 3,
    };
    encode(record.into())
}

fn password(name: &str) -> Vec<u8> {
    let record =
        UserScramCredentialRecord { name: name.into(), mechanism: 2, ..Default::default() };
    encode(record.into())
}

fn config(kind: i8, resource: &str, name: &str, value: Option<&str>) -> Vec<u8> {
    let record = ConfigRecord {
        resource_type: kind,
        resource_name: resource.into(),
        name: name.into(),
        value: value.map(Into::into),
        ..Default::default()
    };
    encode(record.into())
}

fn control(kind: i16, message: &impl MessageCodec) -> Bytes {
    let mut value = bytes::BytesMut::new();
    message.encode(&mut value, 0).unwrap();
    let mut builder = BatchBuilder::new(0).control();
    builder.push(0, Some(&control::control_key(kind)), Some(&value), &[]);
    builder.build()
}

fn dynamic_quorum() -> Bytes {
    control(control::KRAFT_VERSION, &KRaftVersionRecord { version: 0, k_raft_version: 1 })
}

/// A Voters record in which node `id` has directory `id` and listens on port 9093 of its host.
fn voters(hosts: &[(i32, &str)]) -> Bytes {
    let voter = |(id, host): &(i32, &str)| Voter {
        voter_id: *id,
        voter_directory_id: uuid::Uuid::from_u128(*id as u128),
        endpoints: vec![control::Endpoint { name: "C".into(), host: (*host).into(), port: 9093 }],
        ..Default::default()
    };
    let record = VotersRecord { version: 0, voters: hosts.iter().map(voter).collect() };
    control(control::KRAFT_VOTERS, &record)
}

fn leader_change(ids: &[i32]) -> Bytes {
    let voters = ids.iter().map(|id| VoterKey { voter_id: *id, ..Default::default() }).collect();
    control(control::LEADER_CHANGE, &LeaderChangeMessage { voters, ..Default::default() })
}

fn batch(base: Offset, values: &[Vec<u8>]) -> Bytes {
    let mut builder = BatchBuilder::new(base);
    values.iter().for_each(|value| builder.push(0, None, Some(value), &[]));
    builder.build()
}

/// Imports a metadata log that consists of the single segment `log`.
fn import_log(log: &[u8]) -> Result<ImportedMetadata, String> {
    let files = Files::Sim(SimFiles::default());
    let dir = Path::new("/m");
    files.create_dir_all(dir).unwrap();
    files.write(&dir.join("00000000000000000000.log"), log).unwrap();
    let replay = read_log(&files, dir);
    let result = replay.and_then(|it| it.into_imported(BrokerId(1)));
    let shorten = |message: String| message.replace(CLUSTER_ADVICE, "advice");
    result.map_err(|message| shorten(message).replace("`/m/00000000000000000000.log`: ", ""))
}

fn import_topic_names(log: &[u8]) -> Result<Vec<String>, String> {
    let ImportedMetadata::Cluster(records) = import_log(log)? else {
        return Err("only formatted".to_owned());
    };
    let name = |record: &MetadataRecord| match record {
        MetadataRecord::Topic(topic) => Some(topic.name.to_string()),
        _ => None,
    };
    Ok(records.iter().filter_map(name).collect())
}

/// The records of a log, and the expected topic names or error.
type ImportCase<'a> = (Vec<Vec<u8>>, Result<&'a [&'a str], &'a str>);

#[test]
fn unsupported_metadata_is_rejected_with_the_reason() {
    let begin = BeginTransactionRecord::default();
    let end = EndTransactionRecord::default();
    let begin = kafka_only(begin);
    let end = kafka_only(end);
    let abort = kafka_only(AbortTransactionRecord::default());
    let clear_elr = encode(ClearElrRecord::default().into());
    #[rustfmt::skip] // columns
    let table: Vec<ImportCase<'_>> = vec![
        (vec![broker(1), topic("t", 1)],                                    Ok(&["t"])),
        (vec![broker(1), feature("group.version", 1), topic("t", 1)],       Ok(&["t"])),
        (vec![feature("metadata.version", 99)],                             Err("its metadata.version is 99; only 7 to 33 are supported")),
        (vec![broker(1), feature("metadata.version", 99)],                  Err("its metadata.version is 99; only 7 to 33 are supported")),
        (vec![topic("t", 1)],                                               Err("no broker 1 is registered; advice")),
        (vec![broker(1), broker(2)],                                        Err("its cluster has other brokers, such as 2; advice")),
        (vec![broker(1), vec![1, 99, 0]],                                   Err("metadata record type 99 is not known")),
        (vec![broker(1), config(16, "m", "metrics", Some("*"))],            Ok(&[])),
        (vec![broker(1), config(16, "m", "metrics", Some("*")), config(16, "m", "metrics", None)], Ok(&[])),
        (vec![broker(1), topic("t", 1), config(2, "t", "remote.storage.enable", Some("true"))],    Err("topic `t` has `remote.storage.enable`, but remote storage is not supported")),
        (vec![broker(1), topic("t", 1), config(2, "t", "remote.storage.enable", Some("false"))],   Ok(&["t"])),
        // Records that have no effect on a single node.
        (vec![broker(1), topic("t", 1), clear_elr],                          Ok(&["t"])),
        (vec![broker(1), encode(RegisterControllerRecord::default().into()), encode(UnregisterControllerRecord::default().into())], Ok(&[])),
        (vec![broker(1), kafka_only(ZkMigrationStateRecord::default())],         Ok(&[])),
        // Transactions of the metadata log.
        (vec![broker(1), begin.clone(), topic("t", 1), end],                Ok(&["t"])),
        (vec![broker(1), begin.clone(), topic("t", 1), abort],              Ok(&[])),
        (vec![broker(1), begin, topic("t", 1)],                             Ok(&[])),
    ];
    for (records, expected) in table {
        let expected = expected.map(|names| names.iter().map(|it| (*it).to_owned()).collect());
        assert_eq!(
            import_topic_names(&batch(0, &records)),
            expected.map_err(str::to_owned),
            "{records:?}"
        );
    }
}

#[test]
fn acls_and_users_are_imported_behind_the_level_that_keeps_earlier_releases_out() {
    let removal = encode(RemoveAccessControlEntryRecord { id: uuid::Uuid::from_u128(7) }.into());
    let log = [feature("metadata.version", 30), broker(1), acl(7, 3), acl(8, 3), removal];
    let imported = import_log(&batch(0, &[&log[..], &[password("ann")]].concat())).unwrap();
    assert_eq!(imported.initial_users().len(), 1);
    let ImportedMetadata::Cluster(records) = imported else { panic!("{imported:?}") };
    let records: Vec<_> = records.into_iter().map(encode).collect();
    assert_eq!(records[1], feature("ottla.security.version", 1));
    assert_eq!(records[3..], [acl(8, 3), password("ann")]);
}

#[test]
fn an_acl_that_is_not_understood_is_not_dropped() {
    let error = import_log(&batch(0, &[broker(1), acl(7, 99)])).unwrap_err();
    assert!(error.starts_with("this version does not understand AccessControlEntry"), "{error}");
}

#[test]
fn a_formatted_directory_provides_its_scram_users() {
    let imported = import_log(&batch(0, &[feature("metadata.version", 30), password("ann")]));
    let Ok(ImportedMetadata::Formatted { credentials, .. }) = imported else {
        panic!("{imported:?}")
    };
    assert_eq!(credentials.into_iter().map(encode).collect::<Vec<_>>(), [password("ann")]);
}

#[test]
fn a_formatted_but_unused_directory_provides_the_feature_levels() {
    let metadata = feature("metadata.version", 30);
    #[rustfmt::skip] // columns
    let table: [(Vec<Vec<u8>>, FeatureLevels); 3] = [
        (vec![metadata.clone()],                                        [("metadata.version", 30)].into()),
        (vec![metadata.clone(), feature("group.version", 1)],           [("metadata.version", 30), ("group.version", 1)].into()),
        (vec![metadata, feature("a.feature.of.a.later.version", 1)],    [("metadata.version", 30)].into()),
    ];
    for (records, levels) in table {
        let actual = import_log(&batch(0, &records));
        let voters = InitialVoters::Unspecified;
        assert_eq!(
            actual,
            Ok(ImportedMetadata::Formatted { levels, voters, credentials: Vec::new() }),
            "{records:?}"
        );
    }
}

/// File names with their contents.
type FileContents<'a> = &'a [(&'a str, &'a [u8])];

const FIRST_CHECKPOINT: &str = "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint";
const FIRST_SEGMENT: &str = "__cluster_metadata-0/00000000000000000000.log";

/// A file system with `contents` in the directory `/m`.
fn files_with(contents: FileContents<'_>) -> Files {
    let files = Files::Sim(SimFiles::default());
    for (name, content) in contents {
        let path = Path::new("/m").join(name);
        files.create_dir_all(path.parent().unwrap()).unwrap();
        files.write(&path, content).unwrap();
    }
    files
}

fn import_files(contents: FileContents<'_>) -> Result<Option<ImportedMetadata>, NodeError> {
    let dirs = [("/m".into(), LogDirSummary::default())];
    read_kafka_metadata(BrokerId(1), &files_with(contents), Path::new("/m"), &dirs)
}

#[test]
fn the_formatting_of_any_kafka_version_tells_the_levels_and_the_voters() {
    let features = batch(0, &[feature("metadata.version", 30)]);
    let standalone = [dynamic_quorum(), voters(&[(1, "a")])].concat();
    let pair = [dynamic_quorum(), voters(&[(1, "a"), (2, "::1")]), features.clone()].concat();
    let joining = [dynamic_quorum(), features.clone()].concat();
    let voter = |node_id: i32, address: &str| ottla_quorum::Contact {
        node_id: Some(node_id),
        address: address.into(),
    };
    let listed = |voters| Some(InitialVoters::Listed(voters));
    #[rustfmt::skip] // columns
    let table: [(FileContents<'_>, Option<InitialVoters>); 6] = [
        (&[("bootstrap.checkpoint", &features)], Some(InitialVoters::Unspecified)),
        (&[(FIRST_CHECKPOINT, &features)],       Some(InitialVoters::Unspecified)),
        (&[(FIRST_CHECKPOINT, &pair)],           listed(vec![voter(1, "a:9093"), voter(2, "[::1]:9093")])),
        (&[(FIRST_CHECKPOINT, &joining)],        Some(InitialVoters::None)),
        // Before Kafka 4.4, the voters and the features are in separate files.
        (&[(FIRST_CHECKPOINT, &standalone), ("bootstrap.checkpoint", &features)], listed(vec![voter(1, "a:9093")])),
        (&[("other.checkpoint", &features)],     None),
    ];
    for (contents, voters) in table {
        let levels: FeatureLevels = [("metadata.version", 30)].into();
        let expected = voters.map(|voters| ImportedMetadata::Formatted {
            levels,
            voters,
            credentials: Vec::new(),
        });
        assert_eq!(import_files(contents).unwrap(), expected);
    }
}

#[test]
fn a_broker_only_node_accepts_a_directory_that_kafka_only_formatted() {
    let features = batch(0, &[feature("metadata.version", 30)]);
    let used = [leader_change(&[9]), batch(1, &[broker(1)])].concat();
    #[rustfmt::skip] // columns
    let table: [(FileContents<'_>, bool); 5] = [
        (&[("meta.properties", b"")],                                     true),
        (&[("bootstrap.checkpoint", &features)],                          true),
        (&[(FIRST_CHECKPOINT, &features), (FIRST_SEGMENT, b"")],          true),
        (&[(FIRST_SEGMENT, &used)],                                       false),
        (&[(FIRST_SEGMENT, &used), ("__ottla_metadata/quorum.log", b"")], true),
    ];
    for (index, (contents, is_accepted)) in table.into_iter().enumerate() {
        let result = check_unused_by_kafka(&files_with(contents), Path::new("/m"));
        assert_eq!(result.is_ok(), is_accepted, "row {index}: {result:?}");
    }
}

#[test]
fn a_torn_tail_is_ignored_and_an_offset_gap_is_rejected() {
    let valid = batch(0, &[broker(1), topic("t", 1)]);
    let torn = [&valid[..], &batch(2, &[topic("u", 2)])[..70]].concat();
    assert_eq!(import_topic_names(&torn), Ok(vec!["t".to_owned()]));
    let with_gap = [&valid[..], &batch(3, &[topic("u", 2)])[..]].concat();
    assert_eq!(import_topic_names(&with_gap).unwrap_err(), "offset 2 is missing");
    let mut corrupt =
        [&valid[..], &batch(2, &[topic("u", 2)]), &batch(3, &[topic("v", 3)])].concat();
    corrupt[valid.len() + 70] ^= 1;
    assert_eq!(
        import_topic_names(&corrupt).unwrap_err(),
        format!("corrupt at byte {}", valid.len())
    );
}

#[test]
fn corruption_in_the_middle_of_the_log_is_never_mistaken_for_its_end() {
    let first = batch(0, &[broker(1)]);
    let middle = batch(1, &[topic("t", 1)]);
    let log = [&first[..], &middle, &batch(2, &[topic("u", 2)])].concat();
    for (position, bit) in
        (0..middle.len()).flat_map(|position| (0..8).map(move |bit| (position, bit)))
    {
        let mut corrupt = log.clone();
        corrupt[first.len() + position] ^= 1 << bit;
        if let Ok(topics) = import_topic_names(&corrupt) {
            assert_eq!(topics, ["t", "u"], "bit {bit} of byte {position}");
        }
    }
}

#[test]
fn only_a_quorum_with_this_node_as_sole_voter_is_imported() {
    let metadata_version = feature("metadata.version", 30);
    #[rustfmt::skip] // columns
    let table = [
        (leader_change(&[1]),           broker(1),        None),
        (leader_change(&[9]),           broker(1),        Some("its only controller is node 9, this is node 1; advice")),
        (leader_change(&[1, 2]),        broker(1),        Some("its quorum has 2 controllers; advice")),
        (voters(&[(1, "a"), (2, "b")]), broker(1),        Some("its quorum has 2 controllers; advice")),
        (leader_change(&[1, 2]),        metadata_version, Some("its quorum has 2 controllers; advice")),
    ];
    for (quorum, record, expected_error) in table {
        let result = import_log(&[quorum, batch(1, &[record])].concat());
        assert_eq!(result.err().as_deref(), expected_error);
    }
}

#[test]
fn a_snapshot_does_not_hide_the_other_voters_of_a_static_quorum() {
    let snapshot = batch(0, &[broker(1)]);
    let state = br#"{"leaderId":2,"leaderEpoch":4,"currentVoters":[{"voterId":1},{"voterId":2}]}"#;
    let result = import_files(&[
        ("__cluster_metadata-0/00000000000000000077-0000000004.checkpoint", &snapshot),
        ("__cluster_metadata-0/quorum-state", state),
    ]);
    let message = result.unwrap_err().to_string();
    assert!(message.contains("its quorum has 2 controllers; only a single node"), "{message}");
}

/// The fixtures are metadata logs of real nodes. They include a deleted topic, transactions,
/// groups, and a quota that was set and then removed.
#[test]
fn logs_written_by_old_and_new_kafka_versions_are_imported() {
    let common_topics =
        ["__consumer_offsets", "__transaction_state", "forever", "plain", "sized", "table"];
    let legacy_topics = ["old-diff", "old-down", "old-format", "old-seg"];
    let table: [(&str, &[u8], &[&str]); 3] = [
        ("3.3.2", include_bytes!("fixtures/3.3.2.log"), &legacy_topics),
        ("3.9.1", include_bytes!("fixtures/3.9.1.log"), &legacy_topics),
        ("4.4.0", include_bytes!("fixtures/4.4.0.log"), &[]),
    ];
    for (version, log, extra_topics) in table {
        let mut expected: Vec<String> =
            common_topics.iter().chain(extra_topics).map(|name| (*name).to_owned()).collect();
        expected.sort_unstable();
        assert_eq!(import_topic_names(log), Ok(expected), "{version}");
        let Ok(ImportedMetadata::Cluster(records)) = import_log(log) else {
            unreachable!("imported above")
        };
        let is_unlimited_retention = |record: &MetadataRecord| match record {
            MetadataRecord::Config(config) => {
                &*config.resource_name == "forever" && config.value.as_deref() == Some("-1")
            }
            _ => false,
        };
        assert!(records.iter().any(is_unlimited_retention), "{version}");
    }
}
