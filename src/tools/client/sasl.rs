//! Parses `sasl.jaas.config` and implements the client side of PLAIN and SCRAM.
//!
//! SASL libraries normalize names and passwords (SASLprep) and Kafka does not, so they would lock
//! out some users. SCRAM is therefore built from OpenSSL's primitives.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::StrBytes;
use openssl::base64::{decode_block, encode_block};
use openssl::hash::{MessageDigest, hash};
use openssl::pkey::PKey;
use openssl::sign::Signer;
use regex::Regex;

use super::ClientError;
use super::properties::ClientProperties;
use super::security::reject_classes;
use super::transport::{Transport, call, decode};

/// The accepted SCRAM iteration counts. Fewer would let a rogue broker guess the password cheaply;
/// more would let it stall the tool.
const ITERATIONS: std::ops::RangeInclusive<usize> = 4096..=1_000_000;

pub(super) struct SaslLogin {
    pub mechanism: String,
    pub username: String,
    pub password: String,
}

impl SaslLogin {
    pub fn from_properties(properties: &ClientProperties) -> Result<Self, ClientError> {
        let mechanism = properties.get("sasl.mechanism").unwrap_or("GSSAPI");
        if !["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"].contains(&mechanism) {
            let reason = "the tools have PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512";
            return Err(ClientError::invalid_value("sasl.mechanism", mechanism, reason));
        }
        let plugins = [
            "sasl.client.callback.handler.class",
            "sasl.login.callback.handler.class",
            "sasl.login.class",
        ];
        reject_classes(properties, &plugins)?;
        let invalid = |reason: &str| ClientError::Config(format!("sasl.jaas.config {reason}"));
        let entry = properties.non_empty("sasl.jaas.config").ok_or_else(|| {
            invalid("is not set (a JAAS file in java.security.auth.login.config is not read)")
        })?;
        let module = entry.split_whitespace().next().unwrap_or_default();
        if !module.ends_with(".PlainLoginModule") && !module.ends_with(".ScramLoginModule") {
            return Err(invalid("must begin with Kafka's PlainLoginModule or ScramLoginModule"));
        }
        if jaas_option(entry, "tokenauth").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            return Err(invalid("has tokenauth, and the tools cannot use delegation tokens"));
        }
        Ok(Self {
            mechanism: mechanism.to_owned(),
            username: jaas_option(entry, "username").ok_or_else(|| invalid("has no username"))?,
            password: jaas_option(entry, "password").ok_or_else(|| invalid("has no password"))?,
        })
    }

    pub fn authenticate(&self, transport: &mut Transport) -> Result<(), ClientError> {
        self.handshake(transport)?;
        let mut step = |message: String| exchange_token(transport, message);
        if self.mechanism == "PLAIN" {
            return step(format!("\0{}\0{}", self.username, self.password)).map(drop);
        }
        self.scram(&uuid::Uuid::new_v4().simple().to_string(), step)
    }

    fn handshake(&self, transport: &mut Transport) -> Result<(), ClientError> {
        let mechanism = &self.mechanism;
        let request = SaslHandshakeRequest::default()
            .with_mechanism(StrBytes::from_string(mechanism.clone()));
        let response = decode::<SaslHandshakeRequest>(&mut call(transport, &request)?)?;
        let offers: Vec<&str> = response.mechanisms.iter().map(StrBytes::as_str).collect();
        let offers = format!("enabled mechanisms are [{}]", offers.join(", "));
        match ResponseError::try_from_code(response.error_code) {
            None => Ok(()),
            Some(ResponseError::UnsupportedSaslMechanism) => Err(ClientError::SaslMechanism(
                format!("Client SASL mechanism '{mechanism}' not enabled in the server, {offers}"),
            )),
            Some(_) => Err(ClientError::Sasl(format!(
                "Unexpected handshake request with client mechanism {mechanism}, {offers}"
            ))),
        }
    }

    /// Runs the RFC 5802 exchange. `step` sends a message and returns the broker's response.
    fn scram(
        &self,
        nonce: &str,
        mut step: impl FnMut(String) -> Result<String, ClientError>,
    ) -> Result<(), ClientError> {
        let is_sha256 = self.mechanism == "SCRAM-SHA-256";
        let digest = if is_sha256 { MessageDigest::sha256() } else { MessageDigest::sha512() };
        let invalid = |part: &str| ClientError::Sasl(format!("Invalid SCRAM server {part}"));
        let name = self.username.replace('=', "=3D").replace(',', "=2C");
        let client_first = format!("n={name},r={nonce}");
        let challenge = step(format!("n,,{client_first}"))?;
        let attribute = |name: &str| challenge.split(',').find_map(|part| part.strip_prefix(name));
        let nonces = attribute("r=").filter(|nonces| nonces.starts_with(nonce));
        let nonces = nonces.ok_or_else(|| invalid("nonce"))?;
        let salt = attribute("s=").and_then(|salt| decode_block(salt).ok());
        let salt = salt.ok_or_else(|| invalid("salt"))?;
        let iterations = attribute("i=")
            .and_then(|count| count.parse::<usize>().ok())
            .filter(|count| ITERATIONS.contains(count))
            .ok_or_else(|| invalid("iteration count"))?;

        let mut secret = vec![0; digest.size()];
        let password = self.password.as_bytes();
        openssl::pkcs5::pbkdf2_hmac(password, &salt, iterations, digest, &mut secret)?;
        let client_final = format!("c=biws,r={nonces}");
        let transcript = format!("{client_first},{challenge},{client_final}");
        let client_key = hmac(digest, &secret, "Client Key")?;
        let signature = hmac(digest, &hash(digest, &client_key)?, &transcript)?;
        let proof: Vec<u8> = client_key.iter().zip(signature).map(|(a, b)| a ^ b).collect();
        let server_final = step(format!("{client_final},p={}", encode_block(&proof)))?;

        let signature = hmac(digest, &hmac(digest, &secret, "Server Key")?, &transcript)?;
        if server_final.split(',').next()
            != Some(format!("v={}", encode_block(&signature)).as_str())
        {
            return Err(invalid("signature"));
        }
        Ok(())
    }
}

fn hmac(digest: MessageDigest, key: &[u8], text: &str) -> Result<Vec<u8>, ClientError> {
    let key = PKey::hmac(key)?;
    Ok(Signer::new(digest, &key)?.sign_oneshot_to_vec(text.as_bytes())?)
}

/// Returns the value of `name=value` in a JAAS entry. It may be single- or double-quoted.
fn jaas_option(entry: &str, name: &str) -> Option<String> {
    let option = r#"([^\s=]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'|([^\s;"']+))"#;
    let option = Regex::new(option).expect("a valid pattern");
    let captures = option.captures_iter(entry).filter(|captures| &captures[1] == name).last()?;
    let mut characters = captures.iter().skip(2).flatten().next()?.as_str().chars();
    let mut value = String::new();
    while let Some(character) = characters.next() {
        value.push(match character {
            '\\' => match characters.next()? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                other => other,
            },
            other => other,
        });
    }
    Some(value)
}

fn exchange_token(transport: &mut Transport, token: String) -> Result<String, ClientError> {
    let request = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
    let response = decode::<SaslAuthenticateRequest>(&mut call(transport, &request)?)?;
    if response.error_code != 0 {
        let message = response.error_message.as_deref().unwrap_or("Authentication failed");
        return Err(ClientError::Sasl(message.to_owned()));
    }
    Ok(String::from_utf8_lossy(&response.auth_bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const CHALLENGE: &str =
        "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
    const SERVER_FINAL: &str = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

    /// Runs the client side of RFC 7677's example and returns its final message.
    fn scram(responses: [&str; 2]) -> Result<String, String> {
        let [mechanism, username, password] = ["SCRAM-SHA-256", "user", "pencil"].map(String::from);
        let mut responses = responses.into_iter();
        let mut client_final = String::new();
        let result = SaslLogin { mechanism, username, password }.scram(NONCE, |message| {
            client_final = message;
            Ok(responses.next().unwrap().to_owned())
        });
        result.map(|()| client_final).map_err(|error| error.to_string())
    }

    #[test]
    fn scram_proof_matches_the_rfc_example() {
        let client_final = scram([CHALLENGE, SERVER_FINAL]).unwrap();
        assert!(
            client_final.ends_with(",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="),
            "{client_final}"
        );
    }

    #[test]
    fn scram_rejects_invalid_server_messages() {
        assert!(scram([CHALLENGE, "v=AAAA"]).unwrap_err().ends_with("signature"));
        for [part, forgery, name] in [[NONCE, "other", "nonce"], ["4096", "1", "count"]] {
            assert!(
                scram([&CHALLENGE.replace(part, forgery), SERVER_FINAL])
                    .unwrap_err()
                    .ends_with(name)
            );
        }
    }

    #[test]
    fn option_syntax_inside_quotes_is_part_of_the_value() {
        let entry = r#"Module required username = me password="\" username='you';";"#;
        assert_eq!(jaas_option(entry, "username").unwrap(), "me");
        assert_eq!(jaas_option(entry, "password").unwrap(), r#"" username='you';"#);
    }
}
