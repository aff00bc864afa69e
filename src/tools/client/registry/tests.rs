//! The client against servers with prepared answers.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};

use super::*;

pub struct FakeRegistry {
    pub url: String,
    requests: Receiver<String>,
}

impl FakeRegistry {
    /// Each answer is a status, a space and a body. The last one is repeated.
    pub fn new(answers: &[&str]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let answers = Vec::from_iter(answers.iter().map(ToString::to_string));
        let (sender, requests) = channel();
        std::thread::spawn(move || {
            for (index, stream) in listener.incoming().enumerate() {
                let (mut stream, mut text) = (BufReader::new(stream.unwrap()), String::new());
                while stream.read_line(&mut text).unwrap() > 2 {}
                let length = text.lines().find_map(|it| it.strip_prefix("Content-Length: "));
                let length = length.map_or(0, |it| it.parse().unwrap());
                stream.by_ref().take(length).read_to_string(&mut text).unwrap();
                let _ = sender.send(text);
                let (status, body) = answers[index.min(answers.len() - 1)].split_at(4);
                write!(stream.get_mut(), "HTTP/1.1 {status}\r\n\r\n{body}").unwrap();
            }
        });
        Self { url, requests }
    }

    /// Those since the last call, with their heads and bodies.
    pub fn requests(&self) -> Vec<String> {
        self.requests.try_iter().collect()
    }
}

pub fn properties(urls: &str, settings: &[[&str; 2]]) -> ClientProperties {
    let mut properties = ClientProperties::default();
    for [key, value] in [[URL_KEY, urls], ["retries.wait.ms", "0"]].iter().chain(settings) {
        properties.set(*key, *value);
    }
    properties
}

fn client(urls: &str, settings: &[[&str; 2]]) -> RegistryClient {
    RegistryClient::new(&mut properties(urls, settings)).unwrap()
}

#[test]
fn a_failing_url_gives_way_to_the_next_which_is_then_asked_first() {
    let [bad, good] = ["503 ", "200 7"].map(|answer| FakeRegistry::new(&[answer]));
    let mut client = client(&format!("{}, {}/contexts/.a/", bad.url, good.url), &[]);
    (0..2).for_each(|_| assert_eq!(client.call("/config", None).unwrap(), 7));
    assert_eq!(bad.requests().len(), 1);
    assert!(good.requests()[1].starts_with("GET /contexts/.a/config "));
}

#[test]
fn an_outage_is_retried_and_only_a_missing_schema_is_blamed_on_the_record() {
    for (answer, attempts, is_exception) in [
        (r#"404 {"error_code":40403,"message":"gone"}"#, 1, true),
        ("404 <html>", 1, false),
        ("401 ", 1, false),
        ("200 <html>", 4, false),
        (r#"500 {"error_code":50004,"message":"no leader"}"#, 4, false),
    ] {
        let server = FakeRegistry::new(&[answer]);
        let error = ToolError::from(client(&server.url, &[]).call("/", None).unwrap_err());
        assert_eq!(matches!(error, ToolError::Exception(_)), is_exception, "{error}");
        assert_eq!(server.requests().len(), attempts, "{error}");
    }
}

#[test]
fn a_silent_server_times_out() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let error = client(&url, &[["http.read.timeout.ms", "5"]]).call("/", None).unwrap_err();
    assert!(error.to_string().ends_with("no answer within 5 ms"), "{error}");
}

#[test]
fn each_source_of_a_login_gives_its_header() {
    const SOURCE: &str = "basic.auth.credentials.source";
    const BASIC: &str = "Basic YTpiQGM=";
    let jaas = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b@c";"#;
    let server = FakeRegistry::new(&["200 1"]);
    for (start, settings, header) in [
        ("//a:b%40c@", &[][..], BASIC),
        ("//", &[["schema.registry.basic.auth.user.info", "a:b@c"]], BASIC),
        ("//x:y@", &[[SOURCE, "USER_INFO"], ["basic.auth.user.info", "a:b@c"]], BASIC),
        ("//", &[[SOURCE, "SASL_INHERIT"], ["sasl.jaas.config", jaas]], BASIC),
        ("//", &[["bearer.auth.token", "t"]], "Bearer t"),
    ] {
        client(&server.url.replace("//", start), settings).call("/", None).unwrap();
        assert!(server.requests()[0].contains(&format!("Authorization: {header}\r\n")));
    }
}

#[test]
fn an_invalid_url_is_refused_without_being_repeated() {
    for url in ["", "localhost:8081", "ftp://localhost", "http://ann:hunter,2@localhost"] {
        let error = RegistryClient::new(&mut properties(url, &[])).err().unwrap().to_string();
        assert!(error.contains(URL_KEY) && !error.contains("hunter"), "{error}");
    }
}
