//! The formats of stores, and the errors for those that cannot be used.

use super::*;
use crate::tls::KeyStore;
use crate::tls::names::{distinguished_name, parse_certificate};

const STORE: Option<&str> = Some("store-secret");
const KEY: Option<&str> = Some("key-secret");

fn key_store(file: &str, password: Option<&str>, key_password: Option<&str>) -> SslKeys {
    SslKeys {
        keystore_location: Some(fixture_path(file)),
        keystore_password: password.and_then(secret),
        key_password: key_password.and_then(secret),
        ..inline_keys("", &text_fixture("ca.pem"))
    }
}

fn subjects(store: &KeyStore) -> String {
    let parsed = store.certificates.iter().map(|it| parse_certificate(it).unwrap());
    parsed.map(|it| distinguished_name(it.subject())).collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn every_kind_of_key_store_serves_and_logs_in() {
    #[rustfmt::skip]
    let table = [
        ("node.pem",           None,     None),
        ("pbes2.pem",          None,     KEY),
        ("3des.pem",           None,     KEY),
        ("SHA1-RC4-128.pem",   None,     KEY),
        ("SHA1-RC4-40.pem",    None,     KEY),
        ("MD5-DES.pem",        None,     KEY),
        ("openssl.p12",        STORE,    None),
        ("openssl-old.p12",    STORE,    None),
        ("bouncy-castle.p12",  STORE,    None),
        ("java.jceks",         STORE,    KEY),
        ("openssl-legacy.p12", STORE,    None),
        ("openssl-empty.p12",  Some(""), None),
        ("java.jks",           STORE,    KEY),
        ("java.pkcs12",        STORE,    KEY),
    ];
    for (file, password, key_password) in table {
        let tls = load(&key_store(file, password, key_password)).unwrap();
        assert_outcome(handshake(&tls, &tls, "localhost"), Ok("User:CN=node"), file);
    }
}

#[tokio::test]
async fn a_self_signed_ec_key_of_keytool_is_its_own_trust_store() {
    for name in ["keytool.jks", "keytool-p521.jks"] {
        let keys = SslKeys {
            truststore_location: Some(fixture_path(name)),
            truststore_certificates: None,
            ..key_store(name, STORE, None)
        };
        assert_eq!(connect(&keys, &keys).unwrap(), "User:CN=localhost", "{name}");
    }
}

#[test]
fn a_trust_store_trusts_its_entries_but_not_the_issuers_of_a_key() {
    #[rustfmt::skip]
    let table = [
        ("ca.pem",            None,  "CN=ca"),
        ("trusted.pem",       None,  "CN=ca"),
        ("java-trust.jks",    None,  "CN=ca"),
        ("java-trust.pkcs12", STORE, "CN=ca"),
        ("openssl-trust.p12", STORE, "CN=ca"),
        ("openssl.p12",       STORE, "CN=node"),
        ("java.jks",          STORE, "CN=ca CN=node"),
    ];
    for (file, password, trusted) in table {
        assert_eq!(subjects(&KeyStore::read(&fixture(file), password, None).unwrap()), trusted);
    }
}

#[tokio::test]
async fn pem_may_have_any_line_ends_and_any_order() {
    let text = text_fixture("node.pem");
    let mut blocks: Vec<_> = text.split("-----BEGIN").skip(1).collect();
    blocks.reverse();
    let table = [
        text.replace('\n', " "),
        text.replace('\n', "\\n"),
        text.replace('\n', ""),
        text.replace("-----", "----").replace('=', ""),
        text.replace(" CERTIFICATE", " X509 CERTIFICATE"),
        text.replace("BEGIN CERTIFICATE-----\n", "BEGIN CERTIFICATE-----\nComment: a\n\n"),
        format!("\u{feff}Bag Attributes\r\n{}", text.replace('\n', "\r\n")),
        format!("-----BEGIN{}", blocks.join("-----BEGIN")),
    ];
    for text in table {
        let keys = inline_keys(&text, &text_fixture("ca.pem"));
        assert_outcome(connect(&keys, &keys), Ok("User:CN=node"), &text);
    }
}

#[tokio::test]
async fn an_error_names_the_setting_the_file_and_the_cause_but_no_password() {
    let wrong = Some("wrong-secret");
    #[rustfmt::skip]
    let table = [
        ("java.jks",           wrong, KEY,   "Keystore was tampered with, or password was incorrect"),
        ("java.jks",           STORE, None,  "Cannot recover key with ssl.key.password"),
        ("java.jks",           None,  KEY,   "ssl.keystore.password is not set"),
        ("openssl.p12",        wrong, None,  "keystore password was incorrect"),
        ("openssl-legacy.p12", STORE, wrong, "Cannot recover key with ssl.key.password"),
        ("java.jceks",         STORE, wrong, "Cannot recover key with ssl.key.password"),
        ("SHA1-RC4-40.pem",    None,  wrong, "Cannot recover key with ssl.key.password"),
        ("pbes2.pem",          None,  None,  "Cannot recover key with ssl.key.password"),
        ("node.pem",           STORE, None,  "ssl.keystore.password cannot be specified with PEM format"),
        ("ca.pem",             None,  None,  "it has no private key"),
        ("make.sh",            STORE, None,  "it is neither JKS, PKCS12 nor PEM; if it is PEM, its encoding may be the cause, so save it as UTF-8"),
        ("",                   STORE, None,  "it is not a regular file"),
    ];
    for (file, password, key_password, cause) in table {
        let message = load(&key_store(file, password, key_password)).err().unwrap();
        let source = format!("ssl.keystore.location `{}`", fixture_path(file));
        assert_eq!(message, format!("TLS of listener TEST: cannot load {source}: {cause}"));
    }
}

#[tokio::test]
async fn a_key_must_belong_to_its_certificate() {
    let authority = TestCertificate::authority("ca");
    let mixed = KeyPair::generate().unwrap().serialize_pem() + &authority.certificate;
    let message = load(&inline_keys(&mixed, &authority.certificate)).err().unwrap();
    assert!(message.ends_with("its private key belongs to none of its certificates"), "{message}");
}

#[test]
fn a_line_end_after_a_binary_store_is_ignored() {
    for [file, end] in [["java.jks", "\n"], ["java.jks", "\r\n"], ["openssl.p12", "\n"]] {
        let mut bytes = fixture(file);
        bytes.extend_from_slice(end.as_bytes());
        assert!(KeyStore::read(&bytes, STORE, None).is_ok(), "{file}");
        assert!(KeyStore::read(&bytes, KEY, None).is_err(), "{file}");
    }
}

#[test]
fn a_store_that_is_cut_off_is_refused() {
    for file in ["java.jks", "openssl.p12", "bouncy-castle.p12", "ca.pem"] {
        let bytes = fixture(file);
        let password = STORE.filter(|_| file != "ca.pem");
        for length in (0..bytes.len() - 30).step_by(7) {
            assert!(KeyStore::read(&bytes[..length], password, None).is_err(), "{file} {length}");
        }
    }
}

#[test]
fn a_store_that_is_nested_without_end_is_refused() {
    let bytes = [[0x30, 0x80].repeat(100_000), [0, 0].repeat(100_000)].concat();
    assert!(KeyStore::read(&bytes, STORE, None).is_err());
}

#[test]
fn a_subject_is_written_as_java_writes_it() {
    let store = KeyStore::read(&fixture("names.pem"), None, None).unwrap();
    let by_java = r#"CN=a\+b,2.5.4.5=#13023432,1.2.840.113549.1.9.1=#1603614062,L=\ Köln\ ,OU=x\=y\#z+UID=7,O=a\, b\; \"c\" \<d\>,C=DE,DC=org"#;
    assert_eq!(subjects(&store), by_java);
}
