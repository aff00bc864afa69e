//! SASL: both sides of each mechanism as exchanges of bytes, and the settings behind them.
//!
//! - `mechanism`, `credentials`: the mechanisms, SCRAM users and delegation tokens.
//! - `jaas`: the syntax of JAAS strings and login files. `login_modules` finds a listener's.
//! - `server`: a listener's mechanisms and the server's side of a login.
//! - `client`: the client's side. `node_login` configures it for a node.
//! - `latin1`: passwords beyond ASCII, as Java misreads them.
//! - `error`: mistakes in the settings, and a client's failures.
//! - `plain`, `scram/`, `oauth/`: the messages and rules of each mechanism.
//!
//! Frames, the order of requests and the lifetime of a session belong to `net`. An exchange does no
//! I/O and never waits; only `oauth/` talks to an identity provider, outside of any exchange.

mod client;
mod credentials;
mod error;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
mod jaas;
mod latin1;
mod login_modules;
mod mechanism;
mod node_login;
mod oauth;
mod plain;
mod scram;
mod server;
#[cfg(test)]
mod tests;

pub use client::{ClientExchange, ClientStep, PasswordLogin};
pub use credentials::{
    CredentialDeletion, CredentialId, CredentialSource, DelegationToken, ScramCredential,
    token_hmac,
};
pub use error::{LoginError, SaslConfigError};
pub use latin1::read_as_latin1;
pub use login_modules::LoginModules;
pub use mechanism::{Mechanism, ScramMechanism};
pub use node_login::ClientLogin;
pub use oauth::OAuthLogin;
pub use server::{
    ListenerSasl, LoginFailure, LoginSuccess, ServerExchange, ServerStep, check_password,
};
