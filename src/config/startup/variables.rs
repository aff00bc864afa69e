//! Reads settings from environment variables, like the Apache, Confluent and Bitnami images.

use crate::access::narrows_access;
use crate::keys::known;
use crate::keys::table::RawConfig;
use crate::properties;
use crate::static_config::{ConfigOrigin, StaticConfig};
use crate::validation::roles::INITIAL_CONTROLLERS_KEY;
use ottla_base::common::is_loopback_host;

/// The prefix that Bitnami's image uses instead of `KAFKA_`.
pub(crate) const BITNAMI_PREFIX: &str = "KAFKA_CFG_";

/// Ottla's own keys need no `KAFKA_` prefix: `OTTLA_HTTP_PORT` sets `ottla.http.port`.
pub(crate) const OTTLA_PREFIX: &str = "OTTLA_";

/// Variables that configure the images' scripts or the JVM, not the broker.
const SCRIPT_VARIABLES: &[&str] = &[
    "KAFKA_HEAP_OPTS",
    "KAFKA_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_DEBUG",
    "KAFKA_HOME",
    "KAFKA_VERSION",
];

/// Keys whose type allows an empty value, although no node can work with one, or it would turn the
/// ACLs off by mistake.
const NEVER_EMPTY_KEYS: &[&str] = &[
    "authorizer.class.name",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "metadata.log.dir",
];

/// The key that an environment variable sets. The prefix `KAFKA_` or `KAFKA_CFG_` is removed and
/// the rest is lowercased; `___` becomes `-`, `__` becomes `_`, and `_` becomes `.`.
pub(crate) fn key_for_variable(name: &str) -> Option<String> {
    // Compose's `- NAME = value` leaves a blank, and an editor may leave what is invisible. Other
    // keys stay without effect then, because they could move a node away from its data.
    let trimmed = name.trim_matches(|it: char| !it.is_ascii_graphic());
    if trimmed != name
        && let Some(key) = key_for_variable(trimmed).filter(|key| narrows_access(key))
    {
        return Some(key);
    }
    if matches!(name, "CLUSTER_ID" | "KAFKA_CLUSTER_ID" | "KAFKA_CFG_CLUSTER_ID") {
        return Some("ottla.cluster.id".to_owned());
    }
    if name == "KAFKA_INITIAL_CONTROLLERS" {
        return Some(INITIAL_CONTROLLERS_KEY.to_owned());
    }
    if name.starts_with(OTTLA_PREFIX) {
        // Other programs also set variables with this prefix, so an unknown name is not an error.
        let key = name.to_lowercase().replace('_', ".");
        return known::broker_key(&key).is_some().then_some(key);
    }
    if SCRIPT_VARIABLES.contains(&name) || name.starts_with("KAFKA_LOG4J_") {
        return None;
    }
    let rest = name.strip_prefix(BITNAMI_PREFIX).or(name.strip_prefix("KAFKA_"))?.to_lowercase();
    // Replace the longest runs first, as Kafka's Docker wrapper does. Control characters serve as
    // placeholders.
    let plain = rest.replace("___", "\u{1}").replace("__", "\u{2}").replace('_', ".");
    let key = plain.replace('\u{1}', "-").replace('\u{2}', "_");
    if !name.starts_with(BITNAMI_PREFIX) {
        return Some(key);
    }
    // Bitnami's image knows these two listener names, whose underscore is not doubled there.
    let key = key.replace("listener.name.sasl.ssl.", "listener.name.sasl_ssl.");
    Some(key.replace("listener.name.sasl.plaintext.", "listener.name.sasl_plaintext."))
}

/// Removes surrounding quotes, which `--env-file` and the list form of Compose's `environment`
/// leave in the value.
pub fn strip_quotes(text: &str) -> &str {
    let unquote = |quote: char| text.trim().strip_prefix(quote)?.strip_suffix(quote);
    unquote('"').or(unquote('\'')).unwrap_or(text)
}

/// What a variable means in the image. The vendors' scripts copy Kafka's settings into a properties
/// file as they are, so their users write that file's escapes and continued lines.
pub(crate) fn value_in_image(name: &str, value: &str) -> String {
    let value = strip_quotes(value);
    let is_kafka_setting = key_for_variable(name)
        .is_some_and(|key| !key.starts_with("ottla.") && known::broker_key(&key).is_some());
    if is_kafka_setting { properties::parse_value(value) } else { value.to_owned() }
}

/// Whether this is one of the variables that Kubernetes injects for each service in the namespace.
/// They start with the service's name, which may be `kafka`, `kafka-ottla` or `ottla-http`.
fn is_service_link(name: &str, value: &str) -> bool {
    let has_port_number =
        name.split("_PORT_").skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    has_port_number
        || name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || (name.ends_with("_PORT") && value.contains("://"))
}

/// Applies the variables to `statics`. `KAFKA_` takes precedence over `KAFKA_CFG_`.
pub(crate) fn apply<'a>(
    statics: &mut StaticConfig,
    variables: impl Iterator<Item = (&'a str, &'a str)>,
) {
    let (bitnami, plain): (Vec<_>, Vec<_>) =
        variables.partition(|(name, _)| name.starts_with(BITNAMI_PREFIX));
    for (name, value) in bitnami.into_iter().chain(plain) {
        let Some(key) = key_for_variable(name) else { continue };
        if is_service_link(name, value) {
            continue;
        }
        // Compose passes `NAME: ${NAME}` as an empty value if the variable is not set.
        if !value.trim().is_empty() || may_be_empty(&key) {
            statics.set(key, value, ConfigOrigin::Variable(name.to_owned()));
        }
    }
}

fn may_be_empty(name: &str) -> bool {
    !NEVER_EMPTY_KEYS.contains(&name)
        && known::broker_key(name).is_some_and(|key| key.parse("").is_ok())
}

/// Only this machine can use a name of loopback. Not every resolver knows those besides `localhost`.
pub(crate) fn bound_host_outside_image(advertised: &str) -> &str {
    let name = advertised.trim_end_matches('.').to_ascii_lowercase();
    match name.as_str() {
        _ if is_loopback_host(advertised) => advertised,
        "ip6-localhost" | "ip6-loopback" | "localhost6" => "[::1]",
        "localhost" | "localhost4" | "localhost.localdomain" => "localhost",
        _ if name.ends_with(".localhost") => "localhost",
        _ => "0.0.0.0",
    }
}

/// If the environment sets `advertised.listeners` but nothing sets `listeners`, listens on the
/// advertised ports. `bound_host` says where, for an advertised host.
pub(crate) fn derive_listeners(statics: &mut StaticConfig, bound_host: fn(&str) -> &str) {
    let name = "advertised.listeners";
    let (Some(advertised), Some(origin @ ConfigOrigin::Variable(_))) =
        (statics.raw_value(name), statics.origin(name))
    else {
        return;
    };
    let to_listener = |entry: &str| {
        let (name, address) = entry.split_once("://")?;
        let (host, port) = address.rsplit_once(':')?;
        Some(format!("{name}://{}:{port}", bound_host(host.trim())))
    };
    let entries = advertised.split(',');
    let listeners: Vec<_> =
        entries.map(|entry| to_listener(entry).unwrap_or_else(|| entry.to_owned())).collect();
    statics.set_if_absent("listeners", &listeners.join(","), origin.clone());
}
