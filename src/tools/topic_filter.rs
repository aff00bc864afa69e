//! The regular expressions by which `--topic` selects topics.

use regex::bytes::{Regex, RegexBuilder};

use super::output::warn;
use super::{ToolError, ToolResult};

pub struct TopicFilter(Option<Regex>);

impl TopicFilter {
    /// Without an expression every topic matches. As in Kafka, a comma separates alternatives, and
    /// spaces and the quotes around the whole are dropped.
    pub fn new(expression: Option<&str>) -> ToolResult<Self> {
        let Some(expression) = expression else { return Ok(Self(None)) };
        let expression = expression.trim().replace(',', "|").replace(' ', "");
        let expression = expression.trim_matches(['"', '\'']);
        let pattern = expand_quoted_literals(expression);
        let compile = |pattern: &str| RegexBuilder::new(pattern).unicode(false).build();
        // The pattern is first compiled on its own, or `a)|(b` would break out of the anchors.
        match compile(&pattern).and_then(|_| compile(&format!(r"\A(?:{pattern})\z"))) {
            Ok(regex) => Ok(Self(Some(regex))),
            Err(error) => {
                warn(error);
                Err(ToolError::runtime(format!("{expression} is an invalid regex.")))
            }
        }
    }

    pub fn matches(&self, topic: &str) -> bool {
        self.0.as_ref().is_none_or(|regex| regex.is_match(topic.as_bytes()))
    }
}

/// Expands Java's `\Q…\E`, which `Pattern.quote` puts around a name, into escaped text.
fn expand_quoted_literals(expression: &str) -> String {
    let mut parts = expression.split(r"\Q");
    let start = parts.next().unwrap_or_default().to_owned();
    parts.fold(start, |pattern, part| {
        let (literal, rest) = part.split_once(r"\E").unwrap_or((part, ""));
        pattern + &regex::escape(literal) + rest
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selection(expression: &str) -> Vec<&'static str> {
        let filter = TopicFilter::new(Some(expression)).unwrap();
        ["a", "a.b", "a-b", "b"].into_iter().filter(|topic| filter.matches(topic)).collect()
    }

    #[test]
    fn an_expression_matches_whole_names() {
        assert_eq!(selection("'a, b'"), ["a", "b"]);
        assert_eq!(selection("a.b"), ["a.b", "a-b"]);
        assert_eq!(selection(r"\Qa.\E\w"), ["a.b"]);
        assert!(selection("").is_empty());
    }

    #[test]
    fn unbalanced_brackets_do_not_escape_the_anchors() {
        assert!(TopicFilter::new(Some("a)|(b")).is_err());
    }
}
