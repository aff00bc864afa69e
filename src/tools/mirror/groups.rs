//! Copies committed offsets, and the start offsets of share groups, with ordinary requests.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use kafka_protocol::messages::ListGroupsRequest;
use kafka_protocol::messages::list_groups_response::ListedGroup;

use super::cursor::PartitionCopy;
use super::link::{Offsets, about};
use super::progress::print_warning;
use crate::Exception;
use crate::admin::{Admin, Commit, Commits, Position};
use crate::consumer_groups::share_offsets;
use crate::groups::list;
use ottla_base::common::{IntoBTree, Offset, TopicPartition, quoted};
use ottla_protocol::error::ErrorCode;

/// What the target has of a partition.
pub struct Bounds {
    pub offsets: Range<Offset>,
    /// Java's consumer stays silent after a commit whose epoch is above its partition's.
    pub epoch_max: i32,
}

impl Bounds {
    /// What to commit on the target, if anything.
    fn next_commit(&self, theirs: &Commit, ours: Option<&Commit>) -> Option<Commit> {
        let offset = theirs.position.offset.max(self.offsets.start).min(self.offsets.end);
        let is_exact =
            offset == theirs.position.offset && theirs.position.leader_epoch <= self.epoch_max;
        let position = if is_exact { theirs.position } else { offset.into() };
        let commit = Commit { position, metadata: theirs.metadata.clone() };
        let is_due = ours.is_none_or(|ours| *ours != commit && ours.position.offset <= offset);
        is_due.then_some(commit)
    }
}

/// One round of `--follow`.
pub fn follow(
    source: &mut Admin,
    target: &mut Admin,
    copies: &[Arc<PartitionCopy>],
) -> Result<(), Exception> {
    let bounds = copies
        .iter()
        .filter_map(|copy| {
            let progress = copy.progress();
            // Unless the source continues the copy, its offsets may mean other records.
            let offsets = progress.copied.clone().filter(|_| progress.source_end.is_some())?;
            Some((copy.name.clone(), Bounds { offsets, epoch_max: progress.source_epoch }))
        })
        .into_btree_map();
    copy(source, target, &bounds).map(drop)
}

/// Takes the target's groups back to the `cuts`, or they would skip the records that come in place
/// of those that are cut. It is done first, because a tool that is killed forgets its cuts.
pub fn rewind(target: &mut Admin, cuts: &Offsets) -> Result<(), Exception> {
    for group in list(target, &ListGroupsRequest::default(), |_| true)? {
        let mut commits = read(target, &group)?;
        commits.retain(|partition, it| {
            cuts.get(partition).is_some_and(|cut| it.position.offset > *cut)
        });
        commits.iter_mut().for_each(|(partition, it)| it.position = cuts[partition].into());
        if commits.is_empty() {
            continue;
        }
        if has_members(&group) {
            let id = quoted(&group.group_id);
            print_warning(format!(
                "The group {id} has read records that are cut. Stop it and reset its offsets, or it skips others."
            ));
        } else {
            write(target, &group, &commits)?;
        }
    }
    Ok(())
}

/// Returns a line for each group that differs afterwards or may come to. A group that fails holds up
/// no other.
pub fn copy(
    source: &mut Admin,
    target: &mut Admin,
    bounds: &BTreeMap<TopicPartition, Bounds>,
) -> Result<Vec<String>, Exception> {
    let request = ListGroupsRequest::default();
    let groups =
        list(source, &request, |_| true).map_err(about("Cannot list the source's groups"))?;
    let active =
        list(target, &request, has_members).map_err(about("Cannot list the target's groups"))?;
    let active = BTreeSet::from_iter(active.iter().map(|it| it.group_id.as_str()));
    let results = Vec::from_iter(groups.iter().map(|group| {
        let subject = format!("The group {}", quoted(&group.group_id));
        let difference =
            copy_group(source, target, group, bounds, &active).map_err(about(&subject))?;
        Ok(difference.map(|it| format!("{subject} {it}.")))
    }));
    results.into_iter().filter_map(Result::transpose).collect()
}

fn has_members(group: &ListedGroup) -> bool {
    !["Empty", "Dead"].iter().any(|state| group.group_state.eq_ignore_ascii_case(state))
}

fn is_share_group(group: &ListedGroup) -> bool {
    group.protocol_type.as_str() == "share"
}

fn copy_group(
    source: &mut Admin,
    target: &mut Admin,
    group: &ListedGroup,
    bounds: &BTreeMap<TopicPartition, Bounds>,
    active: &BTreeSet<&str>,
) -> Result<Option<String>, Exception> {
    let mut theirs = read(source, group).map_err(about("at the source"))?;
    theirs.retain(|partition, _| bounds.contains_key(partition));
    if theirs.is_empty() {
        return Ok(None);
    }
    let mut ours = read(target, group).map_err(about("on the target"))?;
    let commits = theirs
        .iter()
        .filter_map(|(partition, commit)| {
            Some((partition.clone(), bounds[partition].next_commit(commit, ours.get(partition))?))
        })
        .into_btree_map();
    let is_active = active.contains(group.group_id.as_str());
    if !commits.is_empty() && !is_active {
        match write(target, group, &commits) {
            Ok(()) => ours.extend(commits),
            // A member has joined since the listing.
            Err(cause)
                if cause.is(ErrorCode::UnknownMemberId) || cause.is(ErrorCode::NonEmptyGroup) => {}
            Err(cause) => return Err(about("on the target")(cause)),
        }
    }
    let difference = theirs.iter().find_map(|(partition, commit)| {
        let (theirs, ours) = (commit.position.offset, ours.get(partition).map(|it| it.position.offset));
        (ours != Some(theirs)).then(|| {
            let ours = ours.map_or("none".to_owned(), |it| it.to_string());
            let cause = if is_active { ", where it has members" } else { "" };
            format!("has the offset {theirs} in {partition} at the source, and {ours} on the target{cause}")
        })
    });
    let risk = "still has members at the source, whose later commits are not copied";
    Ok(difference.or(has_members(group).then(|| risk.to_owned())))
}

fn read(admin: &mut Admin, group: &ListedGroup) -> Result<Commits, Exception> {
    let commits = match is_share_group(group) {
        false => admin.fetch_commits_with_metadata(&group.group_id),
        true => share_offsets::fetch(admin, &group.group_id).map(|rows| {
            let starts = rows
                .into_iter()
                .filter_map(|(partition, row)| Some((partition, row?.start_offset)));
            starts
                .map(|(partition, offset)| (partition, Position::from(offset).into()))
                .into_btree_map()
        }),
    };
    commits
        .or_else(|it| if it.is(ErrorCode::GroupIdNotFound) { Ok(Commits::new()) } else { Err(it) })
}

fn write(admin: &mut Admin, group: &ListedGroup, commits: &Commits) -> Result<(), Exception> {
    if !is_share_group(group) {
        return admin.commit(&group.group_id, commits);
    }
    let starts =
        commits.iter().map(|(partition, commit)| (partition.clone(), commit.position.offset));
    share_offsets::alter(admin, &group.group_id, &starts.into_btree_map())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_stays_within_the_copy_and_never_falls() {
        let commit = |(offset, leader_epoch)| Commit {
            position: Position { offset, leader_epoch },
            metadata: "m".to_owned(),
        };
        for (theirs, ours, expected) in [
            ((15, 3), None, Some((15, 3))),
            ((15, 4), None, Some((15, -1))),
            ((25, 3), Some((12, 3)), Some((20, -1))),
            ((5, 3), None, Some((10, -1))),
            ((15, 3), Some((15, 3)), None),
            ((15, 3), Some((18, 3)), None),
        ] {
            let bounds = Bounds { offsets: 10..20, epoch_max: 3 };
            let next = bounds.next_commit(&commit(theirs), ours.map(commit).as_ref());
            assert_eq!(next, expected.map(commit), "{theirs:?} over {ours:?}");
        }
    }
}
