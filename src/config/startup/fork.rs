//! `--fork`: makes a parent's settings fit for a second broker beside it.

use crate::keys::table::RawConfig;
use crate::static_config::{ConfigOrigin, StaticConfig};

/// What two brokers cannot share, or the snapshot has already. `log.dirs` is the caller's to replace.
const PARENT_KEYS: &[&str] = &[
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "cordoned.log.dirs",
    "log.dir",
    "metadata.log.dir",
    "ottla.brokers.ports",
    "ottla.cluster.id",
    "ottla.initial.controllers",
    "ottla.test.seed",
];

pub(crate) fn separate_from_parent(statics: &mut StaticConfig) {
    for name in PARENT_KEYS {
        statics.remove(name);
    }
    for name in ["ottla.http.port", "ottla.registry.port"] {
        if statics.raw_value(name).is_none_or(|port| port.trim() != "-1") {
            statics.set(name, "0", ConfigOrigin::Argument("--fork".to_owned()));
        }
    }
    for name in ["listeners", "advertised.listeners"] {
        if let Some((list, origin)) = statics.remove(name) {
            let listeners = Vec::from_iter(list.split(',').map(with_free_port));
            statics.set(name, listeners.join(","), origin);
        }
    }
}

fn with_free_port(listener: &str) -> String {
    listener.rsplit_once(':').map_or(listener.to_owned(), |(address, _)| format!("{address}:0"))
}
