//! TLS, logins and the refusal of web pages on the HTTP port.

use std::sync::atomic::{AtomicUsize, Ordering};

use base64::Engine;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::*;
use crate::testing::{Settings, node_options};
use ottla_base::env::{Net, Random, SimNetwork};
use ottla_base::machine::testing::on_virtual_time;
use ottla_security::tls::testing::{TestCertificate, inline_keys, simulated_env};
use ottla_security::tls::{client_config, server_name};

const SASL: [(&str, &str); 3] = [
    ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
    ("ottla.sasl", "admin:a1,bob:b:2,eva:grün"),
    ("inter.broker.listener.name", "PLAINTEXT"),
];
const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

/// The nodes of a local cluster, which only count what they are asked to do.
#[derive(Default)]
struct CountingNodes(AtomicUsize);

impl http::NodeControl for CountingNodes {
    fn list(&self) -> Value {
        Value::Null
    }

    fn apply(self: Arc<Self>, _: i32, _: http::NodeAction) -> http::ActionFuture {
        self.0.fetch_add(1, Ordering::Relaxed);
        Box::pin(async { http::ActionOutcome::Done(Value::Null) })
    }
}

fn serve(env: &Env, settings: Settings<'_>) -> (http::HttpServer, String) {
    serve_nodes(env, settings, Arc::default())
}

fn serve_nodes(
    env: &Env,
    settings: Settings<'_>,
    nodes: Arc<CountingNodes>,
) -> (http::HttpServer, String) {
    let config = node_options(&[&[("ottla.http.port", "0")], settings].concat(), "t").config;
    let routes = http::HttpRoutes {
        metrics: Arc::new(|detail| format!("{detail:?}").into()),
        probes: http::HealthProbes::default(),
        nodes: Some(nodes),
        console: Arc::new(|| None),
        test_control: crate::TestControl::open(&config, &mut Vec::new(), env).unwrap(),
    };
    let port = HttpPort::reserve(&config, env).unwrap().unwrap();
    let (server, address) = port.serve(&config, env, routes, Arc::new(|| None)).unwrap();
    (server, address.to_string())
}

async fn status(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    route: &str,
    login: impl AsRef<[u8]>,
) -> u16 {
    status_with(stream, route, &format!("Host: localhost\r\n{}", authorization(login))).await
}

fn authorization(login: impl AsRef<[u8]>) -> String {
    match base64::engine::general_purpose::STANDARD.encode(login) {
        none if none.is_empty() => none,
        encoded => format!("Authorization: Basic {encoded}\r\n"),
    }
}

async fn status_with(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    route: &str,
    headers: &str,
) -> u16 {
    let request = format!("{route} HTTP/1.1\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut start = [0; "HTTP/1.1 200".len()];
    let _ = stream.read_exact(&mut start).await;
    String::from_utf8_lossy(&start[9..]).parse().unwrap_or(0)
}

#[tokio::test(start_paused = true)]
async fn changes_need_a_login_once_sasl_or_an_authorizer_is_on() {
    let kill = "POST /nodes/1/kill";
    let open_to_all = ("allow.everyone.if.no.acl.found", "true");
    let with_rights = [&SASL[..], &[AUTHORIZER, open_to_all]].concat();
    let closed = [&SASL[..], &[("ottla.http.login.required", "true")]].concat();
    #[rustfmt::skip]
    let table: [(Settings<'_>, _, _, _); 14] = [
        (&[],           kill,                "",         200),
        (&SASL,         kill,                "",         401),
        (&SASL,         kill,                "bob:a1",   401),
        (&SASL,         kill,                "bob:b:2",  200),
        (&SASL,         "DELETE /unknown",   "",         401),
        (&SASL,         "GET /metrics",      "",         200),
        (&[AUTHORIZER], kill,                "admin:a1", 401),
        (&with_rights,  kill,                "bob:b:2",  403),
        (&with_rights,  kill,                "admin:a1", 200),
        (&with_rights,  "GET /health",       "",         200),
        (&closed,       "GET /health",       "",         401),
        (&closed,       "GET /metrics",      "",         401),
        (&closed,       "GET /metrics",      "bob:b:2",  200),
        (&closed,       "GET /health/alive", "",         200),
    ];
    for (settings, route, login, expected) in table {
        let env = simulated_env();
        let (_server, address) = serve(&env, settings);
        let stream = env.net.connect(&address).await.unwrap();
        assert_eq!(status(stream, route, login).await, expected, "{route} {login} {settings:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn with_logins_or_an_authorizer_only_a_user_gets_the_names_in_the_metrics() {
    let with_rights = [&SASL[..], &[AUTHORIZER]].concat();
    #[rustfmt::skip]
    let table: [(Settings<'_>, _, _); 7] = [
        (&[],           "",         "All"),
        (&SASL,         "",         "WithoutNames"),
        (&[AUTHORIZER], "",         "WithoutNames"),
        (&SASL,         "bob:b:2",  "All"),
        (&SASL,         "bob:a1",   "invalid user name or password"),
        (&with_rights,  "bob:b:2",  "this needs the right"),
        (&with_rights,  "admin:a1", "All"),
    ];
    for (settings, login, expected) in table {
        let env = simulated_env();
        let (_server, address) = serve(&env, settings);
        let mut stream = env.net.connect(&address).await.unwrap();
        let request = format!("GET /metrics HTTP/1.0\r\n{}\r\n", authorization(login));
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.contains(expected), "{login} {settings:?}: {response}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_password_beyond_ascii_may_come_in_utf8_in_latin1_or_as_java_reads_it() {
    for mechanism in ["PLAIN", "SCRAM-SHA-256"] {
        let env = simulated_env();
        let (_server, address) =
            serve(&env, &[&SASL[..], &[("sasl.enabled.mechanisms", mechanism)]].concat());
        for (login, expected) in [
            ("eva:grün".as_bytes(), 200),
            (b"eva:gr\xfcn", 200),
            ("eva:grÃ¼n".as_bytes(), 200),
            (b"eva:grun", 401),
        ] {
            let stream = env.net.connect(&address).await.unwrap();
            assert_eq!(status(stream, "POST /nodes/1/kill", login).await, expected, "{login:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn on_loopback_every_route_answers_only_to_its_own_names() {
    let listed = [("ottla.http.allowed.hosts", "Proxy.example:80, fd00::1")];
    let (any, everywhere) = ([("ottla.http.allowed.hosts", "*")], [("ottla.http.host", "0.0.0.0")]);
    #[rustfmt::skip]
    let table: [(Settings<'_>, &[&str], bool); 7] = [
        (&[],         &["localhost", "LOCALHOST.:1", "a.localhost", "127.0.0.2:1", "[::1]", "[::1]:1"], true),
        (&[],         &["page.example", "localhost.example:1", "127.0.0.1.example", "notlocalhost", "", "ü"], false),
        (&[],         &["0.0.0.0", "localhost:1@page.example", "localhost\r\nHost: page.example"], false),
        (&listed,     &["localhost", "proxy.example:8443", "[fd00::1]:1"], true),
        (&listed,     &["a.proxy.example"], false),
        (&any,        &["page.example"], true),
        (&everywhere, &["ottla-0.ottla:9664", "10.0.0.1"], true),
    ];
    let routes = [
        ("GET /health", 200),
        ("GET /health/alive", 200),
        ("GET /metrics", 200),
        ("GET /nodes", 200),
        ("POST /nodes/1/kill", 200),
        ("GET /unknown", 404),
        ("PUT /health", 405),
    ];
    for (settings, hosts, is_allowed) in table {
        let env = simulated_env();
        let (_server, address) = serve(&env, settings);
        let address = address.replace("0.0.0.0", "127.0.0.1");
        for (host, (route, usual)) in hosts.iter().flat_map(|host| routes.map(|it| (host, it))) {
            let stream = env.net.connect(&address).await.unwrap();
            let status = status_with(stream, route, &format!("Host: {host}\r\n")).await;
            assert_eq!(status, if is_allowed { usual } else { 403 }, "{route} {host} {settings:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_and_tests_are_controlled_only_over_loopback_unless_told_otherwise() {
    #[rustfmt::skip]
    let table = [
        // broker     peer         remote   is allowed
        ("127.0.0.1", "127.0.0.1", "false", true),
        ("::1",       "::1",       "false", true),
        ("10.0.0.1",  "10.0.0.2",  "false", false),
        ("10.0.0.1",  "10.0.0.2",  "true",  true),
    ];
    for (host, peer_host, remote_control, is_allowed) in table {
        let network = SimNetwork::new(Random::seeded(1), Duration::ZERO);
        let on_host =
            |ip: &str| Env { net: Net::Sim(network.host(ip.parse().unwrap())), ..simulated_env() };
        let (env, peer, nodes) = (on_host(host), on_host(peer_host), Arc::default());
        let settings = [
            ("ottla.test", "true"),
            ("ottla.http.host", host),
            ("ottla.http.remote.control", remote_control),
        ];
        let (_server, address) = serve_nodes(&env, &settings, Arc::clone(&nodes));
        let call = async |route| status(peer.net.connect(&address).await.unwrap(), route, "").await;
        assert_eq!(call("GET /health").await, 200, "{peer_host}");
        for (route, usual) in
            [("GET /nodes", 200), ("POST /nodes/1/kill", 200), ("POST /test/x", 404)]
        {
            assert_eq!(
                call(route).await,
                if is_allowed { usual } else { 403 },
                "{peer_host} {route}"
            );
        }
        assert_eq!(nodes.0.load(Ordering::Relaxed), usize::from(is_allowed), "{peer_host}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_web_page_gets_neither_to_the_nodes_nor_to_the_login() {
    let everywhere = [("ottla.http.host", "0.0.0.0")];
    #[rustfmt::skip]
    let table: [(Settings<'_>, _, _, _); 8] = [
        (&[],         "GET /nodes",                     "",                            200),
        (&[],         "GET http://page.example/health", "Host: localhost\r\n",         403),
        (&[],         "GET /nodes",                     "Origin: http://a.test\r\n",   403),
        (&[],         "POST /unknown",                  "Origin: http://a.test\r\n",   403),
        (&[],         "GET /metrics",                   "Origin: http://a.test\r\n",   200),
        (&everywhere, "POST /nodes/1/kill",             "Origin: null\r\n",            403),
        (&SASL,       "POST /nodes/1/kill",             "Origin: null\r\n",            403),
        (&SASL,       "POST /nodes/1/kill",             "Host: page.example\r\n",      403),
    ];
    for (settings, route, headers, expected) in table {
        let env = simulated_env();
        let (_server, address) = serve(&env, settings);
        let stream = env.net.connect(&address.replace("0.0.0.0", "127.0.0.1")).await.unwrap();
        assert_eq!(status_with(stream, route, headers).await, expected, "{route} {headers}");
    }
}

#[tokio::test(start_paused = true)]
async fn https_is_served_beside_handshakes_that_stall() {
    let (env, own) = (simulated_env(), TestCertificate::new("node", None, |_| ()));
    env.files.write("/node.pem".as_ref(), own.key_store().as_bytes()).unwrap();
    let settings =
        [("ottla.http.tls", "true"), ("listener.name.http.ssl.keystore.location", "/node.pem")];
    let (_server, address) = serve(&env, &settings);
    let mut stalled = Vec::new();
    for _ in 0..40 {
        let mut stream = env.net.connect(&address).await.unwrap();
        stream.write_all(&[0x16, 3, 1]).await.unwrap();
        stalled.push(stream);
    }
    let https_status = async |trusted: &TestCertificate| {
        let config = client_config(&inline_keys("", &trusted.certificate), &env).unwrap();
        let stream = env.net.connect(&address).await.unwrap();
        let connector = tokio_rustls::TlsConnector::from(config);
        let stream = connector.connect(server_name("localhost").unwrap(), stream).await.unwrap();
        status(stream, "GET /health", "").await
    };
    assert_eq!(https_status(&own).await, 200);
    assert_eq!(status(env.net.connect(&address).await.unwrap(), "GET /health", "").await, 0);

    let renewed = TestCertificate::new("node", None, |_| ());
    env.files.write("/node.pem".as_ref(), renewed.key_store().as_bytes()).unwrap();
    env.clock.sleep(Duration::from_secs(5)).await;
    assert_eq!(https_status(&renewed).await, 200);
}

#[test]
fn only_the_default_port_falls_back_to_a_free_one() {
    on_virtual_time(async {
        let env = simulated_env();
        let reserve = |config| HttpPort::reserve(&config, &env).map(Option::unwrap);
        let [first, second] = [(); 2].map(|()| reserve(BrokerConfig::default()).unwrap());
        assert_eq!(first.socket.address.port(), 9664);
        assert_ne!(second.socket.address.port(), 9664);
        let explicit = node_options(&[("ottla.http.port", "9664")], "t").config;
        let message = reserve(explicit).err().unwrap().into_failure().to_string();
        assert!(message.contains("`--http-port`") && !message.contains("`--port`"), "{message}");
    });
}
