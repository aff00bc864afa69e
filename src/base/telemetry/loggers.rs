//! Log levels that can be changed at run time (KIP-412).
//!
//! A logger is a target in the sense of `ottla.log.filter`: a name of [`LOGGER_NAMES`], or any
//! other target in that filter. A logger without an explicit level inherits from the longest
//! matching prefix, and finally from `root`.

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock};

pub use tracing_subscriber::filter::LevelFilter as Level;
use tracing_subscriber::filter::Targets;

use crate::common::{IntoBTree, lock};

/// Name of the logger that all others inherit from.
pub const ROOT: &str = "root";

/// The path of a module, and the name of its logger. Users' filters depend on the names, so code
/// that moves to another crate or folder gets a row with the name that it had.
#[rustfmt::skip]
const LOGGER_NAMES: &[(&str, &str)] = &[
    ("ottla::cli",                     "ottla::cli"),
    ("ottla_base::common",             "ottla::common"),
    ("ottla_base::env",                "ottla::env"),
    ("ottla_base::machine",            "ottla::machine"),
    ("ottla_base::telemetry",          "ottla::telemetry"),
    ("ottla_broker",                   "ottla::broker"),
    ("ottla_cluster",                  "ottla::cluster"),
    ("ottla_config",                   "ottla::config"),
    ("ottla_controller",               "ottla::controller"),
    ("ottla_coordinator",              "ottla::coordinator"),
    ("ottla_metadata",                 "ottla::metadata"),
    ("ottla_net",                      "ottla::net"),
    ("ottla_node",                     "ottla::node"),
    ("ottla_node::directories",        "ottla::node"),
    ("ottla_node::host",               "ottla::node"),
    ("ottla_node::ports",              "ottla::node"),
    ("ottla_node::security",           "ottla::node"),
    ("ottla_node::http",               "ottla::http"),
    ("ottla_protocol",                 "ottla::protocol"),
    ("ottla_quorum",                   "ottla::quorum"),
    ("ottla_registry",                 "ottla::registry"),
    ("ottla_replica",                  "ottla::replica"),
    ("ottla_security",                 "ottla::security"),
    ("ottla_security::quota",          "ottla::quota"),
    ("ottla_storage",                  "ottla::storage"),
    ("ottla_storage::directory",       "ottla::storage"),
    ("ottla_storage::formats",         "ottla::storage"),
    ("ottla_storage::segments",        "ottla::storage"),
    ("ottla_storage::startup",         "ottla::storage"),
    ("ottla_storage::writing",         "ottla::storage"),
    ("ottla_vendors",                  "ottla::cli"),
];

static GLOBAL: OnceLock<Loggers> = OnceLock::new();

type ApplyFilter = Box<dyn Fn(Targets) + Send + Sync>;

/// The process's loggers, with a callback that applies their levels to the subscriber.
pub struct Loggers {
    /// The explicitly set levels by logger name. `root` is always present.
    explicit_levels: Mutex<BTreeMap<String, Level>>,
    apply: ApplyFilter,
}

/// Makes `loggers` available through [`global`]. Only the first call has an effect.
pub(super) fn set_global(loggers: Loggers) {
    let _ = GLOBAL.set(loggers);
}

/// The process's loggers, or `None` before logging is initialized.
pub fn global() -> Option<&'static Loggers> {
    GLOBAL.get()
}

impl Loggers {
    pub(super) fn new(targets: &Targets, apply: impl Fn(Targets) + Send + Sync + 'static) -> Self {
        Self { explicit_levels: Mutex::new(explicit_levels(targets)), apply: Box::new(apply) }
    }

    /// Creates loggers that are not connected to a subscriber.
    #[cfg(any(test, feature = "testing"))]
    pub fn detached(filter: &str) -> Self {
        Self::new(&filter.parse().unwrap(), |_| {})
    }

    /// The effective level of every logger.
    pub fn levels(&self) -> BTreeMap<String, Level> {
        let levels = lock(&self.explicit_levels);
        let modules = LOGGER_NAMES.iter().map(|(_, name)| (*name).to_owned());
        let fixed = ["ottla", "kafka.authorizer.logger"].map(str::to_owned);
        let names = modules.chain(fixed).chain(levels.keys().cloned());
        names.map(|name| (name.clone(), effective_level(&levels, &name))).into_btree_map()
    }

    /// Sets the level of a logger. With `None` the logger inherits its level again.
    pub fn set_level(&self, name: &str, level: Option<Level>) {
        let mut levels = lock(&self.explicit_levels);
        match level {
            Some(level) => drop(levels.insert(name.to_owned(), level)),
            None => drop(levels.remove(name)),
        }
        (self.apply)(filter_for(&levels));
    }
}

/// Turns a filter by the names of loggers into one by the paths of modules, which events carry.
pub fn module_filter(targets: &Targets) -> Targets {
    filter_for(&explicit_levels(targets))
}

fn explicit_levels(targets: &Targets) -> BTreeMap<String, Level> {
    let root = targets.default_level().unwrap_or(Level::OFF);
    let levels = targets.iter().map(|(name, level)| (name.to_owned(), level));
    levels.chain([(ROOT.to_owned(), root)]).into_btree_map()
}

fn filter_for(levels: &BTreeMap<String, Level>) -> Targets {
    let mut filter = Targets::new().with_default(effective_level(levels, ROOT));
    for (path, logger) in LOGGER_NAMES {
        let descendants = levels.iter().filter_map(|(name, level)| {
            Some((format!("{path}{}", name.strip_prefix(logger)?), *level))
        });
        filter =
            filter.with_target(*path, effective_level(levels, logger)).with_targets(descendants);
    }
    filter.with_targets(levels.clone().into_iter().filter(|(name, _)| name != ROOT))
}

/// Uses the longest configured prefix of `name`, as `Targets` does.
fn effective_level(levels: &BTreeMap<String, Level>, name: &str) -> Level {
    let prefixes =
        levels.iter().filter(|(prefix, _)| *prefix != ROOT && name.starts_with(prefix.as_str()));
    let longest = prefixes.max_by_key(|(prefix, _)| prefix.len()).map(|(_, level)| *level);
    longest.or_else(|| levels.get(ROOT).copied()).unwrap_or(Level::OFF)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn level_change_applies_immediately_to_the_logger_and_its_descendants() {
        let current = Arc::new(Mutex::new(Targets::new()));
        let applied = current.clone();
        let initial: Targets = "info,ottla::net=warn".parse().unwrap();
        let loggers = Loggers::new(&initial, move |targets| *applied.lock().unwrap() = targets);
        let is_enabled = |target: &str, level: tracing::Level| {
            current.lock().unwrap().would_enable(target, &level)
        };

        loggers.set_level("ottla::broker", Some(Level::DEBUG));
        assert!(is_enabled("ottla_broker::handlers::fetch", tracing::Level::DEBUG));
        assert!(!is_enabled("ottla_replica", tracing::Level::DEBUG));
        assert!(!is_enabled("ottla_net", tracing::Level::INFO), "other levels are unchanged");
        loggers.set_level("ottla", Some(Level::ERROR));
        assert!(!is_enabled("ottla_replica", tracing::Level::WARN));
        loggers.set_level("ottla::broker", None);
        assert!(!is_enabled("ottla_broker::handlers::fetch", tracing::Level::WARN));
        loggers.set_level(ROOT, Some(Level::TRACE));
        assert!(is_enabled("hyper", tracing::Level::TRACE));
    }

    #[test]
    fn a_filter_names_loggers_whatever_crate_their_code_is_in() {
        #[rustfmt::skip]
        let table = [
            // logger at debug       module                               is shown
            ("ottla",                "ottla_storage::log",                true),
            ("ottla",                "ottla::program",                    true),
            ("ottla::storage",       "ottla_storage",                     true),
            ("ottla::storage",       "ottla_replica",                     false),
            ("ottla::env",           "ottla_base::env::files",            true),
            ("ottla::env",           "ottla_base::machine",               false),
            ("ottla::cluster",       "ottla_cluster::observer",           true),
            ("ottla::broker",        "ottla_cluster::observer",           false),
            ("ottla::net::listener", "ottla_net::listener",               true),
            ("ottla::net::listener", "ottla_net::connection",             false),
            ("ottla::co",            "ottla_coordinator::group",          true),
            ("ottla::storage::log_dir",       "ottla_storage::directory::log_dir",          true),
            ("ottla::storage::damage",        "ottla_storage::formats::damage",             true),
            ("ottla::storage::segment",       "ottla_storage::segments::segment_files",     true),
            ("ottla::storage::segment",       "ottla_storage::segments::fd_cache",          false),
            ("ottla::storage::recovery",      "ottla_storage::writing::recovery",           true),
            ("ottla::storage::recovery",      "ottla_storage::writing::load",               false),
            ("ottla::storage::set_aside",     "ottla_storage::writing::set_aside",          true),
            ("ottla::node::dirs",             "ottla_node::directories::dirs",              true),
            ("ottla::node::import",           "ottla_node::directories::import::replay",    true),
            ("ottla::node::local_cluster",    "ottla_node::host::local_cluster::nodes",     true),
            ("ottla::node::http_port",        "ottla_node::ports::http_port",               true),
            ("ottla::http",                   "ottla_node::ports::http_port",               false),
            ("ottla::node::certificates",     "ottla_node::security::certificates",         true),
            ("ottla::node::security",         "ottla_node::security::certificates",         false),
        ];
        for (logger, module, is_shown) in table {
            let filter = module_filter(&format!("info,{logger}=debug").parse().unwrap());
            assert_eq!(
                filter.would_enable(module, &tracing::Level::DEBUG),
                is_shown,
                "{logger}: {module}"
            );
            assert!(filter.would_enable(module, &tracing::Level::INFO), "{logger}: {module}");
        }
    }

    #[test]
    fn every_module_is_listed_with_its_effective_level() {
        let levels = Loggers::detached("warn,ottla::net=debug,openraft=off").levels();
        #[rustfmt::skip]
        let table = [
            ("root",          Some(Level::WARN)),
            ("ottla",         Some(Level::WARN)),
            ("ottla::net",    Some(Level::DEBUG)),
            ("ottla::broker", Some(Level::WARN)),
            ("openraft",      Some(Level::OFF)),
            ("kafka.server",  None),
        ];
        for (name, level) in table {
            assert_eq!(levels.get(name).copied(), level, "{name}");
        }
    }
}
