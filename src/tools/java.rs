//! Java library behaviour that affects what Kafka's tools accept and print.

use std::fmt::Display;

use super::Exception;
use ottla_base::common::TopicPartition;
pub use ottla_base::common::{
    format_java_float as format_float, java_hash as string_hash, sort_in_hash_order,
    sort_in_sized_hash_order,
};

/// `TopicPartition.hashCode()`.
pub fn partition_hash(partition: &TopicPartition) -> i32 {
    let index_hash = partition.partition.wrapping_add(31);
    index_hash.wrapping_mul(31).wrapping_add(string_hash(&partition.topic))
}

/// `String.join`, for anything that can be displayed.
pub fn join(items: impl IntoIterator<Item = impl Display>, separator: &str) -> String {
    // `collect` would compile several more functions for each of the many callers.
    let mut texts = Vec::new();
    for item in items {
        texts.push(item.to_string());
    }
    texts.join(separator)
}

/// `String.split`, which drops empty parts at the end.
pub fn split(text: &str, separator: char) -> Vec<&str> {
    match text.trim_end_matches(separator) {
        "" if !text.is_empty() => Vec::new(),
        rest => rest.split(separator).collect(),
    }
}

/// `Integer.parseInt`, `Long.parseLong` and the like.
pub fn parse_number<T: std::str::FromStr>(text: &str) -> Result<T, Exception> {
    text.parse().map_err(|_| {
        Exception::new("java.lang.NumberFormatException", format!("For input string: \"{text}\""))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floats_use_scientific_notation_at_the_same_thresholds_as_java() {
        let numbers = [-0.0, 0.001, 0.00099, 9_999_999.0, 1e7, f64::NEG_INFINITY, f64::NAN];
        let texts = ["-0.0", "0.001", "9.9E-4", "9999999.0", "1.0E7", "-Infinity", "NaN"];
        assert_eq!(numbers.map(format_float), texts);
    }
}
