//! `--reset-offsets`.

use indexmap::IndexSet;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

use super::command_line::{SCENARIOS, in_brackets};
use super::partitions::{Offsets, Selection, leaders, offsets_at};
use super::plan::{self, NewOffset};
use super::{WIDTH, group, print_error, time, unchecked, unchecked_call};
use crate::common::{NO_OFFSET, Offset, TopicPartition};
use crate::protocol::error::ErrorCode;
use crate::tools::admin::{Admin, EARLIEST, LATEST, Target, text, topic_name};
use crate::tools::client::properties::read_text;
use crate::tools::columns::{Columns, width};
use crate::tools::options::Options;
use crate::tools::{Exception, Output, ToolResult, java};

/// Where the offsets are to go.
enum Scenario {
    Earliest,
    Latest,
    Current,
    Offset(Offset),
    Shift(i64),
    Time(i64),
    Plan(Vec<NewOffset>),
}

impl Scenario {
    fn parse(options: &Options) -> ToolResult<Self> {
        Ok(if options.has("to-earliest") {
            Self::Earliest
        } else if options.has("to-latest") {
            Self::Latest
        } else if options.has("to-current") {
            Self::Current
        } else if let Some(offset) = options.number("to-offset")? {
            Self::Offset(offset)
        } else if let Some(distance) = options.number("shift-by")? {
            Self::Shift(distance)
        } else if let Some(text) = options.value("to-datetime")? {
            Self::Time(time::of_datetime(text).map_err(unchecked)?)
        } else if let Some(text) = options.value("by-duration")? {
            Self::Time(time::of_age(text)?)
        } else if let Some(path) = options.value("from-file")? {
            let text = read_text(path).map_err(unchecked)?;
            Self::Plan(plan::parse(&text, only_group(options))?)
        } else {
            return Err(options.usage_error(format!(
                "Option '[reset-offsets]' requires one of the following scenarios: [{}]",
                in_brackets(SCENARIOS)
            )));
        })
    }
}

fn only_group(options: &Options) -> Option<&str> {
    options.value("group").ok().flatten()
}

pub fn run(admin: &mut Admin, ids: &[String], options: &Options, out: &mut Output) -> ToolResult {
    if options.count(&["all-topics", "topic", "from-file"]) == 0 {
        let message = "One of the reset scopes should be defined: --all-topics, --topic.";
        return Err(options.usage_error(message));
    }
    let wider_scope = ["from-file", "all-topics"].into_iter().find(|name| options.has(name));
    if let Some(name) = wider_scope.filter(|_| options.has("topic")) {
        out.warn(format!("Warning: --topic does not narrow what --{name} resets."));
    }
    let scenario = Scenario::parse(options)?;
    // Kafka's tool works through a copy of its map of groups, which is just big enough.
    let mut turns = Vec::from_iter(ids.iter().enumerate());
    java::hash_order_with_capacity(&mut turns, ids.len() * 4 / 3 + 1, |(_, id)| {
        java::string_hash(id)
    });
    let mut by_place = std::collections::BTreeMap::new();
    for (place, id) in turns {
        by_place.insert(place, Reset { admin, id, options, out }.run(&scenario)?);
    }
    let rows: Vec<NewOffset> = by_place.into_values().flatten().collect();
    if options.has("export") || ids.is_empty() {
        let with_group = only_group(options).is_none();
        rows.iter().try_for_each(|row| writeln!(out, "{}", row.to_csv(with_group)))?;
        return writeln!(out);
    }
    let mut columns = Columns::new(&rows);
    columns.fixed("GROUP", ids.iter().map(|id| width(id)).fold(WIDTH, usize::max), |it| &it.group);
    columns.growing("TOPIC", WIDTH, |it| &it.partition.topic);
    columns.fixed("PARTITION", 10, |it| it.partition.partition);
    columns.fixed("NEW-OFFSET", 0, |it| it.offset);
    writeln!(out)?;
    columns.print(out)
}

/// The reset of one group.
struct Reset<'a> {
    admin: &'a mut Admin,
    id: &'a str,
    options: &'a Options,
    out: &'a mut Output,
}

impl Reset<'_> {
    fn run(&mut self, scenario: &Scenario) -> ToolResult<Vec<NewOffset>> {
        let id = self.id;
        match group::describe(self.admin, id).map(|group| group.state) {
            Ok(state) if state != "Empty" && state != "Dead" => {
                let rule = format!("Assignments can only be reset if the group '{id}' is inactive");
                print_error(format!("{rule}, but the current state is {state}."), self.out)?;
                return Ok(Vec::new());
            }
            Err(exception) if !exception.is(ErrorCode::GroupIdNotFound) => {
                return Err(unchecked_call(exception).into());
            }
            _ => {}
        }
        let mut partitions = Vec::from_iter(self.scope(scenario)?);
        self.check_leaders(&partitions)?;
        java::hash_order(&mut partitions, java::partition_hash);
        let offsets = self.new_offsets(scenario, &partitions)?;
        if self.options.has("execute") {
            self.commit(&offsets)?;
        }
        let row =
            |partition| NewOffset { group: id.into(), offset: offsets[&partition], partition };
        Ok(partitions.into_iter().map(row).collect())
    }

    fn scope(&mut self, scenario: &Scenario) -> ToolResult<IndexSet<TopicPartition>> {
        if let Scenario::Plan(rows) = scenario {
            // The plan alone decides, but a wrong --topic stops Kafka's tool all the same.
            if self.options.has("topic") {
                let selection = Vec::from_iter(self.selection()?);
                self.check_leaders(&selection)?;
            }
            let rows = rows.iter().filter(|row| row.group == self.id);
            let partitions: IndexSet<_> = rows.map(|row| row.partition.clone()).collect();
            if partitions.is_empty() {
                print_error(format!("No reset plan for group {} found.", self.id), self.out)?;
            }
            return Ok(partitions);
        }
        self.selection()
    }

    fn selection(&mut self) -> ToolResult<IndexSet<TopicPartition>> {
        if self.options.has("all-topics") {
            return Ok(self.current()?.into_keys().collect());
        }
        let Selection { partitions, whole_topics } = Selection::parse(self.options)?;
        let count = whole_topics.len();
        let mut of_topics = Vec::from_iter(leaders(self.admin, whole_topics.clone())?.into_keys());
        let mut topics = whole_topics;
        java::hash_order_with_capacity(&mut topics, count, |topic| java::string_hash(topic));
        of_topics.sort_by_cached_key(|it| topics.iter().position(|topic| **topic == *it.topic));
        Ok(partitions.into_iter().chain(of_topics).collect())
    }

    fn check_leaders(&mut self, partitions: &[TopicPartition]) -> Result<(), Exception> {
        let topics = partitions.iter().map(|it| &*it.topic);
        let leaders = leaders(self.admin, topics).map_err(unchecked_call)?;
        let faults = [
            (None, ErrorCode::UnknownTopicOrPartition, "do not exist"),
            (Some(&None), ErrorCode::LeaderNotAvailable, "have no leader"),
        ];
        for (entry, code, fault) in faults {
            let names = java::join(partitions.iter().filter(|it| leaders.get(it) == entry), ",");
            if !names.is_empty() {
                let message = format!("The partitions \"{names}\" {fault}");
                return Err(Exception::of(code, Some(&message)));
            }
        }
        Ok(())
    }

    fn current(&mut self) -> Result<Offsets, Exception> {
        let commits = group::commits(self.admin, self.id).map_err(unchecked_call)?;
        Ok(commits.into_iter().map(|(partition, commit)| (partition, commit.offset)).collect())
    }

    /// Has an entry for every partition.
    fn new_offsets(
        &mut self,
        scenario: &Scenario,
        partitions: &[TopicPartition],
    ) -> ToolResult<Offsets> {
        let wishes = match scenario {
            Scenario::Earliest => return Ok(offsets_at(self.admin, partitions, EARLIEST)?),
            Scenario::Latest => return Ok(offsets_at(self.admin, partitions, LATEST)?),
            Scenario::Time(timestamp) => return self.at_time(partitions, *timestamp),
            Scenario::Current => {
                let current = self.current()?;
                let mut offsets = offsets_at(self.admin, partitions, LATEST)?;
                for (partition, offset) in &mut offsets {
                    *offset = *current.get(partition).unwrap_or(offset);
                }
                return Ok(offsets);
            }
            Scenario::Offset(offset) => partitions.iter().map(|it| (it.clone(), *offset)).collect(),
            Scenario::Shift(distance) => {
                let current = self.current()?;
                if let Some(it) = partitions.iter().filter(|it| !current.contains_key(it)).min() {
                    return Err(self.options.usage_error(format!(
                        "Cannot shift offset for partition {it} since there is no current \
                         committed offset"
                    )));
                }
                let shift = |it| current[it].saturating_add(*distance);
                partitions.iter().map(|it| (it.clone(), shift(it))).collect()
            }
            Scenario::Plan(rows) => {
                let rows = rows.iter().filter(|row| row.group == self.id);
                rows.map(|row| (row.partition.clone(), row.offset)).collect()
            }
        };
        Ok(self.within_logs(wishes)?)
    }

    fn at_time(&mut self, partitions: &[TopicPartition], timestamp: i64) -> ToolResult<Offsets> {
        // A negative timestamp is no time to a broker, and every record is later than 1970.
        let mut offsets = offsets_at(self.admin, partitions, timestamp.max(0))?;
        let mut rest = partitions.to_vec();
        rest.retain(|it| offsets[it] == NO_OFFSET);
        java::hash_order(&mut rest, java::partition_hash);
        for TopicPartition { topic, partition } in &rest {
            writeln!(
                self.out,
                "\nWarn: Partition {partition} from topic {topic} is empty. \
                 Falling back to latest known offset."
            )?;
        }
        offsets.extend(offsets_at(self.admin, &rest, LATEST)?);
        Ok(offsets)
    }

    fn within_logs(&mut self, mut offsets: Offsets) -> Result<Offsets, Exception> {
        let partitions = Vec::from_iter(offsets.keys().cloned());
        let starts = offsets_at(self.admin, &partitions, EARLIEST)?;
        let ends = offsets_at(self.admin, &partitions, LATEST)?;
        for (partition, offset) in &mut offsets {
            let (bound, relation) = match *offset {
                wish if wish > ends[partition] => (ends[partition], "higher than latest"),
                wish if wish < starts[partition] => (starts[partition], "lower than earliest"),
                _ => continue,
            };
            self.out.warn(format!(
                "WARN New offset ({offset}) is {relation} offset for topic partition {partition}. \
                 Value will be set to {bound}."
            ));
            *offset = bound;
        }
        Ok(offsets)
    }

    fn commit(&mut self, offsets: &Offsets) -> Result<(), Exception> {
        let partitions = Vec::from_iter(offsets.keys());
        let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(|of_topic| {
            let rows = of_topic.iter().map(|it| {
                OffsetCommitRequestPartition::default()
                    .with_partition_index(it.partition)
                    .with_committed_offset(offsets[*it])
            });
            OffsetCommitRequestTopic::default()
                .with_name(topic_name(&of_topic[0].topic))
                .with_partitions(rows.collect())
        });
        let request = OffsetCommitRequest::default()
            .with_group_id(text(self.id).into())
            .with_topics(topics.collect());
        let codes = |response: &OffsetCommitResponse| -> Vec<i16> {
            response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code).collect()
        };
        let target = Target::GroupCoordinator(self.id);
        let response = self.admin.call_until_settled(target, &request, codes)?;
        codes(&response).into_iter().try_for_each(|code| Exception::check(code, None))
    }
}
