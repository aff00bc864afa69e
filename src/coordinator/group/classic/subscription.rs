//! Extracts the subscribed topics from a classic member's metadata. A classic group treats the rest
//! of the metadata, and the whole assignment, as opaque bytes.

use bytes::Buf;

use ottla_base::common::TopicName;
use ottla_protocol::text::decode_lossy;

/// The protocol type of consumers. Other types, such as Connect's, have their own metadata format.
pub const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// Parses the topics of a `ConsumerProtocolSubscription`, or returns `None` if it is malformed.
/// Every version starts with an int16 version, the topics and nullable user data.
pub fn parse_topics(mut bytes: &[u8]) -> Option<Vec<TopicName>> {
    bytes.try_get_i16().ok()?; // the version
    let count = bytes.try_get_i32().ok()?;
    let mut topics = Vec::new();
    for _ in 0..usize::try_from(count).ok()? {
        let size = usize::try_from(bytes.try_get_i16().ok()?).ok()?;
        topics.push(TopicName::from(decode_lossy(bytes.split_off(..size)?)));
    }
    let user_data_size = bytes.try_get_i32().ok()?;
    (user_data_size < 0 || bytes.len() >= user_data_size as usize).then_some(topics)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_read_from_the_part_that_all_versions_share() {
        let v0 = b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff";
        let truncated = b"\0\0\0\0\0\0\0\0\0\x02";
        #[rustfmt::skip]
        let table: [(&[u8], Option<&[&str]>); 8] = [
            (v0,                                                   Some(&["t"])),
            (b"\0\x03\0\0\0\x01\0\x01t\0\0\0\0\0\0\0\0\0\0\0\x01", Some(&["t"])), // later fields follow
            (b"\0\0\0\0\0\0\0\0\0\x01x",                           Some(&[])),
            (truncated,                                            None), // the user data is cut short
            (b"",                                                  None),
            (b"\0\0\xff\xff\xff\xff",                              None), // null topics
            (b"\0\0\x7f\xff\xff\xff",                              None),
            (b"\0\0\0\0\0\x01\0\x01\xff\xff\xff\xff\xff",          Some(&["\u{fffd}"])), // not UTF-8
        ];
        for (bytes, expected) in table {
            let actual = parse_topics(bytes);
            let actual: Option<Vec<&str>> =
                actual.as_ref().map(|t| t.iter().map(|n| &**n).collect());
            assert_eq!(actual.as_deref(), expected, "{bytes:?}");
        }
    }
}
