//! What a group's members and rebalances say about its consumers.

use super::lag_findings::{is_at_end, select};
use super::names_text;
use crate::parts::Severity::{Note, Warning};
use crate::parts::{Finding, FindingKind};
use crate::survey::{GroupPhase, GroupSurvey, TypedGroup};
use crate::text::NumberText;
use ottla_base::common::quoted;
use ottla_broker::activity::RECENT_MS;
use ottla_config::GroupType;
use ottla_coordinator::group::{GroupOverview, Rebalance, RebalanceReason};
use ottla_lag::PartitionLag;

/// An automatic commit can come this long after the last poll.
const AUTO_COMMIT_MS: i64 = 5500;
const LONG_REBALANCE_MS: i64 = 20_000;
/// A new member usually has its first records within this time.
const FIRST_POLL_MS: i64 = 8000;
const POLL_ADVICE: &str = "Its partitions are taken away, and what it had not committed is read again. Process records faster, lower max.poll.records, or raise max.poll.interval.ms.";

/// The client id of the member that caused a rebalance, if anything still tells it.
pub fn client_of<'a>(group: &'a GroupOverview, rebalance: &Rebalance) -> Option<&'a str> {
    let mut own = group.rebalances.iter().filter(|it| it.member_id == rebalance.member_id);
    let former = own.find_map(|it| Some(it.former_member.as_ref()?.client_id.as_str()));
    former.or_else(|| {
        Some(group.members.iter().find(|it| it.id == rebalance.member_id)?.client_id.as_str())
    })
}

fn is_rebalancing(group: &GroupOverview) -> bool {
    group.phase() == GroupPhase::Rebalance
}

pub fn troubles(group: &GroupSurvey, now_ms: i64) -> Vec<Finding> {
    let overview = &group.overview;
    let mut findings = Vec::from_iter(removals(group, now_ms).find(|it| it.severity != Note));
    let age_ms = overview.rebalances.first().map_or(0, |it| now_ms - it.time_ms);
    if is_rebalancing(overview) && age_ms >= LONG_REBALANCE_MS {
        findings.push(Warning.finding(
            FindingKind::Rebalance,
            format!("It has been rebalancing for {}.", age_ms.duration_text()),
            "It waits for a member that is busy or gone, until that one's max.poll.interval.ms or session runs out.",
        ));
    }
    if overview.phase() == GroupPhase::NotReady {
        findings.push(Warning.finding(
            FindingKind::Subscription,
            "No member gets a task, because the topics of its topology are not ready.",
            "Check that the source topics exist, and that joined topics have the same number of partitions.",
        ));
    }
    if age_ms >= LONG_REBALANCE_MS {
        findings.extend(starvation(group));
    }
    findings
}

/// No client gets an error for this.
fn starvation(group: &GroupSurvey) -> Option<Finding> {
    let overview = &group.overview;
    if overview.phase() != GroupPhase::Stable
        || overview.members.iter().any(|it| !it.assignment.is_empty())
    {
        return None;
    }
    let mut subscriptions = overview.members.iter().flat_map(|it| &it.topics);
    let topic = subscriptions.find(|name| {
        group.topic(name).is_some_and(|it| it.partitions.iter().any(PartitionLag::has_records))
    })?;
    let advice = if overview.is_share() {
        "Its state cannot be stored. Check that __share_group_state exists and has leaders, and that there are enough brokers for share.coordinator.state.topic.replication.factor."
    } else {
        "Check its assignor. Consumers that are older than the topic notice it when they refresh their metadata."
    };
    let fact = format!("No member has a partition, although {} has records.", quoted(topic));
    Some(Warning.finding(FindingKind::Assignment, fact, advice))
}

fn unmatched_pattern(group: &GroupOverview) -> Option<Finding> {
    let member = group.members.iter().find(|it| it.topics.is_empty() && !it.regex.is_empty())?;
    Some(Warning.finding(
        FindingKind::Subscription,
        format!("The pattern {} matches no topic.", quoted(&member.regex)),
        "It must match the whole name of a topic that the consumer may describe.",
    ))
}

fn removals(group: &GroupSurvey, now_ms: i64) -> impl Iterator<Item = Finding> {
    let recent =
        group.overview.rebalances.iter().take_while(move |it| now_ms - it.time_ms < RECENT_MS);
    recent.filter_map(move |it| removal(group, it, now_ms))
}

fn removal(group: &GroupSurvey, rebalance: &Rebalance, now_ms: i64) -> Option<Finding> {
    let who = quoted(client_of(&group.overview, rebalance).unwrap_or(&rebalance.member_id));
    let when = (now_ms - rebalance.time_ms).ago_text();
    let words = &rebalance.client_reason;
    let cause = match rebalance.reason {
        RebalanceReason::SessionTimeout if !group.overview.members.is_empty() => {
            return Some(Warning.finding(
                FindingKind::MemberRemoval,
                format!("The member {who} was thrown out {when}, because its heartbeats had stopped."),
                "It was killed, frozen or cut off, or its coordinator was down or had a full disk. Close consumers before they exit, or their partitions stay unread until the session times out.",
            ));
        }
        RebalanceReason::JoinTimeout | RebalanceReason::RevocationTimeout => {
            format!("was thrown out {when}, because")
        }
        RebalanceReason::Leave if words.contains("poll timeout") || words.contains("max.poll") => {
            format!("had to leave {when}, because")
        }
        RebalanceReason::Leave if words.is_empty() && seems_overdue(group, rebalance) => {
            if is_mere_guess(&group.overview, rebalance) {
                return Some(Note.finding(
                    FindingKind::MemberRemoval,
                    format!("The member {who} left {when}, and had never committed."),
                    "If it was not closed, check that it polls within max.poll.interval.ms.",
                ));
            }
            format!("left {when}, probably because")
        }
        _ => return None,
    };
    let limit = rebalance.former_member.as_ref()?.poll_interval_ms.duration_text();
    Some(Warning.finding(
        FindingKind::MemberRemoval,
        format!(
            "The member {who} {cause} it did not poll within its max.poll.interval.ms of {limit}."
        ),
        POLL_ADVICE,
    ))
}

fn join_before<'a>(group: &'a GroupOverview, leave: &Rebalance) -> Option<&'a Rebalance> {
    let mut joins = group
        .rebalances
        .iter()
        .filter(|it| it.reason == RebalanceReason::Join && it.time_ms <= leave.time_ms);
    // A member that joins during a rebalance has no entry of its own.
    joins.clone().find(|it| it.member_id == leave.member_id).or_else(|| joins.next())
}

/// Some consumers never commit. Of those, only one that leaves a poll interval after its first poll
/// is suspect.
fn is_mere_guess(group: &GroupOverview, leave: &Rebalance) -> bool {
    leave.former_member.as_ref().is_some_and(|member| {
        let stay_ms_max = i64::from(member.poll_interval_ms) + FIRST_POLL_MS;
        member.commit_ms.is_none()
            && join_before(group, leave).is_none_or(|it| leave.time_ms - it.time_ms > stay_ms_max)
    })
}

/// Most clients leave without a word when they miss their poll interval. One that closes commits
/// first, whereas this one had committed nothing for that long although it had work.
fn seems_overdue(group: &GroupSurvey, leave: &Rebalance) -> bool {
    let Some(member) = leave.former_member.as_ref().filter(|it| it.poll_interval_ms > 0) else {
        return false;
    };
    let interval_ms = i64::from(member.poll_interval_ms);
    let last_poll_ms = leave.time_ms - interval_ms;
    let join = join_before(&group.overview, leave);
    let was_member = join.is_none_or(|it| it.time_ms <= last_poll_ms + interval_ms / 10);
    let was_silent = member
        .commit_ms
        .is_none_or(|it| it <= last_poll_ms + AUTO_COMMIT_MS.min(interval_ms * 9 / 10));
    let has_just_worked = member.commit_ms.is_some_and(|it| it >= last_poll_ms - AUTO_COMMIT_MS);
    let mut unread = group.topics.iter().flat_map(|it| &it.partitions).filter(|it| !is_at_end(it));
    // Without a commit the group forgets its topics, and only the time tells of a stuck first poll.
    let has_just_joined = group.topics.is_empty()
        && join.is_some_and(|it| it.time_ms >= last_poll_ms - LONG_REBALANCE_MS);
    let had_work = has_just_worked
        || has_just_joined
        || unread.any(|it| it.backlog.first_ms.is_none_or(|ms| ms < leave.time_ms));
    was_member && was_silent && had_work
}

/// Classic members assign partitions themselves, from metadata that may be minutes old.
fn unassigned(group: &GroupSurvey) -> Option<Finding> {
    let is_settled = group.overview.phase() == GroupPhase::Stable && group.overview.is_classic();
    let mut read = group.topics.iter().filter(|topic| {
        is_settled && topic.partitions.iter().any(|it| it.position.owner.is_some())
    });
    let (_, place) = read.find_map(|topic| select(topic, |it| it.position.owner.is_none()))?;
    Some(Note.finding(
        FindingKind::Assignment,
        format!("No member reads {place}."),
        "Consumers notice new partitions when they refresh their metadata, by default within 5 minutes. Restart them if that is too long.",
    ))
}

fn idle_members(group: &GroupSurvey) -> Option<Finding> {
    let overview = &group.overview;
    let idle = Vec::from_iter(overview.members.iter().filter(|it| it.assignment.is_empty()));
    if overview.phase() != GroupPhase::Stable
        || overview.foreign_protocol.is_some()
        || idle.is_empty()
    {
        return None;
    }
    let advice = match group.topics.iter().map(|it| it.partitions.len()).sum::<usize>() {
        0 => "The group subscribes to no topic that exists and that it may describe.".to_owned(),
        _ if overview.is_share() => {
            "A share group assigns new partitions within a few heartbeats.".to_owned()
        }
        count if count >= overview.members.len() => {
            "There are enough partitions, so check its subscription and the assignor: “range” shares out each topic by itself.".to_owned()
        }
        count => format!(
            "The group has {} for {}, and each partition goes to one member. Add partitions, or give a consumer that should see all records a group.id of its own.",
            overview.members.len().count_of("member"),
            count.count_of("partition")
        ),
    };
    let names = names_text(idle.iter().map(|it| quoted(&it.client_id)));
    let verb = if idle.len() == 1 { "it gets" } else { "they get" };
    let fact = format!("No partition is assigned to {names}, so {verb} nothing.");
    Some(Note.finding(FindingKind::Assignment, fact, advice))
}

/// What only the group's own page says. It needs all topics of the group.
pub fn notes(group: &GroupSurvey, now_ms: i64) -> Vec<Finding> {
    let (overview, mut notes) = (&group.overview, Vec::new());
    let partitions = || group.topics.iter().flat_map(|it| &it.partitions);
    if overview.members.is_empty() {
        notes.push(Note.finding(
            FindingKind::Assignment,
            "The group has no members.",
            "Start a consumer with this group.id. One that assigns partitions to itself can commit here, but is not listed.",
        ));
    } else if is_rebalancing(overview) {
        notes.push(Note.finding(
            FindingKind::Rebalance,
            "The group is rebalancing.",
            "Partitions that move are not read until their members have polled again.",
        ));
    }
    notes.extend(unmatched_pattern(overview));
    notes.extend(removals(group, now_ms).find(|it| it.severity == Note));
    notes.extend(idle_members(group));
    notes.extend(unassigned(group));
    if partitions().next().is_some() && partitions().all(is_at_end) {
        let advice = match overview.group_type() {
            Some(GroupType::Share) => {
                "A new share group starts at the end, unless the group's setting share.auto.offset.reset says otherwise. To read older records, reset the offsets."
            }
            _ => {
                "Its consumers get records as soon as new ones are sent. To read older ones, reset the offsets."
            }
        };
        notes.push(Note.finding(
            FindingKind::Position,
            "The group is at the end of all its partitions.",
            advice,
        ));
    }
    notes
}
