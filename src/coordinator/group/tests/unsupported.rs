//! Share and streams groups written by Kafka are retained and not mistaken for another type.

use super::fixture::*;
use super::*;
use ottla_base::machine::{EntryKind, JournalRecord, Record};

/// Kafka's record key types for the group metadata and the members of one group type.
struct KeyTypes {
    metadata: u8,
    member: u8,
}

const SHARE: KeyTypes = KeyTypes { metadata: 11, member: 10 };
const STREAMS: KeyTypes = KeyTypes { metadata: 17, member: 19 };

/// A record of group `g` with the key type `kind`.
fn record(kind: u8, rest: &[u8], value: Option<&'static [u8]>) -> GroupRecord {
    let key = [&[0, kind][..], b"\0\x01g", rest].concat();
    let record = JournalRecord { key: Some(key.into()), value: value.map(Into::into) };
    GroupRecord::decode(&record).unwrap().unwrap()
}

/// A fixture whose group `g` has one offset and two records of the given key types.
fn fixture_with_group(key_types: &KeyTypes) -> GroupFixture {
    let mut fixture = GroupFixture::new();
    fixture.commit(commit_as("", -1, 5));
    let records = [
        record(key_types.metadata, b"", Some(b"epoch")),
        record(key_types.member, b"\0\x01m", Some(b"member")),
    ];
    records.into_iter().for_each(|record| fixture.replay(EntryKind::Plain, Some(record)));
    fixture.fail_over();
    fixture
}

#[test]
fn unsupported_group_is_listed_and_keeps_its_offsets() {
    for (key_types, name) in [(SHARE, "share"), (STREAMS, "streams")] {
        let mut fixture = fixture_with_group(&key_types);
        let listed = fixture.call(ListGroupsParams::default());
        assert_eq!((listed.len(), listed[0].group_type), (1, name));
        assert!(
            fixture.describe("g").unwrap_err().to_string().ends_with("is not a classic group.")
        );
        let month_ms = 30 * 24 * 3_600_000;
        fixture.advance_ms(month_ms);
        assert_eq!(fixture.offsets().len(), 1, "its offsets never expire");
    }
}

#[test]
fn classic_group_can_replace_a_streams_group_but_not_a_share_group() {
    let mut share = fixture_with_group(&SHARE);
    let ticket = share.join(join_as(""));
    assert_eq!(
        share.expect_join_error(ticket).error,
        GroupClientError::InconsistentProtocol.into()
    );
    let mut streams = fixture_with_group(&STREAMS);
    streams.join_with_id(join_as(""));
    streams.fail_over();
    assert_eq!((streams.state(), streams.offsets().len()), ("Empty", 1));
}

#[test]
fn a_deleted_group_leaves_no_record() {
    let mut fixture = fixture_with_group(&SHARE);
    let deleted = fixture.call(DeleteGroup { group_id: "g".into() });
    assert_eq!(deleted, Ok(DeletionProgress::Done));
    assert_eq!((fixture.machine.group_count(), fixture.machine.offset_count()), (0, 0));
    let is_tombstone = |record: &&GroupRecord| matches!(record, GroupRecord::Unsupported(it) if it.value.is_none());
    assert_eq!(fixture.log.iter().filter(is_tombstone).count(), 2);
}
