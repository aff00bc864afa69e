//! The attributes by which subscriptions select a client, and by which its series are labelled.

use std::net::SocketAddr;

use uuid::Uuid;

use super::series::format_label;
use crate::acl::host_text;
use crate::{ClientLibrary, Session};
use ottla_base::common::{format_uuid, truncate_chars};

/// A client has one instance. A proxy may pass on the requests of a few.
pub(super) const CONNECTION_INSTANCES_MAX: usize = 8;
const SOFTWARE_CHARS_MAX: usize = 128;

pub(super) const ATTRIBUTE_NAMES: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// What a client has told about itself on one connection.
#[derive(Debug, Default)]
pub(crate) struct ClientConnection {
    /// The name and the version.
    software: Option<[Box<str>; 2]>,
    /// The instances that this connection has created, the oldest first.
    instance_ids: Vec<Uuid>,
}

impl ClientConnection {
    /// As in Kafka, only the first statement counts.
    pub fn set_software(&mut self, name: &str, version: &str) {
        let shorten = |text| truncate_chars(text, SOFTWARE_CHARS_MAX).into();
        self.software.get_or_insert_with(|| [name, version].map(shorten));
    }

    pub fn library(&self) -> ClientLibrary {
        let identify = |[name, version]: &[Box<str>; 2]| ClientLibrary::identify(name, version);
        self.software.as_ref().map(identify).unwrap_or_default()
    }

    /// Returns the instance that must make room for this one.
    pub(super) fn add_instance(&mut self, id: Uuid) -> Option<Uuid> {
        self.instance_ids.retain(|known| *known != id);
        self.instance_ids.push(id);
        (self.instance_ids.len() > CONNECTION_INSTANCES_MAX).then(|| self.instance_ids.remove(0))
    }
}

/// The sender of a telemetry request.
pub struct TelemetryClient<'a> {
    pub instance_id: Uuid,
    pub client_id: &'a str,
    pub peer: SocketAddr,
    pub session: &'a Session,
}

impl TelemetryClient<'_> {
    /// The values of [`ATTRIBUTE_NAMES`].
    pub(super) fn attributes(&self) -> [String; 6] {
        let software = self.session.connection().software.clone();
        let [name, version] = software.unwrap_or_else(|| ["unknown"; 2].map(Box::from));
        let address = host_text(self.peer.ip());
        let (id, port) = (format_uuid(self.instance_id), self.peer.port().to_string());
        [id, self.client_id.to_owned(), name.into(), version.into(), address, port]
    }

    /// The labels that all of its series begin with.
    pub(super) fn labels(&self) -> String {
        let [instance_id, client_id, name, version, ..] = self.attributes();
        let labels = [
            format_label("client_id", &client_id),
            format_label("client_instance_id", &instance_id),
            format_label("client_software", &format!("{name}/{version}")),
            format_label("user", &self.session.principal().name),
        ];
        labels.join(",")
    }
}
