//! Logins from the settings to the principal, and the helpers of the mechanisms' own tests.

use std::sync::{Arc, Mutex};

use super::*;
use crate::Principal;
use ottla_base::common::lock;
use ottla_base::env::{Env, Files, Random, Tasks};
use ottla_config::{self as config, BrokerConfig, StartupSources};

pub const NOW_MS: i64 = 1_700_000_000_000;
pub const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
pub const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const LOGIN_FILE: &str = "-Djava.security.auth.login.config=/etc/login.conf";

/// Stands in for the metadata log. Its users have a credential for SCRAM-SHA-256 only.
#[derive(Default)]
pub struct Cluster {
    pub users: Mutex<Vec<(String, ScramCredential)>>,
    pub tokens: Mutex<Vec<DelegationToken>>,
    /// Stands in for the second credential of a user of the settings.
    latin1: Option<ScramCredential>,
}

impl CredentialSource for Cluster {
    fn scram_credential(&self, name: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let user = lock(&self.users).iter().find(|user| user.0 == name).cloned();
        user.filter(|_| mechanism == ScramMechanism::Sha256).map(|user| user.1)
    }

    fn latin1_credential(&self, _: &str, _: ScramMechanism) -> Option<ScramCredential> {
        self.latin1.clone()
    }

    fn token(&self, id: &str) -> Option<DelegationToken> {
        lock(&self.tokens).iter().find(|token| &*token.id == id).cloned()
    }
}

impl Cluster {
    pub fn with_user(name: &str, password: &str, salt: Vec<u8>) -> Arc<Self> {
        let user = ScramCredential::from_password(ScramMechanism::Sha256, password, salt, 4096);
        Arc::new(Self { users: Mutex::new(vec![(name.to_owned(), user)]), ..Self::default() })
    }
}

pub fn env(files: &[(&str, &str)]) -> Env {
    Env {
        files: Files::with_contents(files),
        tasks: Tasks::simulated(Random::seeded(2)),
        ..Env::simulated(NOW_MS)
    }
}

/// Each setting is `key=value`, where a leading `.` stands for the prefix of the listener `APP`.
pub fn config(settings: &[&str], java_options: &str) -> BrokerConfig {
    let argument = |setting: &&str| {
        let (key, value) = setting.split_once('=').unwrap();
        let prefix = if key.starts_with('.') { "listener.name.app" } else { "" };
        (String::new(), format!("{prefix}{key}"), value.to_owned())
    };
    let sources = StartupSources {
        arguments: settings.iter().map(argument).collect(),
        variables: vec![("KAFKA_OPTS".to_owned(), java_options.to_owned())],
        ..StartupSources::default()
    };
    config::load(&sources).unwrap().0
}

pub fn listener(config: &BrokerConfig, env: &Env) -> Result<Arc<ListenerSasl>, String> {
    let cluster = Arc::new(Cluster::default());
    ListenerSasl::load("APP", config, env, cluster).map_err(|error| error.to_string())
}

/// Runs both sides. The error is the text that the client gets.
pub fn log_in(
    listener: &ListenerSasl,
    mechanism: Mechanism,
    mut client: ClientExchange,
    now_ms: i64,
) -> Result<LoginSuccess, String> {
    let mut server = listener.start(mechanism).unwrap();
    let mut message = client.first_message();
    loop {
        match server.step(&message, now_ms) {
            ServerStep::Challenge(challenge) => match client.step(&challenge).unwrap() {
                ClientStep::Send(next) => message = next,
                ClientStep::Done => panic!("the client is done before the server"),
            },
            ServerStep::Success(success) => {
                assert!(matches!(client.step(&success.final_bytes), Ok(ClientStep::Done)));
                return Ok(success);
            }
            ServerStep::Failure(failure) => {
                return Err(failure.message(false));
            }
        }
    }
}

/// The name that a PLAIN message logs in under, or the text of its failure.
fn plain(listener: &ListenerSasl, message: &str) -> String {
    match listener.start(Mechanism::Plain).unwrap().step(message.as_bytes(), NOW_MS) {
        ServerStep::Success(success) => success.principal.to_string(),
        ServerStep::Failure(failure) => {
            assert!(!failure.reason.contains("s3cret"), "{}", failure.reason);
            failure.message(false)
        }
        ServerStep::Challenge(_) => panic!("PLAIN has no challenge"),
    }
}

fn plain_config(options: &str) -> BrokerConfig {
    let jaas = format!(".plain.sasl.jaas.config={PLAIN_MODULE} {options};");
    config(&["sasl.enabled.mechanisms=PLAIN", &jaas], "")
}

#[tokio::test]
async fn plain_answers_with_kafkas_texts() {
    let config = plain_config(r#"username=own password=s3cret user_admin=s3cret user_none="""#);
    let listener = listener(&config, &env(&[])).unwrap();
    let invalid = "Authentication failed: Invalid username or password";
    let foreign = "Authentication failed: Client requested an authorization id that is different \
                   from username";
    for [message, outcome] in [
        ["\0admin\0s3cret", "User:admin"],
        ["admin\0admin\0s3cret", "User:admin"],
        ["bob\0admin\0s3cret", foreign],
        ["bob\0admin\0guess", invalid],
        ["\0admin\0s3cre", invalid],
        ["\0admin\0s3cret2", invalid],
        ["\0Admin\0s3cret", invalid],
        ["\0own\0s3cret", invalid],
        ["\0s3cret\0admin", invalid],
        ["\0\0s3cret", "Authentication failed: username not specified"],
        ["\0none\0", "Authentication failed: password not specified"],
        ["", "Invalid SASL/PLAIN response: expected 3 tokens, got 1"],
        ["\0admin\0s3cret\0\0\0", "Invalid SASL/PLAIN response: expected 3 tokens, got 4"],
    ] {
        assert_eq!(plain(&listener, message), outcome, "{message:?}");
    }
}

#[tokio::test]
async fn an_exchange_that_has_failed_takes_no_second_guess() {
    let listener = listener(&plain_config("user_a=b"), &env(&[])).unwrap();
    let mut exchange = listener.start(Mechanism::Plain).unwrap();
    for message in [b"\0a\0x", b"\0a\0b"] {
        assert!(matches!(exchange.step(message, NOW_MS), ServerStep::Failure(_)));
    }
    assert!(listener.start(Mechanism::OAuthBearer).is_none());
}

#[tokio::test]
async fn the_setting_beats_the_listeners_section_which_beats_kafka_server() {
    let general = format!("KafkaServer {{ {PLAIN_MODULE} user_general=p; {SCRAM_MODULE}; }};\r\n");
    let own = format!("app.KafkaServer {{ {PLAIN_MODULE} user_own=\"${{pw}}\"; }};\r\n");
    let unused = "Client { org.apache.zookeeper.server.auth.DigestLoginModule required; };";
    let setting = format!(".plain.sasl.jaas.config={PLAIN_MODULE} user_setting=p;");
    let enabled = "sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN";
    for (file, settings, user) in [
        (format!("\u{feff}{unused}{general}"), &[enabled][..], "general"),
        (format!("{general}{own}"), &[enabled], "own"),
        (format!("{general}{own}"), &[enabled, &setting], "setting"),
    ] {
        let config = config(settings, &format!("-Xmx1g {LOGIN_FILE} -Dpw=p"));
        let listener = listener(&config, &env(&[("/etc/login.conf", &file)])).unwrap();
        assert!(listener.mechanisms().map(Mechanism::name).eq(["SCRAM-SHA-512", "PLAIN"]));
        for name in ["general", "own", "setting"] {
            let outcome = plain(&listener, &format!("\0{name}\0p"));
            assert_eq!(outcome.starts_with("User:"), name == user, "{name} beside {user}");
        }
    }
}

#[tokio::test]
async fn a_missing_or_foreign_login_module_stops_the_start() {
    let key = "listener.name.app.plain.sasl.jaas.config";
    let unprefixed = format!("sasl.jaas.config={PLAIN_MODULE} user_a=s3cret;");
    let jndi = format!("{key}=com.sun.security.auth.module.JndiLoginModule required a=s3cret;");
    let unquoted = format!("{key}={PLAIN_MODULE} user_a=1s3cret;");
    let kerberos = "KafkaServer { com.sun.security.auth.module.Krb5LoginModule required; };";
    let other = "sasl.server.max.receive.size=1000";
    for [setting, options, file, error] in [
        [&unprefixed, "", "", "plain.sasl.jaas.config: it is not set"],
        [&jndi, "", "", "JndiLoginModule cannot be loaded"],
        [&unquoted, "", "", "plain.sasl.jaas.config: line 1, column 73: expected a value"],
        [
            other,
            LOGIN_FILE,
            kerberos,
            "login.conf: com.sun.security.auth.module.Krb5LoginModule is",
        ],
        [other, LOGIN_FILE, "KafkaServer {\n s3cret;", "/etc/login.conf: line 2, column 8"],
        [
            other,
            LOGIN_FILE,
            "KafkaServer {};",
            "Could not find a 'KafkaServer' or 'app.KafkaServer'",
        ],
        [other, "-Djava.security.auth.login.config==file:/none", "", "login file /none: "],
    ] {
        let config = config(&["sasl.enabled.mechanisms=PLAIN", setting], options);
        let message = listener(&config, &env(&[("/etc/login.conf", file)])).err().unwrap();
        assert!(message.contains(error) && !message.contains("s3cret"), "{message}");
    }
}

#[tokio::test]
async fn a_node_logs_in_with_the_name_and_password_of_its_module() {
    let (config, env) = (plain_config("username=node password=p user_node=p"), env(&[]));
    let client = ClientLogin::load("APP", "PLAIN", &config, &env).unwrap();
    let (listener, exchange) = (listener(&config, &env).unwrap(), client.start().await.unwrap());
    let success = log_in(&listener, client.mechanism(), exchange, NOW_MS).unwrap();
    assert_eq!((success.principal, success.expiry_ms), (Principal::user("node"), None));

    let nameless = ClientLogin::load("APP", "PLAIN", &plain_config("user_a=b"), &env).unwrap();
    let error = nameless.start().await.err().unwrap().to_string();
    assert!(error.contains("no option username"), "{error}");
    let error = ClientLogin::load("APP", "GSSAPI", &config, &env).err().unwrap();
    assert!(error.reason.contains("no mechanism GSSAPI"), "{error}");
}

#[tokio::test]
async fn http_takes_the_passwords_of_plain_and_scram_users() {
    let plain = format!(r#".plain.sasl.jaas.config={PLAIN_MODULE} user_pat=p user_none="";"#);
    let scram = format!(".scram-sha-256.sasl.jaas.config={SCRAM_MODULE};");
    let config = config(&["sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", &plain, &scram], "");
    let cluster = Cluster::with_user("sam", "s", vec![1]);
    let listeners = [ListenerSasl::load("APP", &config, &env(&[]), cluster).unwrap()];
    for (name, password, is_accepted) in
        [("pat", "p", true), ("sam", "s", true), ("sam", "p", false), ("none", "", false)]
    {
        let principal = is_accepted.then(|| Principal::user(name));
        assert_eq!(check_password(&listeners, name, password), principal, "{name}");
    }
}

/// A password, and what Java's `Properties.load` makes of it in a file that is saved as UTF-8.
const READINGS: [[&str; 2]; 4] = [
    ["grün§1", "grÃ¼nÂ§1"],
    ["Straße€", "StraÃ\u{9f}eâ\u{82}¬"],
    ["密", "å¯\u{86}"],
    ["a😀", "að\u{9f}\u{98}\u{80}"],
];

/// Kafka admits the second reading if its password is in the settings, and else the first.
#[tokio::test]
async fn plain_admits_a_password_and_a_name_as_written_and_as_java_reads_them() {
    for [written, misread] in READINGS {
        let options = format!("user_a=\"{written}\" \"user_{written}\"=p");
        let file = format!("KafkaServer {{ {PLAIN_MODULE} {options}; }};");
        for config in
            [plain_config(&options), config(&["sasl.enabled.mechanisms=PLAIN"], LOGIN_FILE)]
        {
            let listener = listener(&config, &env(&[("/etc/login.conf", &file)])).unwrap();
            for text in [written, misread] {
                assert_eq!(plain(&listener, &format!("\0a\0{text}")), "User:a");
                assert_eq!(
                    plain(&listener, &format!("{text}\0{text}\0p")),
                    format!("User:{written}")
                );
                let principal = check_password(std::slice::from_ref(&listener), "a", text);
                assert_eq!(principal, Some(Principal::user("a")));
            }
            for wrong in
                [read_as_latin1(misread).expose(), &written.replace(|it: char| !it.is_ascii(), "?")]
            {
                assert!(
                    plain(&listener, &format!("\0a\0{wrong}")).ends_with("or password"),
                    "{wrong}"
                );
            }
        }
    }
    let namesakes = listener(&plain_config("user_ü=a user_Ã¼=b"), &env(&[])).unwrap();
    assert_eq!(plain(&namesakes, "\0Ã¼\0b"), "User:Ã¼");
    assert!(plain(&namesakes, "\0Ã¼\0a").ends_with("or password"));
}

#[tokio::test]
async fn scram_admits_both_readings_of_a_known_password_and_a_client_sends_it_as_written() {
    let jaas = format!(".scram-sha-256.sasl.jaas.config={SCRAM_MODULE};");
    let config = config(&["sasl.enabled.mechanisms=SCRAM-SHA-256", &jaas], "");
    let hash = ScramMechanism::Sha256;
    let attempts = |stored: &str, second: Option<&str>, offer: &str| {
        let derive = |password| ScramCredential::from_password(hash, password, vec![1], 4096);
        let users = Mutex::new(vec![("a".to_owned(), derive(stored))]);
        let cluster = Cluster { users, latin1: second.map(derive), ..Cluster::default() };
        let listener = ListenerSasl::load("APP", &config, &env(&[]), Arc::new(cluster)).unwrap();
        let text = format!("{SCRAM_MODULE} username=a password=\"{offer}\";");
        let client =
            PasswordLogin::scram(hash, &LoginModules::from_setting("", &text).unwrap()).unwrap();
        [(); 3].map(|()| log_in(&listener, Mechanism::Scram(hash), client.start(), NOW_MS).is_ok())
    };
    for [written, misread] in READINGS {
        assert_eq!(read_as_latin1(written).expose(), misread);
        assert_eq!(attempts(written, Some(misread), written), [true; 3]);
        assert_eq!(attempts(written, Some(misread), misread), [true; 3]);
        assert_eq!(attempts(written, Some(misread), "öther"), [false; 3]);
        // Kafka's tool has stored this one from a file.
        assert_eq!(attempts(misread, None, written), [false; 3]);
        assert_eq!(attempts(misread, None, misread), [true; 3]);
    }
}
