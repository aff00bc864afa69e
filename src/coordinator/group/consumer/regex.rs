//! Subscriptions by regular expression. An expression is validated in the heartbeat, but matched
//! against the topics outside the shard's lock, because a cluster may have many topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::state::ResolvedRegex;
use super::types::ConsumerGroupError;
use crate::common::TopicName;
use crate::coordinator::group::machine::{ClassicGroups, GroupDecider, GroupRequest};
use crate::coordinator::group::types::GroupId;
use crate::coordinator::pattern::{Alphabet, compile};
use crate::metadata::Image;

/// Delivers the result of a [`GroupEffect::ResolveRegexes`] to its group.
#[derive(Debug)]
pub struct StoreResolvedRegexes {
    pub group_id: GroupId,
    pub resolved: Vec<(Arc<str>, Arc<ResolvedRegex>)>,
}

impl GroupRequest for StoreResolvedRegexes {
    type Response = ();

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        decider.store_resolved_regexes(groups, &self.group_id, self.resolved);
    }
}

/// Checks that `regex` compiles.
///
/// # Errors
/// [`ConsumerGroupError::InvalidRegex`] if it does not.
pub fn validate_regex(regex: &str) -> Result<(), ConsumerGroupError> {
    let invalid = |why| ConsumerGroupError::InvalidRegex { regex: regex.to_owned(), why };
    compile(regex, Alphabet::Ascii).map(drop).map_err(invalid)
}

/// Matches each of `regexes` against the topics in `image`. An invalid one matches nothing.
pub fn resolve_regexes(
    regexes: &[Arc<str>],
    image: &Image,
    now_ms: i64,
) -> Vec<(Arc<str>, Arc<ResolvedRegex>)> {
    let resolve = |regex: &Arc<str>| {
        let topics: BTreeSet<TopicName> = match compile(regex, Alphabet::Ascii) {
            Ok(compiled) => {
                let names = image.topics().names();
                names.filter(|name| compiled.is_match(name)).cloned().collect()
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
