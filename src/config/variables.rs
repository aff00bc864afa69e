//! Settings in the environment, by the rules of the Apache, Confluent and Bitnami images.

use super::broker::OttlaKeys;
use super::known;
use super::source::{ConfigOrigin, StaticConfig};
use super::table::RawConfig;

/// Bitnami's image has this where the others have `KAFKA_`.
pub(super) const BITNAMI_PREFIX: &str = "KAFKA_CFG_";

/// Ottla's own keys need no `KAFKA_` in front: `OTTLA_HTTP_PORT` is `ottla.http.port`.
pub(super) const OTTLA_PREFIX: &str = "OTTLA_";

/// Variables of the images' scripts that are no properties of the broker.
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

/// Keys whose type allows an empty value, although no node can work with one.
const NEVER_EMPTY_KEYS: &[&str] =
    &["inter.broker.listener.name", "listener.security.protocol.map", "metadata.log.dir"];

/// The property that an environment variable sets: `KAFKA_` or `KAFKA_CFG_` taken off, lower case,
/// `___` is `-`, `__` is `_`, `_` is `.`.
pub fn key_for_variable(name: &str) -> Option<String> {
    if matches!(name, "CLUSTER_ID" | "KAFKA_CLUSTER_ID" | "KAFKA_CFG_CLUSTER_ID") {
        return Some("ottla.cluster.id".to_owned());
    }
    if name.starts_with(OTTLA_PREFIX) {
        // Other programs set such variables too, so a name that is no key is no mistake.
        let key = name.to_lowercase().replace('_', ".");
        return OttlaKeys::KEYS.iter().any(|own| own.name == key).then_some(key);
    }
    if SCRIPT_VARIABLES.contains(&name) || name.starts_with("KAFKA_LOG4J_") {
        return None;
    }
    let rest = name.strip_prefix(BITNAMI_PREFIX).or(name.strip_prefix("KAFKA_"))?.to_lowercase();
    // From the longest run to the shortest, as the wrapper does, through signs no name has.
    let plain = rest.replace("___", "\u{1}").replace("__", "\u{2}").replace('_', ".");
    Some(plain.replace('\u{1}', "-").replace('\u{2}', "_"))
}

/// `--env-file` and the list form of compose's `environment` keep quotes as part of the value.
pub fn strip_quotes(text: &str) -> &str {
    let inside = |quote: char| text.trim().strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or(inside('\'')).unwrap_or(text)
}

/// Kubernetes describes every service of a namespace in variables that begin with its name, which
/// may be `kafka`, `kafka-ottla` or `ottla-http`.
fn is_service_link(name: &str, value: &str) -> bool {
    let has_port_number =
        name.split("_PORT_").skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    has_port_number
        || name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || (name.ends_with("_PORT") && value.starts_with("tcp://"))
}

/// Sets what the variables say. Where both forms name one key, the plain one counts.
pub(super) fn apply<'a>(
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
        // A compose file passes `NAME: ${NAME}` as empty where nobody has set it.
        if !value.trim().is_empty() || may_be_empty(&key) {
            statics.set(key, value, ConfigOrigin::Variable(name.to_owned()));
        }
    }
}

fn may_be_empty(name: &str) -> bool {
    !NEVER_EMPTY_KEYS.contains(&name)
        && known::broker_key(name).is_some_and(|key| key.parse("").is_ok())
}

/// Where the environment advertises listeners and nothing says where to listen, the images listen
/// on the advertised ports of every address.
pub(super) fn derive_listeners(statics: &mut StaticConfig) {
    let name = "advertised.listeners";
    let (Some(advertised), Some(origin @ ConfigOrigin::Variable(_))) =
        (statics.raw_value(name), statics.origin(name))
    else {
        return;
    };
    let on_every_address = |entry: &str| {
        let (name, address) = entry.split_once("://")?;
        Some(format!("{name}://0.0.0.0:{}", address.rsplit_once(':')?.1))
    };
    let entries = advertised.split(',');
    let listeners: Vec<_> =
        entries.map(|entry| on_every_address(entry).unwrap_or_else(|| entry.to_owned())).collect();
    statics.set_if_absent("listeners", &listeners.join(","), origin.clone());
}
