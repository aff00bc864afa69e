//! `caught_up`: waits until a group has committed all that its topics held at the call.

use std::collections::BTreeMap;

use super::{GroupParams, check_topics, is_own_topic};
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
struct Goal<'a> {
    group_id: &'a str,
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
        Box::pin(
            async move { self.catch_up(&params.group, &self.begin_wait(params.wait_ms)?).await },
        )
    }

    pub(super) async fn catch_up(&self, group_id: &str, wait: &Wait<'_>) -> Result<(), TestError> {
        let mut goal = Goal { group_id, ends: BTreeMap::new(), backlogs: BTreeMap::new() };
        goal.note_ends(self, wait, |_| true).await?;
        // Each round takes the records of a Streams application through one more of its own topics.
        let is_own = |topic: &str| is_own_topic(group_id, topic);
        for round in 0.. {
            let group = loop {
                if let Some(group) = wait.try_once(goal.check(self)).await? {
                    break group;
                }
            };
            if round >= group.topics.iter().filter(|(name, _)| is_own(name)).count() {
                break;
            }
            goal.note_ends(self, wait, is_own).await?;
        }
        Ok(())
    }
}

impl Goal<'_> {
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

    async fn check(&mut self, control: &TestControl) -> Result<GroupOverview, Obstacle> {
        let running = control.inspect()?;
        let group = running.group(self.group_id).await?;
        check_topics(&group)?;
        let (image, mut lines) = (running.image(), Vec::new());
        for (topic, partitions) in &group.topics {
            // Without members, the group lists only the partitions that it has committed.
            let commits = BTreeMap::from_iter(partitions.iter().map(|it| (it.index, it.offset)));
            for index in 0..image.topic(topic).map_or(0, |it| it.partition_count()) {
                let name = TopicPartition::new(topic.as_str(), index);
                let committed = commits.get(&index).copied().flatten();
                lines.extend(self.explain_lag(&running, name, committed).await?);
            }
        }
        if lines.is_empty() {
            return Ok(group);
        }
        let state = match group.members.len() {
            0 => "it has no members".to_owned(),
            1 => format!("it is {} with one member", group.state),
            count => format!("it is {} with {count} members", group.state),
        };
        let (id, lines) = (quoted(self.group_id), list(lines, "\n  "));
        Err(Obstacle::Application(format!("group {id} has not caught up; {state}:\n  {lines}")))
    }

    /// Returns `None` if the partition has caught up.
    async fn explain_lag(
        &mut self,
        running: &RunningBrokers<'_>,
        name: TopicPartition,
        committed: Option<Offset>,
    ) -> Result<Option<String>, Obstacle> {
        let Some(end) = self.ends.get_mut(&name) else { return Ok(None) };
        if end.is_some_and(|end| end <= committed.unwrap_or(0)) {
            return Ok(None);
        }
        let leader = running.leader(&name)?;
        let end = *end.get_or_insert(leader.offsets.end);
        let from = committed.unwrap_or(0).max(leader.offsets.start);
        let backlog = match self.backlogs.get(&name) {
            Some((offset, backlog)) if *offset == from => *backlog,
            _ => count_backlog(&leader, from, end).await?,
        };
        self.backlogs.insert(name.clone(), (from, backlog));
        Ok(match (backlog, committed) {
            (Backlog::Empty, _) => None,
            (_, None) => Some(format!("{name}: never committed; its end is {end}")),
            (Backlog::OneRecord, Some(offset)) => Some(format!(
                "{name}: committed {offset} of {end}, one record short; a commit names the offset \
                 after the record"
            )),
            (_, Some(offset)) => Some(format!("{name}: committed {offset} of {end}")),
        })
    }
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
