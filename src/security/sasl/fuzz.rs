//! Fuzz targets for JAAS and for the messages of each mechanism.

use std::sync::{Arc, LazyLock};

use super::jaas::{LoginModule, parse_file};
use super::oauth::{Jwt, KeySet, TokenValidator, UnsecuredRules};
use super::plain::PlainUsers;
use super::scram::{ScramClient, ScramLogin, ScramServer, ScramUsers};
use super::server::Verifier;
use super::{
    CredentialSource, DelegationToken, ScramCredential, ScramMechanism, ServerExchange, ServerStep,
};
use ottla_base::common::Secret;

/// Knows every user, with a key that belongs to no password.
struct AnyUser;

impl CredentialSource for AnyUser {
    fn scram_credential(&self, _: &str, _: ScramMechanism) -> Option<ScramCredential> {
        let [salt, stored_key, server_key] = [vec![1], vec![2; 32], vec![3; 32]];
        Some(ScramCredential { salt, stored_key, server_key, iterations: 4096 })
    }

    fn token(&self, _: &str) -> Option<DelegationToken> {
        None
    }
}

/// Random bytes seldom get past the start of a message, so they are also tried inside a frame.
fn framed(before: &str, data: &[u8], after: &str) -> [Vec<u8>; 2] {
    [data.to_vec(), [before.as_bytes(), data, after.as_bytes()].concat()]
}

pub fn jaas(data: &[u8]) {
    let lookup = |name: &str| (name.len() < 3).then(|| Secret::new("${x}"));
    for bytes in framed("M required k=\"", data, "\";") {
        let text = String::from_utf8_lossy(&bytes);
        _ = LoginModule::parse(&text);
        _ = parse_file(&text, &lookup);
        _ = parse_file(&format!("S {{ {text} }};"), &lookup);
    }
}

pub fn plain(data: &[u8]) {
    let mut users = PlainUsers::default();
    users.add("a", "b");
    for message in framed("\0a\0", data, "") {
        if users.log_in(&message).is_ok() {
            assert!(message == b"\0a\0b" || message == b"a\0a\0b");
        }
    }
}

pub fn scram(data: &[u8]) {
    let mechanism = ScramMechanism::Sha256;
    let users = ScramUsers::new(mechanism, Arc::new(AnyUser), None);
    for message in framed("n,,n=", data, ",r=c") {
        _ = ScramServer::start(&users, &message, "s", 0);
    }
    for message in framed("c=biws,r=cs,p=", data, "") {
        let (server, _) = ScramServer::start(&users, b"n,,n=a,r=c", "s", 0).expect("a known user");
        assert!(server.finish(&users, &message, 0).is_err());
    }
    let login = Arc::new(ScramLogin::new(mechanism, "a", Secret::new("b"), false));
    for challenge in framed("r=cs,s=", data, "") {
        let mut client = ScramClient::new(login.clone(), "c".to_owned());
        if client.step(&challenge).is_ok() {
            assert!(client.step(data).is_err());
        }
    }
}

/// The client's message, a token, and a provider's key set.
pub fn oauth(data: &[u8]) {
    const KEYS: &str = r#"{"keys":[{"kty":"RSA","n":"AQAB","e":"AQAB"},
        {"kty":"EC","crv":"P-256","x":"AA","y":"AA"},{"kty":"OKP","crv":"Ed25519","x":"AA"}]}"#;
    static KEY_SET: LazyLock<KeySet> =
        LazyLock::new(|| KeySet::parse(KEYS.as_bytes()).expect("a key set"));
    let module = LoginModule::parse("M required;").expect("a module");
    let rules = UnsecuredRules::new(&module).expect("the defaults");
    let verifier = Verifier::OAuth(Arc::new(TokenValidator::Unsecured(rules)));
    // The input also serves as the JSON of both the header and the claims.
    let part = base64::Engine::encode(&base64::engine::general_purpose::URL_SAFE_NO_PAD, data);
    let token = format!("{part}.{part}.");
    let [_, with_token] = framed("n,,\x01auth=Bearer ", token.as_bytes(), "\x01\x01");
    for message in framed("n,,\x01auth=Bearer ", data, "\x01\x01").into_iter().chain([with_token]) {
        let mut exchange = ServerExchange::new(verifier.clone());
        if let ServerStep::Challenge(_) = exchange.step(&message, 1_000) {
            assert!(matches!(exchange.step(&message, 1_000), ServerStep::Failure(_)));
        }
    }
    if let Ok(token) = Jwt::parse(&token) {
        assert!(KEY_SET.verify(&token).is_err());
    }
    _ = KeySet::parse(data);
}
