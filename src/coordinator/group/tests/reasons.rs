//! Each rebalance is told once, with its reason and the member that caused it.

use std::io::{Read, Seek};
use std::sync::Arc;

use super::super::events::{Reason, Rebalance};
use super::super::*;
use super::bench::*;
use super::consumers::{beat, beating, bench, classic, image, joining};
use crate::telemetry::{Event, Metrics};

/// The rebalances since the last look: protocol, epoch, reason, member and the client's reason.
fn told(bench: &mut Bench) -> Vec<String> {
    let shown = |effect| {
        let GroupEffect::Rebalance(Rebalance { protocol, epoch, cause, .. }) = effect else {
            return None;
        };
        let [member, said] = [cause.member_id, cause.client_reason].map(Option::unwrap_or_default);
        Some(format!("{protocol} {epoch} {:?} {member} {said}", cause.reason).trim().to_owned())
    };
    bench.effects.drain(..).filter_map(shown).collect()
}

#[test]
fn a_classic_group_tells_what_began_each_rebalance() {
    type Step = fn(&mut Bench, &str);
    let rejoin: Step = |bench, id| {
        bench.join(JoinParams { reason: Some("asked to".into()), ..consumer(id) });
    };
    let change: Step = |bench, id| {
        bench.join(JoinParams { protocols: vec![protocol("x"), protocol("range")], ..consumer(id) });
    };
    let go: Step = |bench, id| {
        let member = LeavingMember { reason: Some("closing".into()), ..leaving(id, None) };
        bench.now(leave(vec![leaving("stranger", None), member]));
    };
    let silence: Step = |bench, _| bench.pass_ms(46_000);
    let table = [
        (3, rejoin, "LeaderRejoin", " asked to"),
        (3, change, "Subscription", ""),
        (3, go, "Leave", " closing"),
        (1, silence, "SessionTimeout", ""),
    ];
    for (members, step, reason, said) in table {
        let mut bench = bench(&[]);
        let leader = bench.stable(members)[0].member_id.clone();
        assert_eq!(told(&mut bench), [format!("classic 1 Join {leader}")], "once for all members");
        step(&mut bench, &leader);
        assert_eq!(told(&mut bench), [format!("classic 2 {reason} {leader}{said}")]);
    }
}

#[test]
fn a_classic_group_tells_why_a_rebalance_has_to_begin_again() {
    type Step = fn(&mut Bench, &JoinResult);
    let silence: Step = |bench, _| bench.pass_ms(20_000);
    let restart: Step = |bench, _| {
        bench.join(instance("", "i"));
    };
    let overflow: Step = |bench, leader| {
        bench.batch_bytes_max = 1_000;
        bench.sync(leader, &[(&leader.member_id, &[0; 2_000])]);
    };
    let table =
        [(silence, "SyncTimeout"), (restart, "StaticRejoin"), (overflow, "AssignmentTooLarge")];
    for (step, reason) in table {
        let mut bench = Bench::new();
        let ticket = bench.join(JoinParams { rebalance_timeout_ms: 20_000, ..instance("", "i") });
        bench.pass_ms(10_000);
        let leader = bench.joined(ticket);
        step(&mut bench, &leader);
        let told = told(&mut bench);
        let expected = format!("classic 2 {reason} i-");
        assert!(matches!(&told[..], [_, line] if line.starts_with(&expected)), "{told:?}");
    }
}

#[test]
fn a_group_above_a_lowered_limit_tells_so() {
    let mut bench = Bench::new();
    bench.stable(3);
    bench.config.max_size = 2;
    bench.fail_over();
    assert_eq!(told(&mut bench)[1..], ["classic 2 GroupTooLarge"]);
}

#[test]
fn a_consumer_group_tells_which_deadline_a_member_missed() {
    let hasty = || JoinParams { rebalance_timeout_ms: 5_000, ..classic("old") };
    let keeps_partitions = |bench: &mut Bench| {
        beat(bench, joining("b", &["t1"]));
        for _ in 0..2 {
            beat(bench, beating("a", 2));
            beat(bench, beating("b", 3));
            bench.pass_ms(29_000);
        }
    };
    let never_syncs = |bench: &mut Bench| {
        bench.join(hasty());
    };
    let never_rejoins = |bench: &mut Bench| {
        let ticket = bench.join(hasty());
        let joined = bench.joined(ticket);
        bench.sync(&joined, &[]);
        beat(bench, joining("b", &["t1"]));
        bench.heartbeat("old", joined.generation_id);
    };
    let last_after = |step: &dyn Fn(&mut Bench)| {
        let mut bench = bench(&[2]);
        beat(&mut bench, joining("a", &["t1"]));
        step(&mut bench);
        bench.pass_ms(6_000);
        told(&mut bench).pop().unwrap()
    };
    assert_eq!(last_after(&keeps_partitions), "consumer 4 RevocationTimeout a");
    assert_eq!(last_after(&never_syncs), "consumer 4 SyncTimeout old");
    assert_eq!(last_after(&never_rejoins), "consumer 5 JoinTimeout old");
}

#[test]
fn only_offsets_that_were_there_count_as_deleted() {
    let (mut bench, metrics) = (Bench::new(), Metrics::new());
    bench.commit(commit_as("", -1, 1));
    for _ in 0..2 {
        let topics = vec![("t".into(), vec![0, 7])];
        bench.now(GroupRequest::DeleteOffsets(OffsetDeleteParams { group_id: "g".into(), topics }));
        bench.effects.drain(..).for_each(|effect| effect.emit(&metrics));
        assert_eq!(metrics.offset_deletions.get(), 1);
    }
}

#[test]
fn a_consumer_group_tells_why_its_epoch_went_up() {
    let mut bench = bench(&[2, 2]);
    beat(&mut bench, joining("a", &["t1"]));
    beat(&mut bench, beating("a", 2));
    beat(&mut bench, joining("a", &["t1", "t2"]));
    bench.image = image(&[2, 3]);
    beat(&mut bench, beating("a", 3));
    beat(&mut bench, joining("b", &["t1"]));
    beat(&mut bench, beating("b", -1));
    bench.pass_ms(46_000);
    let expected =
        ["2 Join a", "3 Subscription a", "4 Topics", "5 Join b", "6 Leave b", "7 SessionTimeout a"];
    assert_eq!(told(&mut bench), expected.map(|line| format!("consumer {line}")));
}

#[test]
fn a_group_that_becomes_classic_tells_one_rebalance() {
    let mut bench = bench(&[2]);
    beat(&mut bench, joining("a", &["t1"]));
    bench.join(classic("old"));
    beat(&mut bench, beating("a", -1));
    assert_eq!(told(&mut bench), ["consumer 2 Join a", "consumer 3 Join old", "classic 4 Leave a"]);
}

#[test]
fn whatever_clients_write_stays_inside_one_short_line() {
    let long = "é".repeat(30_000);
    for text in ["a\nERROR b", "a\r\u{1b}[2J\u{85}", "\" epoch=9 \"", &long] {
        let file = Arc::new(tempfile::tempfile().unwrap());
        let log = tracing_subscriber::fmt().with_ansi(false).with_writer(file.clone()).finish();
        let text: Arc<str> = text.into();
        let cause = Reason::Join.of(&text).with_client_reason(Some(&text));
        let rebalance =
            Rebalance { group_id: text.clone(), protocol: CLASSIC_TYPE, epoch: 1, cause };
        // With only one subscriber, `tracing` lets another test's thread switch this line off.
        let _second = tracing::Dispatch::new(tracing_subscriber::registry());
        let tell = || GroupEffect::Rebalance(rebalance).emit(&Metrics::new());
        tracing::subscriber::with_default(log, tell);
        let mut line = String::new();
        (&*file).rewind().and_then(|()| (&*file).read_to_string(&mut line)).unwrap();
        assert_eq!(line.matches(char::is_control).count(), 1, "{line}");
        let quoted = format!("={:?}", text.chars().take(255).collect::<String>());
        assert_eq!(line.matches(&quoted).count(), 3, "{line}");
    }
}
