//! The action `--reset-offsets`: computes new offsets and optionally commits them.

use indexmap::IndexSet;

use super::command_line::{SCENARIOS, in_brackets};
use super::partitions::{Offsets, TopicSelection, fetch_leaders, offsets_at};
use super::plan::{self, NewOffset};
use super::streams_topics::InternalTopics;
use super::{GroupKind, WIDTH, print_error, time, unchecked, unchecked_call};
use crate::admin::{Admin, EARLIEST, LATEST};
use crate::columns::{Columns, width};
use crate::input::{Notes, read_text};
use crate::options::Options;
use crate::{Exception, Output, ToolResult, ensure, java};
use ottla_base::common::{CompactSort, IntoBTree, NO_OFFSET, Offset, TopicPartition};
use ottla_protocol::error::ErrorCode;

/// How the new offsets are chosen.
pub enum ResetScenario {
    Earliest,
    Latest,
    Current,
    Offset(Offset),
    Shift(i64),
    Time(i64),
    Plan(Vec<NewOffset>),
}

impl ResetScenario {
    pub fn parse(options: &Options, ids: &[String], only_group: Option<&str>) -> ToolResult<Self> {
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
            Self::Time(time::parse_datetime(text).map_err(unchecked)?)
        } else if let Some(text) = options.value("by-duration")? {
            Self::Time(time::parse_duration_ago(text)?)
        } else if let Some(path) = options.value("from-file")? {
            let text = read_text(path).map_err(unchecked)?;
            Self::Plan(Notes::report(path, |notes| plan::parse(&text, ids, only_group, notes))?)
        } else {
            return Err(options.usage_error(format!(
                "Option '[reset-offsets]' requires one of the following scenarios: [{}]",
                in_brackets(&options.known(SCENARIOS))
            )));
        })
    }
}

fn only_group(options: &Options) -> Option<&str> {
    options.value("group").ok().flatten()
}

pub fn run(
    kind: GroupKind,
    admin: &mut Admin,
    ids: &[String],
    options: &Options,
    out: &mut Output,
) -> ToolResult {
    let (topic, all_topics) = (kind.topic_option(), kind.all_topics_option());
    let message = format!("One of the reset scopes should be defined: --{all_topics}, --{topic}.");
    options.ensure(options.count(&[all_topics, topic, "from-file"]) > 0, message)?;
    let wider_scope = ["from-file", all_topics].into_iter().find(|name| options.has(name));
    if let Some(name) = wider_scope.filter(|_| options.has(topic)) {
        out.warn(format!("Warning: --{topic} does not narrow what --{name} resets."));
    }
    let scenario = ResetScenario::parse(options, ids, only_group(options))?;
    if ids.is_empty() {
        out.warn("Warning: there is no group to reset.");
    }
    // Kafka's tool iterates over an exactly sized copy of its group map, which changes the order.
    let mut reset_order = Vec::from_iter(ids.iter().enumerate());
    java::sort_in_sized_hash_order(&mut reset_order, ids.len() * 4 / 3 + 1, |(_, id)| {
        java::string_hash(id)
    });
    let mut rows_by_index = std::collections::BTreeMap::new();
    for (index, id) in reset_order {
        rows_by_index.insert(index, GroupReset { kind, admin, id, options, out }.run(&scenario)?);
    }
    let rows: Vec<NewOffset> = rows_by_index.into_values().flatten().collect();
    if options.has("export") || ids.is_empty() || kind == GroupKind::Share && rows.is_empty() {
        let with_group = only_group(options).is_none();
        rows.iter().try_for_each(|row| writeln!(out, "{}", row.to_csv(with_group)))?;
        return writeln!(out);
    }
    let mut columns = Columns::new(&rows);
    let is_streams = kind == GroupKind::Streams;
    if is_streams {
        columns.add_fixed("GROUP", 30, |it| &it.group);
        columns.add_fixed("TOPIC", 30, |it| &it.partition.topic);
    } else {
        let group_width = ids.iter().map(|id| width(id)).fold(WIDTH, usize::max);
        columns.add_fixed("GROUP", group_width, |it| &it.group);
        columns.add_growing("TOPIC", WIDTH, |it| &it.partition.topic);
    }
    columns.add_fixed("PARTITION", 10, |it| it.partition.partition);
    columns.add_fixed("NEW-OFFSET", if is_streams { WIDTH } else { 0 }, |it| it.offset);
    writeln!(out)?;
    columns.print(out)
}

/// The reset of one group.
struct GroupReset<'a> {
    kind: GroupKind,
    admin: &'a mut Admin,
    id: &'a str,
    options: &'a Options,
    out: &'a mut Output,
}

impl GroupReset<'_> {
    fn run(&mut self, scenario: &ResetScenario) -> ToolResult<Vec<NewOffset>> {
        let id = self.id;
        let exists = match self.kind.fetch_state(self.admin, id) {
            Ok(state) if state != "Empty" && state != "Dead" => {
                ensure(self.kind != GroupKind::Share, format!("Share group '{id}' is not empty."))?;
                let rule = format!("Assignments can only be reset if the group '{id}' is inactive");
                print_error(format!("{rule}, but the current state is {state}."), self.out)?;
                return Ok(Vec::new());
            }
            Err(exception) if !exception.is(ErrorCode::GroupIdNotFound) => {
                return Err(unchecked_call(exception).into());
            }
            state => state.is_ok(),
        };
        let mut partitions = Vec::from_iter(self.scope(scenario)?);
        self.check_leaders(&partitions)?;
        if self.names_foreign_input(&partitions)? {
            print_error(format!("One or more topics are not part of the group '{id}'."), self.out)?;
            return Ok(Vec::new());
        }
        java::sort_in_hash_order(&mut partitions, java::partition_hash);
        let offsets = self.new_offsets(scenario, &partitions)?;
        if self.options.has("execute") {
            self.kind.commit(self.admin, id, &offsets)?;
            if exists {
                InternalTopics::select(self.admin, id, self.options, self.out)?
                    .delete_after_reset(self.admin, self.out)?;
            }
        }
        let row =
            |partition| NewOffset { group: id.into(), offset: offsets[&partition], partition };
        Ok(partitions.into_iter().map(row).collect())
    }

    /// A streams group is reset only where it has an offset.
    fn names_foreign_input(&mut self, partitions: &[TopicPartition]) -> Result<bool, Exception> {
        if !self.options.has("input-topic") {
            return Ok(false);
        }
        let offsets = self.kind.fetch_offsets(self.admin, self.id)?;
        Ok(partitions.iter().any(|it| !offsets.contains_key(it)))
    }

    fn scope(&mut self, scenario: &ResetScenario) -> ToolResult<IndexSet<TopicPartition>> {
        if let ResetScenario::Plan(rows) = scenario {
            // The plan determines the scope, but Kafka's tool still fails on an invalid --topic.
            if self.options.has(self.kind.topic_option()) {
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
        if self.options.has(self.kind.all_topics_option()) {
            let partitions = self.kind.fetch_partitions(self.admin, self.id)?;
            if partitions.is_empty() {
                self.out.warn(format!("Warning: the group {:?} has no offsets to reset.", self.id));
            }
            return Ok(partitions.into_iter().collect());
        }
        let TopicSelection { partitions, whole_topics } =
            TopicSelection::parse(self.kind, self.options)?;
        let count = whole_topics.len();
        let mut expanded =
            Vec::from_iter(fetch_leaders(self.admin, whole_topics.clone())?.into_keys());
        let mut topics = whole_topics;
        java::sort_in_sized_hash_order(&mut topics, count, |topic| java::string_hash(topic));
        expanded.compact_sort_by_key(|it| topics.iter().position(|topic| **topic == *it.topic));
        Ok(partitions.into_iter().chain(expanded).collect())
    }

    fn check_leaders(&mut self, partitions: &[TopicPartition]) -> Result<(), Exception> {
        let topics = partitions.iter().map(|it| &*it.topic);
        let leaders = fetch_leaders(self.admin, topics).map_err(unchecked_call)?;
        let checks = [
            (None, ErrorCode::UnknownTopicOrPartition, "do not exist"),
            (Some(&None), ErrorCode::LeaderNotAvailable, "have no leader"),
        ];
        for (entry, code, problem) in checks {
            let names = java::join(partitions.iter().filter(|it| leaders.get(it) == entry), ",");
            if !names.is_empty() {
                let message = format!("The partitions \"{names}\" {problem}");
                return Err(Exception::from_code(code, Some(&message)));
            }
        }
        Ok(())
    }

    /// Computes the new offset of every partition.
    fn new_offsets(
        &mut self,
        scenario: &ResetScenario,
        partitions: &[TopicPartition],
    ) -> ToolResult<Offsets> {
        let targets = match scenario {
            ResetScenario::Earliest => return Ok(offsets_at(self.admin, partitions, EARLIEST)?),
            ResetScenario::Latest => return Ok(offsets_at(self.admin, partitions, LATEST)?),
            ResetScenario::Time(timestamp) => return self.offsets_at_time(partitions, *timestamp),
            ResetScenario::Current => {
                let current = self.kind.fetch_offsets(self.admin, self.id)?;
                let mut offsets = offsets_at(self.admin, partitions, LATEST)?;
                for (partition, offset) in &mut offsets {
                    *offset = *current.get(partition).unwrap_or(offset);
                }
                return Ok(offsets);
            }
            ResetScenario::Offset(offset) => {
                partitions.iter().map(|it| (it.clone(), *offset)).into_btree_map()
            }
            ResetScenario::Shift(distance) => {
                let current = self.kind.fetch_offsets(self.admin, self.id)?;
                if let Some(it) = partitions.iter().filter(|it| !current.contains_key(it)).min() {
                    return Err(self.options.usage_error(format!(
                        "Cannot shift offset for partition {it} since there is no current \
                         committed offset"
                    )));
                }
                let shift = |it| current[it].saturating_add(*distance);
                partitions.iter().map(|it| (it.clone(), shift(it))).into_btree_map()
            }
            ResetScenario::Plan(rows) => {
                let rows = rows.iter().filter(|row| row.group == self.id);
                rows.map(|row| (row.partition.clone(), row.offset)).into_btree_map()
            }
        };
        Ok(self.clamp_to_log_range(targets)?)
    }

    fn offsets_at_time(
        &mut self,
        partitions: &[TopicPartition],
        timestamp: i64,
    ) -> ToolResult<Offsets> {
        // Negative timestamps have special meanings, and every record is later than 1970.
        let mut offsets = offsets_at(self.admin, partitions, timestamp.max(0))?;
        let mut rest = partitions.to_vec();
        rest.retain(|it| offsets[it] == NO_OFFSET);
        java::sort_in_hash_order(&mut rest, java::partition_hash);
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

    fn clamp_to_log_range(&mut self, mut offsets: Offsets) -> Result<Offsets, Exception> {
        let partitions = Vec::from_iter(offsets.keys().cloned());
        let starts = offsets_at(self.admin, &partitions, EARLIEST)?;
        let ends = offsets_at(self.admin, &partitions, LATEST)?;
        for (partition, offset) in &mut offsets {
            let (bound, relation) = match *offset {
                target if target > ends[partition] => (ends[partition], "higher than latest"),
                target if target < starts[partition] => (starts[partition], "lower than earliest"),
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
}
