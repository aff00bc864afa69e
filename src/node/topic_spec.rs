//! The topics of `--topic` and `OTTLA_TOPICS`: `name[:partitions[:replicas]][:key=value]…`, and
//! those of `KAFKA_CREATE_TOPICS`.

use std::str::FromStr;

use crate::directories::membership;
use ottla_config::{BrokerConfig, ConfigMap, KeyDialect, strip_quotes, topic};
use ottla_controller::{PARTITIONS_MAX, check_topic_name};
use ottla_metadata::METADATA_TOPIC;

const SYNTAX_HINT: &str = "write NAME[:PARTITIONS[:REPLICAS]][:KEY=VALUE]..., such as orders:3 or \
                    users:1:cleanup.policy=compact, with positive numbers";

/// A topic that is created at the start unless it exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSpec {
    pub name: String,
    /// The default is `num.partitions`.
    pub partitions: Option<i32>,
    /// The default is `default.replication.factor`.
    pub replicas: Option<i16>,
    pub configs: ConfigMap,
}

impl TopicSpec {
    /// Parsing accepts the settings of every release that the broker may pose as.
    ///
    /// # Errors
    /// The release that it does pose as refuses one.
    pub fn check_configs(&self, config: &BrokerConfig) -> Result<(), String> {
        let dialect = config.topic_defaults.dialect;
        let checked = self.configs.iter().try_for_each(|(key, value)| dialect.validate(key, value));
        checked.map_err(|error| format!("topic `{}`: {error}", self.name))
    }
}

/// Topics separated by `;`, line ends or commas. After the first setting, a comma belongs to the
/// value, as in `cleanup.policy=compact,delete`.
#[derive(Debug, Clone)]
pub struct TopicList(pub Vec<TopicSpec>);

impl FromStr for TopicList {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut entries = Vec::new();
        for line in strip_quotes(text).split([';', '\n', '\r']) {
            let before_settings = line.split('=').next().unwrap_or_default();
            entries.extend(line.splitn(before_settings.matches(',').count() + 1, ','));
        }
        let entries = entries.into_iter().map(str::trim).filter(|entry| !entry.is_empty());
        entries.map(str::parse).collect::<Result<_, _>>().map(Self)
    }
}

impl TopicList {
    /// Reads `name:partitions:replicas[:cleanup.policy]`, with any of `separators` between topics.
    ///
    /// In wurstmeister's image a bad entry does not stop the broker, and files for other images have
    /// the variable as a leftover. So what cannot be created as written only adds to `warnings`.
    pub fn from_wurstmeister(
        list: &str,
        separators: &str,
        config: &BrokerConfig,
        warnings: &mut Vec<String>,
    ) -> Self {
        // A line end is often written as the shell's `$'\n'`, which nothing has expanded.
        let separators = separators.replace("\\n", "\n");
        // A plus is no part of a valid entry, and so can hide the comma between two policies.
        let list = strip_quotes(list).replace(":compact,delete", ":compact+delete");
        let list = list.replace(":delete,compact", ":delete+compact");
        let is_alone = membership::other_controllers(config).is_empty();
        let brokers = config.ottla.brokers.or(is_alone.then_some(1));
        let replicas_max = brokers.and_then(|count| i16::try_from(count).ok()).unwrap_or(i16::MAX);
        let entries = list.split(|c| separators.contains(c) || c == '\n').map(str::trim);
        let mut topics = Vec::new();
        for entry in entries.filter(|entry| !entry.is_empty()) {
            let mut warn = |text: String| warnings.push(format!("KAFKA_CREATE_TOPICS: {text}"));
            match parse_wurstmeister_entry(entry, config) {
                Ok(mut topic) => {
                    let default = config.topics.default_replication_factor;
                    if topic.replicas.map_or(default, i32::from) > replicas_max.into() {
                        warn(format!(
                            "`{entry}` gets only {replicas_max} replicas, one per broker"
                        ));
                        topic.replicas = Some(replicas_max);
                    }
                    topics.push(topic);
                }
                Err(reason) => warn(format!("skipping `{entry}`: {reason}")),
            }
        }
        Self(topics)
    }
}

fn parse_wurstmeister_entry(entry: &str, config: &BrokerConfig) -> Result<TopicSpec, String> {
    let mut fields: Vec<_> = entry.trim_end_matches(':').split(':').map(str::to_owned).collect();
    if let Some(policy) = fields.get_mut(3).filter(|field| !field.contains('=')) {
        *policy = format!("cleanup.policy={}", policy.replace('+', ","));
    }
    let topic: TopicSpec = fields.join(":").parse()?;
    topic.check_configs(config)?;
    check_topic_name(&topic.name).map_err(|error| error.to_string())?;
    if topic.name == METADATA_TOPIC {
        return Err("the name is reserved".to_owned());
    }
    if topic.partitions.is_some_and(|count| i64::from(count) >= PARTITIONS_MAX) {
        return Err(format!("a new topic must have fewer than {PARTITIONS_MAX} partitions"));
    }
    Ok(topic)
}

impl FromStr for TopicSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let fields: Vec<_> = text.split(':').map(str::trim).collect();
        let first_setting = fields.iter().position(|field| field.contains('='));
        let (head, settings) = fields.split_at(first_setting.unwrap_or(fields.len()));
        let malformed = || format!("`{text}` is not a valid topic: {SYNTAX_HINT}");
        let name = head.first().filter(|name| !name.is_empty() && head.len() <= 3);
        let name = (*name.ok_or_else(malformed)?).to_owned();
        let partitions = parse_positive(head.get(1).copied()).ok_or_else(malformed)?;
        let replicas = parse_positive(head.get(2).copied()).ok_or_else(malformed)?;
        let configs =
            parse_configs(settings).map_err(|reason| format!("topic `{name}`: {reason}"))?;
        Ok(Self { name, partitions, replicas, configs })
    }
}

/// Returns `Some(None)` for an absent field, and `None` if the text is not a positive number.
fn parse_positive<T: FromStr + PartialOrd + From<u8>>(text: Option<&str>) -> Option<Option<T>> {
    match text {
        None => Some(None),
        Some(text) => text.parse().ok().filter(|number| *number >= T::from(1)).map(Some),
    }
}

fn parse_configs(fields: &[&str]) -> Result<ConfigMap, String> {
    let mut configs = ConfigMap::new();
    // A field without `=` continues the value before it: throttled replicas are written `0:1`.
    for setting in fields.chunk_by(|_, next| !next.contains('=')).map(|fields| fields.join(":")) {
        let (key, value) = setting.split_once('=').unwrap_or_default();
        let key = key.trim();
        let value = value.trim();
        let checked =
            KeyDialect::Kafka3.validate(key, value).or_else(|_| topic::validate(key, value));
        checked.map_err(|error| match value.contains(',') {
            true => format!("{error}; write `:` before another setting, `;` before another topic"),
            false => error.to_string(),
        })?;
        configs.insert(key.to_owned(), value.to_owned());
    }
    Ok(configs)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(text: &str) -> Result<String, String> {
        text.parse().map(describe)
    }

    fn describe(list: TopicList) -> String {
        let describe = |TopicSpec { name, partitions, replicas, configs }| {
            let configs: Vec<_> = configs.iter().map(|(k, v)| format!(" {k}={v}")).collect();
            let partitions = partitions.unwrap_or(0);
            let replicas = replicas.unwrap_or(0);
            format!("[{name} {partitions} {replicas}{}]", configs.concat())
        };
        list.0.into_iter().map(describe).collect()
    }

    #[test]
    fn topics_are_read_as_people_write_them() {
        #[rustfmt::skip]
        let table = [
            ("",                         ""),
            ("a,b:3, c : 2 : 1,",        "[a 0 0][b 3 0][c 2 1]"),
            ("a;b\r\n\r\n  c:2\n",       "[a 0 0][b 0 0][c 2 0]"),
            ("\"a:3;b\"",                "[a 3 0][b 0 0]"),
            ("a:retention.ms = 5;b",     "[a 0 0 retention.ms=5][b 0 0]"),
            ("a,b:2:1:cleanup.policy=compact,delete:retention.ms=5",
             "[a 0 0][b 2 1 cleanup.policy=compact,delete retention.ms=5]"),
            ("a:leader.replication.throttled.replicas=0:1,1:1",
             "[a 0 0 leader.replication.throttled.replicas=0:1,1:1]"),
        ];
        for (text, topics) in table {
            assert_eq!(summary(text).as_deref(), Ok(topics), "{text}");
        }
    }

    #[test]
    fn wurstmeisters_topics_are_read_and_each_unusable_one_is_named() {
        #[rustfmt::skip]
        let table = [
            ("a:1:1,b:3:1:compact",            ",",       "[a 1 1][b 3 1 cleanup.policy=compact]", ""),
            ("\"a:2:1:compact,delete, b:1:1\"", ",",      "[a 2 1 cleanup.policy=compact,delete][b 1 1]", ""),
            ("a:1:1:delete,compact\r\nb:2:1\n", "$'\n'",  "[a 1 1 cleanup.policy=delete,compact][b 2 1]", ""),
            ("an:1:1\nb:2",                    "$'\\n'",  "[an 1 1][b 2 0]", ""),
            ("a:1:1: b",                       " ",       "[a 1 1][b 0 0]", ""),
            ("a:1:3",                          ",",       "[a 1 1]", "`a:1:3` gets only 1"),
            ("a:x:1,b:1:1",                    ",",       "[b 1 1]", "skipping `a:x:1`"),
            ("a:1:1:tidy;b:1:1",               ";",       "[b 1 1]", "skipping `a:1:1:tidy`"),
            ("a:1:1:segment.bytes=99",         ",",       "",        "at least 1048576"),
            ("a/b:1:1",                        ",",       "",        "skipping `a/b:1:1`"),
            ("a:1000000:1,b:1:1",              ",",       "[b 1 1]", "skipping `a:1000000:1`"),
            ("__cluster_metadata:1:1",         ",",       "",        "reserved"),
        ];
        for (text, separators, topics, warning) in table {
            let (config, mut warnings) = (BrokerConfig::default(), Vec::new());
            let list = TopicList::from_wurstmeister(text, separators, &config, &mut warnings);
            assert_eq!(describe(list), topics, "{text}");
            assert_eq!(warnings.len(), usize::from(!warning.is_empty()), "{warnings:?}");
            assert!(warnings.concat().contains(warning), "{warnings:?}");
        }
    }

    #[test]
    fn a_mistake_is_named_with_its_topic() {
        #[rustfmt::skip]
        let table = [
            ("a;b:0",                "`b:0` is not a valid topic"),
            ("a:1:1:compact",        "`a:1:1:compact` is not a valid topic"),
            ("retention.ms=5",       "`retention.ms=5` is not a valid topic"),
            (":3",                   "`:3` is not a valid topic"),
            ("a:retention=5",        "topic `a`: Unknown topic config name: retention"),
            ("a:retention.ms=5,b:3", "`;` before another topic"),
        ];
        for (text, reason) in table {
            let error = summary(text).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
