//! Members that break the rules of their groups, all at once, each in a group of its own; a neighbour's
//! group lives beside them. Codes are Kafka's.

use super::member::{
    GroupEndpoint, ILLEGAL_GENERATION, MEMBER_ID_REQUIRED, Member, NONE, OFFSET_METADATA_TOO_LARGE,
    REBALANCE_IN_PROGRESS, UNKNOWN_MEMBER_ID, UNKNOWN_SERVER_ERROR, error_code, expect_eq,
};
use super::{HostileFixture, consumers, run_on_ottla_only};
use crate::broker::{Broker, BrokerKind};
use crate::folder::SuiteDir;
use crate::places::RunContext;
use crate::verdict::TestResult;
use crate::wire::schema::Schemas;
use std::collections::HashSet;
use std::thread;
use std::time::{Duration, Instant};

type MemberCase = fn(GroupEndpoint<'_>) -> Result<(), String>;

const CASES: &[(&str, MemberCase)] = &[
    ("members that vanish between join and sync", disconnect_before_sync),
    ("members that vanish before they use their id", disconnect_before_join),
    ("wrong generations, ids and notes", send_invalid_identities),
    ("a megabyte of metadata each", send_large_metadata),
    ("a member that rejoins in a loop", rejoin_in_a_loop),
    ("a rebalance held to its limit", stall_rebalance),
    ("thousands of joins without an id", join_without_id),
    ("hundreds of members that nobody waits for", disconnect_during_join),
    ("epochs that were never given", consumers::send_invalid_epochs),
    ("subscriptions as long as they can be", consumers::send_long_subscriptions),
    ("regular expressions that are none, or huge", consumers::send_extreme_patterns),
    ("a thousand members that vanish", consumers::join_many_and_disconnect),
];

const BYSTANDER_GROUP: &str = "neighbour";
/// No answer to the neighbour may take longer, on a machine that is busy with all of the above.
const BYSTANDER_LATENCY_MAX: Duration = Duration::from_secs(5);
/// How far the resident peak may rise above idle: what the members send comes to 20 MiB.
const PEAK_ABOVE_IDLE_KIB: u64 = 64 * 1024;

pub fn run(
    places: &RunContext,
    folder: &SuiteDir,
    kind: BrokerKind,
    schemas: &Schemas,
) -> Result<Vec<TestResult>, String> {
    let broker = Broker::start(kind, places, "hostile-members", &folder.settings()?)?;
    let address = broker.bootstrap();
    let mut siege = HostileFixture::new(schemas, broker)?;
    let place = |group| GroupEndpoint { schemas, address: &address, group };
    let groups = CASES.iter().map(|(name, _)| *name);
    let mut groups = groups.chain([BYSTANDER_GROUP]);
    groups.try_for_each(|group| place(group).wait_for_coordinator())?;
    let (mut tests, neighbour) = thread::scope(|scope| {
        let case = |(name, case): &(&'static str, MemberCase)| {
            TestResult::from_result(*name, case(place(name)))
        };
        let cases: Vec<_> = CASES.iter().map(|one| scope.spawn(move || case(one))).collect();
        let neighbour = run_bystander_while(&mut siege, place(BYSTANDER_GROUP), || {
            !cases.iter().all(|c| c.is_finished())
        });
        let broken = |_| TestResult::fail("a case", "it panicked");
        let ended = cases.into_iter().map(|c| c.join().unwrap_or_else(broken));
        (ended.collect::<Vec<_>>(), neighbour)
    });
    tests.push(TestResult::from_result("a neighbour's group beside them", neighbour));
    tests.push(run_on_ottla_only(kind, "resident peak of members", || {
        siege.check_peak_memory(PEAK_ABOVE_IDLE_KIB)
    }));
    Ok(tests)
}

/// A proper member's heartbeats and commits, until `others` are done.
fn run_bystander_while(
    siege: &mut HostileFixture<'_>,
    place: GroupEndpoint<'_>,
    others: impl Fn() -> bool,
) -> Result<(), String> {
    let mut member = Member::new_joined(place)?;
    expect_eq("the neighbour's sync", member.sync(&[])?, NONE)?;
    let mut longest = Duration::ZERO;
    while others() {
        let begin = Instant::now();
        expect_eq("the neighbour's heartbeat", member.heartbeat()?, NONE)?;
        expect_eq("the neighbour's commit", member.commit("")?, NONE)?;
        siege.check_bystander()?;
        longest = longest.max(begin.elapsed());
        thread::sleep(Duration::from_millis(20));
    }
    if longest < BYSTANDER_LATENCY_MAX {
        Ok(())
    } else {
        Err(format!("it once waited for {longest:?}"))
    }
}

/// Two members of one generation, which the first leads; neither has asked for its assignment.
fn join_pair<'a>(place: GroupEndpoint<'a>) -> Result<[Member<'a>; 2], String> {
    let mut leader = Member::new_joined(place)?;
    expect_eq("a sync alone", leader.sync(&[])?, NONE)?;
    let mut other = Member::new_with_id(place)?;
    other.send_join()?;
    while leader.heartbeat()? != REBALANCE_IN_PROGRESS {}
    leader.join()?;
    other.receive_join()?;
    Ok([leader, other])
}

/// The one left gets no assignment, is told to join again, and leads.
fn disconnect_before_sync(place: GroupEndpoint<'_>) -> Result<(), String> {
    let [leader, mut left] = join_pair(place)?;
    left.send_sync(&[])?;
    drop(leader);
    expect_eq("the sync without a leader", error_code(&left.receive()?), REBALANCE_IN_PROGRESS)?;
    let members = left.join()?;
    expect_eq("members that are left", members.len() as i64, 1)?;
    expect_eq("the sync after that", left.sync(&[])?, NONE)
}

fn disconnect_before_join(place: GroupEndpoint<'_>) -> Result<(), String> {
    for _ in 0..200 {
        Member::new_with_id(place)?;
    }
    let mut member = Member::new_with_id(place)?;
    expect_eq("members that are there", member.join()?.len() as i64, 1)?;
    expect_eq("the sync", member.sync(&[])?, NONE)
}

/// Each is refused by its own code and changes nothing for the member that it speaks of.
fn send_invalid_identities(place: GroupEndpoint<'_>) -> Result<(), String> {
    let mut member = Member::new_joined(place)?;
    let (id, generation) = (member.id.clone(), member.generation);
    type Ask = fn(&mut Member<'_>) -> Result<i64, String>;
    let asks: [(&str, Ask); 3] = [
        ("sync", |member| member.sync(&[])),
        ("heartbeat", |member| member.heartbeat()),
        ("commit", |member| member.commit("")),
    ];
    for (what, ask) in asks {
        for wrong in [generation + 1, generation - 1, i32::MAX.into(), i32::MIN.into()] {
            let got = member.with_identity(&id, wrong, ask)?;
            expect_eq(&format!("{what} of generation {wrong}"), got, ILLEGAL_GENERATION)?;
        }
        for stranger in ["nobody", &"x".repeat(i16::MAX as usize)] {
            let got = member.with_identity(stranger, generation, ask)?;
            expect_eq(&format!("{what} of a stranger"), got, UNKNOWN_MEMBER_ID)?;
        }
    }
    expect_eq("the member's own sync", member.sync(&[])?, NONE)?;
    expect_eq("a long note", member.commit(&"n".repeat(4097))?, OFFSET_METADATA_TOO_LARGE)?;
    expect_eq("a note within the limit", member.commit(&"n".repeat(4096))?, NONE)
}

/// A journal's record cannot hold it: Kafka says so by its error for all that has no other.
fn send_large_metadata(place: GroupEndpoint<'_>) -> Result<(), String> {
    let mut members = join_pair(place)?;
    // On a busy machine, encoding the megabytes here takes longer than the usual session.
    for member in &mut members {
        (member.session_timeout_ms, member.rebalance_timeout_ms) = (60_000, 60_000);
        member.metadata = b"patient".to_vec();
        member.send_join()?;
    }
    members.iter_mut().try_for_each(|member| member.receive_join().map(drop))?;
    for member in &mut members {
        member.metadata = vec![7; 1 << 20];
        member.send_join()?;
    }
    let [leader, other] = &mut members;
    let told = leader.receive_join()?;
    let bytes: usize = told.iter().filter_map(|m| m["metadata"].as_str()).map(str::len).sum();
    expect_eq("hex digits told to the leader", bytes as i64, 4 << 20)?;
    other.receive_join()?;
    let (mine, others) = (leader.id.clone(), other.id.clone());
    leader.send_sync(&[(&mine, vec![1; 1 << 20]), (&others, vec![2; 1 << 20])])?;
    other.send_sync(&[])?;
    expect_eq("the sync of the leader", error_code(&leader.receive()?), UNKNOWN_SERVER_ERROR)?;
    // The other was either waiting for the leader's or came after it, into the next rebalance.
    let got = error_code(&other.receive()?);
    let wanted = if got == UNKNOWN_SERVER_ERROR { got } else { REBALANCE_IN_PROGRESS };
    expect_eq("the sync of the other", got, wanted)
}

fn rejoin_in_a_loop(place: GroupEndpoint<'_>) -> Result<(), String> {
    let mut member = Member::new_joined(place)?;
    for round in 0u16..500 {
        let before = member.generation;
        member.metadata = round.to_be_bytes().to_vec();
        member.join()?;
        expect_eq("the generation after a join", member.generation, before + 1)?;
    }
    expect_eq("the sync after all", member.sync(&[])?, NONE)
}

/// The one that only says it is alive is put out at the limit, not before it and not much later.
fn stall_rebalance(place: GroupEndpoint<'_>) -> Result<(), String> {
    let limit = Duration::from_millis(3000);
    let [mut held, mut holding] = join_pair(place)?;
    for member in [&mut held, &mut holding] {
        member.rebalance_timeout_ms = limit.as_millis() as i64;
        member.metadata = b"changed".to_vec();
        member.send_join()?;
    }
    held.receive_join()?;
    holding.receive_join()?;
    let begin = Instant::now();
    held.metadata = b"again".to_vec();
    held.send_join()?;
    while holding.heartbeat()? == NONE {}
    while holding.heartbeat()? == REBALANCE_IN_PROGRESS {
        thread::sleep(Duration::from_millis(50));
    }
    let took = begin.elapsed();
    expect_eq("members after the limit", held.receive_join()?.len() as i64, 1)?;
    expect_eq("the heartbeat after the limit", holding.heartbeat()?, UNKNOWN_MEMBER_ID)?;
    let in_time = took > limit / 2 && took < 2 * limit;
    if in_time { Ok(()) } else { Err(format!("put out after {took:?} of {limit:?}")) }
}

/// Each gets an id of its own, on one connection; a proper member joins after them.
fn join_without_id(place: GroupEndpoint<'_>) -> Result<(), String> {
    let mut stranger = Member::new(place)?;
    let mut ids = HashSet::new();
    for _ in 0..30 {
        for _ in 0..100 {
            stranger.send_join()?;
        }
        for _ in 0..100 {
            let answer = stranger.receive()?;
            expect_eq("a join without an id", error_code(&answer), MEMBER_ID_REQUIRED)?;
            ids.insert(answer["memberId"].to_string());
        }
    }
    expect_eq("ids given", ids.len() as i64, 3000)?;
    let mut member = Member::new_joined(place)?;
    expect_eq("the sync after them", member.sync(&[])?, NONE)
}

/// Of a version that gives no id first: they are members at once, and gone before they are answered.
fn disconnect_during_join(place: GroupEndpoint<'_>) -> Result<(), String> {
    for _ in 0..300 {
        let mut member = Member::new(place)?;
        member.rebalance_timeout_ms = 1000;
        member.join_version = 3;
        member.send_join()?;
    }
    let mut member = Member::new_with_id(place)?;
    let members = member.join()?;
    // Those before it may be in its first generation: none of them asks for an assignment.
    if members.len() > 301 { Err(format!("{} members", members.len())) } else { Ok(()) }
}
