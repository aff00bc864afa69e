//! What a group's offsets in one topic say about its consumers.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::ranges_text;
use crate::page::PageResult;
use crate::parts::Severity::{Fault, Note, Warning};
use crate::parts::{Finding, FindingKind};
use crate::query::Query;
use crate::survey::GroupSurvey;
use crate::text::{LagText, NumberText, link};
use crate::visit::Visit;
use ottla_base::common::{IntoBTree, ProducerId, quoted};
use ottla_coordinator::group::{GroupOverview, RebalanceReason};
use ottla_coordinator::txn::TxnFilter;
use ottla_lag::{PartitionLag, RetentionLimit, TopicLag};
use ottla_security::{AclOperation, Resource};

/// A record that has waited less than this is simply on its way.
const DELAY_MS: i64 = 10_000;
/// Twice the longest usual time between commits, which is that of Kafka Streams.
const STALL_MS: i64 = 60_000;
/// A deletion is near once a record has waited four fifths of its life, or half with only this left.
const DELETION_NEAR_MS: i64 = 3_600_000;
/// A partition is crowded if it gets this many times the mean of the others' records.
const SKEW: f64 = 2.0;
/// So many restarts without progress are a loop.
const LOOP_RESTARTS: usize = 3;

/// What is known of the transactions that hold groups back.
#[derive(Default)]
pub struct Transactions {
    /// By the id of the producer.
    pub names: BTreeMap<i64, String>,
    problems: BTreeMap<(String, i32, i64), Finding>,
}

impl Transactions {
    /// Leaves the names out, and asks nobody unless a group is held.
    pub fn of<'a>(visit: &Visit, groups: impl IntoIterator<Item = &'a GroupSurvey>) -> Self {
        if !groups.into_iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions).any(is_held)
        {
            return Self::default();
        }
        Self { problems: crate::transactions::problems_by_place(visit), ..Self::default() }
    }

    /// What the front page says of the worst transaction that holds a group in this topic.
    pub fn problem(&self, topic: &TopicLag) -> Option<&Finding> {
        let held = topic.partitions.iter().filter(|it| is_held(it));
        held.filter_map(|it| {
            self.problems.get(&(topic.name.clone(), it.position.index, it.log?.stable_offset))
        })
        .min_by_key(|it| it.severity)
    }
}

/// Asks for the transactional ids of producers.
#[derive(Serialize, Deserialize)]
pub struct TransactionNames(BTreeSet<i64>);

impl TransactionNames {
    pub fn of(visit: &Visit, group: &GroupSurvey) -> BTreeMap<i64, String> {
        let held = group.topics.iter().flat_map(|it| &it.partitions).filter(|it| is_held(it));
        let query = Self(held.filter_map(|it| it.log?.open_producer).into_btree_set());
        if query.0.is_empty() {
            return BTreeMap::new();
        }
        visit.ask_all(&query).by_node.into_iter().flat_map(|it| it.1).into_btree_map()
    }
}

impl Query for TransactionNames {
    const NAME: &'static str = "transaction-names";
    type Answer = Vec<(i64, String)>;

    fn answer(&self, visit: &Visit) -> PageResult<Self::Answer> {
        let producer_ids = self.0.iter().copied().map(ProducerId).into_btree_set();
        let filter = TxnFilter { producer_ids, longer_than_ms: -1, ..Default::default() };
        let mut listings =
            visit.wait(|broker| async move { broker.txns.list(filter).await })?.unwrap_or_default();
        listings.retain(|it| {
            visit.allows(AclOperation::Describe, Resource::TransactionalId(&it.transactional_id))
        });
        Ok(listings.iter().map(|it| (it.producer_id.0, it.transactional_id.to_string())).collect())
    }
}

/// Returns the first partition that passes the test, and the words that name all that do.
pub fn select(
    topic: &TopicLag,
    test: impl Fn(&PartitionLag) -> bool,
) -> Option<(&PartitionLag, String)> {
    let first = topic.partitions.iter().find(|it| test(it))?;
    let indexes =
        Vec::from_iter(topic.partitions.iter().filter(|it| test(it)).map(|it| it.position.index));
    let plural = if indexes.len() == 1 { "" } else { "s" };
    Some((first, format!("partition{plural} {} of {}", ranges_text(&indexes), quoted(&topic.name))))
}

fn wait_ms(partition: &PartitionLag) -> i64 {
    partition.lag.and_then(|it| it.time_ms).unwrap_or(0)
}

/// A group that has committed beyond the stable offset reads uncommitted records, and is not held.
fn is_held(partition: &PartitionLag) -> bool {
    partition.log.is_some_and(|log| {
        log.open_producer.is_some()
            && (partition.position.offset.is_none()
                || partition.backlog.first_offset == Some(log.stable_offset))
    })
}

fn is_held_for_long(partition: &PartitionLag) -> bool {
    is_held(partition) && partition.position.owner.is_some() && wait_ms(partition) >= STALL_MS
}

/// Whether a member has the partition, and nothing in the log keeps it from reading on.
fn is_readable(partition: &PartitionLag) -> bool {
    partition.position.owner.is_some() && !is_held(partition) && !partition.is_out_of_range()
}

/// Whether a consumer that is no member, such as Flink's, lagged at its last commit by more than the time since.
/// Its commits may be minutes apart, and a tool that resets offsets commits too.
fn is_behind_unowned(partition: &PartitionLag, now_ms: i64) -> bool {
    let silence_ms = now_ms.saturating_sub(partition.position.commit_ms.unwrap_or(now_ms));
    partition.has_advanced_unowned
        && partition.has_reader(now_ms)
        && wait_ms(partition) >= silence_ms.saturating_mul(2)
        && !is_held(partition)
        && !partition.is_out_of_range()
}

/// Whether the next record had already waited when its consumer last committed.
fn is_behind(partition: &PartitionLag, now_ms: i64) -> bool {
    let commit_ms = partition.position.commit_ms.unwrap_or(now_ms);
    let arrival_ms = partition.backlog.present_ms.or(partition.backlog.first_ms);
    let has_waited = arrival_ms.is_some_and(|it| commit_ms.saturating_sub(it) >= DELAY_MS / 2);
    has_waited && (is_readable(partition) || is_behind_unowned(partition, now_ms))
}

/// Whether its member keeps committing one offset while records wait.
fn is_repeating(partition: &PartitionLag) -> bool {
    let commits = partition.position.commit_ms.zip(partition.progress_ms());
    commits.is_some_and(|(last_ms, first_ms)| last_ms.saturating_sub(first_ms) >= DELAY_MS)
}

/// Whether the members read other topics, and only the offsets of this one remain.
fn is_abandoned(group: &GroupOverview, topic: &TopicLag) -> bool {
    !group.members.is_empty()
        && group.members.iter().all(|it| !it.topics.is_empty() && !it.topics.contains(&topic.name))
}

fn is_deletion_near(partition: &PartitionLag, now_ms: i64) -> bool {
    let waited_ms = wait_ms(partition);
    let has_owner = partition.position.owner.is_some();
    let has_committed =
        partition.position.commit_ms.is_some_and(|it| now_ms.saturating_sub(it) < STALL_MS);
    // A consumer that keeps up is in no danger, however short the retention is.
    if has_committed && has_owner && !is_behind(partition, now_ms)
        || (has_owner || has_committed) && waited_ms < DELAY_MS
    {
        return false;
    }
    let near_ms = DELETION_NEAR_MS.min(waited_ms);
    partition.deletion(now_ms).is_some_and(|(left_ms, _)| left_ms <= near_ms.max(waited_ms / 4))
}

pub fn troubles(
    group: &GroupOverview,
    topic: &TopicLag,
    transactions: &Transactions,
    now_ms: i64,
) -> Vec<Finding> {
    if is_abandoned(group, topic) {
        return Vec::new();
    }
    let unknown = topic.partitions.is_empty().then(|| {
        Warning.finding(
            FindingKind::Subscription,
            format!("It subscribes to the topic {}, which does not exist.", quoted(&topic.name)),
            "Check the name in the consumer, or create the topic. A consumer with a pattern drops a deleted topic when it refreshes its metadata.",
        )
    });
    let as_warning = |finding| Finding { severity: Warning, ..finding };
    let held = held(topic, transactions, is_held_for_long).map(as_warning);
    let deletion = deletion(topic, now_ms, |it| is_deletion_near(it, now_ms)).map(as_warning);
    let pace = stalled(group, topic, now_ms).or_else(|| slow(topic, now_ms));
    [unknown, lost(topic), beyond_end(topic), held, pace, deletion].into_iter().flatten().collect()
}

fn lost(topic: &TopicLag) -> Option<Finding> {
    let (first, place) = select(topic, |it| it.lost_count() > 0)?;
    let count = topic.partitions.iter().map(PartitionLag::lost_count).fold(0, i64::saturating_add);
    let (offset, log) = first.position.offset.zip(first.log)?;
    Some(Fault.finding(
        FindingKind::OffsetRange,
        format!(
            "Unread records in {place} are already lost: up to {} deleted before the group got there.",
            count.count_text() + if count == 1 { " was" } else { " were" }
        ),
        format!(
            "Its offset {offset} is out of range, since partition {} now begins at {}. A consumer then follows auto.offset.reset, and with “latest” skips the remaining records too. Stop the consumers, then reset the offsets to the earliest.",
            log.index, log.start_offset
        ),
    ))
}

fn beyond_end(topic: &TopicLag) -> Option<Finding> {
    let (first, place) =
        select(topic, |it| it.log.is_some_and(|log| it.position.offset > Some(log.end_offset)))?;
    let (offset, log) = first.position.offset.zip(first.log)?;
    Some(Fault.finding(
        FindingKind::OffsetRange,
        format!(
            "Its offset is out of range in {place}: it has committed {offset}, but partition {} ends at {}.",
            log.index, log.end_offset
        ),
        "A consumer then follows auto.offset.reset, and may skip records. Stop the consumers, then reset the offsets.",
    ))
}

fn held(
    topic: &TopicLag,
    transactions: &Transactions,
    test: fn(&PartitionLag) -> bool,
) -> Option<Finding> {
    if transactions.problem(topic).is_some() {
        return None;
    }
    let producer = topic.partitions.iter().find(|it| test(it))?.log?.open_producer?;
    let (first, place) = select(topic, |it| {
        test(it) && it.log.is_some_and(|log| log.open_producer == Some(producer))
    })?;
    let name = transactions.names.get(&producer).map_or("An open transaction".to_owned(), |id| {
        format!("The open transaction {}", quoted(id))
    });
    let advice = format!(
        "They get nothing from offset {} of partition {} on until it ends. See Transactions for whether it hangs, or when it times out.",
        first.log?.stable_offset, first.position.index
    );
    Some(
        Note.finding(
            FindingKind::Transaction,
            format!("{name} holds back read_committed consumers in {place}."),
            advice,
        )
        .at("transactions"),
    )
}

/// For how long members have had the chance to move the offset, and have not.
fn silence_ms(group: &GroupOverview, partition: &PartitionLag, now_ms: i64) -> i64 {
    let Some(commit_ms) = partition.progress_ms() else { return 0 };
    // The first join counts, or a consumer that keeps crashing on one record would always seem new.
    let join = group
        .rebalances
        .iter()
        .rfind(|it| it.reason == RebalanceReason::Join && it.time_ms > commit_ms);
    now_ms.saturating_sub(join.map_or(commit_ms, |it| it.time_ms))
}

fn stalled(group: &GroupOverview, topic: &TopicLag, now_ms: i64) -> Option<Finding> {
    // A member that has a backlog in several partitions works through one after the other.
    let has_worked = |it: &&PartitionLag| {
        it.progress_ms().is_some_and(|ms| now_ms.saturating_sub(ms) < STALL_MS)
            && wait_ms(it) >= STALL_MS
    };
    let busy_members =
        topic.partitions.iter().filter(has_worked).map(|it| it.position.owner).into_btree_set();
    let (first, place) = select(topic, |it| {
        is_readable(it)
            && wait_ms(it).min(silence_ms(group, it, now_ms)) >= STALL_MS
            && !busy_members.contains(&it.position.owner)
    })?;
    let silence = silence_ms(group, first, now_ms).duration_text();
    let what = match first.position.offset {
        Some(offset) if is_repeating(first) => format!("only the same offset ({offset})"),
        _ => "nothing".to_owned(),
    };
    Some(Warning.finding(
        FindingKind::Stall,
        format!("It has committed {what} for {silence} in {place}, although records wait there."),
        "Its member is stuck on a record, too slow or paused, or does not commit. Look at its log.",
    ))
}

/// Such a group has no member most of the time.
pub fn restart_loop(group: &GroupSurvey, now_ms: i64) -> Option<Finding> {
    use RebalanceReason::{Join, Leave, SessionTimeout};
    let rebalances = &group.overview.rebalances;
    let restarts = rebalances
        .windows(2)
        .filter(|it| it[0].reason == Join && matches!(it[1].reason, Leave | SessionTimeout));
    let restarts_ms = Vec::from_iter(restarts.map(|it| it[0].time_ms));
    let first_ms = *restarts_ms.get(LOOP_RESTARTS - 1)?;
    let last_ms = restarts_ms[0];
    let mut partitions = group.topics.iter().flat_map(|it| &it.partitions);
    let is_over = now_ms - last_ms > STALL_MS.max(last_ms - first_ms);
    if is_over || partitions.any(|it| it.progress_ms() >= Some(first_ms)) {
        return None;
    }
    let is_stuck = |it: &PartitionLag| {
        it.progress_ms().is_some() && !is_held(it) && wait_ms(it) >= STALL_MS.max(now_ms - first_ms)
    };
    let mut topics = group.topics.iter().filter(|it| !is_abandoned(&group.overview, it));
    let (first, place) = topics.find_map(|topic| select(topic, is_stuck))?;
    Some(Warning.finding(
        FindingKind::Stall,
        format!("Its consumers keep leaving and joining, and get no further in {place}."),
        format!(
            "They may crash on a record, such as the one at offset {} of partition {}. Look at their logs.",
            first.position.offset?, first.position.index
        ),
    ))
}

fn slow(topic: &TopicLag, now_ms: i64) -> Option<Finding> {
    let is_falling_behind = topic.trend.is_growing()
        && topic.partitions.iter().any(|it| is_behind(it, now_ms) && !is_repeating(it));
    let lag = topic.lag.filter(|_| is_falling_behind)?;
    Some(Warning.finding(
        FindingKind::Slowness,
        format!(
            "It is too slow for {}: its lag has grown to {}{}, or {}.",
            quoted(&topic.name),
            if lag.is_lower_bound { "at least " } else { "" },
            lag.records.count_of("record"),
            lag.age_text()
        ),
        speed_advice(topic, now_ms),
    ))
}

/// What helps a slow group, besides faster consumers.
#[derive(Debug, PartialEq)]
pub enum Remedy {
    MoreMembers,
    EvenProducers,
    /// Other members keep up with as many records.
    FasterMember,
    MorePartitions,
}

pub fn remedy(topic: &TopicLag, now_ms: i64) -> Remedy {
    let is_late =
        |it: &&PartitionLag| is_behind(it, now_ms) || it.is_unbegun() || wait_ms(it) >= STALL_MS;
    let (late, others): (Vec<&PartitionLag>, Vec<_>) = topic.partitions.iter().partition(is_late);
    let mean_rate = |all: &[&PartitionLag]| {
        all.iter().filter_map(|it| it.log).map(|log| log.rate).sum::<f64>() / all.len() as f64
    };
    let late_owners = late.iter().map(|it| it.position.owner).into_btree_set();
    if late_owners.len() < late.len() {
        Remedy::MoreMembers
    } else if others.is_empty() {
        Remedy::MorePartitions
    } else if mean_rate(&late) > SKEW * mean_rate(&others) {
        Remedy::EvenProducers
    } else if others.iter().any(|it| late_owners.contains(&it.position.owner)) {
        Remedy::MoreMembers
    } else {
        Remedy::FasterMember
    }
}

fn speed_advice(topic: &TopicLag, now_ms: i64) -> String {
    let place =
        select(topic, |it| is_behind(it, now_ms)).map(|(_, place)| place).unwrap_or_default();
    match remedy(topic, now_ms) {
        Remedy::MoreMembers => "To catch up, process records faster or start more members.".into(),
        Remedy::EvenProducers => {
            format!("Most records go to {place}. To catch up, process them faster, and have producers spread new ones over all partitions.")
        }
        Remedy::FasterMember => {
            format!("The lag is in {place}, and the other members keep up. Look at what reads there.")
        }
        Remedy::MorePartitions => {
            "To catch up, process records faster. More partitions and members help only with new records.".into()
        }
    }
}

/// `in 3 days`
pub fn deletion_text(left_ms: i64) -> String {
    if left_ms < 2000 {
        "at any moment".to_owned()
    } else {
        format!("in {}", left_ms.duration_text())
    }
}

fn deletion(
    topic: &TopicLag,
    now_ms: i64,
    test: impl Fn(&PartitionLag) -> bool,
) -> Option<Finding> {
    let (left_ms, limit) =
        topic.partitions.iter().filter(|it| test(it)).filter_map(|it| it.deletion(now_ms)).min()?;
    let condition =
        if limit == RetentionLimit::Size && left_ms > 0 { ", at the present rate" } else { "" };
    let fact = format!(
        "Retention can delete unread records of {} {}{condition}.",
        quoted(&topic.name),
        deletion_text(left_ms)
    );
    Some(
        Note.finding(
            FindingKind::Retention,
            fact,
            format!(
                "Let the group catch up before then, or raise the topic's {}.",
                limit.setting()
            ),
        )
        .at(link("settings", &[("topic", &topic.name)])),
    )
}

fn emptied(topic: &TopicLag) -> Option<Finding> {
    let (_, place) = select(topic, |it| {
        it.position.offset.is_none()
            && !it.has_records()
            && it.log.is_some_and(|log| log.start_offset > 0)
    })?;
    Some(Note.finding(
        FindingKind::Retention,
        format!("All records of {place} have been deleted."),
        "If that is too early, check retention.ms, and that producers give timestamps in milliseconds.",
    ))
}

/// What only the group's own page says.
pub fn notes(
    group: &GroupOverview,
    topic: &TopicLag,
    transactions: &Transactions,
    now_ms: i64,
) -> Vec<Finding> {
    if is_abandoned(group, topic) {
        return vec![Note.finding(
            FindingKind::Subscription,
            format!("It has offsets for {}, to which no member subscribes.", quoted(&topic.name)),
            "If it no longer needs that topic, delete those offsets. Otherwise start its consumer before retention takes the records.",
        )];
    }
    let mut notes = Vec::from_iter(emptied(topic));
    notes.extend(held(topic, transactions, |it| is_held(it) && !is_held_for_long(it)));
    if let Some((_, place)) = select(topic, |it| it.log.is_none()) {
        notes.push(
            Warning
                .finding(
                    FindingKind::Replication,
                    format!("No leader has answered for {place}, so the lag there is unknown."),
                    "Without a leader, consumers get nothing.",
                )
                .at("cluster"),
        );
    }
    if let Some((_, place)) = select(topic, |it| it.deleted_count() > it.lost_count()) {
        notes.push(Note.finding(
            FindingKind::Position,
            format!("Its offset lies before the start of {place}."),
            "What was deleted there may have been only markers and aborted records, which many clients never commit. A consumer that starts now follows auto.offset.reset.",
        ));
    }
    let is_share = group.is_share();
    if let Some((_, place)) =
        select(topic, |it| !is_share && it.position.offset.is_none() && it.has_records())
    {
        notes.push(Note.finding(
            FindingKind::Position,
            format!("It has committed no offset for {place}."),
            "A consumer then starts where auto.offset.reset says. “latest”, the default outside Kafka Streams, skips the records that are already there; “earliest” reads them. A member that does get records is stuck on one, or does not commit.",
        ));
    }
    if let Some((lag, (_, place))) = topic.lag.zip(select(topic, |it| is_behind(it, now_ms)))
        && slow(topic, now_ms).is_none()
        && stalled(group, topic, now_ms).is_none()
    {
        notes.push(Note.finding(
            FindingKind::Slowness,
            format!("It is {} behind in {place}.", lag.age_text()),
            format!(
                "If the lag does not shrink, its consumers are too slow. {}",
                speed_advice(topic, now_ms)
            ),
        ));
    }
    if !topic.partitions.iter().any(|it| is_deletion_near(it, now_ms)) {
        notes.extend(deletion(topic, now_ms, |it| it.position.owner.is_none()));
    }
    notes
}

pub fn is_at_end(partition: &PartitionLag) -> bool {
    match partition.position.offset {
        Some(_) => !partition.is_out_of_range() && partition.lag.is_some_and(|it| it.records == 0),
        None => partition.log.is_some() && !partition.has_records(),
    }
}
