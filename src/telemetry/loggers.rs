//! Log levels that can be changed at run time (KIP-412).
//!
//! A logger is a target in the sense of `ottla.log.filter`: one of this crate's modules, or any
//! other target in that filter. A logger without an explicit level inherits from the longest
//! matching prefix, and finally from `root`.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

pub use tracing_subscriber::filter::LevelFilter as Level;
use tracing_subscriber::filter::Targets;

/// Name of the logger that all others inherit from.
pub const ROOT: &str = "root";

/// The top-level modules, which are always listed as loggers.
pub(crate) const MODULES: &[&str] = &[
    "broker",
    "cli",
    "common",
    "config",
    "controller",
    "coordinator",
    "env",
    "http",
    "machine",
    "metadata",
    "net",
    "node",
    "protocol",
    "quorum",
    "replica",
    "security",
    "storage",
    "telemetry",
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
        let root = targets.default_level().unwrap_or(Level::OFF);
        let levels = targets.iter().map(|(name, level)| (name.to_owned(), level));
        let levels = levels.chain([(ROOT.to_owned(), root)]).collect();
        Self { explicit_levels: Mutex::new(levels), apply: Box::new(apply) }
    }

    /// Creates loggers that are not connected to a subscriber.
    #[cfg(test)]
    pub(crate) fn detached(filter: &str) -> Self {
        Self::new(&filter.parse().unwrap(), |_| {})
    }

    /// The effective level of every logger.
    pub fn levels(&self) -> BTreeMap<String, Level> {
        let levels = self.lock_levels();
        let modules = MODULES.iter().map(|module| format!("ottla::{module}"));
        let fixed = ["ottla", "kafka.authorizer.logger"].map(str::to_owned);
        let names = modules.chain(fixed).chain(levels.keys().cloned());
        names.map(|name| (name.clone(), effective_level(&levels, &name))).collect()
    }

    /// Sets the level of a logger. With `None` the logger inherits its level again.
    pub fn set_level(&self, name: &str, level: Option<Level>) {
        let mut levels = self.lock_levels();
        match level {
            Some(level) => drop(levels.insert(name.to_owned(), level)),
            None => drop(levels.remove(name)),
        }
        let non_root = levels.iter().filter(|(name, _)| *name != ROOT);
        let targets = Targets::new().with_default(effective_level(&levels, ROOT));
        (self.apply)(targets.with_targets(non_root.map(|(name, level)| (name.clone(), *level))));
    }

    fn lock_levels(&self) -> MutexGuard<'_, BTreeMap<String, Level>> {
        self.explicit_levels.lock().unwrap_or_else(PoisonError::into_inner)
    }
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
        assert!(is_enabled("ottla::broker::handlers::fetch", tracing::Level::DEBUG));
        assert!(!is_enabled("ottla::replica", tracing::Level::DEBUG));
        assert!(!is_enabled("ottla::net", tracing::Level::INFO), "other levels are unchanged");
        loggers.set_level("ottla", Some(Level::ERROR));
        assert!(!is_enabled("ottla::replica", tracing::Level::WARN));
        loggers.set_level("ottla::broker", None);
        assert!(!is_enabled("ottla::broker::handlers::fetch", tracing::Level::WARN));
        loggers.set_level(ROOT, Some(Level::TRACE));
        assert!(is_enabled("hyper", tracing::Level::TRACE));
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
