//! Share and streams groups, as a Kafka left them: they stay, and nobody works with them by mistake.

use super::super::*;
use super::bench::*;
use crate::machine::{EntryKind, JournalRecord, Record};

/// A record of group `g` with this key type.
fn record(kind: u8, rest: &[u8], value: Option<&'static [u8]>) -> GroupRecord {
    let key = [&[0, kind][..], b"\0\x01g", rest].concat();
    let record = JournalRecord { key: Some(key.into()), value: value.map(Into::into) };
    GroupRecord::decode(&record).unwrap().unwrap()
}

/// With the records of a group of that type, and an offset of it.
fn fixture_with_group(metadata: u8, member: u8) -> GroupFixture {
    let mut bench = GroupFixture::new();
    bench.commit(commit_as("", -1, 5));
    let kept = [record(metadata, b"", Some(b"epoch")), record(member, b"\0\x01m", Some(b"member"))];
    kept.into_iter().for_each(|record| bench.replay(EntryKind::Plain, Some(record)));
    bench.fail_over();
    bench
}

const SHARE: (u8, u8) = (11, 10);
const STREAMS: (u8, u8) = (17, 19);

#[test]
fn unsupported_group_is_listed_and_keeps_its_offsets() {
    for ((metadata, member), name) in [(SHARE, "share"), (STREAMS, "streams")] {
        let mut bench = fixture_with_group(metadata, member);
        let GroupAnswer::List(listed) = bench.call(GroupRequest::List(ListGroupsFilter::default()))
        else {
            panic!("a list")
        };
        assert_eq!((listed.len(), listed[0].group_type), (1, name));
        assert!(bench.describe("g").unwrap_err().to_string().ends_with("is not a classic group."));
        let month_ms = 30 * 24 * 3_600_000;
        bench.advance_ms(month_ms);
        assert_eq!(bench.offsets().len(), 1, "no member could commit here meanwhile");
    }
}

#[test]
fn classic_group_can_replace_a_streams_group_but_not_a_share_group() {
    let mut share = fixture_with_group(SHARE.0, SHARE.1);
    let ticket = share.join(join_as(""));
    assert_eq!(
        share.expect_join_error(ticket).error,
        GroupClientError::InconsistentProtocol.into()
    );
    let mut streams = fixture_with_group(STREAMS.0, STREAMS.1);
    streams.join_with_id(join_as(""));
    streams.fail_over();
    assert_eq!((streams.state(), streams.offsets().len()), ("Empty", 1));
}

#[test]
fn a_deleted_group_leaves_no_record() {
    let mut bench = fixture_with_group(SHARE.0, SHARE.1);
    let deleted = bench.call(GroupRequest::Delete("g".into()));
    assert_eq!(deleted, GroupAnswer::Delete(Ok(DeletionProgress::Done)));
    assert_eq!((bench.machine.group_count(), bench.machine.offset_count()), (0, 0));
    let ends = |record: &&GroupRecord| matches!(record, GroupRecord::Unsupported(it) if it.value.is_none());
    assert_eq!(bench.log.iter().filter(ends).count(), 2);
}
