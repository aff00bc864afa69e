//! Misbehaving group members. The cases run concurrently, each in its own group, next to a
//! well-behaved bystander group. The expected error codes are Kafka's.

use super::member::{
    GroupEndpoint, ILLEGAL_GENERATION, MEMBER_ID_REQUIRED, Member, NONE, OFFSET_METADATA_TOO_LARGE,
    REBALANCE_IN_PROGRESS, UNKNOWN_MEMBER_ID, UNKNOWN_SERVER_ERROR, error_code, expect_eq,
};
use super::{HostileFixture, consumers, run_on_ottla_only};
use crate::broker::{Broker, BrokerKind};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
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
/// The limit for one round of the bystander's requests, on a machine that is busy with all cases.
const BYSTANDER_LATENCY_MAX: Duration = Duration::from_secs(5);
/// The allowed growth of resident memory. The members send about 20 MiB in total.
const PEAK_ABOVE_IDLE_KIB: u64 = 64 * 1024;

pub fn run(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
    schemas: &Schemas,
) -> Result<Vec<TestResult>, String> {
    let broker = Broker::start(kind, context, "hostile-members", &suite_dir.settings()?)?;
    let address = broker.bootstrap();
    let mut fixture = HostileFixture::new(schemas, broker)?;
    let endpoint = |group| GroupEndpoint { schemas, address: &address, group };
    let groups = CASES.iter().map(|(name, _)| *name);
    let mut groups = groups.chain([BYSTANDER_GROUP]);
    groups.try_for_each(|group| endpoint(group).wait_for_coordinator())?;
    let (mut tests, bystander) = thread::scope(|scope| {
        let case = |(name, case): &(&'static str, MemberCase)| {
            TestResult::new(*name, case(endpoint(name)))
        };
        let cases: Vec<_> = CASES.iter().map(|entry| scope.spawn(move || case(entry))).collect();
        let bystander = run_bystander_while(&mut fixture, endpoint(BYSTANDER_GROUP), || {
            !cases.iter().all(|c| c.is_finished())
        });
        let panic_result = |_| TestResult::fail("a case", "it panicked");
        let results = cases.into_iter().map(|c| c.join().unwrap_or_else(panic_result));
        (results.collect::<Vec<_>>(), bystander)
    });
    tests.push(TestResult::new("a neighbour's group beside them", bystander));
    tests.push(run_on_ottla_only(kind, "resident peak of members", || {
        fixture.check_peak_memory(PEAK_ABOVE_IDLE_KIB)
    }));
    Ok(tests)
}

/// Sends heartbeats and commits as a well-behaved member while `is_running` returns true.
fn run_bystander_while(
    fixture: &mut HostileFixture<'_>,
    endpoint: GroupEndpoint<'_>,
    is_running: impl Fn() -> bool,
) -> Result<(), String> {
    let mut member = Member::new_joined(endpoint)?;
    expect_eq("the bystander's sync", member.sync(&[])?, NONE)?;
    let mut longest = Duration::ZERO;
    while is_running() {
        let start = Instant::now();
        expect_eq("the bystander's heartbeat", member.heartbeat()?, NONE)?;
        expect_eq("the bystander's commit", member.commit("")?, NONE)?;
        fixture.check_bystander()?;
        longest = longest.max(start.elapsed());
        thread::sleep(Duration::from_millis(20));
    }
    if longest < BYSTANDER_LATENCY_MAX {
        Ok(())
    } else {
        Err(format!("the bystander waited {longest:?}"))
    }
}

/// Returns the first other error code.
fn heartbeat_while(member: &mut Member<'_>, code: i64) -> Result<i64, String> {
    let start = Instant::now();
    while start.elapsed() < super::RESPONSE_TIMEOUT {
        match member.heartbeat()? {
            other if other != code => return Ok(other),
            _ => thread::sleep(Duration::from_millis(10)),
        }
    }
    Err(format!("heartbeats go on returning error code {code}"))
}

/// Returns a leader and a follower of the same generation. Neither has synced yet.
fn join_pair<'a>(endpoint: GroupEndpoint<'a>) -> Result<[Member<'a>; 2], String> {
    let mut leader = Member::new_joined(endpoint)?;
    expect_eq("a sync alone", leader.sync(&[])?, NONE)?;
    let mut follower = Member::new_with_id(endpoint)?;
    follower.send_join()?;
    expect_eq("a heartbeat", heartbeat_while(&mut leader, NONE)?, REBALANCE_IN_PROGRESS)?;
    leader.join()?;
    follower.receive_join()?;
    Ok([leader, follower])
}

/// When the leader disconnects, the follower must be told to rejoin and then become the leader.
fn disconnect_before_sync(endpoint: GroupEndpoint<'_>) -> Result<(), String> {
    let [leader, mut follower] = join_pair(endpoint)?;
    follower.send_sync(&[])?;
    drop(leader);
    expect_eq(
        "the sync without a leader",
        error_code(&follower.receive()?),
        REBALANCE_IN_PROGRESS,
    )?;
    let members = follower.join()?;
    expect_eq("remaining members", members.len() as i64, 1)?;
    expect_eq("the sync after that", follower.sync(&[])?, NONE)
}

fn disconnect_before_join(endpoint: GroupEndpoint<'_>) -> Result<(), String> {
    for _ in 0..200 {
        Member::new_with_id(endpoint)?;
    }
    let mut member = Member::new_with_id(endpoint)?;
    expect_eq("member count", member.join()?.len() as i64, 1)?;
    expect_eq("the sync", member.sync(&[])?, NONE)
}

/// Each invalid request must get its specific error code and leave the real member unaffected.
fn send_invalid_identities(endpoint: GroupEndpoint<'_>) -> Result<(), String> {
    let mut member = Member::new_joined(endpoint)?;
    let id = member.id.clone();
    let generation = member.generation;
    type MemberCall = fn(&mut Member<'_>) -> Result<i64, String>;
    let calls: [(&str, MemberCall); 3] = [
        ("sync", |member| member.sync(&[])),
        ("heartbeat", |member| member.heartbeat()),
        ("commit", |member| member.commit("")),
    ];
    for (label, call) in calls {
        for wrong in [generation + 1, generation - 1, i32::MAX.into(), i32::MIN.into()] {
            let actual = member.with_identity(&id, wrong, call)?;
            expect_eq(&format!("{label} of generation {wrong}"), actual, ILLEGAL_GENERATION)?;
        }
        for unknown_id in ["nobody", &"x".repeat(i16::MAX as usize)] {
            let actual = member.with_identity(unknown_id, generation, call)?;
            expect_eq(&format!("{label} of an unknown member"), actual, UNKNOWN_MEMBER_ID)?;
        }
    }
    expect_eq("the member's own sync", member.sync(&[])?, NONE)?;
    expect_eq("oversized metadata", member.commit(&"n".repeat(4097))?, OFFSET_METADATA_TOO_LARGE)?;
    expect_eq("metadata at the limit", member.commit(&"n".repeat(4096))?, NONE)
}

/// The group's metadata exceeds the record size limit, which Kafka reports as UNKNOWN_SERVER_ERROR.
fn send_large_metadata(endpoint: GroupEndpoint<'_>) -> Result<(), String> {
    let mut members = join_pair(endpoint)?;
    // On a busy machine, encoding these megabytes takes longer than the usual session timeout.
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
    let [leader, follower] = &mut members;
    let member_list = leader.receive_join()?;
    let bytes: usize =
        member_list.iter().filter_map(|m| m["metadata"].as_str()).map(str::len).sum();
    expect_eq("hex digits sent to the leader", bytes as i64, 4 << 20)?;
    follower.receive_join()?;
    let leader_id = leader.id.clone();
    let follower_id = follower.id.clone();
    leader.send_sync(&[(&leader_id, vec![1; 1 << 20]), (&follower_id, vec![2; 1 << 20])])?;
    follower.send_sync(&[])?;
    expect_eq("the sync of the leader", error_code(&leader.receive()?), UNKNOWN_SERVER_ERROR)?;
    // The follower's SyncGroup either failed with the leader's or arrived during the next
    // rebalance.
    let actual = error_code(&follower.receive()?);
    let expected = if actual == UNKNOWN_SERVER_ERROR { actual } else { REBALANCE_IN_PROGRESS };
    expect_eq("the follower's sync", actual, expected)
}

fn rejoin_in_a_loop(endpoint: GroupEndpoint<'_>) -> Result<(), String> {
    let mut member = Member::new_joined(endpoint)?;
    for round in 0u16..500 {
        let before = member.generation;
        member.metadata = round.to_be_bytes().to_vec();
        member.join()?;
        expect_eq("the generation after a join", member.generation, before + 1)?;
    }
    expect_eq("the final sync", member.sync(&[])?, NONE)
}

/// A member that heartbeats but never rejoins must be removed at about the rebalance timeout.
fn stall_rebalance(endpoint: GroupEndpoint<'_>) -> Result<(), String> {
    let limit = Duration::from_millis(3000);
    let [mut rejoining, mut stalling] = join_pair(endpoint)?;
    for member in [&mut rejoining, &mut stalling] {
        member.rebalance_timeout_ms = limit.as_millis() as i64;
        member.metadata = b"changed".to_vec();
        member.send_join()?;
    }
    rejoining.receive_join()?;
    stalling.receive_join()?;
    let start = Instant::now();
    rejoining.metadata = b"again".to_vec();
    rejoining.send_join()?;
    heartbeat_while(&mut stalling, NONE)?;
    heartbeat_while(&mut stalling, REBALANCE_IN_PROGRESS)?;
    let elapsed = start.elapsed();
    expect_eq("members after the limit", rejoining.receive_join()?.len() as i64, 1)?;
    expect_eq("the heartbeat after the limit", stalling.heartbeat()?, UNKNOWN_MEMBER_ID)?;
    let in_time = elapsed > limit / 2 && elapsed < 2 * limit;
    if in_time { Ok(()) } else { Err(format!("removed after {elapsed:?}, expected {limit:?}")) }
}

/// Each of 3,000 joins on one connection must get a unique id, and a well-behaved member must still
/// be able to join.
fn join_without_id(endpoint: GroupEndpoint<'_>) -> Result<(), String> {
    let mut anonymous = Member::new(endpoint)?;
    let mut ids = HashSet::new();
    for _ in 0..30 {
        for _ in 0..100 {
            anonymous.send_join()?;
        }
        for _ in 0..100 {
            let response = anonymous.receive()?;
            expect_eq("a join without an id", error_code(&response), MEMBER_ID_REQUIRED)?;
            ids.insert(response["memberId"].to_string());
        }
    }
    expect_eq("distinct member ids", ids.len() as i64, 3000)?;
    let mut member = Member::new_joined(endpoint)?;
    expect_eq("the sync after them", member.sync(&[])?, NONE)
}

/// With JoinGroup v3, clients become members immediately. These disconnect before the response.
fn disconnect_during_join(endpoint: GroupEndpoint<'_>) -> Result<(), String> {
    for _ in 0..300 {
        let mut member = Member::new(endpoint)?;
        member.rebalance_timeout_ms = 1000;
        member.join_version = 3;
        member.send_join()?;
    }
    let mut member = Member::new_with_id(endpoint)?;
    let members = member.join()?;
    // The disconnected members may be part of this generation, though none of them will sync.
    if members.len() > 301 { Err(format!("{} members", members.len())) } else { Ok(()) }
}
