//! The conventions of other vendors' container images: `container_image` has the variables,
//! listeners and data directories of all three, `bitnami` the security variables of one, and
//! `wurstmeister` the address of a fourth. `aliases` rewrites variables that stand for others.
//! `zookeeper_service` and `zookeeper_broker` make one cluster of a compose file with ZooKeeper.

pub(crate) mod aliases;
mod bitnami;
mod container_image;
mod wurstmeister;
pub(crate) mod zookeeper_broker;
mod zookeeper_service;

use crate::error::ConfigError;
use crate::startup::sources::StartupSources;
use crate::static_config::StaticConfig;
use bitnami::BitnamiVariables;
use wurstmeister::OldAddress;

/// The two steps that loading takes only in the image, and what the first leaves for the second.
pub(crate) struct ImageConventions {
    bitnami: BitnamiVariables,
    address: OldAddress,
}

impl ImageConventions {
    /// Turns the vendors' variables into settings, before the keys are checked.
    pub fn translate(
        statics: &mut StaticConfig,
        sources: &StartupSources,
        warnings: &mut Vec<String>,
    ) -> Result<Self, ConfigError> {
        let bitnami = BitnamiVariables::take(statics, sources);
        warnings.extend(zookeeper_service::apply(statics, sources)?);
        warnings.extend(container_image::apply_conventions(statics, sources)?);
        warnings.extend(zookeeper_broker::apply(statics, sources)?);
        Ok(Self { bitnami, address: OldAddress::take(statics, sources, warnings) })
    }

    /// Settles the listeners, and then their logins and stores.
    pub fn complete(
        self,
        statics: &mut StaticConfig,
        sources: &StartupSources,
    ) -> Result<(), ConfigError> {
        container_image::expose_listeners(statics, sources.port, &self.address);
        zookeeper_broker::map_listener(statics);
        sources.apply_port_and_defaults(statics)?;
        self.address.advertise(statics);
        self.bitnami.apply(statics, &sources.files)
    }
}
