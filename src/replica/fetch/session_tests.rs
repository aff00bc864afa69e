//! Tests of incremental fetch sessions (KIP-227, C016).

use super::*;
use crate::CompactedAgainst;
use crate::error::ReplicaError;
use crate::partition::LogReadInfo;
use ottla_base::common::Offset;

fn sessions(slots: usize) -> FetchSessionCache {
    let evicted = ottla_base::telemetry::Metrics::new().fetch_sessions_evicted;
    FetchSessionCache::new(slots, Random::seeded(7), evicted)
}

fn at(seconds: u64) -> Instant {
    Instant(Duration::from_secs(seconds))
}

fn fetch_partition(partition: i32, fetch_offset: Offset) -> FetchPartition {
    FetchPartition {
        topic: TopicRef::Name("t".into()),
        partition,
        position: 0,
        fetch_offset,
        partition_max_bytes: 1000,
        current_leader_epoch: None,
        last_fetched_epoch: None,
        compacted_against: CompactedAgainst::NONE,
        log_start_offset: -1,
        high_watermark: Offset::MAX,
        reported: None,
    }
}

static OWNER: std::sync::LazyLock<Arc<str>> = std::sync::LazyLock::new(|| "alice".into());

fn session_params(id: i32, epoch: i32, partitions: &[i32]) -> FetchSessionParams<'static> {
    FetchSessionParams {
        id,
        epoch,
        owner: &OWNER,
        by_topic_id: false,
        privileged: false,
        parking: None,
        parking_limits: None,
        receipt: Receipt::Absent,
        partitions: partitions.iter().map(|partition| fetch_partition(*partition, 0)).collect(),
        forgotten: Vec::new(),
    }
}

/// The read result of a partition without new records.
fn empty_read(
    high_watermark: Offset,
    log_start_offset: Offset,
) -> Result<LogReadInfo, ReplicaError> {
    Ok(LogReadInfo {
        high_watermark,
        last_stable_offset: high_watermark,
        log_start_offset,
        aborted_transactions: None,
        diverging_epoch: None,
        slices: None,
        fetch_offset: 0,
        preferred_replica: None,
        is_throttled: false,
        compaction: None,
        is_evicted: false,
    })
}

/// Supplies the read result for each partition index.
type PartitionReader<'a> = dyn Fn(i32) -> Result<LogReadInfo, ReplicaError> + 'a;
type SessionFetchResult = Result<(i32, Vec<i32>), FetchSessionError>;

/// Serves a request from `read`. Returns the session id and the partitions in the response.
fn serve_fetch(
    sessions: &FetchSessionCache,
    params: FetchSessionParams,
    now: Instant,
    read: impl Fn(i32) -> Result<LogReadInfo, ReplicaError>,
) -> SessionFetchResult {
    let FetchContext { partitions, ticket, .. } = sessions.begin_fetch(params, now)?;
    let fetched = |request: &FetchPartition| request.with_result(read(request.partition));
    let mut result = FetchResult { partitions: partitions.iter().map(fetched).collect() };
    let id = sessions.finish_fetch(ticket, &mut result, partitions, now)?;
    Ok((id, result.partitions.iter().map(|request| request.partition).collect()))
}

#[test]
fn a_sessionless_fetch_returns_all_partitions_and_caches_nothing() {
    let sessions = sessions(10);
    let response =
        serve_fetch(&sessions, session_params(0, -1, &[0, 1]), at(0), |_| empty_read(5, 0));
    assert_eq!((response, sessions.count()), (Ok((NO_SESSION, vec![0, 1])), 0));
}

#[test]
fn a_session_returns_only_changes_and_rejects_wrong_epochs() {
    let sessions = sessions(10);
    let (id, first) =
        serve_fetch(&sessions, session_params(0, 0, &[0, 1]), at(0), |_| empty_read(5, 0)).unwrap();
    assert!(id > 0);
    assert_eq!(first, [0, 1]);
    let unknown = || Err(ReplicaError::unknown_partition());
    let moved = |partition: i32| empty_read(if partition == 1 { 6 } else { 5 }, 0);
    let failed = |partition: i32| if partition == 0 { unknown() } else { empty_read(6, 0) };
    let trimmed = |_| empty_read(6, 3);
    let wrong =
        |requested, expected| Err(FetchSessionError::InvalidEpoch { id, requested, expected });
    #[rustfmt::skip]
    let table: [(&str, i32, &PartitionReader<'_>, SessionFetchResult); 9] = [
        ("idle",                  1, &|_| empty_read(5, 0), Ok((id, vec![]))),
        ("epoch used before",     1, &|_| empty_read(5, 0), wrong(1, 2)),
        ("epoch not yet reached", 3, &|_| empty_read(5, 0), wrong(3, 2)),
        ("high watermark moved",  2, &moved,          Ok((id, vec![1]))),
        ("an error",              3, &failed,         Ok((id, vec![0]))),
        ("the error stays",       4, &failed,         Ok((id, vec![0]))),
        ("the error clears",      5, &moved,          Ok((id, vec![0]))),
        ("log start moved",       6, &trimmed,        Ok((id, vec![0, 1]))),
        ("nothing new",           7, &trimmed,        Ok((id, vec![]))),
    ];
    for (name, epoch, read, response) in table {
        assert_eq!(
            serve_fetch(&sessions, session_params(id, epoch, &[]), at(1), read),
            response,
            "{name}"
        );
    }
}

#[test]
fn a_follower_that_changes_its_position_is_told_the_offsets_again() {
    for (privileged, expected) in [(true, vec![1]), (false, vec![])] {
        let sessions = sessions(10);
        let read = |_| empty_read(5, 0);
        let full = FetchSessionParams { privileged, ..session_params(0, 0, &[0, 1]) };
        let (id, _) = serve_fetch(&sessions, full, at(0), read).unwrap();
        let next = |epoch, partitions: &[i32]| {
            serve_fetch(&sessions, session_params(id, epoch, partitions), at(0), read)
        };
        assert_eq!(next(1, &[1]), Ok((id, expected)));
        assert_eq!(next(2, &[]), Ok((id, vec![])));
    }
}

#[test]
fn partitions_join_change_and_leave_a_session() {
    let sessions = sessions(10);
    let read = |_| empty_read(5, 0);
    let (id, _) = serve_fetch(&sessions, session_params(0, 0, &[0]), at(0), read).unwrap();
    assert_eq!(serve_fetch(&sessions, session_params(id, 1, &[2]), at(0), read), Ok((id, vec![2])));
    let mut forget = session_params(id, 2, &[]);
    forget.forgotten = vec![(TopicRef::Name("t".into()), 0)];
    let context = sessions.begin_fetch(forget, at(0)).unwrap();
    assert_eq!(context.partitions.iter().map(|p| p.partition).collect::<Vec<_>>(), [2]);
    let mut all = session_params(id, 3, &[5]);
    all.forgotten = vec![(TopicRef::Name("t".into()), 2), (TopicRef::Name("t".into()), 5)];
    assert_eq!(serve_fetch(&sessions, all, at(0), read), Ok((NO_SESSION, vec![5])));
    let not_found = Err(FetchSessionError::NotFound { id });
    assert_eq!(serve_fetch(&sessions, session_params(id, 4, &[]), at(0), read), not_found);
}

#[test]
fn a_session_can_be_closed_or_replaced_but_not_switched_to_topic_ids() {
    let sessions = sessions(10);
    let read = |_| empty_read(5, 0);
    let (id, _) = serve_fetch(&sessions, session_params(0, 0, &[0]), at(0), read).unwrap();
    let by_id = FetchSessionParams { by_topic_id: true, ..session_params(id, 1, &[]) };
    assert_eq!(
        serve_fetch(&sessions, by_id, at(0), read),
        Err(FetchSessionError::TopicIdMismatch { id })
    );
    let (next, _) = serve_fetch(&sessions, session_params(id, 0, &[0]), at(0), read).unwrap();
    assert_ne!(next, id);
    let not_found = Err(FetchSessionError::NotFound { id });
    assert_eq!(serve_fetch(&sessions, session_params(id, 1, &[]), at(0), read), not_found);
    let closed = serve_fetch(&sessions, session_params(next, -1, &[0]), at(0), read);
    assert_eq!((closed, sessions.count()), (Ok((NO_SESSION, vec![0])), 0));
    let never = Err(FetchSessionError::NotFound { id: 0 });
    assert_eq!(serve_fetch(&sessions, session_params(0, 5, &[]), at(0), read), never);
}

#[test]
fn a_full_cache_evicts_stale_or_less_valuable_sessions() {
    let read = |_| empty_read(5, 0);
    #[rustfmt::skip]
    let table = [
        // newcomer at s  used last at s  privileged  size  gets a place
        (10,              0,              false,      9,    false), // all are young
        (119,             119,            false,      9,    false),
        (121,             0,              false,      1,    true),  // one is stale
        (121,             121,            false,      1,    false), // old, but as large
        (121,             121,            false,      9,    true),  // old and smaller
        (121,             119,            false,      9,    false), // was young when last used
        (10,              0,              true,       1,    true),  // followers go first
    ];
    for (now, used, privileged, size, gets_slot) in table {
        let sessions = sessions(1);
        let (id, _) = serve_fetch(&sessions, session_params(0, 0, &[0, 1]), at(0), read).unwrap();
        serve_fetch(&sessions, session_params(id, 1, &[]), at(used), read).unwrap();
        let partitions: Vec<i32> = (0..size).collect();
        let newcomer = FetchSessionParams { privileged, ..session_params(0, 0, &partitions) };
        let (new, _) = serve_fetch(&sessions, newcomer, at(now), read).unwrap();
        assert_eq!(new != NO_SESSION, gets_slot, "at {now}, used {used}, {privileged}, {size}");
        let old_survives = sessions.begin_fetch(session_params(id, 2, &[]), at(now)).is_ok();
        assert_eq!(old_survives, !gets_slot);
    }
}

#[test]
fn the_last_entry_of_a_duplicate_partition_wins() {
    let sessions = sessions(1);
    let mut twice = session_params(0, -1, &[1, 2]);
    twice.partitions.push(fetch_partition(1, 77));
    let partitions = sessions.begin_fetch(twice, at(0)).unwrap().partitions;
    let named: Vec<_> = partitions.iter().map(|p| (p.partition, p.fetch_offset)).collect();
    assert_eq!(named, [(1, 77), (2, 0)]);
}

#[test]
fn sessions_together_hold_no_more_partitions_than_their_limit() {
    let sessions = sessions(10).with_partitions_max(Some(3));
    let fetch = |params, seconds| serve_fetch(&sessions, params, at(seconds), |_| empty_read(5, 0));
    fetch(session_params(0, 0, &[0, 1]), 0).unwrap();
    assert_eq!(fetch(session_params(0, 0, &[0, 1]), 0), Ok((NO_SESSION, vec![0, 1])));
    let (id, _) = fetch(session_params(0, 0, &[0]), 0).unwrap();
    assert_eq!(fetch(session_params(id, 1, &[0]), 0), Ok((id, vec![])));
    assert_eq!(fetch(session_params(id, 2, &[1]), 0), Err(FetchSessionError::NotFound { id }));
    assert_eq!(sessions.partition_count(), 2);
    fetch(session_params(0, 0, &[0, 1, 2]), 121).unwrap();
    assert_eq!(sessions.partition_count(), 3, "the stale session was evicted");
}
