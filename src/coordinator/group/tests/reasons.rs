//! Each rebalance is told once, with its reason and the member that caused it.

use std::io::{Read, Seek};
use std::sync::Arc;

use super::super::events::{RebalanceReason, RebalanceStart};
use super::super::*;
use super::bench::*;
use super::consumers::{
    classic_join_as, first_heartbeat, fixture_with_topics, heartbeat, image_with_topics, send,
};
use crate::telemetry::{Event, Metrics};

/// The rebalances since the last look: protocol, epoch, reason, member and the client's reason.
fn take_rebalances(bench: &mut GroupFixture) -> Vec<String> {
    let shown = |effect| {
        let GroupEffect::RebalanceStarted(RebalanceStart { protocol, epoch, cause, .. }) = effect
        else {
            return None;
        };
        let [member, said] = [cause.member_id, cause.client_reason].map(Option::unwrap_or_default);
        Some(format!("{protocol} {epoch} {:?} {member} {said}", cause.reason).trim().to_owned())
    };
    bench.effects.drain(..).filter_map(shown).collect()
}

#[test]
fn classic_group_reports_the_cause_of_each_rebalance() {
    type Trigger = fn(&mut GroupFixture, &str);
    let rejoin: Trigger = |bench, id| {
        bench.join(JoinParams { reason: Some("asked to".into()), ..join_as(id) });
    };
    let change: Trigger = |bench, id| {
        bench.join(JoinParams { protocols: vec![protocol("x"), protocol("range")], ..join_as(id) });
    };
    let go: Trigger = |bench, id| {
        let member = LeavingMember { reason: Some("closing".into()), ..leaving_member(id, None) };
        bench.call(leave_request(vec![leaving_member("stranger", None), member]));
    };
    let silence: Trigger = |bench, _| bench.advance_ms(46_000);
    let table = [
        (3, rejoin, "LeaderRejoin", " asked to"),
        (3, change, "Subscription", ""),
        (3, go, "Leave", " closing"),
        (1, silence, "SessionTimeout", ""),
    ];
    for (members, step, reason, said) in table {
        let mut bench = fixture_with_topics(&[]);
        let leader = bench.create_stable_group(members)[0].member_id.clone();
        assert_eq!(
            take_rebalances(&mut bench),
            [format!("classic 1 Join {leader}")],
            "once for all members"
        );
        step(&mut bench, &leader);
        assert_eq!(take_rebalances(&mut bench), [format!("classic 2 {reason} {leader}{said}")]);
    }
}

#[test]
fn classic_group_reports_why_a_rebalance_restarts() {
    type Trigger = fn(&mut GroupFixture, &JoinResult);
    let silence: Trigger = |bench, _| bench.advance_ms(20_000);
    let restart: Trigger = |bench, _| {
        bench.join(static_join_as("", "i"));
    };
    let overflow: Trigger = |bench, leader| {
        bench.batch_bytes_max = 1_000;
        bench.sync(leader, &[(&leader.member_id, &[0; 2_000])]);
    };
    let table =
        [(silence, "SyncTimeout"), (restart, "StaticRejoin"), (overflow, "AssignmentTooLarge")];
    for (step, reason) in table {
        let mut bench = GroupFixture::new();
        let ticket =
            bench.join(JoinParams { rebalance_timeout_ms: 20_000, ..static_join_as("", "i") });
        bench.advance_ms(10_000);
        let leader = bench.expect_joined(ticket);
        step(&mut bench, &leader);
        let told = take_rebalances(&mut bench);
        let expected = format!("classic 2 {reason} i-");
        assert!(matches!(&told[..], [_, line] if line.starts_with(&expected)), "{told:?}");
    }
}

#[test]
fn group_above_a_lowered_size_limit_reports_that_reason() {
    let mut bench = GroupFixture::new();
    bench.create_stable_group(3);
    bench.config.max_size = 2;
    bench.fail_over();
    assert_eq!(take_rebalances(&mut bench)[1..], ["classic 2 GroupTooLarge"]);
}

#[test]
fn consumer_group_reports_which_deadline_a_member_missed() {
    let hasty = || JoinParams { rebalance_timeout_ms: 5_000, ..classic_join_as("old") };
    let keeps_partitions = |bench: &mut GroupFixture| {
        send(bench, first_heartbeat("b", &["t1"]));
        for _ in 0..2 {
            send(bench, heartbeat("a", 2));
            send(bench, heartbeat("b", 3));
            bench.advance_ms(29_000);
        }
    };
    let never_syncs = |bench: &mut GroupFixture| {
        bench.join(hasty());
    };
    let never_rejoins = |bench: &mut GroupFixture| {
        let ticket = bench.join(hasty());
        let joined = bench.expect_joined(ticket);
        bench.sync(&joined, &[]);
        send(bench, first_heartbeat("b", &["t1"]));
        bench.heartbeat("old", joined.generation_id);
    };
    let last_after = |step: &dyn Fn(&mut GroupFixture)| {
        let mut bench = fixture_with_topics(&[2]);
        send(&mut bench, first_heartbeat("a", &["t1"]));
        step(&mut bench);
        bench.advance_ms(6_000);
        take_rebalances(&mut bench).pop().unwrap()
    };
    assert_eq!(last_after(&keeps_partitions), "consumer 4 RevocationTimeout a");
    assert_eq!(last_after(&never_syncs), "consumer 4 SyncTimeout old");
    assert_eq!(last_after(&never_rejoins), "consumer 5 JoinTimeout old");
}

#[test]
fn only_existing_offsets_count_as_deleted() {
    let (mut bench, metrics) = (GroupFixture::new(), Metrics::new());
    bench.commit(commit_as("", -1, 1));
    for _ in 0..2 {
        let topics = vec![("t".into(), vec![0, 7])];
        bench
            .call(GroupRequest::DeleteOffsets(OffsetDeleteParams { group_id: "g".into(), topics }));
        bench.effects.drain(..).for_each(|effect| effect.emit(&metrics));
        assert_eq!(metrics.offset_deletions.get(), 1);
    }
}

#[test]
fn consumer_group_reports_the_cause_of_each_epoch_bump() {
    let mut bench = fixture_with_topics(&[2, 2]);
    send(&mut bench, first_heartbeat("a", &["t1"]));
    send(&mut bench, heartbeat("a", 2));
    send(&mut bench, first_heartbeat("a", &["t1", "t2"]));
    bench.image = image_with_topics(&[2, 3]);
    send(&mut bench, heartbeat("a", 3));
    send(&mut bench, first_heartbeat("b", &["t1"]));
    send(&mut bench, heartbeat("b", -1));
    bench.advance_ms(46_000);
    let expected =
        ["2 Join a", "3 Subscription a", "4 Topics", "5 Join b", "6 Leave b", "7 SessionTimeout a"];
    assert_eq!(take_rebalances(&mut bench), expected.map(|line| format!("consumer {line}")));
}

#[test]
fn downgrade_reports_a_single_rebalance() {
    let mut bench = fixture_with_topics(&[2]);
    send(&mut bench, first_heartbeat("a", &["t1"]));
    bench.join(classic_join_as("old"));
    send(&mut bench, heartbeat("a", -1));
    assert_eq!(
        take_rebalances(&mut bench),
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
        // With only one subscriber, `tracing` lets another test's thread switch this line off.
        let _second = tracing::Dispatch::new(tracing_subscriber::registry());
        let tell = || GroupEffect::RebalanceStarted(rebalance).emit(&Metrics::new());
        tracing::subscriber::with_default(log, tell);
        let mut line = String::new();
        (&*file).rewind().and_then(|()| (&*file).read_to_string(&mut line)).unwrap();
        assert_eq!(line.matches(char::is_control).count(), 1, "{line}");
        let quoted = format!("={:?}", text.chars().take(255).collect::<String>());
        assert_eq!(line.matches(&quoted).count(), 3, "{line}");
    }
}
