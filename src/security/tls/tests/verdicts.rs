//! Ottla's verdicts on chains and host names beside Kafka's, which `fixtures/verdicts.py` records.

use super::*;
use crate::tls::adapters::WallClock;
use crate::tls::trust::PeerRole;
use crate::tls::{KeyStore, TrustStore, server_name};

/// What Kafka admits and Ottla refuses, with the reason. docs/reference/differences.md has them all.
#[rustfmt::skip]
const STRICTER: [(&str, &str); 17] = [
    ("root-expired",                 "has expired"),
    ("rootnc-out",                   "name constraints do not permit"),
    ("nc-host-cn-wildcard",          "name constraints do not permit"),
    ("nc-host-excl-wildcard",        "name constraints do not permit"),
    ("nc-empty-email",               "name constraints do not permit"),
    ("nc-empty-uri",                 "name constraints do not permit"),
    ("nc-empty-ip",                  "name constraints do not permit"),
    ("subject-empty-part",           "has a malformed name"),
    ("inter-trusted-v1",             "is not an authority"),
    ("policy-any-inhibited-noncrit", "lacks a policy"),
    ("sha1",                         "too weak or not supported"),
    ("sha224",                       "too weak or not supported"),
    ("ec-sha224",                    "too weak or not supported"),
    ("rsa1024",                      "has a key that is none of"),
    ("rsa1024-ca",                   "has a key that is none of"),
    ("ed448",                        "has a key that is none of"),
    ("ed448-ca",                     "has a key that is none of"),
];

/// The host `a_b.test` with a certificate for exactly that name. Java refuses every name with an
/// underscore, but Compose makes such names, and nodes have always been able to use them.
const UNDERSCORE: &str = "host-18";

struct Case<'a> {
    name: &'a str,
    /// Where the server that shows the chain was reached. A client has none.
    host: Option<&'a str>,
    kafka_admits: bool,
    /// The chain, after its key unless that is the common one.
    pem: &'a str,
}

/// Returns the common key with the trusted certificates, and the cases.
fn read_cases(text: &str) -> (&str, Vec<Case<'_>>) {
    let mut sections = text.split("# ");
    let common = sections.next().unwrap();
    let cases = sections.map(|section| {
        let (head, pem) = section.split_once('\n').unwrap();
        let [name, host, verdict] = head.split(' ').collect::<Vec<_>>().try_into().unwrap();
        let host = Some(host).filter(|host| *host != "-");
        Case { name, host, kafka_admits: verdict == "admitted", pem }
    });
    (common, cases.collect())
}

#[tokio::test]
async fn a_chain_gets_kafkas_verdict_or_a_documented_one() {
    let text = text_fixture("verdicts.pem");
    let (common, cases) = read_cases(&text);
    let store = TrustStore::new(KeyStore::read_pem(common, None).unwrap()).unwrap();
    let now = WallClock::now(&simulated_env().clock);
    let mut differences = Vec::new();
    for case in &cases {
        let chain = KeyStore::read_pem(case.pem, None).unwrap().certificates;
        let server = case.host.map(|host| server_name(host).unwrap());
        let role = server.as_ref().map_or(PeerRole::Client, |it| PeerRole::Server(Some(it)));
        let result = store.verify(&chain[0], &chain[1..], role, now).map_err(|it| it.to_string());
        let is_expected = match STRICTER.iter().find(|(name, _)| *name == case.name) {
            Some((_, why)) => {
                case.kafka_admits && result.as_ref().is_err_and(|it| it.contains(why))
            }
            None => result.is_ok() == (case.kafka_admits != (case.name == UNDERSCORE)),
        };
        if !is_expected {
            differences.push(format!("{}: Kafka {}, {result:?}", case.name, case.kafka_admits));
        }
    }
    assert!(cases.len() > 200 && differences.is_empty(), "{differences:#?}");
}

#[tokio::test]
async fn what_both_admit_completes_a_handshake_in_either_protocol() {
    let text = text_fixture("verdicts.pem");
    let (common, mut cases) = read_cases(&text);
    let (common_key, trusted) = common.split_at(common.find("-----BEGIN CERT").unwrap());
    cases.retain(|case| case.kafka_admits && STRICTER.iter().all(|(name, _)| *name != case.name));
    let own = TestCertificate::new("own", None, |_| ());
    let mut failures = Vec::new();
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let load = |keys| load(&SslKeys { enabled_protocols: vec![protocol.into()], ..keys });
        let judge = load(inline_keys(&own.key_store(), trusted)).unwrap();
        // In TLS 1.2, rustls checks what an RSASSA-PSS key has signed, but does not sign with one.
        let has_pss_key = |case: &Case<'_>| ["pss-key", "pss-key-as-server"].contains(&case.name);
        for case in cases.iter().filter(|case| protocol == "TLSv1.3" || !has_pss_key(case)) {
            let key = if case.pem.contains("PRIVATE KEY") { "" } else { common_key };
            let peer = load(inline_keys(&[key, case.pem].concat(), &own.certificate));
            let result = peer.and_then(|peer| match case.host {
                Some(host) => handshake(&judge, &peer, host),
                None => handshake(&peer, &judge, "localhost"),
            });
            failures.extend(result.err().map(|error| format!("{} {protocol}: {error}", case.name)));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}
