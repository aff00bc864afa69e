//! SCRAM (RFC 5802, RFC 7677) without channel binding, also for delegation tokens.
//!
//! - `server`, `client`: the two sides of the exchange.
//! - `users`: whom a server knows.
//!
//! SASL libraries normalize names and passwords (SASLprep) and Kafka does not, so they would lock
//! out some users. The exchange is therefore built from AWS-LC's primitives.

mod client;
mod server;
#[cfg(test)]
mod tests;
mod users;

pub(super) use client::{ScramClient, ScramLogin};
pub(super) use server::ScramServer;
pub(super) use users::ScramUsers;
use zeroize::Zeroizing;

/// The extension, and the JAAS option, by which a client says that its name is a token's id.
pub(super) const TOKEN_AUTH: &str = "tokenauth";

fn escape_name(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

/// Reads RFC 5802's `saslname`. Like Kafka, it takes only ASCII.
pub(super) fn unescape_name(text: &str) -> Option<String> {
    if text.is_empty() || !text.bytes().all(|byte| matches!(byte, 1..=0x7f) && byte != b',') {
        return None;
    }
    let mut parts = text.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        name.push(match code {
            "2C" => ',',
            "3D" => '=',
            _ => return None,
        });
        name.push_str(rest);
    }
    Some(name)
}

/// Splits `n,[a=authzid],rest`, the start of SCRAM and OAUTHBEARER, into the two. Kafka refuses
/// the flags `y` and `p` of channel binding.
pub(super) fn split_gs2_header(message: &str) -> Option<(Option<String>, &str)> {
    Some(match message.strip_prefix("n,")?.split_once(',')? {
        ("", rest) => (None, rest),
        (id, rest) => (Some(unescape_name(id.strip_prefix("a=")?)?), rest),
    })
}

fn xor(left: &[u8], right: &[u8]) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(left.iter().zip(right).map(|(left, right)| left ^ right).collect())
}
