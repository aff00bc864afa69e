//! Broker keys of SASL.

use crate::keys::table::config_keys;
use crate::keys::value::ClassName;
use ottla_base::common::Secret;

config_keys! {
    /// The mechanisms and logins of SASL. `BrokerConfig::listener_sasl` gives one listener's.
    SaslKeys;

    /// Mechanisms that clients may use: `PLAIN`, `SCRAM-SHA-256`, `SCRAM-SHA-512`, `OAUTHBEARER`.
    enabled_mechanisms: Vec<String> = "GSSAPI", Any;
        key "sasl.enabled.mechanisms", dynamic PerBroker;
    /// Mechanism with which this node logs in to brokers.
    mechanism_inter_broker_protocol: String = "GSSAPI", Any;
        key "sasl.mechanism.inter.broker.protocol", dynamic PerBroker;
    /// Mechanism with which this node logs in to controllers.
    mechanism_controller_protocol: String = "GSSAPI", Any;
        key "sasl.mechanism.controller.protocol", dynamic ReadOnly;
    /// The login module of one mechanism. It needs the prefix `listener.name.NAME.MECHANISM.`.
    jaas_config: Option<Secret> = null, Any;
        key "sasl.jaas.config", dynamic PerBroker;
    /// Time after which a client must log in again. 0 means never.
    connections_max_reauth_ms: i64 = "0", Any;
        key "connections.max.reauth.ms", dynamic ReadOnly;
    /// Largest request in bytes before a login; a larger one closes the connection.
    server_max_receive_size: i32 = "524288", Any;
        key "sasl.server.max.receive.size", dynamic ReadOnly;
    /// Kafka's `OAuthBearerValidatorCallbackHandler` makes OAUTHBEARER demand signed tokens. It
    /// needs the prefix `listener.name.NAME.oauthbearer.`.
    server_callback_handler_class: Option<ClassName> = null, Any;
        key "sasl.server.callback.handler.class", dynamic ReadOnly;
    /// Kafka's `OAuthBearerLoginCallbackHandler` makes this node fetch its own token from
    /// `sasl.oauthbearer.token.endpoint.url`. It needs the prefix
    /// `listener.name.NAME.oauthbearer.`.
    login_callback_handler_class: Option<ClassName> = null, Any;
        key "sasl.login.callback.handler.class", dynamic ReadOnly;
    /// Where the keys that sign tokens are published: an `https`, `http` or `file` URL.
    oauthbearer_jwks_endpoint_url: Option<String> = null, Any;
        key "sasl.oauthbearer.jwks.endpoint.url", dynamic ReadOnly;
    /// Time between fetches of the keys.
    oauthbearer_jwks_endpoint_refresh_ms: i64 = "3600000", Any;
        key "sasl.oauthbearer.jwks.endpoint.refresh.ms", dynamic ReadOnly;
    /// First pause after a failed fetch of the keys. It doubles with each failure.
    oauthbearer_jwks_endpoint_retry_backoff_ms: i64 = "100", Any;
        key "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", dynamic ReadOnly;
    /// Longest pause after a failed fetch of the keys.
    oauthbearer_jwks_endpoint_retry_backoff_max_ms: i64 = "10000", Any;
        key "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", dynamic ReadOnly;
    /// Audiences of which a signed token must name one.
    oauthbearer_expected_audience: Vec<String> = "", Any;
        key "sasl.oauthbearer.expected.audience", dynamic ReadOnly;
    /// Issuer that a signed token must name.
    oauthbearer_expected_issuer: Option<String> = null, Any;
        key "sasl.oauthbearer.expected.issuer", dynamic ReadOnly;
    /// Whether the node starts without `sasl.oauthbearer.expected.audience`.
    oauthbearer_allow_unverified_audience: bool = "false", Any;
        key "sasl.oauthbearer.allow.unverified.audience", dynamic ReadOnly;
    /// Whether the node starts without `sasl.oauthbearer.expected.issuer`.
    oauthbearer_allow_unverified_issuer: bool = "false", Any;
        key "sasl.oauthbearer.allow.unverified.issuer", dynamic ReadOnly;
    /// How far the clock of a token's issuer may differ from this node's.
    oauthbearer_clock_skew_seconds: i32 = "30", Any;
        key "sasl.oauthbearer.clock.skew.seconds", dynamic ReadOnly;
    /// The claim of a token that names the user.
    oauthbearer_sub_claim_name: String = "sub", Any;
        key "sasl.oauthbearer.sub.claim.name", dynamic ReadOnly;
    /// Where this node gets the token for its own logins.
    oauthbearer_token_endpoint_url: Option<String> = null, Any;
        key "sasl.oauthbearer.token.endpoint.url", dynamic ReadOnly;
    /// This node's client id at the token endpoint.
    oauthbearer_client_id: Option<String> = null, Any;
        key "sasl.oauthbearer.client.credentials.client.id", dynamic ReadOnly;
    /// This node's secret at the token endpoint.
    oauthbearer_client_secret: Option<Secret> = null, Any;
        key "sasl.oauthbearer.client.credentials.client.secret", dynamic ReadOnly;
    /// The scope that this node asks the token endpoint for.
    oauthbearer_scope: Option<String> = null, Any;
        key "sasl.oauthbearer.scope", dynamic ReadOnly;
}

impl SaslKeys {
    /// Whether OAUTHBEARER checks tokens against a key set, instead of accepting unsigned ones.
    pub fn validates_signed_tokens(&self) -> bool {
        let class = self.server_callback_handler_class.as_ref();
        class.is_some_and(|class| class.simple_name() == "OAuthBearerValidatorCallbackHandler")
    }

    /// Whether the node gets its own token from an endpoint, instead of making an unsigned one.
    pub fn fetches_own_token(&self) -> bool {
        let class = self.login_callback_handler_class.as_ref();
        class.is_some_and(|class| class.simple_name() == "OAuthBearerLoginCallbackHandler")
    }
}
