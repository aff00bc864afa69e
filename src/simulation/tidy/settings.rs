//! A setting that is documented as honoured has code that reads it.

use std::collections::BTreeSet;

use super::{assert_no_problems, leading_identifier, sources_under};

/// Settings that are read under another name, because they are parsed together with others or are
/// the default of a topic or group setting.
#[rustfmt::skip]
const READ_AS: &[(&str, &[&str])] = &[
    ("node_marks", &["ottla.maintenance.nodes", "ottla.retired.nodes"]),
    ("has_broker_role",          &["process.roles"]),
    ("has_authorizer",           &["authorizer.class.name"]),
    ("validates_signed_tokens",  &["sasl.server.callback.handler.class"]),
    ("fetches_own_token",        &["sasl.login.callback.handler.class"]),
    ("scram_accounts",           &["ottla.scram.users"]),
    ("switch_accounts",          &["ottla.sasl"]),
    ("is_rack_aware",            &["replica.selector.class"]),
    ("voters",                   &["controller.quorum.voters"]),
    ("initial_voters",           &["ottla.initial.controllers"]),
    ("client",                   &["listener.security.protocol.map", "controller.listener.names"]),
    ("advertised_for",           &["advertised.listeners"]),
    ("connection_overrides",     &["max.connections.per.ip.overrides"]),
    ("directories",              &["log.dir", "log.dirs"]),
    ("cordoned_directories",     &["cordoned.log.dirs"]),
    ("inter_broker",             &["inter.broker.listener.name", "security.inter.broker.protocol"]),
    ("flush_ms",                 &["log.flush.interval.ms"]),
    ("retention_ms",             &["log.retention.minutes", "log.retention.hours"]),
    ("segment_ms",               &["log.roll.ms", "log.roll.hours"]),
    ("segment_jitter_ms",        &["log.roll.jitter.ms", "log.roll.jitter.hours"]),
    ("local_client_ports",           &["ottla.brokers.ports"]),
    ("segment_size_bytes",           &["internal.segment.bytes"]),
    ("timestamp_after_max_ms",   &["message.timestamp.after.max.ms"]),
    ("timestamp_before_max_ms",  &["message.timestamp.before.max.ms"]),
    ("standby_replicas",         &["group.streams.num.standby.replicas"]),
    ("rack_tags",                &["group.streams.rack.aware.assignment.tags"]),
    ("size_max",                 &["group.consumer.max.size", "group.share.max.size", "group.streams.max.size"]),
    ("bucket_mode",              &["remote.log.copy.disable", "remote.log.delete.on.disable"]),
    ("effective_copy_lag_ms",    &["remote.copy.lag.ms"]),
    ("effective_copy_lag_bytes", &["remote.copy.lag.bytes"]),
    ("effective_local_retention_ms",    &["local.retention.ms"]),
    ("effective_local_retention_bytes", &["local.retention.bytes"]),
];

/// The default and the bounds of a group's setting are read as that setting: `share_min_x` as `x`.
fn group_setting(field: &str) -> Option<&str> {
    let name = ["consumer_", "share_", "streams_"].iter().find_map(|it| field.strip_prefix(it))?;
    Some(name.trim_start_matches("min_").trim_start_matches("max_"))
}

#[test]
fn every_honoured_setting_has_a_reader_outside_config() {
    let mut fields_read = BTreeSet::new();
    for source in sources_under("src") {
        let path = source.path.replace("test_control/", "");
        let is_test = ["test", "sim/", "fuzz"].iter().any(|part| path.contains(part));
        if is_test
            || ["src/config", "src/tools", "src/simulation"].iter().any(|it| source.is_in(it))
        {
            continue;
        }
        for (_, code) in source.code_lines().take_while(|(_, code)| *code != "mod tests {") {
            fields_read.extend(code.split('.').skip(1).map(leading_identifier).map(str::to_owned));
        }
    }
    let mut problems = Vec::new();
    for (key, field) in ottla_config::key_fields() {
        let alias = READ_AS.iter().find(|(_, keys)| keys.contains(&key));
        let name = alias.map_or(field, |(name, _)| name);
        if !fields_read.contains(name)
            && !group_setting(name).is_some_and(|it| fields_read.contains(it))
        {
            problems.push(format!("{key}: nothing outside src/config/ reads `{name}`"));
        }
    }
    assert_no_problems(problems);
}
