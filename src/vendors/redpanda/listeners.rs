//! Reads one of Redpanda's lists of addresses, with the logins and the TLS of each.

use super::properties::Properties;
use super::{read_text, refusal};
use crate::relay::Address;
use ottla_base::common::{Failure, Secret};
use ottla_config::{ClientAuth, SslKeys, StartupSources};

#[derive(Debug, Clone)]
pub(super) struct Listener {
    /// The name as Kafka allows it.
    pub name: String,
    pub address: Address,
    /// Redpanda's `authentication_method`.
    pub method: Option<String>,
    pub tls: Option<SslKeys>,
}

/// The properties of one kind of port.
pub(super) struct Api {
    pub path: &'static str,
    tls_path: &'static str,
    pub port: u16,
    /// The values of `authentication_method` that are accepted besides `none`.
    methods: &'static [&'static str],
}

pub(super) const KAFKA: Api = Api {
    path: "redpanda.kafka_api",
    tls_path: "redpanda.kafka_api_tls",
    port: 9092,
    methods: &["sasl", "mtls_identity"],
};
pub(super) const REGISTRY: Api = Api {
    path: "schema_registry.schema_registry_api",
    tls_path: "schema_registry.schema_registry_api_tls",
    port: 8081,
    methods: &["http_basic"],
};
pub(super) const ADMIN: Api =
    Api { path: "redpanda.admin", tls_path: "redpanda.admin_api_tls", port: 9644, methods: &[] };
/// It refuses every request, which satisfies any method.
pub(super) const PROXY: Api = Api {
    path: "pandaproxy.pandaproxy_api",
    tls_path: "pandaproxy.pandaproxy_api_tls",
    port: 8082,
    methods: &["http_basic", "oidc"],
};

impl Api {
    /// Without the property there is one listener, and with an empty list none.
    pub fn take(
        &self,
        properties: &mut Properties,
        sources: &StartupSources,
    ) -> Result<Vec<Listener>, Failure> {
        let is_given = properties.contains(self.path);
        let mut listeners = take_list(properties, self.path, self.port)?;
        if !is_given {
            let address = Address { host: String::new(), port: self.port };
            listeners.push(Listener { name: kafka_name(None), address, method: None, tls: None });
        }
        let mut methods = listeners.iter().filter_map(|listener| listener.method.as_deref());
        if let Some(method) = methods.find(|it| *it != "none" && !self.methods.contains(it)) {
            return Err(refusal(self.path, format!("it has the authentication method `{method}`")));
        }
        for entry in properties.entries(self.tls_path) {
            let is_enabled = properties.take_switch(&format!("{entry}.enabled"))?;
            if is_enabled == Some(false) {
                properties.take(&entry);
            }
            // An entry without the switch is left, and so refused at the end.
            if is_enabled != Some(true) {
                continue;
            }
            let name = kafka_name(properties.take_text(&format!("{entry}.name"))?);
            if listeners.iter().all(|listener| listener.name != name) {
                return Err(refusal(&entry, format!("no entry of `{}` has its name", self.path)));
            }
            let keys = take_tls(properties, &entry, sources)?;
            for listener in listeners.iter_mut().filter(|listener| listener.name == name) {
                listener.tls = Some(keys.clone());
            }
        }
        Ok(listeners)
    }
}

pub(super) fn take_list(
    properties: &mut Properties,
    path: &str,
    default_port: u16,
) -> Result<Vec<Listener>, Failure> {
    let mut listeners = Vec::new();
    for entry in properties.entries(path) {
        let mut take = |member: &str| properties.take_text(&format!("{entry}.{member}"));
        // A seed has its address one level down.
        let host = take("address")?.or(take("host.address")?);
        let port = take("port")?.or(take("host.port")?);
        let (name, method) = (take("name")?, take("authentication_method")?);
        let is_entry = [&host, &port, &name, &method].iter().any(|member| member.is_some());
        let port = port.map_or(Ok(default_port), |port| port.parse()).ok().filter(|_| is_entry);
        let address = port.and_then(|port| Address::new(&host.unwrap_or_default(), port));
        let address = address.ok_or_else(|| {
            refusal(&entry, "it has no valid address and port")
                .hint("in an option, write [NAME://]HOST[:PORT] with commas between them")
        })?;
        listeners.push(Listener { name: kafka_name(name), address, method, tls: None });
    }
    Ok(listeners)
}

/// Testcontainers names a listener after its host, whose dots would split the keys of its settings.
fn kafka_name(name: Option<String>) -> String {
    let name = name.as_deref().unwrap_or("PLAINTEXT").to_uppercase();
    name.replace(|it: char| !it.is_ascii_alphanumeric(), "_")
}

fn take_tls(
    properties: &mut Properties,
    entry: &str,
    sources: &StartupSources,
) -> Result<SslKeys, Failure> {
    let checks_clients =
        properties.take_switch(&format!("{entry}.require_client_auth"))? == Some(true);
    let mut read = |member: &str, is_required: bool| match properties
        .take_text(&format!("{entry}.{member}"))?
    {
        Some(path) => read_text(&path, sources).map(|text| Some(Secret::new(text))),
        None if is_required => Err(refusal(entry, format!("it has no `{member}`"))),
        None => Ok(None),
    };
    let truststore_certificates = read("truststore_file", checks_clients)?;
    Ok(SslKeys {
        keystore_type: "PEM".to_owned(),
        keystore_key: read("key_file", true)?.map(|pem| pem_blocks(&pem, "PRIVATE KEY-")),
        keystore_certificate_chain: read("cert_file", true)?
            .map(|pem| pem_blocks(&pem, "CERTIFICATE-")),
        truststore_type: "PEM".to_owned(),
        truststore_certificates,
        client_auth: if checks_clients { ClientAuth::Required } else { ClientAuth::None },
        ..SslKeys::default()
    })
}

/// One file may be named for both the key and the certificates.
fn pem_blocks(pem: &Secret, label: &str) -> Secret {
    const START: &str = "-----BEGIN ";
    let blocks = pem.expose().split(START).filter(|block| block.contains(label));
    Secret::new(blocks.flat_map(|block| [START, block]).collect::<String>())
}
