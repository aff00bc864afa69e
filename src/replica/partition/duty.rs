//! What a replica does, and the one rule that decides it. `docs/internals/partition.md` has the diagram.

use super::followers::Followers;
use super::mirror::MirrorState;
use ottla_base::common::Offset;

pub(super) enum Duty {
    /// Another broker leads, or none does.
    Follow,
    /// The replica is elected, and waits for the controller to elect again, or for a cut of its log.
    Wait,
    /// The replica is elected, and first makes its log continue the bucket.
    Reconcile,
    Lead(Leader),
}

/// What lasts for one leader epoch.
#[derive(Default)]
pub(super) struct Leader {
    /// Where the log ended when the epoch began.
    pub epoch_start_offset: Offset,
    /// Present if there are other replicas.
    pub followers: Option<Box<Followers>>,
    /// Present while clients may not write, because of a mirror.
    pub mirror: Option<Box<MirrorState>>,
}

/// Whether the bucket has records that the log lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BucketLead {
    /// The topic is neither tiered nor backed up.
    NoBucket,
    /// Unless the log is damaged, it has all that the bucket has.
    Behind,
    /// After an unclean election or a restore, the bucket may have more.
    MaybeAhead,
}

/// All that a duty depends on.
#[derive(Debug, Clone, Copy)]
pub(super) struct Facts {
    pub is_elected: bool,
    /// Another replica or a mirror's source may have what this one has lost.
    pub has_other_log: bool,
    /// Metadata from a backup names an epoch that the log is past.
    pub is_log_newer: bool,
    /// The log has yet to make a mirror's cut, and needs no bucket for that.
    pub awaits_cut: bool,
    pub is_damaged: bool,
    pub bucket: BucketLead,
}

impl Duty {
    pub fn derive(facts: Facts) -> Self {
        if !facts.is_elected {
            return Self::Follow;
        }
        if facts.is_log_newer || facts.awaits_cut || (facts.is_damaged && facts.has_other_log) {
            return Self::Wait;
        }
        match facts.bucket {
            BucketLead::MaybeAhead => Self::Reconcile,
            BucketLead::Behind if facts.is_damaged => Self::Reconcile,
            BucketLead::Behind | BucketLead::NoBucket => Self::Lead(Leader::default()),
        }
    }

    #[inline]
    pub fn leader(&self) -> Option<&Leader> {
        let Self::Lead(leader) = self else { return None };
        Some(leader)
    }

    #[inline]
    pub fn leader_mut(&mut self) -> Option<&mut Leader> {
        let Self::Lead(leader) = self else { return None };
        Some(leader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_facts() -> impl Iterator<Item = Facts> {
        let buckets = [BucketLead::NoBucket, BucketLead::Behind, BucketLead::MaybeAhead];
        buckets.into_iter().flat_map(|bucket| {
            (0..32).map(move |bits| Facts {
                is_elected: bits & 1 > 0,
                has_other_log: bits & 2 > 0,
                is_log_newer: bits & 4 > 0,
                is_damaged: bits & 8 > 0,
                awaits_cut: bits & 16 > 0,
                bucket,
            })
        })
    }

    #[test]
    fn a_replica_leads_exactly_if_it_is_elected_and_no_other_copy_may_have_more() {
        for facts in all_facts() {
            let has_other_copy = facts.has_other_log || facts.bucket != BucketLead::NoBucket;
            let may_lack_records =
                facts.bucket == BucketLead::MaybeAhead || (facts.is_damaged && has_other_copy);
            let may_have_surplus = facts.is_log_newer || facts.awaits_cut;
            let may_lead = facts.is_elected && !may_have_surplus && !may_lack_records;
            assert_eq!(Duty::derive(facts).leader().is_some(), may_lead, "{facts:?}");
        }
    }

    #[test]
    fn an_elected_replica_waits_only_for_something_that_can_help_it() {
        for facts in all_facts() {
            let can_be_helped = match Duty::derive(facts) {
                Duty::Follow => !facts.is_elected,
                Duty::Wait => facts.is_log_newer || facts.has_other_log || facts.awaits_cut,
                Duty::Reconcile => facts.bucket != BucketLead::NoBucket,
                Duty::Lead(_) => true,
            };
            assert!(can_be_helped, "{facts:?}");
        }
    }
}
