//! Unsecured and signed tokens, and an identity provider on the simulated network.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use jsonwebtoken::{Algorithm, EncodingKey};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsAcceptor;

use super::endpoint::{ALLOWED_URLS_PROPERTY, BODY_BYTES_MAX};
use super::jwt::BASE64_URL;
use super::key_source::PROVIDER_PAUSE;
use super::*;
use crate::sasl::tests::{NOW_MS, config, env, listener, log_in};
use crate::sasl::{ClientLogin, ListenerSasl, Mechanism, ServerStep};
use crate::tls::{self, ListenerTls};
use ottla_base::common::lock;
use ottla_base::env::Env;
use ottla_config::{BrokerConfig, SslKeys};

const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer";
const NOW: i64 = NOW_MS / 1000;
pub(super) const INVALID: &str = r#"{"status":"invalid_token"}"#;
pub(super) const KEYS_URL: &str = "http://provider:8080/keys?realm=a";
pub(super) const TOKEN_URL: &str = "http://provider:8080/token";

fn oauth_config(options: &str, settings: &[&str], allowed_urls: &str) -> BrokerConfig {
    let jaas = format!(
        ".oauthbearer.sasl.jaas.config={PACKAGE}.OAuthBearerLoginModule required {options};"
    );
    let settings = [&["sasl.enabled.mechanisms=OAUTHBEARER", &jaas], settings].concat();
    config(&settings, &format!("-D{ALLOWED_URLS_PROPERTY}=http://mirror:8080/keys,{allowed_urls}"))
}

/// A listener that checks signed tokens. Later settings override earlier ones.
pub(super) fn signed_config(url: &str, settings: &[&str]) -> BrokerConfig {
    let class = format!(
        ".oauthbearer.sasl.server.callback.handler.class={PACKAGE}.OAuthBearerValidatorCallbackHandler"
    );
    let key_set = format!("sasl.oauthbearer.jwks.endpoint.url={url}");
    let claims =
        ["sasl.oauthbearer.expected.audience=a,kafka", "sasl.oauthbearer.expected.issuer=idp"];
    oauth_config("", &[&[class.as_str(), &key_set], &claims, settings].concat(), url)
}

pub(super) async fn signed_listener(url: &str, env: &Env) -> Result<Arc<ListenerSasl>, String> {
    let listener = listener(&signed_config(url, &[]), env)?;
    listener.fetch_keys().await.map_err(|error| error.to_string())?;
    Ok(listener)
}

pub(super) fn signing_input(header: &Value, claims: &Value) -> String {
    [header, claims].map(|part| BASE64_URL.encode(part.to_string())).join(".")
}

/// Valid claims with `changes` applied, where null removes a claim.
fn claims(changes: &Value) -> Value {
    let mut claims =
        json!({"sub": "al", "iat": NOW, "exp": NOW + 100, "aud": "kafka", "iss": "idp"});
    let map = claims.as_object_mut().unwrap();
    map.extend(changes.as_object().unwrap().clone());
    map.retain(|_, value| !value.is_null());
    claims
}

pub(super) fn unsecured_token(changes: &Value) -> String {
    signing_input(&json!({"alg": "none"}), &claims(changes)) + "."
}

pub(super) struct Signer {
    id: &'static str,
    key: EncodingKey,
    pub public_key: Value,
}

impl Signer {
    pub fn new(id: &'static str) -> Self {
        let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let der = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(algorithm, der.as_ref()).unwrap();
        let (x, y) = pair.public_key().as_ref()[1..].split_at(32);
        let [x, y] = [x, y].map(|half| BASE64_URL.encode(half));
        let public_key = json!({"kty": "EC", "crv": "P-256", "kid": id, "x": x, "y": y});
        Self { id, key: EncodingKey::from_ec_der(der.as_ref()), public_key }
    }

    pub fn key_set(&self) -> String {
        let others = [json!({"kty": "oct", "kid": "h", "k": "c2VjcmV0"}), json!({"kty": "new"})];
        json!({"keys": [others[0], others[1], self.public_key]}).to_string()
    }

    fn sign(&self, header: &Value, claims: &Value) -> String {
        let input = signing_input(header, claims);
        let signature = jsonwebtoken::crypto::sign(input.as_bytes(), &self.key, Algorithm::ES256);
        format!("{input}.{}", signature.unwrap())
    }

    pub fn token(&self, changes: &Value) -> String {
        self.sign(&json!({"alg": "ES256", "kid": self.id}), &claims(changes))
    }
}

/// Answers each request with `response`, or never if that is empty.
#[derive(Default)]
pub(super) struct Provider {
    response: Mutex<String>,
    /// These come before `response`, the last one first.
    pub redirects: Mutex<Vec<String>>,
    pub requests: Mutex<Vec<String>>,
}

impl Provider {
    pub fn start(env: &Env, body: &str) -> Arc<Self> {
        let provider = Arc::new(Self::default());
        provider.answer("200 OK", body);
        let socket = env.net.bind(([127, 0, 0, 1], 8080).into()).unwrap().listen().unwrap();
        let shared = provider.clone();
        env.tasks.spawn_data(async move {
            let mut connections = Vec::new();
            while let Ok((mut stream, _)) = socket.accept().await {
                let mut request = Vec::with_capacity(4096);
                stream.read_buf(&mut request).await.unwrap();
                lock(&shared.requests).push(String::from_utf8(request).unwrap());
                let redirect = lock(&shared.redirects).pop();
                let response = redirect.unwrap_or_else(|| lock(&shared.response).clone());
                drop(stream.write_all(response.as_bytes()).await);
                connections.push(stream);
            }
        });
        provider
    }

    pub fn answer(&self, status: &str, body: &str) {
        let length = body.len();
        *lock(&self.response) =
            format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\n\r\n{body}");
    }

    fn request_count(&self) -> usize {
        lock(&self.requests).len()
    }
}

/// The principal, or the failure's text after the challenge that must announce it.
fn outcome_of_message(listener: &ListenerSasl, message: &str) -> String {
    let mut exchange = listener.start(Mechanism::OAuthBearer).unwrap();
    match exchange.step(message.as_bytes(), NOW_MS) {
        ServerStep::Success(success) => success.principal.to_string(),
        ServerStep::Failure(failure) => failure.message(false),
        ServerStep::Challenge(status) => {
            let ServerStep::Failure(failure) = exchange.step(&[1], NOW_MS) else { panic!() };
            assert_eq!(failure.message(false).as_bytes(), status);
            failure.message(false)
        }
    }
}

pub(super) fn outcome(listener: &ListenerSasl, token: &str) -> String {
    outcome_of_message(listener, &format!("n,,\x01auth=Bearer {token}\x01\x01"))
}

#[tokio::test]
async fn the_message_has_the_form_of_rfc_7628() {
    let listener = listener(&oauth_config("", &[], ""), &env(&[])).unwrap();
    let malformed = "Authentication failed during authentication due to invalid credentials";
    for [message, start] in [
        ["n,a=al,|host=h|auth=bearer  T|port=1||", "User:al"],
        [
            "n,a=bo,|auth=Bearer T||",
            "Authentication failed: Client requested an authorization id (bo)",
        ],
        ["y,,|auth=Bearer T||", malformed],
        ["n,,|auth=Basic T||", malformed],
        ["n,,|auth=Bearer T|", malformed],
        ["n,,|auth=Bearer T|k1=v||", malformed],
        ["n,,||", malformed],
        ["|", malformed],
    ] {
        let message = message.replace('|', "\x01").replace('T', &unsecured_token(&json!({})));
        let outcome = outcome_of_message(&listener, &message);
        assert!(outcome.starts_with(start), "{message:?}: {outcome}");
    }
}

#[tokio::test]
async fn an_unsecured_token_needs_a_name_a_future_and_the_required_scopes() {
    let options =
        r#"unsecuredValidatorRequiredScope="r w" unsecuredValidatorAllowableClockSkewMs="2000""#;
    let listener = listener(&oauth_config(options, &[], ""), &env(&[])).unwrap();
    let scope = json!(["w", "r"]);
    for (changes, expected) in [
        (json!({"scope": scope, "iat": null, "exp": NOW as f64 - 1.5}), "User:al"),
        (json!({"scope": scope, "iat": null, "exp": NOW - 2}), INVALID),
        (json!({"scope": scope, "iat": NOW + 3}), INVALID),
        (json!({"scope": scope, "exp": null}), INVALID),
        (json!({"scope": scope, "sub": " "}), INVALID),
        (json!({"scope": scope, "pad": "x".repeat(50_000)}), INVALID),
        (json!({"scope": "r"}), r#"{"status":"insufficient_scope", "scope":"[r, w]"}"#),
    ] {
        assert_eq!(outcome(&listener, &unsecured_token(&changes)), expected, "{changes}");
    }
    assert_eq!(outcome(&listener, &Signer::new("k").token(&json!({"scope": scope}))), INVALID);
}

#[tokio::test(start_paused = true)]
async fn a_node_makes_an_unsecured_token_from_its_options() {
    let options = r#"unsecuredLoginStringClaim_sub=node unsecuredLoginListClaim_scope="|r|w"
        unsecuredLoginLifetimeSeconds="60" unsecuredLoginExtension_trace=on
        unsecuredValidatorRequiredScope=w"#;
    let (config, env) = (oauth_config(options, &[], ""), env(&[]));
    let listener = listener(&config, &env).unwrap();
    let client = ClientLogin::load("APP", "OAUTHBEARER", &config, &env).unwrap();
    let log_in_at = async |now_ms| {
        log_in(&listener, Mechanism::OAuthBearer, client.start().await.unwrap(), now_ms)
    };
    let success = log_in_at(NOW_MS - 5).await.unwrap();
    assert_eq!((&*success.principal.name, success.expiry_ms), ("node", Some(NOW_MS + 60_000)));
    assert_eq!(log_in_at(NOW_MS + 60_000).await.err().as_deref(), Some(INVALID));

    let nameless = ClientLogin::load("APP", "OAUTHBEARER", &oauth_config("", &[], ""), &env);
    let error = first_message(&nameless.unwrap()).await.unwrap_err();
    assert!(error.contains("unsecuredLoginStringClaim_sub"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_signed_token_is_checked_in_every_claim() {
    let signer = Signer::new("k");
    let env = env(&[("/keys.json", &signer.key_set())]);
    let listener = signed_listener("file:///keys.json", &env).await.unwrap();
    for (changes, expected) in [
        (json!({}), "User:al"),
        (json!({"aud": ["other", "kafka"], "exp": NOW - 29, "nbf": NOW + 30}), "User:al"),
        (json!({"exp": NOW - 30}), INVALID),
        (json!({"exp": null}), INVALID),
        (json!({"exp": "never"}), INVALID),
        (json!({"nbf": NOW + 31}), INVALID),
        (json!({"iat": null}), INVALID),
        (json!({"sub": null}), INVALID),
        (json!({"sub": 7}), INVALID),
        (json!({"aud": "other"}), INVALID),
        (json!({"aud": null}), INVALID),
        (json!({"iss": "other"}), INVALID),
        (json!({"iss": null}), INVALID),
    ] {
        assert_eq!(outcome(&listener, &signer.token(&changes)), expected, "{changes}");
    }
}

/// CVE-2026-33557.
#[tokio::test(start_paused = true)]
async fn only_a_published_public_key_makes_a_token_valid() {
    let (signer, claims) = (Signer::new("k"), claims(&json!({})));
    let env = env(&[("/keys.json", &signer.key_set())]);
    let unfetched = listener(&signed_config("file:/keys.json", &[]), &env).unwrap();
    assert_eq!(outcome(&unfetched, &signer.token(&json!({}))), INVALID);
    let listener = signed_listener("file:/keys.json", &env).await.unwrap();
    assert_eq!(outcome(&listener, &signer.sign(&json!({"alg": "ES256"}), &claims)), "User:al");

    let with_hmac = |id: &str, secret: &[u8]| {
        let input = signing_input(&json!({"alg": "HS256", "kid": id}), &claims);
        let key = EncodingKey::from_secret(secret).unwrap();
        let signature = jsonwebtoken::crypto::sign(input.as_bytes(), &key, Algorithm::HS256);
        format!("{input}.{}", signature.unwrap())
    };
    let (valid, other) = (signer.token(&json!({})), signer.token(&json!({"sub": "admin"})));
    let [valid, other] = [&valid, &other].map(|token| token.rsplit_once('.').unwrap());
    for token in [
        unsecured_token(&json!({})),
        format!("{}.", valid.0),
        format!("{}.{}", other.0, valid.1),
        Signer::new("k").token(&json!({})),
        signer.sign(&json!({"alg": "RS256", "kid": "k"}), &claims),
        signer.sign(&json!({"alg": "ES256", "kid": "k", "crit": ["x"]}), &claims),
        with_hmac("h", b"secret"),
        with_hmac("k", signer.public_key.to_string().as_bytes()),
    ] {
        assert_eq!(outcome(&listener, &token), INVALID, "{token}");
    }
}

/// Made with `openssl dgst -sha256 -sign`. The modulus has the leading zero of Java's `BigInteger`.
#[test]
fn an_rsa_signature_of_another_library_is_verified() {
    const MODULUS: &str = "\
        ALFFByr56W8jbKvA_csmUNJeTB0yZsDTty6XE9EHJuc8RxCbC-g7pdwhSxzpqDhTarh0pNShAaVtvJ8hUaOv2XYx\
        KH5HvdKFGWSV_GJY4sRqTPJ3IUIIaGYTeSu1LC-Ervy3RVgF_Tu2oxR43VK62IEwiM3XADB5K9KPrsTLdI5Q-QKV\
        kHs6AmJPIrnZvisDDfn8UsfGmUlHkfmw3i9KjngMuNp72YmMnDfO5JnDsgjh4z9prl7PYpMOLgmd7wZh-0ydoX6I\
        qpRKPoXqgNZG3FRCR000Ea-plTO8bUd_RrAKGtQ4Eq6Wr7APf5DkKe5YHqnpkIbZ9O1kx9ksNrqq7nc";
    const TOKEN: &str = "\
        eyJhbGciOiJSUzI1NiJ9.e30.auxUQIjzli8osiMLYRHbqoBcZnMKK9aZ-YEFqiEOuytnTNV7vZWk5iqVmtUMv2F\
        x4UG1FcaWASobD9uFhVvhLYuo6SccgibkYNKIR_lAqkWSixwdgWfm-BaBredwlC5GaQ6XlEdkGBMr0pyGv--m17F\
        8V0P_NwDM6YAx35e2i-J5IeIpvOqfE4dzpij2oJ3QDVYhdT2stpRlbViqFMva9ryRnHSGAKHr5TeVAFd1KA4lejB\
        1NZFM0bGlUJwj5v6NwI2B1qNZqmPbE9RsJAeGwSMa7rw4OA8H2pCtNTHgc1V_JAO47HAfoKjHLTUpmu1RHXQ4yoU\
        Wh54TeMHKAYSEGA";
    for (extra, is_valid) in
        [(r#""use":"sig""#, true), (r#""use":"enc""#, false), (r#""alg":"PS256""#, true)]
    {
        let json = format!(r#"{{"keys":[{{"kty":"RSA","n":"{MODULUS}","e":"AQAB",{extra}}}]}}"#);
        let result = KeySet::parse(json.as_bytes()).unwrap().verify(&Jwt::parse(TOKEN).unwrap());
        assert_eq!(result.is_ok(), is_valid, "{extra}");
    }
}

/// CVE-2026-110985, CVE-2026-110952 and CVE-2025-27817.
#[tokio::test(start_paused = true)]
async fn signed_tokens_need_an_allowed_url_an_audience_and_an_issuer() {
    let env = env(&[]);
    let provider = Provider::start(&env, "");
    let key = |name: &str| format!("sasl.oauthbearer.{name}");
    for (settings, error) in [
        (vec![key("jwks.endpoint.url=")], Some("jwks.endpoint.url: the configured")),
        (vec![key(&format!("jwks.endpoint.url={KEYS_URL}b"))], Some("due to restrictions")),
        (vec![key("expected.audience=")], Some("expected.audience: listener APP")),
        (vec![key("expected.issuer=")], Some("expected.issuer: listener APP")),
        (vec![key("expected.audience="), key("allow.unverified.audience=true")], None),
        (vec![key("expected.issuer="), key("allow.unverified.issuer=true")], None),
    ] {
        let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
        let message = listener(&signed_config(KEYS_URL, &settings), &env).err();
        let is_expected = |error: &str| message.as_ref().is_some_and(|it| it.contains(error));
        assert!(error.map_or(message.is_none(), is_expected), "{settings:?}: {message:?}");
    }
    assert_eq!(provider.request_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_provider_without_usable_keys_stops_the_start() {
    let env = env(&[]);
    let provider = Provider::start(&env, "");
    let endless = " ".repeat(BODY_BYTES_MAX + 1);
    for [status, body, error] in [
        ["404 Not Found", "", "the answer is 404"],
        ["200 OK", "<html>", "not JSON"],
        ["200 OK", r#"{"keys":[]}"#, "no signing key"],
        ["200 OK", r#"{"keys":[{"kty":"oct"}]}"#, "among its 1 keys"],
        ["200 OK", &endless, "length limit exceeded"],
    ] {
        provider.answer(status, body);
        let message = signed_listener(KEYS_URL, &env).await.err().unwrap();
        assert!(message.contains(error), "{message}");
    }
    assert!(lock(&provider.requests).iter().all(|it| it.starts_with("GET /keys?realm=a HTTP/1.1")));
    lock(&provider.response).clear();
    let message = signed_listener(KEYS_URL, &env).await.err().unwrap();
    assert!(message.ends_with("provider:8080: no answer within 10s"), "{message}");
}

#[tokio::test(start_paused = true)]
async fn https_trusts_only_the_store_that_the_login_module_names() {
    let (signer, env) = (Signer::new("k"), env(&[]));
    for dir in ["/own", "/other"] {
        tls::generate(dir.as_ref(), &["provider".to_owned()], &env.files, NOW_MS).unwrap();
    }
    let keys = SslKeys { keystore_location: Some("/own/server.pem".into()), ..SslKeys::default() };
    let acceptor = TlsAcceptor::from(ListenerTls::load("", &keys, &env).unwrap().server_config());
    let socket = env.net.bind(([127, 0, 0, 1], 443).into()).unwrap().listen().unwrap();
    // This answer has no length and ends with its connection.
    let response = format!("HTTP/1.0 200 OK\r\n\r\n{}", signer.key_set());
    env.tasks.spawn_data(async move {
        while let Ok((stream, _)) = socket.accept().await {
            let Ok(mut stream) = acceptor.accept(stream).await else { continue };
            stream.read_buf(&mut Vec::with_capacity(4096)).await.unwrap();
            stream.write_all(response.as_bytes()).await.unwrap();
            // Like many servers, this one does not close TLS first.
            stream.flush().await.unwrap();
        }
    });
    for (url, dir, is_trusted) in [
        ("https://provider", "own", true),
        ("https://provider", "other", false),
        ("https://stranger", "own", false),
    ] {
        let jaas = format!(
            ".oauthbearer.sasl.jaas.config={PACKAGE}.OAuthBearerLoginModule required \
             ssl.truststore.location=\"/{dir}/ca.pem\";"
        );
        let no_retries = "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms=1";
        let listener = listener(&signed_config(url, &[&jaas, no_retries]), &env).unwrap();
        let result = listener.fetch_keys().await;
        assert_eq!(result.is_ok(), is_trusted, "{url} with {dir}: {result:?}");
        assert_eq!(outcome(&listener, &signer.token(&json!({}))) == "User:al", is_trusted);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_key_id_causes_a_refresh_but_no_flood() {
    let ([old, new], env) = (["old", "new"].map(Signer::new), env(&[]));
    let provider = Provider::start(&env, &old.key_set());
    let listener = signed_listener(KEYS_URL, &env).await.unwrap();
    let [old_token, new_token] = [&old, &new].map(|signer| signer.token(&json!({})));
    for _ in 0..40 {
        assert_eq!(outcome(&listener, &new_token), INVALID);
        env.clock.sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(provider.request_count(), 2);
    provider.answer("200 OK", &new.key_set());
    env.clock.sleep(PROVIDER_PAUSE).await;
    assert_eq!(outcome(&listener, &new_token), "User:al");
    assert_eq!(outcome(&listener, &old_token), INVALID);
}

#[tokio::test(start_paused = true)]
async fn keys_are_refreshed_outlive_an_outage_and_end_with_their_listener() {
    let ([old, new], env) = (["k", "k"].map(Signer::new), env(&[]));
    let provider = Provider::start(&env, &old.key_set());
    let listener = signed_listener(KEYS_URL, &env).await.unwrap();
    provider.answer("503 Service Unavailable", "");
    env.clock.sleep(Duration::from_secs(3_605)).await;
    assert_eq!(provider.request_count(), 2);
    assert_eq!(outcome(&listener, &old.token(&json!({}))), "User:al");
    provider.answer("200 OK", &new.key_set());
    env.clock.sleep(Duration::from_secs(10)).await;
    assert_eq!(outcome(&listener, &old.token(&json!({}))), INVALID);

    drop(listener);
    env.clock.sleep(Duration::from_millis(1)).await;
    assert_eq!(env.tasks.running_count(), 1, "only the provider is left");
}

#[tokio::test(start_paused = true)]
async fn a_changed_key_file_counts_after_the_next_login() {
    let [old, new] = ["k", "k"].map(Signer::new);
    let env = env(&[("/keys.json", &old.key_set())]);
    let listener = signed_listener("file:/keys.json", &env).await.unwrap();
    env.files.write("/keys.json".as_ref(), new.key_set().as_bytes()).unwrap();
    outcome(&listener, &old.token(&json!({})));
    env.clock.sleep(Duration::from_millis(100)).await;
    assert_eq!(outcome(&listener, &new.token(&json!({}))), "User:al");
}

pub(super) fn fetching_client(url: &str, env: &Env) -> ClientLogin {
    let class = format!(
        ".oauthbearer.sasl.login.callback.handler.class={PACKAGE}.OAuthBearerLoginCallbackHandler"
    );
    let endpoint = format!("sasl.oauthbearer.token.endpoint.url={url}");
    let settings = [&class, &endpoint, "sasl.oauthbearer.client.credentials.client.secret=new"];
    let config = oauth_config("clientId=id clientSecret=old scope=s extension_k=v", &settings, url);
    ClientLogin::load("APP", "OAUTHBEARER", &config, env).unwrap()
}

pub(super) async fn first_message(client: &ClientLogin) -> Result<String, String> {
    let exchange = client.start().await.map_err(|error| error.to_string())?;
    Ok(String::from_utf8(exchange.first_message()).unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_node_keeps_its_granted_token_and_renews_it_in_time() {
    let (token, env) = (unsecured_token(&json!({})), env(&[]));
    let provider = Provider::start(&env, &json!({"access_token": token}).to_string());
    let client = fetching_client(TOKEN_URL, &env);
    let message = Ok(format!("n,,\x01auth=Bearer {token}\x01k=v\x01\x01"));
    let (first, second) = tokio::join!(first_message(&client), first_message(&client));
    assert_eq!((&first, &second, provider.request_count()), (&message, &message, 1));
    let request = lock(&provider.requests)[0].clone();
    assert!(
        request.starts_with("POST /token ") && request.contains("Basic aWQ6bmV3\r\n"),
        "{request}"
    );
    assert!(request.ends_with("\r\n\r\ngrant_type=client_credentials&scope=s"), "{request}");

    // The token lives for 100 s. A provider that fails does no harm until they are over.
    provider.answer("401 Unauthorized", "");
    env.clock.sleep(Duration::from_secs(81)).await;
    assert_eq!(first_message(&client).await, message);
    env.clock.sleep(Duration::from_secs(20)).await;
    for _ in 0..5 {
        assert!(first_message(&client).await.unwrap_err().contains("401"));
    }
    assert_eq!(provider.request_count(), 3);

    let token = unsecured_token(&json!({"exp": NOW + 1_000}));
    provider.answer("200 OK", &json!({"access_token": token}).to_string());
    env.clock.sleep(Duration::from_secs(1)).await;
    assert!(first_message(&client).await.unwrap().contains(&token));
}

#[tokio::test(start_paused = true)]
async fn a_node_reads_its_token_from_a_file() {
    let token = unsecured_token(&json!({}));
    let env = env(&[("/token", &format!("{token}\n"))]);
    let message = first_message(&fetching_client("file:/token", &env)).await.unwrap();
    assert!(message.contains(&format!("Bearer {token}\x01")), "{message:?}");
}
