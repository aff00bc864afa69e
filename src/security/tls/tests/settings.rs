//! The settings of a listener, and the certificates of `--tls auto`.

use super::*;
use crate::tls::generate;

fn node_keys() -> SslKeys {
    inline_keys(&text_fixture("node.pem"), &text_fixture("ca.pem"))
}

fn list(text: &str) -> Vec<String> {
    text.split_terminator(',').map(str::to_owned).collect()
}

#[tokio::test]
async fn client_auth_decides_who_is_anonymous_and_who_is_refused() {
    let [known, authority] = ["node.pem", "ca.pem"].map(text_fixture);
    let foreign = TestCertificate::authority("other").issue("stranger").key_store();
    let anonymous = Ok("User:ANONYMOUS");
    #[rustfmt::skip]
    let table = [
        (ClientAuth::None,      &*known,  anonymous),
        (ClientAuth::Requested, &known,   Ok("User:CN=node")),
        (ClientAuth::Requested, "",       anonymous),
        (ClientAuth::Requested, &foreign, anonymous),
        (ClientAuth::Required,  "",       Err("peer sent no certificates")),
    ];
    for (client_auth, key_store, expected) in table {
        let result =
            connect(&inline_keys(key_store, &authority), &SslKeys { client_auth, ..node_keys() });
        assert_outcome(result, expected, &format!("{client_auth:?}"));
    }
}

#[tokio::test]
async fn a_subject_that_fits_no_rule_has_no_principal() {
    let table = [("RULE:CN=(.*)/$1/U", Ok("User:NODE")), ("RULE:O=.*/x/", Err("fits none of"))];
    for (rules, expected) in table {
        let keys = SslKeys { principal_mapping_rules: rules.to_owned(), ..node_keys() };
        assert_outcome(connect(&keys, &keys), expected, rules);
    }
}

#[tokio::test]
async fn without_a_key_store_every_handshake_fails_with_alert_40() {
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let client = SslKeys { enabled_protocols: list(protocol), ..node_keys() };
        assert_outcome(connect(&client, &SslKeys::default()), Err("HandshakeFailure"), protocol);
    }
}

#[tokio::test]
async fn protocols_and_ciphers_that_are_missing_are_skipped_while_one_is_left() {
    let (cbc, gcm) = ("TLS_RSA_WITH_AES_128_CBC_SHA", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256");
    #[rustfmt::skip]
    let table = [
        ("",                "",                       Ok("TLS13_AES_256_GCM_SHA384")),
        ("TLSv1.3",         "TLS_AES_128_GCM_SHA256", Ok("TLS13_AES_128_GCM_SHA256")),
        ("TLSv1.1,TLSv1.2", "",                       Ok("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384")),
        ("TLSv1.2,TLSv1.3", &format!("{cbc},{gcm}"),  Ok(gcm)),
        ("TLSv1.3",         gcm,                      Err("ssl.cipher.suites has no supported suite")),
        ("TLSv1.1",         "",                       Err("ssl.enabled.protocols has neither")),
    ];
    let client = load(&node_keys()).unwrap();
    for (protocols, suites, expected) in table {
        let keys = SslKeys {
            enabled_protocols: list(protocols),
            cipher_suites: list(suites),
            ..node_keys()
        };
        let result = load(&keys)
            .and_then(|server| run_handshake(&client, server.server_config(), "localhost"))
            .map(|[end, _]| format!("{:?}", end.negotiated_cipher_suite().unwrap().suite()));
        assert_outcome(result, expected, &format!("{protocols} {suites}"));
    }
}

#[tokio::test]
async fn settings_that_contradict_each_other_are_refused() {
    let (none, path) = (SslKeys::default, || Some(String::new()));
    #[rustfmt::skip]
    let table = [
        (SslKeys { keystore_location: path(), ..node_keys() },       "both ssl.keystore.location and"),
        (SslKeys { truststore_location: path(), ..node_keys() },     "both ssl.truststore.location and"),
        (SslKeys { keystore_password: secret("a"), ..node_keys() },  "cannot be specified with PEM"),
        (SslKeys { keystore_key: secret("a"), ..none() },            "must be set together"),
        (SslKeys { truststore_password: secret("a"), ..none() },     "ssl.truststore.location is not"),
    ];
    for (keys, reason) in table {
        assert_outcome(load(&keys).map(|_| String::new()), Err(reason), "");
    }
}

#[tokio::test]
async fn generated_certificates_fit_their_hosts_and_keep_their_authority() {
    let env = simulated_env();
    let hosts = ["Broker_1.test", "192.0.2.1", "", "no host"].map(str::to_owned);
    let make = |now_ms| generate(Path::new("/tls"), &hosts, &env.files, now_ms).unwrap();
    let files = make(NOW_MS);
    let load = |key_store: &Path| {
        let keys = SslKeys {
            keystore_location: Some(key_store.display().to_string()),
            truststore_location: Some(files.authority.display().to_string()),
            client_auth: ClientAuth::Required,
            ..SslKeys::default()
        };
        ListenerTls::load("TEST", &keys, &env).unwrap()
    };
    let (old_client, old_node) = (load(&files.client), load(&files.server));
    make(NOW_MS + 1000);
    let node = load(&files.server);
    for host in ["localhost", "127.0.0.1", "::1", "broker_1.test", "192.0.2.1"] {
        assert_outcome(handshake(&old_client, &node, host), Ok("User:CN=client"), host);
    }
    assert_outcome(handshake(&old_node, &node, "localhost"), Ok("User:CN=ottla"), "a node");

    let authority = env.files.read(&files.authority).unwrap();
    make(NOW_MS + 7_000 * DAY_MS);
    assert_ne!(env.files.read(&files.authority).unwrap(), authority, "it would expire too soon");
}
