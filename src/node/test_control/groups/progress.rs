//! `caught_up`: waits until a group has committed all that its topics held at the call.

use std::collections::{BTreeMap, BTreeSet};

use super::{GroupParams, check_topics, is_own_topic, read_topics};
use crate::test_control::brokers::RunningBrokers;
use crate::test_control::leaders::Leader;
use crate::test_control::wait::{Obstacle, Wait, list};
use crate::test_control::{TestControl, TestError, TestFuture};
use ottla_base::common::{Offset, TopicPartition, quoted};
use ottla_coordinator::group::GroupOverview;

/// The records between a committed offset and an end. Markers and aborted records are none.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Backlog {
    Empty,
    OneRecord,
    SeveralRecords,
}

/// What a group has to commit.
pub(super) struct Goal<'a> {
    group_id: &'a str,
    /// A topic stays when its member leaves, which may be the very fault that the test looks for.
    topics: BTreeSet<String>,
    /// A group may subscribe to any topic later. A partition that had no leader has no end yet.
    ends: BTreeMap<TopicPartition, Option<Offset>>,
    /// The last backlog of each partition with the offset that it is for, which spares reading it again.
    backlogs: BTreeMap<TopicPartition, (Offset, Backlog)>,
}

impl TestControl {
    /// Waits until the group has committed all records that a consumer could read at the call.
    ///
    /// # Errors
    /// [`TestError::Timeout`] says how far it is, for each partition.
    pub fn wait_until_caught_up(&self, params: GroupParams) -> TestFuture<'_, ()> {
        Box::pin(async move {
            Goal::new(&params.group).reach(self, &self.begin_wait(params.wait_ms)?).await
        })
    }
}

impl<'a> Goal<'a> {
    pub fn new(group_id: &'a str) -> Self {
        let (topics, ends, backlogs) = Default::default();
        Self { group_id, topics, ends, backlogs }
    }

    pub async fn reach(&mut self, control: &TestControl, wait: &Wait<'_>) -> Result<(), TestError> {
        self.note_ends(control, wait, |_| true).await?;
        // Each round takes the records of a Streams application through one more of its own topics.
        let group_id = self.group_id;
        let is_own = |topic: &str| is_own_topic(group_id, topic);
        for round in 0.. {
            while wait.try_once(self.check(control, wait)).await?.is_none() {}
            if round >= self.topics.iter().filter(|name| is_own(name)).count() {
                break;
            }
            self.note_ends(control, wait, is_own).await?;
        }
        Ok(())
    }

    async fn note_ends(
        &mut self,
        control: &TestControl,
        wait: &Wait<'_>,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<(), TestError> {
        control.await_markers(wait).await?;
        let running = control.awake_brokers().map_err(TestError::Conflict)?;
        let image = running.image();
        for (topic, index, _) in image.topics().partitions().filter(|it| is_wanted(&it.0.name)) {
            let name = TopicPartition::new(topic.name.clone(), index);
            let end = running.leader(&name).ok().map(|leader| leader.offsets.end);
            self.backlogs.remove(&name);
            self.ends.insert(name, end);
        }
        Ok(())
    }

    async fn check(&mut self, control: &TestControl, wait: &Wait<'_>) -> Result<(), Obstacle> {
        let running = control.inspect()?;
        let group = running.group(self.group_id).await?;
        check_topics(&group)?;
        self.topics.extend(read_topics(&group).map(|(name, _)| name.clone()));
        let earlier = control.hooks.positions.topics_of(&group.id);
        self.topics.extend(earlier.iter().map(ToString::to_string));
        let mut commits = BTreeMap::new();
        for (topic, partitions) in &group.topics {
            commits
                .extend(partitions.iter().filter_map(|it| Some(((topic, it.index), it.offset?))));
        }
        let (image, mut lines) = (running.image(), Vec::new());
        let standing = Standing { control, group: &group, has_commits: !commits.is_empty() };
        for topic in self.topics.clone() {
            for index in 0..image.topic(&topic).map_or(0, |it| it.partition_count()) {
                let name = TopicPartition::new(topic.as_str(), index);
                let committed = commits.get(&(&topic, index)).copied();
                lines.extend(self.explain_lag(&running, name, committed, standing).await?);
                // Only the last attempt needs all the reasons.
                if !lines.is_empty() && !wait.is_over() {
                    return Err(Obstacle::Application(String::new()));
                }
            }
        }
        if lines.is_empty() { Ok(()) } else { Err(Obstacle::Application(describe(&group, lines))) }
    }

    /// Returns `None` if the partition has caught up.
    async fn explain_lag(
        &mut self,
        running: &RunningBrokers<'_>,
        name: TopicPartition,
        committed: Option<Offset>,
        standing: Standing<'_>,
    ) -> Result<Option<String>, Obstacle> {
        let Standing { control, group, has_commits } = standing;
        let Some(end) = self.ends.get_mut(&name) else { return Ok(None) };
        if end.is_some_and(|end| end <= committed.unwrap_or(0)) {
            return Ok(None);
        }
        let leader = running.leader(&name)?;
        let end = *end.get_or_insert(leader.offsets.end);
        let first_offset = control.hooks.positions.get(&group.id, &name).first_offset.unwrap_or(0);
        // A group that has read nothing at all has more likely begun too late.
        let from = committed.unwrap_or(if has_commits { first_offset } else { 0 });
        let from = from.max(leader.offsets.start);
        let backlog = match self.backlogs.get(&name) {
            Some((offset, backlog)) if *offset == from => *backlog,
            _ => count_backlog(&leader, from, end).await?,
        };
        self.backlogs.insert(name.clone(), (from, backlog));
        Ok(match (backlog, committed) {
            (Backlog::Empty, _) => None,
            _ if is_abandoned(group, &name.topic) => {
                Some(format!("{name}: no member reads it any more; its end is {end}"))
            }
            (_, None) if first_offset >= end => Some(format!(
                "{name}: its member began at {first_offset}, after the records; wait for the \
                 assignment before you write, or set auto.offset.reset=earliest"
            )),
            (_, None) => Some(format!("{name}: never committed; its end is {end}")),
            (Backlog::OneRecord, Some(offset)) if !group.members.is_empty() => Some(format!(
                "{name}: committed {offset} of {end}, one record short; a commit names the offset \
                 after the record"
            )),
            (_, Some(offset)) => Some(format!("{name}: committed {offset} of {end}")),
        })
    }
}

/// What one attempt knows of the group as a whole.
#[derive(Clone, Copy)]
struct Standing<'a> {
    control: &'a TestControl,
    group: &'a GroupOverview,
    has_commits: bool,
}

fn is_abandoned(group: &GroupOverview, topic: &str) -> bool {
    let mut subscribed = group.members.iter().flat_map(|it| &it.topics);
    !group.members.is_empty() && !subscribed.any(|it| it == topic)
}

fn describe(group: &GroupOverview, lines: Vec<String>) -> String {
    let state = match group.members.len() {
        0 => "it has no members".to_owned(),
        1 => format!("it is {} with one member", group.state),
        count => format!("it is {} with {count} members", group.state),
    };
    let (id, lines) = (quoted(&group.id), list(lines, "\n  "));
    let hint = match group.members.iter().any(|it| it.client_id.contains("-StreamThread-")) {
        true => "\nKafka Streams commits only every commit.interval.ms, which is 30 s by default.",
        false => "",
    };
    format!("group {id} has not caught up; {state}:\n  {lines}{hint}")
}

async fn count_backlog(leader: &Leader, from: Offset, end: Offset) -> Result<Backlog, Obstacle> {
    let (mut next, mut backlog) = (from, Backlog::Empty);
    while next < end.min(leader.offsets.end) && backlog != Backlog::SeveralRecords {
        let step = leader.read(next, 0).await?;
        if step.records.iter().any(|record| record.offset < end) {
            let is_first = backlog == Backlog::Empty;
            backlog = if is_first { Backlog::OneRecord } else { Backlog::SeveralRecords };
        }
        next = step.next_offset.max(next + 1);
    }
    Ok(backlog)
}
