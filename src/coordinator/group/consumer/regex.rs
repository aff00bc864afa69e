//! Subscriptions by regular expression: checked when they come, resolved aside, since a cluster may
//! have many topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::state::ResolvedRegex;
use super::types::ConsumerGroupError;
use crate::common::TopicName;
use crate::coordinator::pattern::{Alphabet, compile};
use crate::metadata::Image;

/// # Errors
/// [`ConsumerFault::InvalidRegex`].
pub fn validate_regex(regex: &str) -> Result<(), ConsumerGroupError> {
    let invalid = |why| ConsumerGroupError::InvalidRegex { regex: regex.to_owned(), why };
    compile(regex, Alphabet::Ascii).map(drop).map_err(invalid)
}

/// The topics that each of `regexes` stands for in `image`; none for one that is invalid.
pub fn resolve_regexes(
    regexes: &[Arc<str>],
    image: &Image,
    now_ms: i64,
) -> Vec<(Arc<str>, Arc<ResolvedRegex>)> {
    let of = |regex: &Arc<str>| {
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
    regexes.iter().map(of).collect()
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
