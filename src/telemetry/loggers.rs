//! The levels of the process's logs, which can be changed while it runs (KIP-412).
//!
//! A logger has the name that `ottla.log.filter` has for it: a room of this program, or whatever
//! else that filter names. The level of one that has none of its own is that of the nearest name
//! before it, in the end `root`'s.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

pub use tracing_subscriber::filter::LevelFilter as Level;
use tracing_subscriber::filter::Targets;

/// Name of the logger that all others inherit from.
pub const ROOT: &str = "root";

/// The rooms of this program.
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

/// All loggers, with what makes their levels hold.
pub struct Loggers {
    /// Levels that somebody has set, by name; `root` is always there.
    explicit_levels: Mutex<BTreeMap<String, Level>>,
    apply: ApplyFilter,
}

/// Lets [`of_process`] find them; only the first are kept.
pub(super) fn set_global(loggers: Loggers) {
    let _ = GLOBAL.set(loggers);
}

/// `None` before the process has set its logs up.
pub fn global() -> Option<&'static Loggers> {
    GLOBAL.get()
}

impl Loggers {
    pub(super) fn new(targets: &Targets, apply: impl Fn(Targets) + Send + Sync + 'static) -> Self {
        let root = targets.default_level().unwrap_or(Level::OFF);
        let set = targets.iter().map(|(name, level)| (name.to_owned(), level));
        let set = set.chain([(ROOT.to_owned(), root)]).collect();
        Self { explicit_levels: Mutex::new(set), apply: Box::new(apply) }
    }

    /// Loggers whose levels nobody listens to.
    #[cfg(test)]
    pub(crate) fn detached(filter: &str) -> Self {
        Self::new(&filter.parse().unwrap(), |_| {})
    }

    /// Name and level of each, by name.
    pub fn levels(&self) -> BTreeMap<String, Level> {
        let set = self.lock_levels();
        let rooms = MODULES.iter().map(|room| format!("ottla::{room}"));
        let names = rooms.chain(["ottla".to_owned()]).chain(set.keys().cloned());
        names.map(|name| (name.clone(), effective_level(&set, &name))).collect()
    }

    /// Sets the level of a logger; `None` gives it back to the one that it inherits from.
    pub fn set_level(&self, name: &str, level: Option<Level>) {
        let mut set = self.lock_levels();
        match level {
            Some(level) => drop(set.insert(name.to_owned(), level)),
            None => drop(set.remove(name)),
        }
        let own = set.iter().filter(|(name, _)| *name != ROOT);
        let targets = Targets::new().with_default(effective_level(&set, ROOT));
        (self.apply)(targets.with_targets(own.map(|(name, level)| (name.clone(), *level))));
    }

    fn lock_levels(&self) -> MutexGuard<'_, BTreeMap<String, Level>> {
        self.explicit_levels.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// As `Targets` picks one: the longest name that `name` begins with.
fn effective_level(set: &BTreeMap<String, Level>, name: &str) -> Level {
    let before = set.iter().filter(|(other, _)| *other != ROOT && name.starts_with(other.as_str()));
    let nearest = before.max_by_key(|(other, _)| other.len()).map(|(_, level)| *level);
    nearest.or_else(|| set.get(ROOT).copied()).unwrap_or(Level::OFF)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn level_change_applies_immediately_to_the_logger_and_its_descendants() {
        let now = Arc::new(Mutex::new(Targets::new()));
        let applied = now.clone();
        let start: Targets = "info,ottla::net=warn".parse().unwrap();
        let loggers = Loggers::new(&start, move |targets| *applied.lock().unwrap() = targets);
        let shows =
            |target: &str, level: tracing::Level| now.lock().unwrap().would_enable(target, &level);

        loggers.set_level("ottla::broker", Some(Level::DEBUG));
        assert!(shows("ottla::broker::handlers::fetch", tracing::Level::DEBUG));
        assert!(!shows("ottla::replica", tracing::Level::DEBUG));
        assert!(!shows("ottla::net", tracing::Level::INFO), "what stood before stays");
        loggers.set_level("ottla", Some(Level::ERROR));
        assert!(!shows("ottla::replica", tracing::Level::WARN));
        loggers.set_level("ottla::broker", None);
        assert!(!shows("ottla::broker::handlers::fetch", tracing::Level::WARN));
        loggers.set_level(ROOT, Some(Level::TRACE));
        assert!(shows("hyper", tracing::Level::TRACE));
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
