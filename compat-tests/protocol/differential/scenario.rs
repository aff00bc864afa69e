//! Parses the scripted cases in `differential/cases/*.cases`. Each line is one of:
//!
//! ```text
//! # a comment
//! == title                       starts a case; it runs once per version of the API marked `*`
//! versions 4-9                   restricts the case to these versions
//! @a JoinGroup * {json}          sends on connection `a` (default `main`) and reads the response;
//!                                the version is a number, `max` or `*`
//! @a> JoinGroup 5 {json}         sends without reading the response
//! @a<                            reads that response
//! @a! Produce 9 {json}           sends a request that has no response
//! until topics.0.errorCode = 0   repeats the last request until the field has this value
//! keep member = memberId         stores a field of the last response as `$member` or `${member}`
//! topic $t 1 {"key": "value"}    creates a topic with 1 partition and these configs, waits for it
//!                                and stores its id as `$id` (`$NAME-id` for other names)
//! quiet                          excludes the last response from the comparison
//! without topics.0.name          excludes one field of the last response
//! close a                        closes a connection
//! ```
//!
//! An indented line continues the previous one. `$t` and `$g` are the case's own topic and group
//! names, and `$long` is a string of 5000 letters. `{"batch": {…}}` expands to a record batch and
//! `{"batches": […]}` to several.

use serde_json::{Value, json};
use std::path::Path;

#[derive(Debug, Clone, PartialEq)]
pub enum VersionSelector {
    /// The version under test.
    Each,
    /// The newest version that both brokers serve.
    Max,
    Number(i16),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SendMode {
    Call,
    Send,
    SendWithoutResponse,
}

#[derive(Debug, Clone)]
pub enum CaseStep {
    Request {
        connection_name: String,
        mode: SendMode,
        api: String,
        version: VersionSelector,
        body: Value,
    },
    Receive {
        connection_name: String,
    },
    Until {
        path: String,
        value: Value,
    },
    Keep {
        name: String,
        path: String,
    },
    Quiet,
    Without {
        path: String,
    },
    Close {
        connection_name: String,
    },
}

#[derive(Debug, Clone)]
pub struct Case {
    /// The file stem and the title, as `family/title`.
    pub title: String,
    pub versions: Option<(i16, i16)>,
    pub steps: Vec<CaseStep>,
}

impl Case {
    /// The first API marked `*`. The case runs once for each of its versions.
    pub fn api_under_test(&self) -> Option<&str> {
        self.steps.iter().find_map(|step| match step {
            CaseStep::Request { api, version: VersionSelector::Each, .. } => Some(api.as_str()),
            _ => None,
        })
    }

    pub fn apis(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().filter_map(|step| match step {
            CaseStep::Request { api, .. } => Some(api.as_str()),
            _ => None,
        })
    }
}

/// Loads all cases in a directory, ordered by file name.
pub fn load(dir: &Path) -> Result<Vec<Case>, String> {
    let entries = std::fs::read_dir(dir).map_err(|e| format!("{dir:?}: {e}"))?;
    let mut files: Vec<_> = entries.flatten().map(|e| e.path()).collect();
    files.retain(|path| path.extension().is_some_and(|e| e == "cases"));
    files.sort();
    let mut cases = Vec::new();
    for path in files {
        let text = std::fs::read_to_string(&path).map_err(|e| format!("{path:?}: {e}"))?;
        let family = path.file_stem().unwrap_or_default().to_string_lossy().to_string();
        cases.extend(parse(&family, &text).map_err(|e| format!("{path:?}: {e}"))?);
    }
    Ok(cases)
}

fn parse(family: &str, text: &str) -> Result<Vec<Case>, String> {
    let mut cases: Vec<Case> = Vec::new();
    for (number, line) in logical_lines(text) {
        let fail = |reason: String| format!("line {number}: {reason}");
        if let Some(title) = line.strip_prefix("== ") {
            let title = format!("{family}/{}", title.trim());
            if cases.iter().any(|case| case.title == title) {
                return Err(fail(format!("duplicate case `{title}`")));
            }
            cases.push(Case { title, versions: None, steps: Vec::new() });
            continue;
        }
        let case = cases.last_mut().ok_or_else(|| fail("a step before the first case".into()))?;
        if let Some(range) = line.strip_prefix("versions ") {
            let (min, max) = range.trim().split_once('-').unwrap_or((range.trim(), range.trim()));
            let number = |text: &str| text.parse::<i16>().map_err(|e| fail(format!("{text}: {e}")));
            case.versions = Some((number(min)?, number(max)?));
        } else if let Some(topic) = line.strip_prefix("topic ") {
            case.steps.extend(topic_steps(topic).map_err(fail)?);
        } else {
            case.steps.push(parse_step(&line).map_err(fail)?);
        }
    }
    Ok(cases)
}

/// Drops comments and joins continuation lines. Returns each line with its line number.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let mut lines: Vec<(usize, String)> = Vec::new();
    for (index, line) in text.lines().enumerate() {
        if line.starts_with('#') || line.trim().is_empty() {
            continue;
        }
        match lines.last_mut() {
            Some((_, last)) if line.starts_with(char::is_whitespace) => {
                last.push(' ');
                last.push_str(line.trim());
            }
            _ => lines.push((index + 1, line.trim_end().to_string())),
        }
    }
    lines
}

fn parse_step(line: &str) -> Result<CaseStep, String> {
    let (word, rest) = line.split_once(' ').map_or((line, ""), |(w, r)| (w, r.trim()));
    let pair = |rest: &str| {
        let pair = rest.split_once('=').map(|(a, b)| (a.trim().to_string(), b.trim().to_string()));
        pair.ok_or_else(|| format!("`{line}` has no `=`"))
    };
    match word {
        "quiet" => return Ok(CaseStep::Quiet),
        "without" => return Ok(CaseStep::Without { path: rest.to_string() }),
        "close" => return Ok(CaseStep::Close { connection_name: rest.to_string() }),
        "keep" => return pair(rest).map(|(name, path)| CaseStep::Keep { name, path }),
        "until" => {
            let (path, value) = pair(rest)?;
            let value = serde_json::from_str(&value).map_err(|e| format!("{value}: {e}"))?;
            return Ok(CaseStep::Until { path, value });
        }
        _ => {}
    }
    let Some(connection_name) = word.strip_prefix('@') else {
        return parse_request("main", SendMode::Call, line);
    };
    match (
        connection_name.strip_suffix('<'),
        connection_name.strip_suffix('>'),
        connection_name.strip_suffix('!'),
    ) {
        (Some(connection_name), _, _) => {
            Ok(CaseStep::Receive { connection_name: connection_name.into() })
        }
        (_, Some(connection_name), _) => parse_request(connection_name, SendMode::Send, rest),
        (_, _, Some(connection_name)) => {
            parse_request(connection_name, SendMode::SendWithoutResponse, rest)
        }
        _ => parse_request(connection_name, SendMode::Call, rest),
    }
}

fn topic_steps(text: &str) -> Result<Vec<CaseStep>, String> {
    let mut parts = text.splitn(3, ' ');
    let name = parts.next().unwrap_or_default();
    let count = parts.next().unwrap_or_default();
    let count: i32 = count.parse().map_err(|_| format!("`{text}`: invalid partition count"))?;
    let configs: Value =
        serde_json::from_str(parts.next().unwrap_or("{}")).map_err(|e| format!("`{text}`: {e}"))?;
    let configs: Vec<Value> = configs
        .as_object()
        .map(|c| c.iter().map(|(k, v)| json!({ "name": k, "value": v })).collect())
        .unwrap_or_default();
    let topic =
        json!({ "name": name, "numPartitions": count, "replicationFactor": 1, "configs": configs });
    let call = |api: &str, version: i16, body: Value| CaseStep::Request {
        connection_name: "main".into(),
        mode: SendMode::Call,
        api: api.into(),
        version: VersionSelector::Number(version),
        body,
    };
    let until = |path: &str, value: Value| CaseStep::Until { path: path.into(), value };
    let partitions: Vec<Value> =
        (0..count).map(|index| json!({ "partitionIndex": index, "timestamp": -1 })).collect();
    let short_name = name.trim_start_matches('$').trim_start_matches("{t}-");
    let id = if name == "$t" { "id".to_string() } else { format!("{short_name}-id") };
    Ok(vec![
        call("CreateTopics", 7, json!({ "topics": [topic] })),
        CaseStep::Quiet,
        call(
            "Metadata",
            12,
            json!({ "topics": [{ "name": name }], "allowAutoTopicCreation": false }),
        ),
        until("topics.0.errorCode", json!(0)),
        until(&format!("topics.0.partitions.{}.leaderId", count - 1), json!(1)),
        CaseStep::Keep { name: id, path: "topics.0.topicId".into() },
        CaseStep::Quiet,
        // Kafka's metadata shows a leader shortly before that leader accepts requests.
        call(
            "ListOffsets",
            7,
            json!({ "replicaId": -1, "topics": [{ "name": name, "partitions": partitions }] }),
        ),
        until("topics.0.partitions.0.errorCode", json!(0)),
        until(&format!("topics.0.partitions.{}.errorCode", count - 1), json!(0)),
        CaseStep::Quiet,
    ])
}

fn parse_request(connection_name: &str, mode: SendMode, text: &str) -> Result<CaseStep, String> {
    let mut parts = text.splitn(3, ' ');
    let api = parts.next().unwrap_or_default();
    let version = parts.next().unwrap_or_default();
    let body = parts.next().unwrap_or("{}");
    let version = match version {
        "*" => VersionSelector::Each,
        "max" => VersionSelector::Max,
        number => VersionSelector::Number(
            number.parse().map_err(|_| format!("`{text}`: invalid version"))?,
        ),
    };
    let body = serde_json::from_str(body).map_err(|e| format!("`{body}`: {e}"))?;
    Ok(CaseStep::Request {
        connection_name: connection_name.into(),
        mode,
        api: api.into(),
        version,
        body,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_every_kind_of_step() {
        let text = "# note\n== one\nversions 1-2\n@a> JoinGroup * {\"groupId\":\n  \"$g\"}\n@a<\n\
                    keep m = memberId\nHeartbeat max {}\nuntil errorCode = 0\n\
                    without errorCode\nquiet\nclose a\n";
        let cases = parse("groups", text).unwrap();
        assert_eq!(cases.len(), 1);
        assert_eq!((cases[0].title.as_str(), cases[0].versions), ("groups/one", Some((1, 2))));
        assert_eq!(cases[0].api_under_test(), Some("JoinGroup"));
        assert_eq!(cases[0].steps.len(), 8);
    }

    #[test]
    fn syntax_errors_are_explained() {
        for (text, part) in [
            ("Heartbeat 1 {}", "before the first case"),
            ("== a\nHeartbeat {}", "invalid version"),
            ("== a\nkeep x", "no `=`"),
            ("== a\n== a", "duplicate case"),
        ] {
            let error = parse("f", text).unwrap_err();
            assert!(error.contains(part), "{text:?}: {error}");
        }
    }
}
