//! The CSV reset plan that `--export` writes and `--from-file` reads.

use crate::Exception;
use crate::columns::width;
use ottla_base::common::{Offset, TopicPartition};

#[derive(Debug, PartialEq, Eq)]
pub struct NewOffset {
    pub group: String,
    pub partition: TopicPartition,
    pub offset: Offset,
}

impl NewOffset {
    pub fn to_csv(&self, with_group: bool) -> String {
        let Self { group, partition: TopicPartition { topic, partition }, offset } = self;
        let line = format!("{},{partition},{offset}", quote(topic));
        if with_group { format!("{},{line}", quote(group)) } else { line }
    }

    /// Only the group may have a comma in it, so the line is split from the right.
    fn from_csv(line: &str, only_group: Option<&str>) -> Option<Self> {
        let mut fields = line.rsplitn(4, ',').map(unquote);
        let offset = fields.next()?.trim().parse().ok().filter(|offset| *offset >= 0)?;
        let index = fields.next()?.trim().parse().ok()?;
        let partition = TopicPartition::new(fields.next()?.trim(), index);
        let group = fields.next().or_else(|| only_group.map(str::to_owned))?;
        Some(Self { group, partition, offset })
    }
}

/// A line may leave out the group if the command names only one.
pub fn parse(text: &str, only_group: Option<&str>) -> Result<Vec<NewOffset>, Exception> {
    let lines = text.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty());
    let form = if only_group.is_some() { "[group,]" } else { "group," };
    let invalid_line = |number: usize| {
        let message = format!("Line {number} of the file is not {form}topic,partition,offset");
        Exception::new("java.io.IOException", message)
    };
    lines
        .map(|(line, line_number)| {
            NewOffset::from_csv(line, only_group).ok_or_else(|| invalid_line(line_number))
        })
        .collect()
}

/// Quotes like Jackson, which Kafka uses: long fields, and fields with a character at or below `,`.
fn quote(field: &str) -> String {
    if width(field) > 24 || field.chars().any(|character| character <= ',') {
        format!("\"{}\"", field.replace('"', "\"\""))
    } else {
        field.to_owned()
    }
}

fn unquote(field: &str) -> String {
    let inside = field.trim().strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    inside.map_or_else(|| field.to_owned(), |inside| inside.replace("\"\"", "\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_export_is_read_back_whatever_the_group_is_called() {
        for group in ["plain", "a,b", "say \"hi\"", " padded ", ""] {
            let partition = TopicPartition::new("a-topic-whose-name-is-long", 3);
            let row = NewOffset { group: group.into(), partition, offset: 7 };
            assert_eq!(parse(&row.to_csv(true), None).unwrap(), [row]);
        }
    }

    #[test]
    fn a_parse_error_includes_the_line_number() {
        for line in ["g,t,0", "g,t,0,", "g,t,0,-1", "t,0,1", "g;t;0;1"] {
            let error = parse(&format!("g,t,0,1\r\n\r\n{line}\r\n"), None).unwrap_err();
            assert!(error.message.starts_with("Line 3 "), "{line}");
        }
    }
}
