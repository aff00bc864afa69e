//! Resets a group's offsets. The preview's form carries the new offsets, so exactly those are set.

use std::collections::BTreeMap;

use askama::Template;

use super::queries::{NewOffsets, OffsetReset, TimeLookup};
use super::{may_see_members, may_see_topic, names_text, require_group};
use crate::page::PageResult;
use crate::params::Pager;
use crate::survey::ask_leaders;
use crate::text::{NumberText, TIME_FORMS, link, parse_time_ms};
use crate::visit::Visit;
use crate::{PageError, Params, Reply};
use ottla_base::common::{BrokerId, CompactSort, IntoBTree, Offset, quoted};
use ottla_coordinator::group::GroupOverview;
use ottla_lag::{LogsQuery, PartitionSurvey};
use ottla_security::{AclOperation, Resource};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Target {
    Offset(Offset),
    Shift(i64),
    Time(i64),
}

impl Target {
    fn parse(params: &Params) -> PageResult<Self> {
        let number = || {
            params
                .number::<i64>("value")?
                .ok_or_else(|| PageError::invalid("Enter a number as the value."))
        };
        match params.get("to") {
            "" | "earliest" => Ok(Self::Offset(0)),
            "latest" => Ok(Self::Offset(Offset::MAX)),
            "offset" => number().map(Self::Offset),
            "shift" => number().map(Self::Shift),
            "time" => {
                parse_time_ms(params.get("value")).map(|ms| Self::Time(ms.max(0))).ok_or_else(
                    || PageError::invalid(format!("Enter a time as the value. {TIME_FORMS}")),
                )
            }
            _ => Err(PageError::invalid("Choose where to move the offsets.")),
        }
    }

    /// A shift needs a `current` offset. A time means the end, until a later record is found.
    fn wanted(self, current: Option<Offset>, log: &PartitionSurvey) -> Option<Offset> {
        match self {
            Self::Offset(offset) => Some(offset),
            Self::Shift(distance) => Some(current?.saturating_add(distance)),
            Self::Time(_) => Some(log.end_offset),
        }
    }

    fn offset(self, current: Option<Offset>, log: &PartitionSurvey) -> Option<Offset> {
        Some(self.wanted(current, log)?.max(log.start_offset).min(log.end_offset))
    }
}

/// Says where the preview is not what the value asks for.
fn value_note(params: &Params, changes: &[OffsetChange]) -> Option<String> {
    let target = Target::parse(params).ok()?;
    match params.get("to") {
        "time" => None,
        "offset" | "shift" => {
            let count = changes
                .iter()
                .filter(|it| target.wanted(it.current, &it.log) != Some(it.new))
                .count();
            (count > 0).then(|| {
                format!(
                    "That offset is out of range in {}, so the nearest one is taken: the earliest or the end.",
                    count.count_of("partition")
                )
            })
        }
        _ => (!params.get("value").trim().is_empty()).then(|| {
            "The value is ignored. To use it, choose a time, an offset or a shift under “Move to”.".to_owned()
        }),
    }
}

struct OffsetChange {
    topic: String,
    log: PartitionSurvey,
    current: Option<Offset>,
    new: Offset,
}

impl OffsetChange {
    fn effect(&self) -> String {
        match self.current.map(|current| self.new - current.max(self.log.start_offset)) {
            None => "gets its first offset".to_owned(),
            Some(0) if self.current != Some(self.new) => {
                "goes to the earliest record that is left".to_owned()
            }
            Some(0) => "stays".to_owned(),
            Some(distance @ 1..) => format!("skips {}", distance.count_of("offset")),
            Some(distance) => format!("goes back {}", (-distance).count_of("offset")),
        }
    }
}

#[derive(Template)]
#[template(path = "groups/reset.html")]
struct ResetPage<'a> {
    params: &'a Params,
    group: &'a GroupOverview,
    members: String,
    note: Option<String>,
    error: Option<String>,
    changes: Vec<OffsetChange>,
    pager: Pager,
    /// `topic:partition:offset` for the changes of all pages.
    offsets: String,
    may_reset: bool,
}

fn members_text(visit: &Visit, group: &GroupOverview) -> String {
    if !may_see_members(visit, group) {
        return "those that read topics which you may not describe".to_owned();
    }
    names_text(group.members.iter().map(|it| format!("{} on {}", quoted(&it.client_id), it.host)))
}

pub fn preview(visit: &Visit) -> PageResult {
    let (params, (_, mut group)) = (&visit.params, require_group(visit)?);
    group.topics.retain(|it| !it.1.is_empty() && may_see_topic(visit, &it.0));
    let (mut changes, error) = match plan(visit, &group) {
        Ok(changes) => (changes, None),
        Err(error) => (Vec::new(), Some(error.message)),
    };
    let page = ResetPage {
        params,
        group: &group,
        members: members_text(visit, &group),
        note: value_note(params, &changes),
        error,
        offsets: Vec::from_iter(
            changes.iter().map(|it| format!("{}:{}:{}", it.topic, it.log.index, it.new)),
        )
        .join(" "),
        pager: params.paginate(&mut changes),
        changes,
        may_reset: visit.may_change(AclOperation::Read, Resource::Group(&group.id)),
    };
    visit.live_page("Reset offsets", &page)
}

fn plan(visit: &Visit, group: &GroupOverview) -> PageResult<Vec<OffsetChange>> {
    let (target, only) = (Target::parse(&visit.params)?, visit.params.number::<i32>("partition")?);
    let names = match visit.params.get("topic").trim() {
        "" => Vec::from_iter(group.topics.iter().map(|it| it.0.as_str())),
        name => {
            visit.require(AclOperation::Describe, Resource::Topic(name)).map(|()| vec![name])?
        }
    };
    let topics = names.iter().map(|name| (name.to_string(), Default::default())).into_btree_map();
    let (logs, _) = ask_leaders(visit, &LogsQuery { wants_all: false, topics });
    let image = visit.image();
    let offsets = group
        .topics
        .iter()
        .flat_map(|topic| topic.1.iter().map(|it| ((topic.0.as_str(), it.index), it.offset)));
    let (offsets, mut by_leader) = (offsets.into_btree_map(), BTreeMap::<_, Vec<_>>::new());
    for name in names {
        let topic = image.topic(name).ok_or_else(|| {
            PageError::not_found(format!("There is no topic {}. Check its name.", quoted(name)))
        })?;
        for (&index, partition) in
            topic.partitions.iter().filter(|it| only.is_none_or(|index| index == *it.0))
        {
            let (leader, log) =
                partition.leader.zip(logs.get(name, index).map(|it| it.log)).ok_or_else(|| {
                    PageError::unavailable(format!(
                        "No leader has answered for partition {index} of {}. See Cluster for what is wrong.",
                        quoted(name)
                    ))
                })?;
            let current = offsets.get(&(name, index)).copied().flatten();
            let change = target.offset(current, &log).map(|new| OffsetChange {
                topic: name.to_owned(),
                log,
                current,
                new,
            });
            by_leader.entry(leader).or_default().extend(change);
        }
    }
    if let Target::Time(time_ms) = target {
        by_leader
            .iter_mut()
            .try_for_each(|(leader, changes)| look_up_time(visit, *leader, changes, time_ms))?;
    }
    let mut changes = Vec::from_iter(by_leader.into_values().flatten());
    changes.compact_sort_by(|a, b| (&a.topic, a.log.index).cmp(&(&b.topic, b.log.index)));
    Ok(changes)
}

fn look_up_time(
    visit: &Visit,
    leader: BrokerId,
    changes: &mut [OffsetChange],
    time_ms: i64,
) -> PageResult<()> {
    let mut lookup = TimeLookup { time_ms, partitions: BTreeMap::new() };
    for change in &*changes {
        lookup.partitions.entry(change.topic.clone()).or_default().push(change.log.index);
    }
    let offsets = visit.ask(leader, &lookup)?;
    for change in changes {
        let offset = offsets.get(&change.topic).and_then(|it| it.get(&change.log.index));
        change.new = offset.copied().unwrap_or(change.new);
    }
    Ok(())
}

fn parse_offsets(text: &str) -> Option<NewOffsets> {
    let mut offsets = NewOffsets::new();
    for entry in text.split(' ') {
        let (topic, rest) = entry.split_once(':')?;
        let (index, offset) = rest.split_once(':')?;
        offsets
            .entry(topic.to_owned())
            .or_default()
            .insert(index.parse().ok()?, offset.parse().ok().filter(|it| *it >= 0)?);
    }
    Some(offsets)
}

pub fn apply(visit: &Visit) -> PageResult {
    visit.require(AclOperation::Read, Resource::Group(visit.params.get("id")))?;
    let (coordinator, group) = require_group(visit)?;
    let offsets = parse_offsets(visit.params.get("offsets")).ok_or_else(|| {
        PageError::invalid("These are not the offsets of a preview. Open the preview again.")
    })?;
    offsets.keys().try_for_each(|name| visit.require(AclOperation::Read, Resource::Topic(name)))?;
    if !group.members.is_empty() {
        return Err(PageError::invalid(format!(
            "These members must stop first: {}.",
            members_text(visit, &group)
        )));
    }
    let reset = OffsetReset { id: group.id.clone(), is_share: group.is_share(), offsets };
    let count = visit.ask(coordinator, &reset)?;
    Reply::done(
        link("group", &[("id", &group.id)]),
        format!("The offsets of {} are reset.", count.count_of("partition")),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_offset_stays_within_the_log() {
        let log = PartitionSurvey { start_offset: 10, end_offset: 50, ..Default::default() };
        let targets =
            [Target::Offset(0), Target::Offset(99), Target::Shift(-5), Target::Shift(i64::MAX)];
        assert_eq!(targets.map(|it| it.offset(Some(20), &log)), [10, 50, 15, 50].map(Some));
        assert_eq!(Target::Shift(1).offset(None, &log), None);
    }
}
