//! What Kafka's JVM would enforce: its options and security properties, and the keys that choose
//! among its parts. The trust store, protocols and cipher suites are honoured. Any other limit is
//! refused, unless Ottla is that strict anyway.

use super::{Scope, refusal};
use crate::error::ConfigError;
use crate::keys::broker::{BrokerConfig, SslKeys};
use crate::keys::known::PROVIDERS_KEY;
use crate::keys::table::RawConfig;
use crate::keys::value::ClientAuth;
use crate::lookup::is_visible;
use crate::per_listener::ListenerView;
use crate::startup::java_options::UNREAD_FILE_MARK;
use ottla_base::common::Secret;
use ottla_base::env::Files;

const TRUST_STORE: &str = "javax.net.ssl.trustStore";
const DISABLED_ALGORITHMS: &str = "jdk.tls.disabledAlgorithms";
const SERVER_PROTOCOLS: &str = "jdk.tls.server.protocols";
const CLIENT_SUITES: &str = "jdk.tls.client.cipherSuites";
const PROTOCOLS: [&str; 2] = ["TLSv1.2", "TLSv1.3"];

/// Stands for a list of protocols of which nothing is left, because an empty list allows all.
const NO_PROTOCOL: &str = "none";

/// Options that restrict access, and have no counterpart in Ottla.
struct Restriction {
    /// The beginnings of their names.
    names: &'static [&'static str],
    scope: Scope,
    /// Whether Ottla admits nobody whom this value keeps out.
    is_met: fn(&str) -> bool,
    reason: &'static str,
    advice: &'static str,
}

const JDK_ONLY: &str = "Ottla's cryptography is built in, and is not in FIPS mode";
const FIXED_ALGORITHMS: &str = "Ottla's algorithms for keys and signatures are fixed";
const REMOVE: &str = "remove it, if the node may run without it";

const RESTRICTIONS: &[Restriction] = &[
    Restriction {
        names: &["com.sun.net.ssl.checkRevocation", "com.sun.security.enableCRLDP", "ocsp.enable"],
        scope: Scope::PeerCertificates,
        is_met: is_off,
        reason: "Ottla neither fetches revocation lists nor asks OCSP responders",
        advice: "remove it, and name a file with the revocation lists in `ottla.ssl.crl.location`",
    },
    Restriction {
        names: &["javax.net.ssl.trustStoreProvider"],
        scope: Scope::PeerCertificates,
        is_met: |value| value.is_empty() || is_jdk_provider(value),
        reason: JDK_ONLY,
        advice: "remove it, and name a JKS, PKCS12 or PEM file in `ssl.truststore.location`",
    },
    Restriction {
        names: &["ssl.TrustManagerFactory.algorithm", "ssl.KeyManagerFactory.algorithm"],
        scope: Scope::Tls,
        is_met: is_jdk_manager,
        reason: JDK_ONLY,
        advice: REMOVE,
    },
    Restriction {
        names: &["security.provider."],
        scope: Scope::Security,
        is_met: is_jdk_provider,
        reason: JDK_ONLY,
        advice: REMOVE,
    },
    Restriction {
        names: &[
            "com.redhat.fips",
            "semeru.fips",
            "com.ibm.jsse2.usefipsprovider",
            "org.bouncycastle.fips.approved_only",
        ],
        scope: Scope::Security,
        is_met: |value| !value.eq_ignore_ascii_case("true"),
        reason: JDK_ONLY,
        advice: REMOVE,
    },
    Restriction {
        names: &[DISABLED_ALGORITHMS],
        scope: Scope::Tls,
        is_met: |list| entries(list).all(|entry| PROTOCOLS.contains(&entry) || is_absent(entry)),
        reason: FIXED_ALGORITHMS,
        advice: "remove that entry; choose cipher suites with `ssl.cipher.suites`",
    },
    Restriction {
        names: &["jdk.certpath.disabledAlgorithms"],
        scope: Scope::PeerCertificates,
        is_met: |list| entries(list).all(is_absent),
        reason: FIXED_ALGORITHMS,
        advice: "remove it, and trust only authorities that issue no such certificates",
    },
    Restriction {
        names: &["jdk.disabled.namedCurves", "jdk.crypto.disabledAlgorithms"],
        scope: Scope::Tls,
        is_met: |list| entries(list).all(is_absent),
        reason: FIXED_ALGORITHMS,
        advice: REMOVE,
    },
    Restriction {
        names: &["jdk.tls.namedGroups"],
        scope: Scope::Tls,
        is_met: |list| {
            let is_listed = |group: &&str| entries(list).any(|it| it.eq_ignore_ascii_case(group));
            list.is_empty() || ["x25519", "secp256r1", "secp384r1"].iter().all(is_listed)
        },
        reason: "Ottla always offers x25519, secp256r1 and secp384r1",
        advice: "list these groups too, or remove it",
    },
    Restriction {
        names: &["jdk.tls.server.SignatureSchemes", "jdk.tls.client.SignatureSchemes"],
        scope: Scope::Tls,
        is_met: str::is_empty,
        reason: FIXED_ALGORITHMS,
        advice: REMOVE,
    },
    Restriction {
        names: &[
            "jdk.tls.maxCertificateChainLength",
            "jdk.tls.server.maxInboundCertificateChainLength",
            "jdk.tls.client.maxInboundCertificateChainLength",
        ],
        scope: Scope::PeerCertificates,
        is_met: |value| !matches!(value.parse::<u32>(), Ok(0..10)),
        reason: "Ottla accepts chains of up to 10 certificates",
        advice: "remove it, and limit the path length in the authority's certificate",
    },
    Restriction {
        names: &["jdk.tls.maxHandshakeMessageSize"],
        scope: Scope::Tls,
        is_met: |value| !matches!(value.parse::<u32>(), Ok(0..32_768)),
        reason: "Ottla's limit for a handshake message is fixed",
        advice: REMOVE,
    },
    Restriction {
        names: &["jdk.tls.allowLegacyMasterSecret", "sun.security.ssl.allowLegacyHelloMessages"],
        scope: Scope::Tls,
        is_met: |value| !value.eq_ignore_ascii_case("false"),
        reason: "Ottla demands neither the extended master secret nor RFC 5746 in TLS 1.2",
        advice: "remove it, and set `ssl.enabled.protocols=TLSv1.3`",
    },
    Restriction {
        names: &["login.configuration.provider"],
        scope: Scope::Sasl,
        is_met: |class| class.ends_with(".ConfigFile"),
        reason: "Ottla loads no Java classes",
        advice: "remove it, and name a login file with -Djava.security.auth.login.config",
    },
    Restriction {
        names: &["java.security.manager"],
        scope: Scope::Node,
        is_met: |value| matches!(value, "allow" | "disallow"),
        reason: "Ottla has no security manager, whose policy may limit who connects",
        advice: "remove it, and limit hosts with a firewall or `max.connections.per.ip.overrides`",
    },
    Restriction {
        names: &[UNREAD_FILE_MARK, "java.security.properties"],
        scope: Scope::Security,
        is_met: str::is_empty,
        reason: "the file that it names cannot be read, or is named by another such file",
        advice: "name a readable file of this machine in the variable itself, and check that its \
                 encoding is UTF-8",
    },
];

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.trim_matches('"').split(',').map(str::trim).filter(|entry| !entry.is_empty())
}

fn is_off(value: &str) -> bool {
    value.eq_ignore_ascii_case("false")
}

/// A provider with an argument, such as SunPKCS11 with its file, is configured for something else.
fn is_jdk_provider(name: &str) -> bool {
    let starts = ["SUN", "Sun", "Jdk", "XMLDSig", "Apple", "sun.", "com.sun.", "org.jcp."];
    starts.iter().any(|start| name.starts_with(start)) && !name.contains([' ', '-'])
}

fn is_jdk_manager(name: &str) -> bool {
    let names = ["", "PKIX", "SunPKIX", "SunX509", "NewSunX509", "X509", "X.509", "IbmX509"];
    names.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// Whether Ottla lacks what an entry of the JVM's lists of disabled algorithms names.
fn is_absent(entry: &str) -> bool {
    const NAMES: &str = "tlsv1 tlsv1.1 anon null ecdh diffiehellman hmacmd5 hmacsha1 secp256k1";
    const STARTS: &str = "ssl dtls rc2 rc4 des 3des dh dsa md2 md4 md5 sha1 sha-1 sha224 tls_rsa_ \
                          tls_dh tls_ecdh_ k_null c_null m_null sect secp1 secp224 brainpool x9.62 \
                          x448 ed448 ffdhe";
    let entry = entry.to_lowercase();
    let name = entry.split_whitespace().next().unwrap_or_default();
    let limit = entry.split_once("keysize").and_then(|(_, rest)| rest.trim().strip_prefix('<'));
    let is_at_most =
        |bits: u32| limit.is_some_and(|it| it.trim().parse().is_ok_and(|it: u32| it <= bits));
    match name {
        "rsa" => is_at_most(2048),
        "ec" => is_at_most(256),
        // That list is judged under its own name.
        "include" => entry.ends_with(" jdk.disabled.namedcurves"),
        _ => {
            NAMES.split(' ').any(|known| known == name)
                || STARTS.split(' ').any(|start| name.starts_with(start))
                || name.contains("cbc")
                || name.ends_with("_sha1")
        }
    }
}

pub(super) fn check(config: &BrokerConfig) -> Result<(), ConfigError> {
    for (name, value, origin) in config.layers.statics.java_properties() {
        let names_it = |it: &&Restriction| it.names.iter().any(|start| name.starts_with(start));
        let checked = match RESTRICTIONS.iter().find(names_it) {
            Some(row) if !(row.is_met)(value.trim()) && config.has(row.scope) => {
                let is_list = name.contains(".disabled");
                let entry = entries(value).find(|entry| is_list && !(row.is_met)(entry));
                let reason = entry.map(|entry| format!("Ottla cannot disable `{entry}`"));
                Err(refusal(name, reason.as_deref().unwrap_or(row.reason), row.advice))
            }
            Some(_) => Ok(()),
            None => check_list(config, name, value),
        };
        checked.map_err(|error| error.with_origin(origin))?;
    }
    config.tls_listeners().try_for_each(|listener| check_listener(config, listener))?;
    let name = "security.providers";
    match config.raw_value(name).is_some_and(|it| !it.trim().is_empty()) {
        true if config.has(Scope::Security) => Err(refusal(name, JDK_ONLY, REMOVE)),
        _ => Ok(()),
    }
}

/// Enforces the lists of classes and mechanisms that the settings may name.
fn check_list(config: &BrokerConfig, name: &str, list: &str) -> Result<(), ConfigError> {
    let mechanisms = || {
        let enabled = |listener| config.listener_sasl(listener, None).enabled_mechanisms;
        // The default is GSSAPI on a listener that the node only connects to.
        config.sasl_listeners().flat_map(enabled).filter(|mechanism| mechanism != "GSSAPI")
    };
    let modules = || mechanisms().map(|mechanism| login_module_class(&mechanism));
    let is_listed = |used: &String| entries(list).any(|entry| entry == used);
    let statics = &config.layers.statics;
    let forbidden = match name {
        "jdk.sasl.disabledMechanisms" => mechanisms().find(is_listed),
        "org.apache.kafka.allowed.login.modules" => modules().find(|class| !is_listed(class)),
        "org.apache.kafka.disallowed.login.modules" => {
            let has_allow_list = config.java_property("org.apache.kafka.allowed.login.modules");
            modules().find(is_listed).filter(|_| has_allow_list.is_none())
        }
        "org.apache.kafka.automatic.config.providers" => {
            let class = |name| statics.raw_value(&format!("{PROVIDERS_KEY}.{name}.class"));
            let classes = entries(statics.raw_value(PROVIDERS_KEY).unwrap_or("")).filter_map(class);
            classes.map(|class| class.trim().to_owned()).find(|class| !is_listed(class))
        }
        _ => None,
    };
    forbidden.map_or(Ok(()), |used| {
        let reason = format!("the settings use {used}, which it does not allow");
        Err(refusal(name, &reason, "change the settings or the list"))
    })
}

fn login_module_class(mechanism: &str) -> String {
    let class = match mechanism {
        "PLAIN" => "plain.Plain",
        "OAUTHBEARER" => "oauthbearer.OAuthBearer",
        _ => "scram.Scram",
    };
    format!("org.apache.kafka.common.security.{class}LoginModule")
}

fn check_listener(config: &BrokerConfig, listener: &str) -> Result<(), ConfigError> {
    let view = ListenerView { config, listener, mechanism: None };
    for key in ["ssl.provider", "ssl.trustmanager.algorithm", "ssl.keymanager.algorithm"] {
        let value = view.raw_value(key).unwrap_or_default().trim();
        let is_met = match key {
            "ssl.provider" => matches!(value, "" | "SunJSSE"),
            _ => is_jdk_manager(value),
        };
        if let Some(name) = view.source_of(key).filter(|_| !is_met) {
            return Err(refusal(&name, JDK_ONLY, REMOVE));
        }
    }
    let keys = config.listener_ssl(listener);
    // A listener's suites also hold for the node's own connections to it on other nodes.
    if let Some(list) = config.java_property(CLIENT_SUITES).filter(|list| !list.is_empty())
        && config.checks_peers(listener, ClientAuth::None)
        && view.raw_value("ssl.cipher.suites").is_none_or(str::is_empty)
    {
        let is_listed = |suite: &String| entries(list).any(|entry| entry == suite);
        if keys.cipher_suites.is_empty() || !keys.cipher_suites.iter().all(is_listed) {
            let reason =
                format!("connections to other nodes use the suites of listener {listener}");
            return Err(refusal(CLIENT_SUITES, &reason, "list the suites in `ssl.cipher.suites`"));
        }
    }
    if keys.enabled_protocols != [NO_PROTOCOL] {
        return Ok(());
    }
    let mut names = [SERVER_PROTOCOLS, DISABLED_ALGORITHMS].into_iter();
    let name = names.find(|name| config.java_property(name).is_some());
    let reason = format!("it leaves listener {listener} no version of TLS");
    let advice = "allow TLSv1.2 or TLSv1.3, also in `ssl.enabled.protocols`";
    Err(refusal(name.unwrap_or("ssl.enabled.protocols"), &reason, advice))
}

/// Java would fall back on the public authorities if the file is missing.
pub(super) fn check_trust_store(config: &BrokerConfig, files: &Files) -> Result<(), ConfigError> {
    let mut properties = config.layers.statics.java_properties();
    let Some((_, path, origin)) = properties.find(|(name, _, _)| *name == TRUST_STORE) else {
        return Ok(());
    };
    // A listener's own store may have the same path, and is then missing under its own name.
    let uses_it = |name| config.listener_ssl(name).truststore_location.as_deref() == Some(path);
    let is_used = config.tls_listeners().any(uses_it) || config.has_https_provider();
    if path.is_empty() || !is_used || is_visible(files, path.as_ref())? {
        return Ok(());
    }
    let reason = format!("there is no file `{}`", path.escape_debug());
    Err(refusal(TRUST_STORE, &reason, "name a JKS, PKCS12 or PEM file").with_origin(origin))
}

impl BrokerConfig {
    /// Applies the JVM's options to the TLS settings of a listener.
    pub(crate) fn apply_jvm_to_listener(&self, listener: &str, keys: &mut SslKeys) {
        if self.checks_peers(listener, keys.client_auth) {
            self.apply_jvm_trust_store(keys);
        }
        self.apply_jvm_algorithms(keys, "jdk.tls.server");
    }

    /// Applies the JVM's options to the TLS settings for an identity provider.
    pub fn apply_jvm_to_provider(&self, keys: &mut SslKeys) {
        self.apply_jvm_trust_store(keys);
        self.apply_jvm_algorithms(keys, "https");
        self.apply_jvm_algorithms(keys, "jdk.tls.client");
    }

    fn apply_jvm_trust_store(&self, keys: &mut SslKeys) {
        let property = |name: &str| self.java_property(name).filter(|value| !value.is_empty());
        if let Some(path) = property(TRUST_STORE).filter(|_| !keys.has_trust_store()) {
            keys.truststore_type = SslKeys::default().truststore_type;
            keys.truststore_location = Some(path.to_owned());
            keys.truststore_password =
                property("javax.net.ssl.trustStorePassword").map(Secret::new);
        }
    }

    /// `prefix` stands before `.protocols` and `.cipherSuites` in the names of the options.
    fn apply_jvm_algorithms(&self, keys: &mut SslKeys, prefix: &str) {
        let list = |name: &str| -> Vec<_> {
            entries(self.java_property(name).unwrap_or_default()).map(str::to_owned).collect()
        };
        if keys.cipher_suites.is_empty() {
            keys.cipher_suites = list(&format!("{prefix}.cipherSuites"));
        }
        let (allowed, disabled) = (list(&format!("{prefix}.protocols")), list(DISABLED_ALGORITHMS));
        if allowed.is_empty() && disabled.is_empty() {
            return;
        }
        if keys.enabled_protocols.is_empty() {
            keys.enabled_protocols = PROTOCOLS.map(String::from).into();
        }
        let is_allowed = |name: &String| allowed.is_empty() || allowed.contains(name);
        keys.enabled_protocols.retain(|name| is_allowed(name) && !disabled.contains(name));
        if keys.enabled_protocols.is_empty() {
            keys.enabled_protocols.push(NO_PROTOCOL.to_owned());
        }
    }
}
