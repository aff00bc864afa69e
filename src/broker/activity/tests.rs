//! What the rings keep, and what makes room.

use std::time::Duration;

use super::rings::{CLIENT_ERRORS_MAX, CLIENTS_MAX, ERRORS_MAX, Membership, REQUESTS_MAX};
use super::*;
use ottla_protocol::api::ApiKey;
use ottla_protocol::batch::{BatchError, RecordError, RecordErrorKind, RecordErrors};
use ottla_protocol::error::ErrorCode;
use ottla_replica::ReplicaClientError;

fn connection(id: &str) -> Membership {
    let (listener, principal, software) = Default::default();
    Membership::new(ClientKey {
        id: id.to_owned(),
        host: [127, 0, 0, 1].into(),
        listener,
        principal,
        software,
    })
}

fn failure(code: ErrorCode, topic: usize) -> Failure {
    let subject = Some(Subject::Topic(topic.to_string()));
    Failure { subject, ..Failure::new(FailureKind::Code(code as i16), Cause::Unknown) }
}

fn report_of(rings: &Rings, id: &str) -> ClientReport {
    rings.report(Some(id), 0).clients.into_iter().find(|it| it.0.id == id).unwrap().1
}

#[test]
fn a_client_that_has_left_keeps_its_counted_errors() {
    let mut rings = Rings::default();
    for now_ms in [10, 20, 30] {
        let mut member = connection("app");
        rings.add_error(&mut member, Some(0), failure(ErrorCode::MessageTooLarge, 0), now_ms);
        rings.leave(&member, now_ms);
    }
    let report = report_of(&rings, "app");
    assert_eq!((report.open_connections, report.total_connections), (0, 3));
    assert!(matches!(report.errors[..], [ErrorEntry { count: 3, first_ms: 10, last_ms: 30, .. }]));
}

#[test]
fn passing_clients_push_out_neither_a_connected_nor_a_failed_one() {
    let (mut rings, mut failed) = (Rings::default(), connection("failed"));
    rings.add_use(&mut connection("connected"), 0, &[], 0);
    rings.add_error(&mut failed, Some(0), failure(ErrorCode::MessageTooLarge, 0), 0);
    rings.leave(&failed, 0);
    for number in 0..CLIENTS_MAX + 10 {
        let mut member = connection(&number.to_string());
        rings.add_error(&mut member, Some(0), failure(ErrorCode::NotCoordinator, 0), 1);
        rings.leave(&member, 1);
    }
    let report = rings.report(None, 1);
    assert_eq!((report.clients.len(), report.is_partial), (CLIENTS_MAX, true));
    assert!(report.clients.iter().map(|it| it.1.errors.len()).sum::<usize>() <= ERRORS_MAX);
    assert_eq!(report_of(&rings, "connected").open_connections, 1);
    assert_eq!(report_of(&rings, "failed").errors.len(), 1);
}

#[test]
fn a_forgotten_connection_does_not_count_against_a_new_entry() {
    let (mut rings, mut old) = (Rings::default(), connection("app"));
    rings.add_lookup(&mut old, 0);
    for number in 0..CLIENTS_MAX {
        rings.add_use(&mut connection(&number.to_string()), 0, &[], 1);
    }
    rings.add_use(&mut connection("app"), 0, &[], 2);
    rings.leave(&old, 3);
    assert_eq!(report_of(&rings, "app").open_connections, 1);
}

#[test]
fn a_noisy_client_pushes_out_only_its_own_errors_and_topics() {
    let (mut rings, mut noisy) = (Rings::default(), connection("noisy"));
    rings.add_error(&mut connection("quiet"), Some(0), failure(ErrorCode::MessageTooLarge, 0), 0);
    rings.add_use(&mut noisy, 11, &[Subject::Group("readers".into())], 0);
    for topic in 0..ERRORS_MAX {
        rings.add_use(&mut noisy, 0, &[Subject::Topic(topic.to_string())], 1);
        rings.add_error(&mut noisy, Some(0), failure(ErrorCode::MessageTooLarge, topic), 1);
    }
    let report = report_of(&rings, "noisy");
    assert_eq!(
        (report.errors.len(), report_of(&rings, "quiet").errors.len()),
        (CLIENT_ERRORS_MAX, 1)
    );
    assert!(report.subjects.len() < 20 && report.subjects[0] == Subject::Group("readers".into()));
}

#[test]
fn like_requests_share_an_entry_and_the_oldest_make_room() {
    let (mut rings, mut member) = (Rings::default(), connection("app"));
    for api_key in (0..300).chain([1, 12, 1, 12, 1]) {
        rings.add_request(
            &mut member,
            RequestEntry { api_key, count: 1, ..RequestEntry::default() },
        );
    }
    let requests = report_of(&rings, "app").requests;
    assert_eq!((requests.len(), requests[0].count, requests[1].count), (REQUESTS_MAX, 3, 2));
}

#[tokio::test(start_paused = true)]
async fn a_watch_is_for_one_client_and_ends_by_itself() {
    let clock = Clock::simulated(0);
    let activity = Activity::new(&clock);
    activity.report(Some("a"));
    assert!(activity.is_watched(watch_slot("a")) && !activity.is_watched(watch_slot("b")));
    clock.sleep(Duration::from_millis(WATCH_MS as u64)).await;
    assert!(!activity.is_watched(watch_slot("a")));
}

#[test]
fn a_tls_failure_travels_as_the_failed_login_that_the_previous_release_knows() {
    let failure = Failure::of_connection(ottla_net::ConnectionFailure::Tls, "no certificate");
    let json = serde_json::to_value(&failure).unwrap();
    assert_eq!(json["kind"], "Login");
    assert_eq!(serde_json::from_value::<Failure>(json).unwrap(), failure);
}

/// Whether an error at these seconds, each followed by a success for `topic`, lasts at second `now`.
fn lasts(code: ErrorCode, seconds: &[i64], topic: &str, now: i64) -> bool {
    let mut rings = Rings::default();
    let mut member = connection("app");
    for second in seconds {
        rings.add_error(&mut member, Some(0), failure(code, 0), second * 1000);
        rings.add_success(&member, 0, Some(&[Subject::Topic(topic.into())]), second * 1000);
    }
    report_of(&rings, "app").errors[0].streak.lasting_ms(now * 1000).is_some()
}

#[test]
fn an_error_lasts_while_it_keeps_coming() {
    let lasts = |seconds: &[i64], now| lasts(ErrorCode::NotCoordinator, seconds, "other", now);
    assert!(lasts(&[0, 5, 10], 11));
    assert!(lasts(&[0, 60, 120], 179), "a job that runs each minute");
    assert!(!lasts(&[0, 5, 10], 25), "it has stopped");
    assert!(!lasts(&[0, 1, 2, 3, 9], 11), "an election");
    assert!(!lasts(&[0, 0, 0, 30, 30], 30), "two elections");
    assert!(!lasts(&[0, 100, 200], 200), "a rolling restart");
    assert!(lasts(&[0, 1, 2, 60, 61, 62], 119), "a job that tries three times each minute");
    assert!(!lasts(&Vec::from_iter([0].into_iter().chain(65..80)), 95), "one early pause");
}

#[test]
fn successes_in_between_excuse_only_a_routine_error() {
    assert!(!lasts(ErrorCode::ConcurrentTransactions, &[0, 5, 10], "0", 10));
    assert!(lasts(ErrorCode::MessageTooLarge, &[0, 5, 10], "0", 10));
}

#[test]
fn a_long_name_is_cut_between_characters() {
    assert_eq!(shorten(&"€".repeat(1000)), "€".repeat(TEXT_BYTES_MAX / 3));
}

#[test]
fn a_refused_record_is_told_with_the_rule_that_it_breaks() {
    let at =
        |timestamp| RecordErrorKind::Timestamp { timestamp, offset: 0, earliest: 3, latest: 5 };
    for (kind, rule) in
        [(RecordErrorKind::NullKey, "no key"), (at(9), "after.max.ms"), (at(1), "before.max.ms")]
    {
        let listed = vec![RecordError { batch_index: 0, kind }];
        let error =
            BatchError::InvalidRecords(RecordErrors { listed, count: 1, null_key_count: 0 });
        let error = ReplicaError::Client(ReplicaClientError::Batch(error));
        assert!(String::from_iter(Failure::of_replica("t", 0, &error).reason()).contains(rule));
    }
}

#[test]
fn bad_requests_that_differ_only_in_numbers_count_together() {
    let mut rings = Rings::default();
    for reason in ["size 999 is too large", "size 1000 is too large", "size 0 is too small"] {
        let failure = Failure::of_connection(ottla_net::ConnectionFailure::Request, reason);
        rings.add_error(&mut connection("app"), None, failure, 0);
    }
    assert_eq!(Vec::from_iter(report_of(&rings, "app").errors.iter().map(|it| it.count)), [1, 2]);
}

#[test]
fn an_error_knows_whether_its_connection_is_open_and_its_topic_has_existed() {
    let mut rings = Rings::default();
    let mut members = [connection("app"), connection("app")];
    rings.add_found_topic(&mut members[0], "0", 0);
    for (topic, member) in members.iter_mut().enumerate() {
        rings.add_error(member, Some(3), failure(ErrorCode::UnknownTopicOrPartition, topic), 0);
    }
    rings.leave(&members[0], 0);
    let errors = report_of(&rings, "app").errors;
    let facts = errors.iter().map(|it| (it.connection, it.has_found_topic));
    assert_eq!(Vec::from_iter(facts), [(Some(2), false), (None, true)]);
}

fn is_routine(code: ErrorCode, api: ApiKey) -> bool {
    let mut rings = Rings::default();
    rings.add_error(&mut connection("app"), Some(api as i16), failure(code, 0), 0);
    report_of(&rings, "app").errors[0].is_routine()
}

#[test]
fn an_old_generation_is_routine_only_in_a_commit() {
    assert!(is_routine(ErrorCode::IllegalGeneration, ApiKey::OffsetCommit));
    assert!(!is_routine(ErrorCode::IllegalGeneration, ApiKey::Heartbeat));
}

#[test]
fn a_deleted_topic_is_routine_only_for_a_consumer() {
    assert!(is_routine(ErrorCode::UnknownTopicId, ApiKey::Fetch));
    assert!(!is_routine(ErrorCode::UnknownTopicId, ApiKey::Produce));
}

#[test]
fn a_success_is_awaited_for_as_long_as_the_error_is_a_problem() {
    let mut rings = Rings::default();
    let mut member = connection("app");
    rings.add_error(&mut member, Some(0), failure(ErrorCode::MessageTooLarge, 0), 0);
    let other = [Subject::Topic("other".into())];
    assert!(rings.add_success(&member, 0, Some(&other), RECENT_MS - 1));
    assert!(!rings.add_success(&member, 0, Some(&other), RECENT_MS));
}
