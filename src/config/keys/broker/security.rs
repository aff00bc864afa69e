//! Broker keys of access control and delegation tokens.

use std::time::Duration;

use crate::keys::table::config_keys;
use ottla_base::common::Secret;

config_keys! {
    /// The authorizer, delegation tokens and failed logins.
    SecurityKeys;

    /// `org.apache.kafka.metadata.authorizer.StandardAuthorizer` turns ACLs on. A cluster that has
    /// ACLs starts without it only if a file or an argument sets this to nothing.
    authorizer_class_name: String = "", Any;
        key "authorizer.class.name", dynamic ReadOnly;
    /// Principals that may do everything, separated by semicolons: `User:admin;User:CN=node`.
    super_users: String = "", Any;
        key "super.users", dynamic ReadOnly, internal;
    /// Whether everybody may use a resource that no ACL covers.
    allow_everyone_if_no_acl_found: bool = "false", Any;
        key "allow.everyone.if.no.acl.found", dynamic ReadOnly, internal;
    /// How long the response to a failed login is held back.
    connection_failed_authentication_delay: Duration = "100", AtLeast(0);
        key "connection.failed.authentication.delay.ms", dynamic ReadOnly;
    /// The key that signs delegation tokens, the same on all nodes. Without it there are none.
    delegation_token_secret_key: Option<Secret> = null, Any;
        key "delegation.token.secret.key", dynamic ReadOnly;
    /// Age beyond which a delegation token cannot be renewed.
    delegation_token_max_lifetime_ms: i64 = "604800000", AtLeast(1);
        key "delegation.token.max.lifetime.ms", dynamic ReadOnly;
    /// How long a delegation token is valid unless it is renewed.
    delegation_token_expiry_time_ms: i64 = "86400000", AtLeast(1);
        key "delegation.token.expiry.time.ms", dynamic ReadOnly;
    /// Time between removals of expired delegation tokens.
    delegation_token_expiry_check_interval_ms: i64 = "3600000", AtLeast(1);
        key "delegation.token.expiry.check.interval.ms", dynamic ReadOnly;
}

impl SecurityKeys {
    /// Whether ACLs apply. Validation admits no class but Kafka's StandardAuthorizer.
    pub fn has_authorizer(&self) -> bool {
        !self.authorizer_class_name.is_empty()
    }

    /// The key that signs delegation tokens. An empty one disables them, like none.
    pub fn delegation_token_secret_key(&self) -> Option<&Secret> {
        self.delegation_token_secret_key.as_ref().filter(|key| !key.expose().is_empty())
    }

    /// The entries of `super.users`. With an authorizer, each is known to be `Type:name`.
    pub fn super_users(&self) -> impl Iterator<Item = &str> {
        self.super_users.split(';').map(str::trim).filter(|user| !user.is_empty())
    }
}
