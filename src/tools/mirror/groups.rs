//! Compares and copies committed offsets, and the start offsets of share groups, with ordinary requests.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use kafka_protocol::messages::ListGroupsRequest;
use kafka_protocol::messages::list_groups_response::ListedGroup;

use super::cursor::PartitionCopy;
use super::link::{Offsets, about};
use super::progress::print_warning;
use super::{group_settings, target};
use crate::Exception;
use crate::admin::{Admin, Commit, Commits, GroupResults, Position};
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

/// Whose offset stays if the target's is the higher one.
#[derive(Clone, Copy, PartialEq)]
pub enum Precedence {
    /// The group has been rewound there.
    Source,
    /// The group may still run there from time to time.
    Target,
}

impl Bounds {
    /// What to commit on the target, if anything.
    fn next_commit(
        &self,
        theirs: &Commit,
        ours: Option<&Commit>,
        precedence: Precedence,
    ) -> Option<Commit> {
        let offset = theirs.position.offset.max(self.offsets.start).min(self.offsets.end);
        let is_exact =
            offset == theirs.position.offset && theirs.position.leader_epoch <= self.epoch_max;
        let position = if is_exact { theirs.position } else { offset.into() };
        let commit = Commit { position, metadata: theirs.metadata.clone() };
        let is_due = ours.is_none_or(|ours| {
            // Another tool may have seen more of the copy than these bounds have.
            let is_rewound = theirs.position.offset < ours.position.offset;
            *ours != commit
                && (ours.position.offset <= offset
                    || (is_rewound && precedence == Precedence::Source))
        });
        is_due.then_some(commit)
    }
}

/// A group that has offsets at the source in the partitions that matter.
pub struct GroupPair {
    pub group: ListedGroup,
    theirs: Commits,
    ours: Commits,
}

/// The groups of both sides.
#[derive(Default)]
pub struct Survey {
    pub pairs: Vec<GroupPair>,
    /// The source's groups that have offsets only in other partitions.
    pub others: BTreeSet<String>,
    /// The groups that have members on the target.
    pub active: BTreeSet<String>,
    /// A group that fails holds up no other.
    failures: Vec<Exception>,
}

impl Survey {
    pub fn take(
        source: &mut Admin,
        target: &mut Admin,
        is_wanted: &dyn Fn(&TopicPartition) -> bool,
    ) -> Result<Self, Exception> {
        let request = ListGroupsRequest::default();
        // In this order, an offset that is lower at the source has really fallen there.
        let ours =
            list(target, &request, |_| true).map_err(about("Cannot list the target's groups"))?;
        let mut our_commits = read(target, &ours);
        let theirs =
            list(source, &request, |_| true).map_err(about("Cannot list the source's groups"))?;
        let mut their_commits = read(source, &theirs);
        let active = ours.iter().filter(|it| has_members(it)).map(|it| it.group_id.to_string());
        let mut survey = Self { active: active.collect(), ..Self::default() };
        for group in theirs {
            let id = group.group_id.to_string();
            let [theirs, ours] = [&mut their_commits, &mut our_commits]
                .map(|side| side.remove(&id).unwrap_or_else(|| Ok(Commits::new())));
            match (theirs, ours) {
                (Err(cause), _) => survey.fail(&id, "at the source", cause),
                (Ok(theirs), _) if theirs.is_empty() => {}
                (Ok(theirs), _) if !theirs.keys().any(is_wanted) => _ = survey.others.insert(id),
                (_, Err(cause)) => survey.fail(&id, "on the target", cause),
                (Ok(mut theirs), Ok(ours)) => {
                    theirs.retain(|partition, _| is_wanted(partition));
                    survey.pairs.push(GroupPair { group, theirs, ours });
                }
            }
        }
        Ok(survey)
    }

    fn fail(&mut self, id: &str, side: &str, cause: Exception) {
        self.failures.push(about(&format!("The group {}: {side}", quoted(id)))(cause));
    }

    /// Fails if any group could not be read or written.
    pub fn check(&self) -> Result<(), Exception> {
        self.failures.first().cloned().map_or(Ok(()), Err)
    }

    /// Whether the settings of this group belong to the move.
    pub fn is_moving(&self, id: &str) -> bool {
        !self.others.contains(id) && !self.active.contains(id)
    }

    /// Leaves the groups alone that have members on the target.
    pub fn copy(
        &mut self,
        target: &mut Admin,
        bounds: &BTreeMap<TopicPartition, Bounds>,
        precedence: Precedence,
    ) {
        let plan = |pair: &GroupPair| {
            let due = pair.theirs.iter().filter_map(|(name, commit)| {
                let commit = bounds.get(name)?.next_commit(commit, pair.ours.get(name), precedence);
                Some((name.clone(), commit?))
            });
            due.filter(|_| !self.active.contains(pair.group.group_id.as_str())).into_btree_map()
        };
        let plans = Vec::from_iter(self.pairs.iter().map(plan));
        let mut results = write(target, self.pairs.iter().map(|it| &it.group).zip(&plans));
        for (index, commits) in plans.into_iter().enumerate() {
            let id = self.pairs[index].group.group_id.to_string();
            match results.remove(&id) {
                None | Some(Ok(())) => self.pairs[index].ours.extend(commits),
                // A member has joined since the listing.
                Some(Err(cause))
                    if cause.is(ErrorCode::UnknownMemberId)
                        || cause.is(ErrorCode::NonEmptyGroup) =>
                {
                    self.active.insert(id);
                }
                Some(Err(cause)) => self.fail(&id, "on the target", cause),
            }
        }
    }

    /// A line for each group that differs or may come to.
    pub fn differences(&self) -> Vec<String> {
        let risk = "still has members at the source, whose later commits are not copied";
        Vec::from_iter(self.pairs.iter().filter_map(|pair| {
            let id = pair.group.group_id.as_str();
            match pair.find_difference(|_, offset, _| offset) {
                Some(it) if self.active.contains(id) => {
                    Some(format!("{it}, where it has members."))
                }
                Some(it) => Some(format!("{it}.")),
                None => {
                    has_members(&pair.group).then(|| format!("The group {} {risk}.", quoted(id)))
                }
            }
        }))
    }
}

impl GroupPair {
    /// Whether the group has committed at the source since `earlier`.
    pub fn has_moved_since(&self, earlier: &Survey) -> bool {
        let mut pairs = earlier.pairs.iter();
        pairs
            .find(|it| it.group.group_id == self.group.group_id)
            .is_none_or(|it| it.theirs != self.theirs)
    }

    /// `clamp` takes the offsets of the source and the target, and says what the latter should be.
    pub fn find_difference(
        &self,
        clamp: impl Fn(&TopicPartition, Offset, Offset) -> Offset,
    ) -> Option<String> {
        self.theirs.iter().find_map(|(partition, commit)| {
            let theirs = commit.position.offset;
            let ours = self.ours.get(partition).map(|it| it.position.offset);
            ours.is_none_or(|ours| ours != theirs && ours != clamp(partition, theirs, ours)).then(|| {
                let (id, ours) = (quoted(&self.group.group_id), ours.map(|it| it.to_string()));
                let ours = ours.as_deref().unwrap_or("none");
                format!(
                    "The group {id} has the offset {theirs} in {partition} at the source, and {ours} on the target"
                )
            })
        })
    }
}

/// One round of `--follow`. Returns a line for each setting that cannot be copied.
pub fn follow(
    source: &mut Admin,
    target: &mut Admin,
    copies: &[Arc<PartitionCopy>],
) -> Result<Vec<String>, Exception> {
    let mut bounds = copies
        .iter()
        .filter_map(|copy| {
            let progress = copy.progress();
            // Unless the source continues the copy, its offsets may mean other records.
            let offsets = progress.copied.clone().filter(|_| progress.source_end.is_some())?;
            Some((copy.name.clone(), Bounds { offsets, epoch_max: progress.source_epoch }))
        })
        .into_btree_map();
    let mut survey = Survey::take(source, target, &|it| bounds.contains_key(it))?;
    // Another tool may have opened topics meanwhile, whose offsets are the target's own from then on.
    let topics = target::overview(target)?.topics;
    let closed = topics.iter().filter(|it| target::is_closed(it)).map(|it| &it.name);
    let closed = closed.into_btree_set();
    bounds.retain(|name, _| closed.contains(&name.topic));
    if bounds.is_empty() {
        return Ok(Vec::new());
    }
    survey.copy(target, &bounds, Precedence::Source);
    let problems = group_settings::copy(source, target, &survey)?;
    survey.check().map(|()| problems)
}

/// Takes the target's groups back to the `cuts`, or they would skip the records that come in place
/// of those that are cut. It is done first, because a tool that is killed forgets its cuts.
pub fn rewind(target: &mut Admin, cuts: &Offsets) -> Result<(), Exception> {
    let groups = list(target, &ListGroupsRequest::default(), |_| true)?;
    let (mut all_commits, mut rewinds) = (read(target, &groups), Vec::new());
    for group in &groups {
        let mut commits =
            all_commits.remove(group.group_id.as_str()).transpose()?.unwrap_or_default();
        commits.retain(|partition, it| {
            cuts.get(partition).is_some_and(|cut| it.position.offset > *cut)
        });
        commits.iter_mut().for_each(|(partition, it)| it.position = cuts[partition].into());
        if !has_members(group) {
            rewinds.push((group, commits));
        } else if !commits.is_empty() {
            let id = quoted(&group.group_id);
            print_warning(format!(
                "The group {id} has read records that are cut. Stop it and reset its offsets, or it skips others."
            ));
        }
    }
    write(target, rewinds.iter().map(|(group, commits)| (*group, commits))).into_values().collect()
}

pub fn has_members(group: &ListedGroup) -> bool {
    !["Empty", "Dead"].iter().any(|state| group.group_state.eq_ignore_ascii_case(state))
}

fn is_share_group(group: &ListedGroup) -> bool {
    group.protocol_type.as_str() == "share"
}

/// A group that is gone has no result.
pub fn read(admin: &mut Admin, groups: &[ListedGroup]) -> GroupResults<Commits> {
    let others = groups.iter().filter(|it| !is_share_group(it)).map(|it| it.group_id.as_str());
    let mut results = admin.fetch_commits_of(&Vec::from_iter(others));
    for group in groups.iter().filter(|it| is_share_group(it)) {
        let commits = share_offsets::fetch(admin, &group.group_id).map(|rows| {
            let starts = rows.into_iter().filter_map(|(name, row)| Some((name, row?.start_offset)));
            starts.map(|(name, offset)| (name, Position::from(offset).into())).into_btree_map()
        });
        results.insert(group.group_id.to_string(), commits);
    }
    results.retain(|_, it| !it.as_ref().is_err_and(|it| it.is(ErrorCode::GroupIdNotFound)));
    results
}

/// A group without commits has no result.
pub fn write<'a>(
    admin: &mut Admin,
    groups: impl Iterator<Item = (&'a ListedGroup, &'a Commits)>,
) -> GroupResults<()> {
    let (mut results, mut others) = (GroupResults::new(), BTreeMap::new());
    for (group, commits) in groups.filter(|it| !it.1.is_empty()) {
        let id = group.group_id.as_str();
        if is_share_group(group) {
            let starts = commits.iter().map(|(name, it)| (name.clone(), it.position.offset));
            results
                .insert(id.to_owned(), share_offsets::alter(admin, id, &starts.into_btree_map()));
        } else {
            others.insert(id, commits);
        }
    }
    results.extend(admin.commit_for(&others));
    results
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_stays_within_the_copy_and_falls_only_with_the_sources() {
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
            ((15, 3), Some((18, 3)), Some((15, 3))),
            ((25, 3), Some((22, 3)), None),
        ] {
            let bounds = Bounds { offsets: 10..20, epoch_max: 3 };
            let next =
                bounds.next_commit(&commit(theirs), ours.map(commit).as_ref(), Precedence::Source);
            assert_eq!(next, expected.map(commit), "{theirs:?} over {ours:?}");
        }
        let (bounds, ours) = (Bounds { offsets: 10..20, epoch_max: 3 }, commit((18, 3)));
        assert_eq!(bounds.next_commit(&commit((15, 3)), Some(&ours), Precedence::Target), None);
    }
}
