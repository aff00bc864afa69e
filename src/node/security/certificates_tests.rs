//! Renewal of stores through their files and through dynamic settings.

use std::path::Path;

use super::*;
use crate::testing::node_options;
use ottla_config::ConfigMap;
use ottla_security::tls::testing::{
    DAY_MS, TestCertificate, assert_outcome, handshake, inline_keys, mark_as_expired, set_hosts,
    simulated_env,
};

/// A node with the listeners `APP`, for clients, and `NODES`. Both have `/node.pem` and `/ca.pem`.
struct Fixture {
    env: Env,
    authority: TestCertificate,
    config: BrokerConfig,
    certificates: Arc<Certificates>,
}

impl Fixture {
    fn new(settings: &[(&str, &str)]) -> Self {
        let (env, authority) = (simulated_env(), TestCertificate::authority("ca"));
        write(&env, "/ca.pem", &authority.certificate);
        write(&env, "/node.pem", &authority.issue("node").key_store());
        write(&env, "/crl.pem", &authority.revoke(&[], |_| ()));
        let own = [
            ("listeners", "APP://localhost:1,NODES://localhost:2,CONTROLLER://localhost:3"),
            ("listener.security.protocol.map", "APP:SSL,NODES:SSL,CONTROLLER:PLAINTEXT"),
            ("inter.broker.listener.name", "NODES"),
            ("ssl.keystore.location", "/node.pem"),
            ("ssl.truststore.location", "/ca.pem"),
            ("ssl.client.auth", "required"),
        ];
        let config = node_options(&[&own, settings].concat(), "t").config;
        let certificates = Certificates::load(&config, &env).unwrap();
        Self { env, authority, config, certificates }
    }

    /// A certificate that can be told from the first by its 200 days.
    fn renewal(&self, name: &str, signer: &TestCertificate, hosts: &[&str]) -> String {
        let certificate = TestCertificate::new(name, Some(signer), |params| {
            params.not_after += Duration::from_secs(100 * 86_400);
            set_hosts(params, hosts);
        });
        // Without its issuers, which would expire first.
        let text = certificate.key_store();
        text.replace(&signer.certificate, "")
    }

    fn tls(&self, listener: &str) -> Arc<ListenerTls> {
        self.certificates.listener(listener, &self.config).unwrap()
    }

    fn days_left(&self) -> [f64; 2] {
        ["APP", "NODES"].map(|name| self.tls(name).days_left().unwrap().round())
    }

    async fn wait_for_watcher(&self) {
        self.env.clock.sleep(WATCH_INTERVAL * 5 / 2).await;
    }

    /// Checks and applies a key store for `listener`, as AlterConfigs does.
    fn alter(&self, listener: &str, location: &str) -> Result<String, String> {
        let key = format!("listener.name.{listener}.ssl.keystore.location");
        let overrides = ConfigMap::from([(key, location.to_owned())]);
        let (proposed, _) = self.config.with_dynamic(&ConfigMap::new(), &overrides);
        self.certificates.config_check()(&proposed)?;
        self.certificates.configure(&proposed);
        Ok(format!("{:?}", self.days_left()))
    }
}

fn write(env: &Env, path: &str, text: &str) {
    env.files.write(Path::new(path), text.as_bytes()).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_changed_file_is_used_unless_clients_or_nodes_could_refuse_it() {
    let node = Fixture::new(&[]);
    let (own, foreign) = (&node.authority, &TestCertificate::authority("other"));
    let renewed = node.renewal("node", own, &["localhost", "a.test"]);
    let expired = TestCertificate::new("node", Some(own), mark_as_expired).key_store();
    #[rustfmt::skip]
    let table = [
        ("half written",      renewed[..renewed.len() - 40].to_owned(),      [100.0, 100.0]),
        ("empty",             String::new(),                                 [100.0, 100.0]),
        ("expired",           expired,                                       [100.0, 100.0]),
        ("another subject",   node.renewal("x", own, &["localhost"]),        [100.0, 100.0]),
        ("a name is missing", node.renewal("node", own, &["a.test"]),        [100.0, 100.0]),
        ("another authority", node.renewal("node", foreign, &["localhost"]), [200.0, 100.0]),
        ("renewed",           renewed,                                       [200.0, 200.0]),
    ];
    for (row, key_store, days_left) in table {
        write(&node.env, "/node.pem", &key_store);
        node.wait_for_watcher().await;
        assert_eq!(node.days_left(), days_left, "{row}");
    }
    node.env.files.remove_file(Path::new("/node.pem")).unwrap();
    node.wait_for_watcher().await;
    let tls = node.tls("APP");
    assert_outcome(handshake(&tls, &tls, "a.test"), Ok("User:CN=node"), "without the file");
}

#[tokio::test(start_paused = true)]
async fn a_file_is_not_used_while_it_changes() {
    let node = Fixture::new(&[]);
    node.env.clock.sleep(WATCH_INTERVAL / 2).await;
    for _ in 0..3 {
        write(&node.env, "/node.pem", &node.renewal("node", &node.authority, &["localhost"]));
        node.env.clock.sleep(WATCH_INTERVAL).await;
        assert_eq!(node.days_left(), [100.0; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_authority_is_replaced_in_three_steps() {
    let (node, next) = (Fixture::new(&[]), TestCertificate::authority("next"));
    let old_node = ListenerTls::load("OLD", &node.config.listener_ssl("NODES"), &node.env).unwrap();
    let both = node.authority.certificate.clone() + &next.certificate;
    let key_store = node.renewal("node", &next, &["localhost"]);
    for (path, text) in
        [("/ca.pem", &both), ("/node.pem", &key_store), ("/ca.pem", &next.certificate)]
    {
        write(&node.env, path, text);
        node.wait_for_watcher().await;
    }
    assert_eq!(node.days_left(), [200.0; 2]);
    let result = handshake(&node.tls("NODES"), &old_node, "localhost");
    assert_outcome(result, Err("is not signed by anybody in the trust store"), "the old authority");
}

#[tokio::test(start_paused = true)]
async fn a_certificate_that_comes_too_early_is_used_once_it_is_valid() {
    let node = Fixture::new(&[]);
    let early = TestCertificate::new("node", Some(&node.authority), |params| {
        params.not_before += Duration::from_secs(2 * 86_400);
        params.not_after -= Duration::from_secs(50 * 86_400);
    });
    write(&node.env, "/node.pem", &early.key_store());
    node.wait_for_watcher().await;
    assert_eq!(node.days_left(), [100.0; 2]);
    node.env.clock.step_wall(DAY_MS);
    node.env.clock.sleep(RETRY_INTERVAL + WATCH_INTERVAL).await;
    assert_eq!(node.days_left(), [49.0; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_dynamic_change_is_checked_before_it_is_accepted() {
    let foreign = TestCertificate::authority("other");
    let [dn, san] = ["ssl.allow.dn.changes", "ssl.allow.san.changes"].map(Some);
    let changed = Ok("[200.0, 100.0]");
    #[rustfmt::skip]
    let table = [
        // listener location     subject host         foreign allowed
        ("app",   "/new.pem",  "node", "localhost", false, None, changed),
        ("app",   "/gone.pem", "node", "localhost", false, None, Err("`/gone.pem`")),
        ("app",   "/new.pem",  "x",    "localhost", false, san,  Err("DistinguishedName does not match")),
        ("app",   "/new.pem",  "x",    "localhost", false, dn,   changed),
        ("app",   "/new.pem",  "node", "a.test",    false, dn,   Err("lacks [\"localhost\"]")),
        ("app",   "/new.pem",  "node", "a.test",    false, san,  changed),
        ("app",   "/new.pem",  "node", "localhost", true,  None, changed),
        ("nodes", "/new.pem",  "node", "localhost", true,  None, Err("must trust each other")),
        // The same location is read again at once, and only the log tells of a refusal.
        ("app",   "/node.pem", "node", "localhost", false, None, Ok("[200.0, 200.0]")),
        ("app",   "/node.pem", "x",    "localhost", false, None, Ok("[100.0, 100.0]")),
    ];
    for (row, (listener, location, name, host, is_foreign, allowed, expected)) in
        table.into_iter().enumerate()
    {
        let node = Fixture::new(allowed.map(|key| (key, "true")).as_slice());
        let signer = if is_foreign { &foreign } else { &node.authority };
        write(&node.env, &location.replace("gone", "new"), &node.renewal(name, signer, &[host]));
        assert_outcome(node.alter(listener, location), expected, &format!("row {row}"));
    }
}

#[tokio::test(start_paused = true)]
async fn changed_revocation_lists_are_used_whatever_becomes_of_the_stores() {
    let node = Fixture::new(&[
        ("ottla.ssl.crl.location", "/crl.pem"),
        ("listener.name.app.ottla.ssl.crl.location", ""),
    ]);
    let ann = node.authority.issue("ann");
    let keys = inline_keys(&ann.key_store(), &node.authority.certificate);
    let client = ListenerTls::load("CLIENT", &keys, &node.env).unwrap();
    let log_in = |listener| handshake(&client, &node.tls(listener), "localhost");
    let [clean, revoking] = [&[][..], &[&ann]].map(|it| node.authority.revoke(it, |_| ()));
    write(&node.env, "/node.pem", "");
    let (admitted, revoked) = (Ok("User:CN=ann"), Err("is revoked"));
    #[rustfmt::skip]
    let table = [
        ("revoked",      Some(&*revoking),   revoked),
        ("half written", Some(&clean[..99]), revoked),
        ("empty",        Some(""),           revoked),
        ("removed",      None,               revoked),
        ("released",     Some(&clean),       admitted),
    ];
    for (row, file, expected) in table {
        match file {
            Some(text) => write(&node.env, "/crl.pem", text),
            None => node.env.files.remove_file(Path::new("/crl.pem")).unwrap(),
        }
        node.wait_for_watcher().await;
        assert_outcome(log_in("NODES"), expected, row);
        assert_outcome(log_in("APP"), admitted, "a listener without lists");
    }
    node.env.clock.step_wall(11 * DAY_MS);
    assert_outcome(log_in("NODES"), Err("has only an expired list"), "later");
    assert_eq!(node.tls("NODES").issuers_with_expired_lists(), ["CN=ca"]);
}

#[tokio::test(start_paused = true)]
async fn a_renewed_store_keeps_the_revocation_lists() {
    let node = Fixture::new(&[("ottla.ssl.crl.location", "/crl.pem")]);
    write(&node.env, "/node.pem", &node.renewal("node", &node.authority, &["localhost"]));
    node.wait_for_watcher().await;
    assert_eq!(node.days_left(), [200.0; 2]);
    node.env.clock.step_wall(11 * DAY_MS);
    let tls = node.tls("APP");
    assert_outcome(handshake(&tls, &tls, "localhost"), Err("has only an expired list"), "");
}

#[tokio::test(start_paused = true)]
async fn the_days_left_are_a_metric() {
    let (node, metrics) = (Fixture::new(&[]), Metrics::new());
    node.certificates.register_metrics(&metrics);
    node.env.clock.step_wall(DAY_MS * 201 / 2);
    let line = "ottla_tls_certificate_days_left{listener=\"APP\"} -0.500\n";
    assert!(metrics.render().contains(line));
}

#[tokio::test(start_paused = true)]
async fn only_a_node_with_tls_has_a_task_and_it_ends_with_the_node() {
    let env = simulated_env();
    let _plain = Certificates::load(&BrokerConfig::default(), &env).unwrap();
    assert_eq!(env.tasks.running_count(), 0);
    let Fixture { env, certificates, .. } = Fixture::new(&[]);
    assert_eq!(env.tasks.running_count(), 1);
    drop(certificates);
    env.clock.sleep(Duration::from_millis(1)).await;
    assert_eq!(env.tasks.running_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn refused_files_are_reported_until_good_ones_are_in_use() {
    let it = Fixture::new(&[]);
    for (store, refusal_count) in
        [("no key".to_owned(), 2), (it.authority.issue("node").key_store(), 0)]
    {
        write(&it.env, "/node.pem", &store);
        it.wait_for_watcher().await;
        assert_eq!(it.certificates.refusals().len(), refusal_count);
    }
}
