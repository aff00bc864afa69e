//! A topic's settings with their sources, the changed ones first.

use askama::Template;

use super::{find_topic, may_change};
use crate::Params;
use crate::page::PageResult;
use crate::text::NumberText;
use crate::visit::Visit;
use ottla_base::common::CompactSort;
use ottla_config::{ConfigEntry, ConfigSource};
use ottla_controller::describe_topic_configs;
use ottla_security::{AclOperation, Resource};

/// What most people come for. These lead the settings of the same source.
const COMMON_KEYS: [&str; 5] = [
    "cleanup.policy",
    "max.message.bytes",
    "min.insync.replicas",
    "retention.bytes",
    "retention.ms",
];

struct SettingRow(ConfigEntry);

impl SettingRow {
    fn value(&self) -> &str {
        self.0.value.as_deref().unwrap_or_default()
    }

    fn is_own(&self) -> bool {
        self.0.source == ConfigSource::DynamicTopic
    }

    fn source(&self) -> Option<&'static str> {
        source_name(self.0.source as i8)
    }

    /// The broker's setting that supplies a changed value, if it has another name.
    fn broker_key(&self) -> Option<&str> {
        let name = self.0.synonyms.first()?.name.as_str();
        (name != self.0.name).then_some(name)
    }

    fn meaning(&self) -> Option<String> {
        setting_meaning(&self.0.name, self.value())
    }
}

/// Where a value was set, by the source's number in DescribeConfigs, unless it is the default.
pub fn source_name(source: i8) -> Option<&'static str> {
    let names = [
        (ConfigSource::DynamicTopic, "this topic"),
        (ConfigSource::DynamicBroker, "this broker"),
        (ConfigSource::DynamicDefaultBroker, "all brokers"),
        (ConfigSource::StaticBroker, "the broker's startup"),
    ];
    names.into_iter().find_map(|(known, name)| (known as i8 == source).then_some(name))
}

/// A large number in the unit that people think in.
pub fn setting_meaning(name: &str, value: &str) -> Option<String> {
    match value.parse().ok()? {
        i64::MAX => Some("no limit".to_owned()),
        -1 if name.trim_start_matches("log.").starts_with("retention.") => {
            Some("no limit".to_owned())
        }
        ms @ 2000.. if name.ends_with(".ms") => Some(ms.duration_text()),
        size @ 1024.. if name.ends_with(".bytes") => Some(size.bytes_text()),
        _ => None,
    }
}

#[derive(Template)]
#[template(path = "topics/settings.html")]
struct SettingsPage<'a> {
    params: &'a Params,
    topic: &'a str,
    /// Why the settings are not shown. The user may still have the right to delete.
    refusal: Option<String>,
    rows: Vec<SettingRow>,
    may_send: bool,
    may_alter: bool,
    may_delete: bool,
}

pub fn show(visit: &Visit) -> PageResult {
    let topic = find_topic(visit, AclOperation::DescribeConfigs)
        .or_else(|_| find_topic(visit, AclOperation::Describe))?;
    let config = visit.broker().config.load();
    let mut entries = describe_topic_configs(&config, &visit.image(), &topic, &[]);
    let (params, topic) = (&visit.params, &*topic.name);
    let refusal = visit.require(AclOperation::DescribeConfigs, Resource::Topic(topic)).err();
    let is_wanted = params.name_filter();
    entries.retain(|it| refusal.is_none() && is_wanted(&it.name));
    entries.compact_sort_by_key(|it| {
        (it.source as i8, !COMMON_KEYS.contains(&&*it.name), it.name.clone())
    });
    let page = SettingsPage {
        params,
        topic,
        refusal: refusal.map(|it| it.message),
        rows: entries.into_iter().map(SettingRow).collect(),
        may_send: may_change(visit, AclOperation::Write, topic),
        may_alter: visit.may_change(AclOperation::AlterConfigs, Resource::Topic(topic)),
        may_delete: may_change(visit, AclOperation::Delete, topic),
    };
    visit.page(&format!("Settings of {topic}"), &page)
}
