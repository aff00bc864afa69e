//! Translates Redpanda's addresses, logins, TLS and seeds.

use super::listeners::{ADMIN, KAFKA, Listener, PROXY, REGISTRY, take_list};
use super::properties::Properties;
use super::settings::Settings;
use super::{RedpandaPorts, refusal};
use crate::relay::Address;
use ottla_base::common::{CompactSort, Failure};
use ottla_config::{ClientAuth, SslKeys, StartupSources, strip_quotes};

const RPC_PORT: u16 = 33145;
const RPC_LISTENER: &str = "REDPANDA_RPC";
const REGISTRY_LISTENER: &str = "REDPANDA_REGISTRY";
const MECHANISMS: [&str; 2] = ["SCRAM-SHA-256", "SCRAM-SHA-512"];
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// A node must have a login for its peers. This is no account, and a secured node has no peers.
const LOGIN_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required \
                            username=\"unused\" password=\"unused\";";

pub(super) fn translate(
    properties: &mut Properties,
    settings: &mut Settings,
    sources: &StartupSources,
) -> Result<RedpandaPorts, Failure> {
    let mut kafka = KAFKA.take(properties, sources)?;
    let mut registries = REGISTRY.take(properties, sources)?;
    if kafka.is_empty() {
        return Err(refusal(KAFKA.path, "it is empty"));
    }
    let mut network = Network { properties, settings, sources };
    let has_authorizer = network.add_authorization(&mut kafka)?;
    let advertised = network.advertised(&kafka)?;
    let is_open = |listener: &Listener| protocol(listener) == "PLAINTEXT";
    let rpk_broker = kafka.iter().find(|it| is_open(it)).unwrap_or(&kafka[0]).address.local();
    let has_logins = kafka.iter().any(has_sasl) || registries.iter().any(has_basic);
    network.add_registry(&mut registries, &mut kafka, has_authorizer)?;
    network.add_logins(&kafka)?;
    let rpc = network.add_cluster(has_authorizer || !kafka.iter().all(is_open))?;
    network.add_listeners(&kafka, &advertised, rpc.as_ref());
    Ok(RedpandaPorts {
        admin: ADMIN.take(properties, sources)?,
        proxy: PROXY.take(properties, sources)?,
        registries: registries.into_iter().skip(1).map(|listener| listener.address).collect(),
        has_logins,
        rpk_broker,
    })
}

struct Network<'a> {
    properties: &'a mut Properties,
    settings: &'a mut Settings,
    sources: &'a StartupSources,
}

/// The controller's listener.
struct RpcListener {
    address: Address,
    advertised: Address,
}

impl Network<'_> {
    /// Settles each listener's method, and returns whether ACLs apply.
    fn add_authorization(&mut self, kafka: &mut [Listener]) -> Result<bool, Failure> {
        let is_sasl_default = self.properties.take_switch("redpanda.enable_sasl")? == Some(true);
        for listener in kafka {
            if is_sasl_default {
                listener.method.get_or_insert("sasl".to_owned());
            }
            let checks_clients = listener.tls.as_ref().is_some_and(checks_clients);
            if listener.method.as_deref() == Some("mtls_identity") && !checks_clients {
                return Err(refusal("mtls_identity", "its listener lacks `require_client_auth`"));
            }
        }
        let path = "redpanda.kafka_enable_authorization";
        let has_authorizer = self.properties.take_switch(path)?.unwrap_or(is_sasl_default);
        let users = self.properties.take_texts("redpanda.superusers")?;
        if has_authorizer {
            let users: Vec<_> = users.iter().map(|user| format!("User:{user}")).collect();
            self.settings.set(path, "authorizer.class.name", AUTHORIZER);
            self.settings.set("redpanda.superusers", "super.users", users.join(";"));
        }
        Ok(has_authorizer)
    }

    /// Each listener at its advertised address, or else at its own.
    fn advertised(&mut self, kafka: &[Listener]) -> Result<Vec<Listener>, Failure> {
        let entries = take_list(self.properties, "redpanda.advertised_kafka_api", KAFKA.port)?;
        for Listener { name, address, .. } in &entries {
            if kafka.iter().all(|listener| listener.name != *name) {
                let warning = format!("{address} is not advertised: no listener is named {name}");
                self.settings.warnings.push(warning);
            }
        }
        let find = |own: &Listener| entries.iter().find(|entry| entry.name == own.name).cloned();
        Ok(kafka.iter().map(|own| find(own).unwrap_or_else(|| own.clone())).collect())
    }

    /// The registry gets the widest address, which is moved to the front. The others are relayed.
    fn add_registry(
        &mut self,
        registries: &mut [Listener],
        kafka: &mut Vec<Listener>,
        has_authorizer: bool,
    ) -> Result<(), Failure> {
        registries
            .compact_sort_by_key(|it| (it.address.is_loopback(), !it.address.host.is_empty()));
        let Some(Listener { address, tls, .. }) = registries.first() else {
            self.settings.set(REGISTRY.path, "ottla.registry", false);
            return Ok(());
        };
        if registries.iter().any(|other| other.tls != *tls) {
            return Err(refusal(REGISTRY.path, "its addresses must all have the same TLS"));
        }
        if address.port != REGISTRY.port {
            self.settings.set(REGISTRY.path, "ottla.registry.port", address.port);
        }
        if !address.host.is_empty() {
            self.settings.set(REGISTRY.path, "ottla.registry.host", &address.host);
        }
        // `_schemas` must be no easier to reach over HTTP than with a Kafka client.
        let has_certificates = |it: &Listener| it.tls.as_ref().is_some_and(checks_clients);
        let is_closed = kafka.iter().all(|it| has_sasl(it) || has_certificates(it))
            || (has_authorizer && kafka.iter().any(has_sasl));
        let is_alike = |it: &Listener| has_certificates(it) && !has_sasl(it) && it.tls == *tls;
        let has_login =
            registries.iter().any(has_basic) || (is_closed && !kafka.iter().any(is_alike));
        if has_login && !registries.iter().all(has_basic) {
            let warning = "unlike Redpanda's, the schema registry of this secured broker asks for a \
                           user's login at all of its addresses";
            self.settings.warnings.push(warning.to_owned());
        }
        // The registry takes its TLS and logins from a listener, so there must be one like it.
        let model = kafka.iter().find(|it| has_sasl(it) == has_login && it.tls == *tls);
        let name = model.map_or(REGISTRY_LISTENER, |listener| &listener.name).to_owned();
        self.settings.set(REGISTRY.path, "ottla.registry.listener", &name);
        if model.is_none() {
            let address = Address { host: "127.0.0.1".to_owned(), port: 0 };
            let method = has_login.then(|| "sasl".to_owned());
            kafka.push(Listener { name, address, method, tls: tls.clone() });
        }
        Ok(())
    }

    fn add_logins(&mut self, kafka: &[Listener]) -> Result<(), Failure> {
        for [path, known] in
            [["redpanda.sasl_mechanisms", "SCRAM"], ["redpanda.http_authentication", "BASIC"]]
        {
            let kinds = self.properties.take_texts(path)?;
            if !kinds.is_empty() && kinds.iter().all(|kind| kind != known) {
                return Err(refusal(path, format!("`redpanda start` has only {known} in Ottla")));
            } else if kinds.len() > 1 {
                self.settings.warnings.push(format!("of `{path}`, only {known} is offered"));
            }
        }
        let mut set = |key: &str, value: &str| self.settings.set(KAFKA.path, key, value);
        for listener in kafka.iter().filter(|listener| has_sasl(listener)) {
            set("sasl.enabled.mechanisms", &MECHANISMS.join(","));
            set("sasl.mechanism.inter.broker.protocol", MECHANISMS[0]);
            for mechanism in MECHANISMS {
                let key = format!("listener.name.{}.{mechanism}.sasl.jaas.config", listener.name);
                set(&key.to_lowercase(), LOGIN_MODULE);
            }
        }
        let name = "RP_BOOTSTRAP_USER";
        if let Some(user) =
            self.sources.variable(name).map(strip_quotes).filter(|it| !it.is_empty())
        {
            let without_mechanism = user.rsplit_once(':').filter(|it| MECHANISMS.contains(&it.1));
            let user = without_mechanism.map_or(user, |it| it.0);
            let entry = user.replace('\\', "\\\\").replace(',', "\\,");
            self.settings.set(name, "ottla.scram.users", entry);
        }
        Ok(())
    }

    /// A node without seeds, or the first seed, is the only controller, because it may not know that
    /// others will come. Those are only brokers.
    fn add_cluster(&mut self, is_secured: bool) -> Result<Option<RpcListener>, Failure> {
        let mut first = |path| {
            let list = take_list(self.properties, path, RPC_PORT)?;
            Ok::<_, Failure>(list.into_iter().next().map(|listener| listener.address))
        };
        let (address, seed) = (first("redpanda.rpc_server")?, first("redpanda.seed_servers")?);
        let address = address.unwrap_or(Address { host: String::new(), port: RPC_PORT });
        let own = first("redpanda.advertised_rpc_api")?.unwrap_or_else(|| address.clone());
        let is_own = |seed: &Address| {
            *seed == own || (seed.port == own.port && (seed.is_loopback() || seed.host.is_empty()))
        };
        let id = self.properties.take_text("redpanda.node_id")?;
        self.settings.set("redpanda start", "controller.listener.names", RPC_LISTENER);
        let Some(seed) = seed.filter(|seed| !is_own(seed)) else {
            self.settings.set("--node-id", "node.id", id.as_deref().unwrap_or("0"));
            // A controller's open port would be a way around the logins.
            let is_reachable = !is_secured && !own.host.is_empty();
            return Ok(is_reachable.then_some(RpcListener { address, advertised: own }));
        };
        if is_secured {
            return Err(refusal("--seeds", "nodes with logins, ACLs or TLS cannot join this way")
                .hint("run one node, or describe the cluster with Kafka's settings"));
        }
        let digits = own.host.rsplit(|it: char| !it.is_ascii_digit()).find(|it| !it.is_empty());
        let number = digits.and_then(|it| it.parse::<i32>().ok()).filter(|number| *number > 0);
        let id = id.or(number.map(|number| number.to_string())).ok_or_else(|| {
            refusal("--seeds", "this node has no id, and its RPC host no number above 0")
                .hint("add `--node-id`; the first seed needs its address in `--advertise-rpc-addr`")
        })?;
        self.settings.set("--node-id", "node.id", id);
        self.settings.set("--seeds", "process.roles", "broker");
        self.settings.set("--seeds", "controller.quorum.bootstrap.servers", seed);
        Ok(None)
    }

    fn add_listeners(
        &mut self,
        kafka: &[Listener],
        advertised: &[Listener],
        rpc: Option<&RpcListener>,
    ) {
        let list = |listeners: &[Listener], rpc: Option<&Address>| {
            let entries = listeners.iter().map(|it| format!("{}://{}", it.name, it.address));
            let rpc = rpc.map(|address| format!("{RPC_LISTENER}://{address}"));
            entries.chain(rpc).collect::<Vec<_>>().join(",")
        };
        let protocols = kafka.iter().map(|it| format!("{}:{},", it.name, protocol(it)));
        let protocols = protocols.collect::<Vec<_>>().concat() + RPC_LISTENER + ":PLAINTEXT";
        // Redpanda's nodes do not use these listeners, so no file says which one suits brokers.
        let between_brokers = (kafka.iter().zip(advertised))
            .min_by_key(|(own, advertised)| (own.tls.is_some(), advertised.address.is_loopback()))
            .map(|(own, _)| own.name.clone());
        let mut set = |key, value| self.settings.set(KAFKA.path, key, value);
        set("listeners", list(kafka, rpc.map(|rpc| &rpc.address)));
        set("advertised.listeners", list(advertised, rpc.map(|rpc| &rpc.advertised)));
        set("listener.security.protocol.map", protocols);
        set("inter.broker.listener.name", between_brokers.unwrap_or_default());
        for listener in kafka {
            if let Some(keys) = &listener.tls {
                self.add_tls(&listener.name, keys);
            }
        }
    }

    fn add_tls(&mut self, listener: &str, keys: &SslKeys) {
        let mut set = |key: &str, value: &str| {
            let key = format!("listener.name.{}.ssl.{key}", listener.to_lowercase());
            self.settings.set("redpanda start", &key, value);
        };
        for (store, part, text) in [
            ("keystore", "key", &keys.keystore_key),
            ("keystore", "certificate.chain", &keys.keystore_certificate_chain),
            ("truststore", "certificates", &keys.truststore_certificates),
        ] {
            if let Some(text) = text {
                set(&format!("{store}.type"), "PEM");
                set(&format!("{store}.{part}"), text.expose());
            }
        }
        if checks_clients(keys) {
            set("client.auth", "required");
        }
    }
}

fn checks_clients(keys: &SslKeys) -> bool {
    keys.client_auth == ClientAuth::Required
}

fn has_sasl(listener: &Listener) -> bool {
    listener.method.as_deref() == Some("sasl")
}

fn has_basic(listener: &Listener) -> bool {
    listener.method.as_deref() == Some("http_basic")
}

fn protocol(listener: &Listener) -> &'static str {
    match (has_sasl(listener), listener.tls.is_some()) {
        (false, false) => "PLAINTEXT",
        (false, true) => "SSL",
        (true, false) => "SASL_PLAINTEXT",
        (true, true) => "SASL_SSL",
    }
}
