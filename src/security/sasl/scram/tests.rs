//! Both sides of SCRAM against RFC 7677, each other, and wrong messages.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::*;
use crate::Principal;
use crate::sasl::tests::{Cluster, NOW_MS, SCRAM_MODULE, config, env, log_in};
use crate::sasl::{
    DelegationToken, ListenerSasl, LoginError, LoginModules, LoginSuccess, Mechanism,
    PasswordLogin, ScramMechanism, token_hmac,
};
use ottla_base::common::{Secret, lock};

// The example of RFC 7677, section 3, whose password is `pencil`.
const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
const CLIENT_FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
const SERVER_FIRST: &str =
    "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
const CLIENT_FINAL: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                            p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
const SERVER_FINAL: &str = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
const INVALID: &str = "Authentication failed during authentication due to invalid credentials \
                       with SASL mechanism SCRAM-SHA-256";

fn rfc_cluster() -> Arc<Cluster> {
    Cluster::with_user("user", "pencil", STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap())
}

fn users(cluster: &Arc<Cluster>) -> ScramUsers {
    ScramUsers::new(ScramMechanism::Sha256, cluster.clone(), Some(Secret::new("key")))
}

fn rfc_server(users: &ScramUsers) -> ScramServer {
    ScramServer::start(users, CLIENT_FIRST.as_bytes(), SERVER_NONCE, NOW_MS).unwrap().0
}

fn rfc_client() -> ScramClient {
    let login = ScramLogin::new(ScramMechanism::Sha256, "user", Secret::new("pencil"), false);
    ScramClient::new(Arc::new(login), CLIENT_NONCE.to_owned())
}

fn token(id: &str) -> DelegationToken {
    DelegationToken {
        id: id.into(),
        owner: Principal::user("owner"),
        requester: Principal::user("requester"),
        renewers: Vec::new(),
        issue_timestamp_ms: NOW_MS,
        max_timestamp_ms: NOW_MS + 9_000,
        expiry_timestamp_ms: NOW_MS + 5_000,
    }
}

fn listener(cluster: &Arc<Cluster>, token_key: &str) -> Arc<ListenerSasl> {
    let key = format!("delegation.token.secret.key={token_key}");
    let [sha256, sha512] = [256, 512]
        .map(|bits| format!(".scram-sha-{bits}.sasl.jaas.config={SCRAM_MODULE} user_x=y;"));
    let settings = ["sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512", &sha256, &sha512, &key];
    ListenerSasl::load("APP", &config(&settings, ""), &env(&[]), cluster.clone()).unwrap()
}

fn log_in_with(
    listener: &ListenerSasl,
    mechanism: ScramMechanism,
    options: &str,
    now_ms: i64,
) -> Result<LoginSuccess, String> {
    let modules = LoginModules::from_setting("", &format!("{SCRAM_MODULE} {options};")).unwrap();
    let client = PasswordLogin::scram(mechanism, &modules).unwrap();
    log_in(listener, Mechanism::Scram(mechanism), client.start(), now_ms)
}

#[test]
fn the_server_follows_the_example_of_rfc_7677() {
    let users = users(&rfc_cluster());
    let (server, challenge) =
        ScramServer::start(&users, CLIENT_FIRST.as_bytes(), SERVER_NONCE, NOW_MS).unwrap();
    assert_eq!(challenge, SERVER_FIRST.as_bytes());
    let success = server.finish(&users, CLIENT_FINAL.as_bytes(), NOW_MS).unwrap();
    assert_eq!(success.final_bytes, SERVER_FINAL.as_bytes());
    assert_eq!(success.principal, Principal::user("user"));
}

#[test]
fn the_client_follows_the_example_of_rfc_7677() {
    let mut client = rfc_client();
    assert_eq!(client.first_message(), CLIENT_FIRST.as_bytes());
    assert_eq!(client.step(SERVER_FIRST.as_bytes()), Ok(Some(CLIENT_FINAL.into())));
    assert_eq!(client.step(b"v=AAAA"), Err(LoginError::Scram("signature")));
    assert_eq!(client.step(SERVER_FINAL.as_bytes()), Ok(None));
}

#[test]
fn the_client_refuses_a_forged_challenge() {
    for [part, forgery, name] in [
        [CLIENT_NONCE, "other", "nonce"],
        ["s=W", "s=*", "salt"],
        ["4096", "1", "iteration count"],
        ["4096", "2000000000", "iteration count"],
    ] {
        let challenge = SERVER_FIRST.replace(part, forgery);
        assert_eq!(rfc_client().step(challenge.as_bytes()), Err(LoginError::Scram(name)));
    }
}

#[test]
fn a_client_derives_anew_when_the_salt_changes() {
    let login = Arc::new(ScramLogin::new(ScramMechanism::Sha256, "u", Secret::new("p"), false));
    for salt in [1, 1, 2] {
        let users = users(&Cluster::with_user("u", "p", vec![salt]));
        let mut client = ScramClient::new(login.clone(), "c".to_owned());
        let (server, challenge) =
            ScramServer::start(&users, &client.first_message(), "s", 0).unwrap();
        let proof = client.step(&challenge).unwrap().unwrap();
        assert_eq!(server.finish(&users, &proof, 0).unwrap().principal, Principal::user("u"));
    }
}

#[test]
fn a_wrong_first_message_fails_at_once() {
    let users = users(&rfc_cluster());
    let foreign = "Authentication failed: Client requested an authorization id that is different \
                   from username";
    let long = format!("n,,n=user,r={}", "x".repeat(5_000));
    for (message, error) in [
        ("n,a=user,n=user,r=c,other=a=b", None),
        ("n,a=admin,n=user,r=c", Some(foreign)),
        ("n,,n=nobody,r=c", Some(INVALID)),
        ("n,,n=user,r=c,tokenauth=true", Some(INVALID)),
        ("y,,n=user,r=c", Some(INVALID)),
        ("p=tls-unique,,n=user,r=c", Some(INVALID)),
        ("n,,n=user=,r=c", Some(INVALID)),
        ("n,,n=user,r=", Some(INVALID)),
        ("n,,n=user,r=c,", Some(INVALID)),
        ("n,,n=user,r=c,a=", Some(INVALID)),
        ("n,,n=user,r=c,=b", Some(INVALID)),
        ("n,,n=user,r=c,a1=b", Some(INVALID)),
        ("n,,n=user,r=c,a=\0", Some(INVALID)),
        (&long, Some(INVALID)),
        ("", Some(INVALID)),
    ] {
        let failure = ScramServer::start(&users, message.as_bytes(), "s", NOW_MS).err();
        assert_eq!(failure.map(|it| it.message(false)).as_deref(), error, "{message}");
    }
}

/// The nonce is CVE-2024-56128. The proofs are right for the messages that come with them.
#[test]
fn the_final_message_must_be_well_formed_and_its_nonce_equal() {
    let users = users(&rfc_cluster());
    let (mechanism, salt) = (ScramMechanism::Sha256, users.user("user").unwrap().salt);
    let key = mechanism.client_key(&mechanism.salted_password("pencil", &salt, 4096));
    let nonce = format!("{CLIENT_NONCE}{SERVER_NONCE}");
    for (start, is_accepted) in [
        (format!("c=biws,r={nonce}"), true),
        (format!("c=biws,r={nonce},a=b"), true),
        (format!("c=biws,r={CLIENT_NONCE}{nonce}"), false),
        (format!("c=!!!!,r={nonce}"), false),
        (format!("c=biws,r={nonce},a="), false),
    ] {
        let transcript = format!("{},{SERVER_FIRST},{start}", &CLIENT_FIRST[3..]);
        let proof = xor(&key, &mechanism.hmac(&mechanism.hash(&key), transcript.as_bytes()));
        let message = format!("{start},p={}", STANDARD.encode(proof));
        let result = rfc_server(&users).finish(&users, message.as_bytes(), NOW_MS);
        assert_eq!(result.is_ok(), is_accepted, "{message}");
    }
}

#[test]
fn a_wrong_proof_gets_the_text_of_an_unknown_user() {
    let users = users(&rfc_cluster());
    let (start, proof) = CLIENT_FINAL.split_once(",p=").unwrap();
    let longer = STANDARD.encode([STANDARD.decode(proof).unwrap(), vec![0]].concat());
    for proof in ["", "*", "AAAA", &proof.replace('d', "e"), &longer] {
        let message = format!("{start},p={proof}");
        let failure = rfc_server(&users).finish(&users, message.as_bytes(), NOW_MS).err().unwrap();
        assert_eq!(failure.message(false), INVALID);
        assert_eq!(failure.message(true), INVALID.replace("during ", "during re-"));
    }
}

#[test]
fn a_login_that_began_before_the_user_was_removed_fails() {
    let cluster = rfc_cluster();
    let users = users(&cluster);
    let server = rfc_server(&users);
    lock(&cluster.users).clear();
    assert!(server.finish(&users, CLIENT_FINAL.as_bytes(), NOW_MS).is_err());
}

#[tokio::test]
async fn only_the_users_of_the_metadata_log_log_in() {
    let listener = listener(&Cluster::with_user("a=b,c", "p", vec![1]), "");
    for (mechanism, options, name) in [
        (ScramMechanism::Sha256, r#"username="a=b,c" password=p"#, Some("a=b,c")),
        (ScramMechanism::Sha256, r#"username="a=b,c" password=q"#, None),
        (ScramMechanism::Sha512, r#"username="a=b,c" password=p"#, None),
        // Kafka ignores `user_` options of a SCRAM module, and old files often have some.
        (ScramMechanism::Sha256, "username=x password=y", None),
    ] {
        let success = log_in_with(&listener, mechanism, options, NOW_MS).ok();
        assert_eq!(success.map(|it| it.principal), name.map(Principal::user), "{options}");
    }
}

#[tokio::test]
async fn a_token_logs_its_owner_in_until_it_expires() {
    let cluster = Arc::new(Cluster::default());
    lock(&cluster.tokens).extend([token("t1"), token("t2")]);
    let keyless = listener(&cluster, "");
    let listener = listener(&cluster, "key");
    let hmac = STANDARD.encode(token_hmac(&Secret::new("key"), "t1"));
    let options = format!("username=t1 password=\"{hmac}\" tokenauth=True");
    for mechanism in ScramMechanism::ALL {
        let success = log_in_with(&listener, mechanism, &options, NOW_MS).unwrap();
        assert_eq!(success.principal, Principal::user("owner"));
        assert_eq!(
            (success.is_token_authenticated, success.expiry_ms),
            (true, Some(NOW_MS + 5_000))
        );
    }
    for (listener, options, now_ms) in [
        (&listener, options.replace("True", "false"), NOW_MS),
        (&listener, options.replace("=t1", "=t2"), NOW_MS),
        (&listener, options.clone(), NOW_MS + 5_001),
        (&keyless, options.clone(), NOW_MS),
    ] {
        let result = log_in_with(listener, ScramMechanism::Sha256, &options, now_ms);
        assert_eq!(result.err().as_deref(), Some(INVALID), "{options}");
    }
}

#[test]
fn a_tokens_hmac_is_hmac_sha_512() {
    // Test case 2 of RFC 4231.
    let hmac = token_hmac(&Secret::new("Jefe"), "what do ya want for nothing?");
    assert_eq!((hmac.len(), &hmac[..4]), (64, &[0x16, 0x4b, 0x7a, 0x7b][..]));
}

#[test]
fn the_credentials_of_removed_tokens_do_not_pile_up() {
    let cluster = Arc::new(Cluster::default());
    let users = users(&cluster);
    for id in 0..500 {
        let token = token(&id.to_string());
        *lock(&cluster.tokens) = vec![token.clone()];
        let salt = || users.token_credential(&token).unwrap().salt().to_vec();
        assert_eq!(salt(), salt(), "a token's credential is kept");
    }
    assert!(users.cached_token_count() <= 64);
}
