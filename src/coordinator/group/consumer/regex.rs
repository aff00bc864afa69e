//! Subscriptions by regular expression. An expression is validated in the heartbeat, but matched
//! against the topics outside the shard's lock, because a cluster may have many topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::record::ConsumerDetail;
use super::state::{ConsumerDraft, ResolvedRegex};
use crate::group::classic::ClassicGroups;
use crate::group::decider::{GroupDecider, GroupRequest};
use crate::group::events::RebalanceReason;
use crate::group::machine::GroupEffect;
use crate::group::membership::MembershipError;
use crate::group::types::GroupId;
use crate::pattern::{Alphabet, compile};
use ottla_base::common::TopicName;
use ottla_metadata::Image;
use ottla_security::ClientIdentity;

/// The minimum time between two resolutions of a group's regular expressions.
const REGEX_REFRESH_MIN_INTERVAL_MS: i64 = 10_000;

/// Delivers the result of a [`GroupEffect::ResolveRegexes`] to its group.
#[derive(Debug)]
pub struct StoreResolvedRegexes {
    pub group_id: GroupId,
    pub resolved: Vec<(Arc<str>, Arc<ResolvedRegex>)>,
}

impl GroupRequest for StoreResolvedRegexes {
    type Response = ();

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        let id = &self.group_id;
        if let Some(watch) = decider.watches.get_mut(id) {
            watch.is_resolving = false;
        }
        let Some(group) = decider.state.consumer_group(id) else { return };
        let mut draft = ConsumerDraft::new(id, group);
        let mut topics_changed = false;
        let used = self.resolved.into_iter().filter(|(it, _)| group.regex_subscriber_count(it) > 0);
        for (regex, resolved) in used {
            topics_changed |= match group.details.regexes.get(&regex) {
                Some(previous) => previous.topics != resolved.topics,
                None => !resolved.topics.is_empty(),
            };
            draft.push_detail(ConsumerDetail::Regex(regex, Some(resolved)));
        }
        let cause = topics_changed.then(|| RebalanceReason::Topics.into());
        decider.update_consumer_epoch(&mut draft, cause);
        // If the records do not fit in a batch, the next refresh tries again.
        let _ = decider.write_draft(groups, &mut draft);
    }
}

impl GroupDecider<'_> {
    /// Moves a member from the regular expression `old` to `new` (either may be empty). Returns
    /// whether the expression changed and its topics are already known.
    ///
    /// If the group's expressions are due, a member that has one gets them all resolved, with the
    /// permissions of its `client`. Members of the classic protocol have neither.
    pub fn update_regexes(
        &mut self,
        draft: &mut ConsumerDraft,
        old: &Arc<str>,
        new: &Arc<str>,
        client: Option<&ClientIdentity>,
    ) -> Result<bool, MembershipError> {
        let mut is_resolved = false;
        let mut is_due = false;
        if old != new {
            if !old.is_empty() && draft.group.regex_subscriber_count(old) == 0 {
                draft.push_detail(ConsumerDetail::Regex(old.clone(), None));
            }
            if new.is_empty() {
                is_resolved = true;
            } else if draft.group.regex_subscriber_count(new) == 1 {
                validate_regex(new)?;
                is_due = true;
            } else {
                is_resolved = draft.group.details.regexes.contains_key(new);
            }
        }

        let Some(client) = client.filter(|_| !new.is_empty()) else { return Ok(is_resolved) };
        let regexes = draft.group.subscribed_regexes();
        let watch = self.watches.entry(draft.id.clone()).or_default();
        if watch.is_resolving {
            return Ok(is_resolved);
        }
        let last = draft.group.details.regexes.values().next();
        if last
            .is_some_and(|last| self.cx.now_ms <= last.timestamp_ms + REGEX_REFRESH_MIN_INTERVAL_MS)
        {
            return Ok(is_resolved);
        }
        let refresh_ms = i64::from(self.config.consumer_regex_refresh_interval_ms);
        is_due |= regexes.len() != draft.group.details.regexes.len();
        is_due |= last.is_none_or(|last| {
            last.version < self.regex_refresh_offset
                || self.cx.now_ms > last.timestamp_ms + refresh_ms
        });
        if is_due {
            watch.is_resolving = true;
            let (group_id, client) = (draft.id.clone(), client.clone());
            let regexes = regexes.cloned().collect();
            self.decision.effects.push(GroupEffect::ResolveRegexes { group_id, regexes, client });
        }
        Ok(is_resolved)
    }
}

/// Checks that `regex` compiles.
///
/// # Errors
/// [`MembershipError::InvalidRegex`] if it does not.
fn validate_regex(regex: &str) -> Result<(), MembershipError> {
    let invalid = |reason| MembershipError::InvalidRegex { regex: regex.to_owned(), reason };
    compile(regex, Alphabet::Ascii).map(drop).map_err(invalid)
}

/// Matches each of `regexes` against the topics in `image` that are visible. An invalid one matches
/// nothing.
pub fn resolve_regexes(
    regexes: &[Arc<str>],
    image: &Image,
    now_ms: i64,
    is_visible: impl Fn(&str) -> bool,
) -> Vec<(Arc<str>, Arc<ResolvedRegex>)> {
    let resolve = |regex: &Arc<str>| {
        let topics: BTreeSet<TopicName> = match compile(regex, Alphabet::Ascii) {
            Ok(compiled) => {
                let names = image.topics().names();
                names.filter(|name| compiled.is_match(name) && is_visible(name)).cloned().collect()
            }
            Err(_) => BTreeSet::new(),
        };
        let resolved = ResolvedRegex { topics, version: image.end_offset, timestamp_ms: now_ms };
        (regex.clone(), Arc::new(resolved))
    };
    regexes.iter().map(resolve).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_regex_is_rejected_with_the_kafka_message() {
        assert_eq!(
            validate_regex("[").unwrap_err().to_string(),
            "SubscribedTopicRegex `[` is not a valid regular expression: missing closing ]."
        );
    }
}
