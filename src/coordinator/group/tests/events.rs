//! Each rebalance is reported once, with its reason and the member that caused it.

use std::io::{Read, Seek};
use std::sync::Arc;

use super::consumer_groups::{
    classic_join_as, first_heartbeat, fixture_with_topics, heartbeat, image_with_topics, send,
};
use super::fixture::*;
use super::*;
use ottla_base::telemetry::Metrics;

/// Drains the reported rebalances, formatted as `protocol epoch reason member client_reason`.
fn take_rebalances(fixture: &mut GroupFixture) -> Vec<String> {
    let format_effect = |effect| {
        let GroupEffect::RebalanceStarted(RebalanceStart { protocol, epoch, cause, .. }) = effect
        else {
            return None;
        };
        let [member, client_reason] =
            [cause.member_id, cause.client_reason].map(Option::unwrap_or_default);
        Some(
            format!("{protocol} {epoch} {:?} {member} {client_reason}", cause.reason)
                .trim()
                .to_owned(),
        )
    };
    fixture.effects.drain(..).filter_map(format_effect).collect()
}

#[test]
fn classic_group_reports_the_cause_of_each_rebalance() {
    type Trigger = fn(&mut GroupFixture, &str);
    let rejoin: Trigger = |fixture, id| {
        fixture.join(JoinParams { reason: Some("asked to".into()), ..join_as(id) });
    };
    let change: Trigger = |fixture, id| {
        fixture
            .join(JoinParams { protocols: vec![protocol("x"), protocol("range")], ..join_as(id) });
    };
    let leave: Trigger = |fixture, id| {
        let member = LeavingMember { reason: Some("closing".into()), ..leaving_member(id, None) };
        fixture.call(leave_request(vec![leaving_member("stranger", None), member]));
    };
    let silence: Trigger = |fixture, _| fixture.advance_ms(46_000);
    let table = [
        (3, rejoin, "LeaderRejoin", " asked to"),
        (3, change, "Subscription", ""),
        (3, leave, "Leave", " closing"),
        (1, silence, "SessionTimeout", ""),
    ];
    for (members, trigger, reason, client_reason) in table {
        let mut fixture = fixture_with_topics(&[]);
        let leader = fixture.create_stable_group(members)[0].member_id.clone();
        assert_eq!(
            take_rebalances(&mut fixture),
            [format!("classic 1 Join {leader}")],
            "once for all members"
        );
        trigger(&mut fixture, &leader);
        assert_eq!(
            take_rebalances(&mut fixture),
            [format!("classic 2 {reason} {leader}{client_reason}")]
        );
    }
}

#[test]
fn classic_group_reports_why_a_rebalance_restarts() {
    type Trigger = fn(&mut GroupFixture, &JoinResult);
    let silence: Trigger = |fixture, _| fixture.advance_ms(20_000);
    let restart: Trigger = |fixture, _| {
        fixture.join(static_join_as("", "i"));
    };
    let overflow: Trigger = |fixture, leader| {
        fixture.batch_bytes_max = 1_000;
        fixture.sync(leader, &[(&leader.member_id, &[0; 2_000])]);
    };
    let table =
        [(silence, "SyncTimeout"), (restart, "StaticRejoin"), (overflow, "AssignmentTooLarge")];
    for (trigger, reason) in table {
        let mut fixture = GroupFixture::new();
        let ticket =
            fixture.join(JoinParams { rebalance_timeout_ms: 20_000, ..static_join_as("", "i") });
        fixture.advance_ms(10_000);
        let leader = fixture.expect_joined(ticket);
        trigger(&mut fixture, &leader);
        let reported = take_rebalances(&mut fixture);
        let expected = format!("classic 2 {reason} i-");
        assert!(matches!(&reported[..], [_, line] if line.starts_with(&expected)), "{reported:?}");
    }
}

#[test]
fn group_above_a_lowered_size_limit_reports_that_reason() {
    let mut fixture = GroupFixture::new();
    fixture.create_stable_group(3);
    fixture.config.max_size = 2;
    fixture.fail_over();
    assert_eq!(take_rebalances(&mut fixture)[1..], ["classic 2 GroupTooLarge"]);
}

#[test]
fn consumer_group_reports_which_deadline_a_member_missed() {
    let short_timeout_join =
        || JoinParams { rebalance_timeout_ms: 5_000, ..classic_join_as("old") };
    let keeps_partitions = |fixture: &mut GroupFixture| {
        send(fixture, first_heartbeat("b", &["t1"]));
        for _ in 0..2 {
            send(fixture, heartbeat("a", 2));
            send(fixture, heartbeat("b", 3));
            fixture.advance_ms(29_000);
        }
    };
    let never_syncs = |fixture: &mut GroupFixture| {
        fixture.join(short_timeout_join());
    };
    let never_rejoins = |fixture: &mut GroupFixture| {
        let ticket = fixture.join(short_timeout_join());
        let joined = fixture.expect_joined(ticket);
        fixture.sync(&joined, &[]);
        send(fixture, first_heartbeat("b", &["t1"]));
        fixture.heartbeat("old", joined.generation_id);
    };
    let last_after = |trigger: &dyn Fn(&mut GroupFixture)| {
        let mut fixture = fixture_with_topics(&[2]);
        send(&mut fixture, first_heartbeat("a", &["t1"]));
        trigger(&mut fixture);
        fixture.advance_ms(6_000);
        take_rebalances(&mut fixture).pop().unwrap()
    };
    assert_eq!(last_after(&keeps_partitions), "consumer 4 RevocationTimeout a");
    assert_eq!(last_after(&never_syncs), "consumer 4 SyncTimeout old");
    assert_eq!(last_after(&never_rejoins), "consumer 5 JoinTimeout old");
}

#[test]
fn only_existing_offsets_count_as_deleted() {
    let mut fixture = GroupFixture::new();
    let metrics = Metrics::new();
    fixture.commit(commit_as("", -1, 1));
    for _ in 0..2 {
        let topics = vec![("t".into(), vec![0, 7])];
        fixture.call(OffsetDeleteParams { group_id: "g".into(), topics }).unwrap();
        fixture.effects.drain(..).for_each(|effect| effect.emit(&metrics));
        assert_eq!(metrics.offset_deletions.get(), 1);
    }
}

#[test]
fn consumer_group_reports_the_cause_of_each_epoch_bump() {
    let mut fixture = fixture_with_topics(&[2, 2]);
    send(&mut fixture, first_heartbeat("a", &["t1"]));
    send(&mut fixture, heartbeat("a", 2));
    send(&mut fixture, first_heartbeat("a", &["t1", "t2"]));
    fixture.image = image_with_topics(&[2, 3]);
    send(&mut fixture, heartbeat("a", 3));
    send(&mut fixture, first_heartbeat("b", &["t1"]));
    send(&mut fixture, heartbeat("b", -1));
    fixture.advance_ms(46_000);
    let expected =
        ["2 Join a", "3 Subscription a", "4 Topics", "5 Join b", "6 Leave b", "7 SessionTimeout a"];
    assert_eq!(take_rebalances(&mut fixture), expected.map(|line| format!("consumer {line}")));
}

#[test]
fn downgrade_reports_a_single_rebalance() {
    let mut fixture = fixture_with_topics(&[2]);
    send(&mut fixture, first_heartbeat("a", &["t1"]));
    fixture.join(classic_join_as("old"));
    send(&mut fixture, heartbeat("a", -1));
    assert_eq!(
        take_rebalances(&mut fixture),
        ["consumer 2 Join a", "consumer 3 Join old", "classic 4 Leave a"]
    );
}

#[test]
fn client_strings_are_escaped_and_truncated_in_the_log() {
    let long = "é".repeat(30_000);
    for text in ["a\nERROR b", "a\r\u{1b}[2J\u{85}", "\" epoch=9 \"", &long] {
        let file = Arc::new(tempfile::tempfile().unwrap());
        let log = tracing_subscriber::fmt().with_ansi(false).with_writer(file.clone()).finish();
        let text: Arc<str> = text.into();
        let cause = RebalanceReason::Join.caused_by(&text).with_client_reason(Some(&text));
        let rebalance =
            RebalanceStart { group_id: text.clone(), protocol: CLASSIC_TYPE, epoch: 1, cause };
        // With only one subscriber, `tracing` lets another test's thread disable this call site.
        let _second = tracing::Dispatch::new(tracing_subscriber::registry());
        let emit = || GroupEffect::RebalanceStarted(rebalance).emit(&Metrics::new());
        tracing::subscriber::with_default(log, emit);
        let mut line = String::new();
        (&*file).rewind().and_then(|()| (&*file).read_to_string(&mut line)).unwrap();
        assert_eq!(line.matches(char::is_control).count(), 1, "{line}");
        let quoted = format!("={:?}", text.chars().take(255).collect::<String>());
        assert_eq!(line.matches(&quoted).count(), 3, "{line}");
    }
}
