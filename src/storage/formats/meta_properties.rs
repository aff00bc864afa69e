//! `meta.properties`, which identifies a log directory and its owner.
//!
//! It is a Java properties file with `version`, `cluster.id`, `node.id` (`broker.id` in version 0)
//! and `directory.id`. Ottla adds a checksum in a leading comment.

use uuid::Uuid;

use super::checkpoint::{MalformedFileError, malformed};
use ottla_base::common::{BrokerId, decode_properties, format_uuid, parse_uuid};

/// The content of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetaProperties {
    pub cluster_id: String,
    pub node_id: BrokerId,
    /// `None` in files written by Kafka before 3.7.
    pub directory_id: Option<Uuid>,
}

impl MetaProperties {
    pub fn encode(&self) -> String {
        let mut rows = format!("cluster.id={}\n", escape_value(&self.cluster_id));
        if let Some(id) = self.directory_id {
            rows.push_str(&format!("directory.id={}\n", format_uuid(id)));
        }
        rows.push_str(&format!("node.id={}\nversion=1\n", self.node_id));
        format!("{CRC_PREFIX}{:08x}\n{rows}", crc_of_rows(&rows))
    }

    /// Parses a file written by Ottla or Kafka.
    ///
    /// # Errors
    /// [`MalformedFileError`] for a missing key, an invalid value or a checksum mismatch.
    pub fn decode(bytes: &[u8]) -> Result<Self, MalformedFileError> {
        let text = decode_properties(bytes).map_err(|error| {
            malformed(error.line, "it is not plain text; damage or the encoding may be the cause")
        })?;
        let mut version = None;
        let mut cluster_id = None;
        let mut node_id = None;
        let mut directory_id = None;
        for (index, line) in text.lines().enumerate() {
            let line = line.trim_start();
            if let Some(crc) = line.strip_prefix(CRC_PREFIX)
                && u32::from_str_radix(crc, 16) != Ok(crc_of_rows(&text))
            {
                let reason = "the checksum on this line does not match; if the file was \
                            edited on purpose, remove the line";
                return Err(malformed(index + 1, reason));
            }
            if line.is_empty() || line.starts_with(['#', '!']) {
                continue;
            }
            let invalid = |reason: &str| malformed(index + 1, reason);
            let (key, value) =
                line.split_once(['=', ':']).ok_or_else(|| invalid("no `key=value`"))?;
            let value = unescape_value(value.trim());
            match key.trim() {
                "version" => version = Some(value),
                "cluster.id" => cluster_id = Some(value),
                "node.id" | "broker.id" => {
                    let id = value.parse().map_err(|_| invalid("the node id is not a number"))?;
                    node_id = Some(BrokerId(id));
                }
                "directory.id" => {
                    let id = parse_uuid(&value).map_err(|error| invalid(&error.to_string()))?;
                    directory_id = Some(id);
                }
                _ => {}
            }
        }
        let missing = |key| move || malformed(1, format!("`{key}` is missing"));
        if version.as_deref().is_some_and(|version| version != "0" && version != "1") {
            return Err(malformed(1, "`version` is neither 0 nor 1"));
        }
        Ok(Self {
            cluster_id: cluster_id.ok_or_else(missing("cluster.id"))?,
            node_id: node_id.ok_or_else(missing("node.id"))?,
            directory_id,
        })
    }
}

/// Starts the checksum line, which Kafka reads as a comment. The line is optional.
const CRC_PREFIX: &str = "#crc32c=";

/// The CRC-32C of all lines except comments.
fn crc_of_rows(text: &str) -> u32 {
    let rows = text.lines().filter(|line| !line.starts_with('#'));
    rows.fold(0, |crc, row| {
        crc32c::crc32c_append(crc32c::crc32c_append(crc, row.as_bytes()), b"\n")
    })
}

fn escape_value(value: &str) -> String {
    let escape = |c: char| if "=:#!\\".contains(c) { format!("\\{c}") } else { c.to_string() };
    value.chars().map(escape).collect()
}

fn unescape_value(value: &str) -> String {
    let mut out = String::with_capacity(value.len());
    let mut escape = false;
    for c in value.chars() {
        escape = c == '\\' && !escape;
        if !escape {
            out.push(c);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> MetaProperties {
        MetaProperties {
            cluster_id: "MkU3OEVBNTcwNTJENDM2Qk".to_owned(),
            node_id: BrokerId(1),
            directory_id: Some(Uuid::from_u128(7)),
        }
    }

    #[test]
    fn the_file_round_trips_as_java_properties() {
        let text = sample().encode();
        assert_eq!(
            text,
            "#crc32c=14d7568d\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\ndirectory.id=AAAAAAAAAAAAAAAAAAAABw\n\
             node.id=1\nversion=1\n"
        );
        assert_eq!(MetaProperties::decode(text.as_bytes()), Ok(sample()));
        let odd = MetaProperties { cluster_id: "a=b:c\\d#".to_owned(), ..sample() };
        assert_eq!(MetaProperties::decode(odd.encode().as_bytes()), Ok(odd));
    }

    #[test]
    fn a_byte_order_mark_and_crlf_are_accepted() {
        let saved = format!("\u{feff}{}", sample().encode().replace('\n', "\r\n"));
        assert_eq!(MetaProperties::decode(saved.as_bytes()), Ok(sample()));
    }

    #[test]
    fn files_of_older_kafka_are_read() {
        let text = "#\n#Mon Jan 01 00:00:00 UTC 2024\nbroker.id=3\nversion=0\ncluster.id=x\n";
        let read = MetaProperties::decode(text.as_bytes()).expect("version 0");
        assert_eq!((read.node_id, read.directory_id), (BrokerId(3), None));
    }

    #[test]
    fn a_decoding_error_names_its_line() {
        #[rustfmt::skip]
        let table = [
            ("",                                   1),
            ("version=1\ncluster.id=x\n",          1),
            ("version=1\nnode.id=one\n",           2),
            ("version=9\nnode.id=1\ncluster.id=x", 1),
            ("node.id=1\n\ndirectory.id=zz\n",     3),
            ("version=1\nnonsense\n",              2),
        ];
        for (text, line) in table {
            assert_eq!(
                MetaProperties::decode(text.as_bytes()).expect_err(text).line,
                line,
                "{text}"
            );
        }
    }
}
