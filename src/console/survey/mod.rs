//! The sizes, rates and lags of the whole cluster. A survey sees everything, so a page checks the
//! user's rights for what it shows.
//!
//! `sampling.rs` decides when surveys are taken, and `groups.rs` has what coordinators tell. The crate
//! `lag` has what leaders tell of their logs, and the lag from both.

mod groups;
mod sampling;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::page::PageResult;
use crate::parts::Chart;
use crate::query::{Query, QueryRoute};
use crate::text::NumberText;
use crate::visit::Visit;
use ottla_base::common::{BrokerId, CompactSort, TopicId};
use ottla_base::env::Instant;
use ottla_lag::{History, Lag, LogReports, LogsAnswer, LogsQuery, PartitionSurvey, count_items};
use ottla_metadata::GROUP_TOPIC;
use ottla_security::{AclOperation, Resource};

pub use groups::{GroupPhase, GroupSurvey, GroupsQuery, TypedGroup};
pub use sampling::Surveyor;

/// Another broker's [`LogsQuery`] does not come to the console: the crate `lag` answers it.
pub const QUERIES: &[QueryRoute] = &[QueryRoute::for_sampling::<GroupsQuery>()];

impl Query for LogsQuery {
    const NAME: &'static str = LogsQuery::NAME;
    type Answer = LogsAnswer;

    fn answer(&self, visit: &Visit) -> PageResult<LogsAnswer> {
        Ok(visit.node.lag.read_logs(self))
    }
}

/// Returns what the leaders tell, and the brokers that have not answered.
pub fn ask_leaders(visit: &Visit, query: &LogsQuery) -> (LogReports, Vec<BrokerId>) {
    if query.is_empty() {
        return Default::default();
    }
    let answers = visit.ask_all(query);
    let logs = LogReports::new(answers.by_node.into_iter().map(|(_, answer)| answer));
    (logs, answers.silent_nodes)
}

/// Reads the offsets again if a loss is in doubt. `groups` are in the order of their ids.
pub fn confirm_losses(visit: &Visit, groups: &mut [GroupSurvey]) {
    let now_ms = visit.now_ms();
    let mut doubtful = groups.iter().filter(|it| it.has_doubtful_loss(now_ms));
    let Some(first) = doubtful.next() else { return };
    let only = doubtful.next().is_none().then(|| first.overview.id.clone());
    for later in visit.ask_all(&GroupsQuery { only }).by_node.iter().flat_map(|it| &it.1.groups) {
        if let Ok(at) = groups.binary_search_by_key(&&later.id, |it| &it.overview.id) {
            groups[at].confirm_losses(later);
        }
    }
}

pub struct Survey {
    time: Instant,
    duration: Duration,
    /// The seconds between the samples.
    pauses: History,
    /// How many partitions, groups, members and offsets it has.
    item_count: usize,
    topics: BTreeMap<String, TopicSurvey>,
    /// In the order of their ids.
    pub groups: Vec<GroupSurvey>,
    /// Whether a coordinator is down or loading, or has more groups than one answer takes.
    pub lacks_groups: bool,
    pub silent_nodes: Vec<BrokerId>,
}

#[derive(Default)]
pub struct TopicSurvey {
    id: Option<TopicId>,
    /// The size of the leaders' copies.
    pub size_bytes: u64,
    pub remote_bytes: Option<u64>,
    /// An estimate from offsets.
    pub records: i64,
    pub last_record_ms: Option<i64>,
    /// Records per second, from the second sample on.
    pub rate: Option<f64>,
    rates: History,
    partitions: Vec<PartitionSurvey>,
    /// Positions in the survey's groups, the greatest lag first.
    readers: Vec<(usize, Lag)>,
}

impl Survey {
    /// Takes over the histories of the last `sample`, and extends them if this `is_sample` too.
    fn take(visit: &Visit, sample: Option<&Self>, is_sample: bool) -> Self {
        let clock = &visit.broker().env.clock;
        let start = clock.now();
        let answers = visit.ask_all(&GroupsQuery { only: None });
        let has_offline_shard = visit
            .image()
            .topic(GROUP_TOPIC)
            .is_some_and(|topic| topic.partitions.values().any(|it| it.leader.is_none()));
        let lacks_groups = has_offline_shard || answers.by_node.iter().any(|it| !it.1.is_complete);
        let mut overviews = Vec::from_iter(answers.by_node.into_iter().flat_map(|it| it.1.groups));
        overviews.compact_sort_by(|a, b| a.id.cmp(&b.id));
        overviews.dedup_by(|a, b| a.id == b.id);
        let (query, time) =
            (LogsQuery { wants_all: true, ..LogsQuery::of(&overviews) }, clock.now());
        let (logs, silent_leaders) = ask_leaders(visit, &query);
        let image = visit.image();
        let now_ms = visit.now_ms();
        let mut item_count: usize = overviews.iter().map(count_items).sum();
        let mut groups =
            Vec::from_iter(overviews.into_iter().map(|it| GroupSurvey::new(it, &logs, now_ms)));
        confirm_losses(visit, &mut groups);
        let seconds = sample.filter(|_| is_sample).map(|it| (time - it.time).as_secs_f64());
        let mut topics = BTreeMap::new();
        for (name, reports) in logs.topics {
            item_count += reports.len();
            let mut topic = TopicSurvey::new(
                image.topics().id(&name),
                reports.iter().map(|it| it.log).collect(),
            );
            if let Some(earlier) =
                sample.and_then(|it| it.topic(&name)).filter(|it| it.id == topic.id)
            {
                topic.follow(earlier, seconds);
            }
            topics.insert(name, topic);
        }
        for (position, group) in groups.iter_mut().enumerate() {
            sample.inspect(|sample| group.follow(sample));
            for read in &mut group.topics {
                let Some((lag, topic)) = read.lag.zip(topics.get_mut(&read.name)) else { continue };
                topic.readers.push((position, lag));
                if is_sample && !read.is_partial {
                    read.history = read.history.with(lag.records as f64);
                    read.trend = read.trend.with(read.unread_max() as f64);
                }
            }
            group.trouble = crate::groups::worst_trouble(group, now_ms);
        }
        topics.values_mut().for_each(|topic| topic.readers.compact_sort_by_key(|it| -it.1.records));
        let mut silent_nodes = [answers.silent_nodes, silent_leaders].concat();
        silent_nodes.sort();
        silent_nodes.dedup();
        Self {
            time,
            duration: clock.now() - start,
            pauses: sample.map(|it| it.pauses_with(seconds)).unwrap_or_default(),
            item_count,
            topics,
            groups,
            lacks_groups,
            silent_nodes,
        }
    }

    fn pauses_with(&self, seconds: Option<f64>) -> History {
        seconds.map_or_else(|| self.pauses.clone(), |it| self.pauses.with(it))
    }

    /// How far back a chart of its histories reaches.
    pub fn span_ms(&self, chart: &Chart) -> i64 {
        (self.pauses.sum_of_last(chart.step_count) * 1000.0) as i64
    }

    /// Returns `None` if no leader has answered for it.
    pub fn topic(&self, name: &str) -> Option<&TopicSurvey> {
        self.topics.get(name)
    }

    pub fn group(&self, id: &str) -> Option<&GroupSurvey> {
        self.groups.get(self.groups.binary_search_by_key(&id, |it| &it.overview.id).ok()?)
    }

    /// The group that is furthest behind in a topic, among those that the user may describe.
    pub fn worst_lag(&self, visit: &Visit, topic: &str) -> Option<(&str, Lag)> {
        let mut readers = self
            .topic(topic)?
            .readers
            .iter()
            .map(|it| (self.groups[it.0].overview.id.as_str(), it.1));
        readers.find(|it| visit.allows(AclOperation::Describe, Resource::Group(it.0)))
    }
}

impl TopicSurvey {
    fn new(id: Option<TopicId>, partitions: Vec<PartitionSurvey>) -> Self {
        Self {
            id,
            size_bytes: partitions.iter().map(|it| it.size_bytes).sum(),
            remote_bytes: partitions
                .iter()
                .filter_map(|it| it.remote_bytes)
                .reduce(u64::saturating_add),
            records: partitions
                .iter()
                .map(|it| it.end_offset - it.start_offset)
                .fold(0, i64::saturating_add),
            last_record_ms: partitions.iter().filter_map(|it| it.last_record_ms).max(),
            partitions,
            ..Self::default()
        }
    }

    /// Continues the rates of an `earlier` sample, with a new one if that was `seconds` ago.
    fn follow(&mut self, earlier: &Self, seconds: Option<f64>) {
        let mut total = 0.0;
        for partition in &mut self.partitions {
            let Some(before) = earlier.partition(partition.index) else { continue };
            let growth = (partition.end_offset - before.end_offset).max(0) as f64;
            let rate = seconds.map_or(before.rate, |seconds| growth / seconds.max(0.001));
            partition.rate =
                if earlier.rate.is_some() { 0.7 * before.rate + 0.3 * rate } else { rate };
            total += rate;
        }
        self.rates =
            if seconds.is_some() { earlier.rates.with(total) } else { earlier.rates.clone() };
        self.rate = self.rates.recent_mean();
    }

    pub fn partition(&self, index: i32) -> Option<&PartitionSurvey> {
        self.partitions.get(self.partitions.binary_search_by_key(&index, |it| it.index).ok()?)
    }

    pub(crate) fn rate_chart(&self) -> Chart {
        Chart::of([&self.rates], "Records per second")
    }

    pub fn rate_text(&self) -> String {
        match self.rate {
            None => "–".to_owned(),
            Some(rate @ 0.05..9.95) => format!("{rate:.1}/s"),
            Some(rate) => format!("{}/s", (rate.round() as i64).count_text()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rate_between(before: &[i64], after: &[i64]) -> String {
        let [before, mut after] = [before, after].map(|ends| {
            let partitions = (0..).zip(ends).map(|(index, end)| PartitionSurvey {
                index,
                end_offset: *end,
                ..Default::default()
            });
            TopicSurvey::new(None, partitions.collect())
        });
        after.follow(&before, Some(2.0));
        after.rate_text()
    }

    #[test]
    fn a_rate_counts_only_what_was_appended_between_two_samples() {
        assert_eq!(rate_between(&[10, 10], &[30, 4010]), "2,010/s");
        assert_eq!(rate_between(&[10], &[11, 9000]), "0.5/s", "a leader is back");
        assert_eq!(rate_between(&[10], &[0]), "0/s", "a snapshot was restored");
    }
}
