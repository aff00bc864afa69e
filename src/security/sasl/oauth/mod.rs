//! OAUTHBEARER (RFC 7628) with JSON Web Tokens.
//!
//! - `message`: the client's message. `jwt`: the parts of a token.
//! - `validator`: which tokens a server accepts. `unsecured`: Kafka's tokens without a signature.
//! - `key_set`: the provider's public keys. `key_source`: keeps them current.
//! - `login`: the token of a node or a tool.
//! - `endpoint`: a permitted URL, and a bounded request to it.

mod endpoint;
mod jwt;
mod key_set;
mod key_source;
mod login;
mod message;
#[cfg(test)]
mod provider_tests;
#[cfg(test)]
mod tests;
mod unsecured;
mod validator;

pub use login::OAuthLogin;
pub(super) use message::Extensions;
pub(super) use validator::{TokenRefusal, TokenValidator};
#[cfg(any(test, feature = "testing"))]
pub(super) use {jwt::Jwt, key_set::KeySet, unsecured::UnsecuredRules};
