//! Clients subscribe and push, and the page of metrics shows the result.

use std::time::Duration;

use prost::Message;
use uuid::Uuid;

use super::TelemetryError::*;
use super::otlp::*;
use super::*;
use crate::{Principal, Session};
use ottla_base::telemetry::Metrics;

const EVERYTHING: &str = "metrics=*;interval.ms=1000";

fn settings(text: &str) -> Arc<ConfigMap> {
    let pairs = text.split(';').filter_map(|pair| pair.split_once('='));
    Arc::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

fn encoded(message: impl Message) -> Bytes {
    message.encode_to_vec().into()
}

fn gauge(name: &str, value: f64, labels: &[[&str; 2]]) -> Metric {
    let attributes = labels.iter().map(|&[key, text]| {
        let value = AnyValue { text: Some(text.into()), ..Default::default() };
        encoded(KeyValue { key: key.into(), value })
    });
    let point = NumberDataPoint {
        as_double: Some(value),
        attributes: attributes.collect(),
        ..Default::default()
    };
    let gauge = Some(Sum { data_points: vec![encoded(point)], ..Default::default() });
    Metric { name: name.into(), gauge, sum: None }
}

fn delta(name: &str, value: f64) -> Metric {
    let data_points = gauge(name, value, &[]).gauge.unwrap().data_points;
    let sum = Sum { data_points, aggregation_temporality: DELTA_TEMPORALITY, is_monotonic: true };
    Metric { name: name.into(), gauge: None, sum: Some(sum) }
}

fn payload(metrics: Vec<Metric>) -> Bytes {
    let scope = encoded(ScopeMetrics { metrics: metrics.into_iter().map(encoded).collect() });
    let resource = ResourceMetrics { scope_metrics: vec![scope], ..Default::default() };
    encoded(MetricsData { resource_metrics: vec![encoded(resource)] })
}

/// A broker with room for 30 series, and the client that talks to it.
struct Bench {
    broker: Arc<ClientMetrics>,
    stored: Vec<Arc<ConfigMap>>,
    now: Instant,
    session: Session,
    instance_id: u128,
}

impl Bench {
    fn new(subscriptions: &[&str]) -> Self {
        Self {
            broker: Arc::new(ClientMetrics::new(4096, 30, Headroom::default())),
            stored: subscriptions.iter().copied().map(settings).collect(),
            now: Instant::default(),
            session: Session::anonymous(),
            instance_id: 2,
        }
    }

    fn client(&self) -> TelemetryClient<'_> {
        let (instance_id, peer) = (Uuid::from_u128(self.instance_id), "[::1]:7".parse().unwrap());
        TelemetryClient { instance_id, client_id: "app-1", peer, session: &self.session }
    }

    fn next_client(&mut self) {
        self.session = Session::anonymous();
        self.instance_id += 1;
    }

    fn wait(&mut self, seconds: u64) {
        self.now = self.now + Duration::from_secs(seconds);
    }

    fn subscription(&self) -> ClientSubscription {
        self.broker.subscription_of(&self.client(), self.stored.clone())
    }

    fn subscribe(&self) -> Result<(), TelemetryError> {
        self.broker.subscribe(&self.client(), &self.subscription(), self.now)
    }

    fn try_push(&self, edit: impl FnOnce(&mut PushParams)) -> Result<(), TelemetryError> {
        let subscription = self.subscription();
        let mut push = PushParams {
            subscription_id: subscription.id,
            is_terminating: false,
            compression_type: 0,
            payload: Bytes::new(),
        };
        edit(&mut push);
        self.broker.push(&self.client(), &subscription, push, self.now)
    }

    fn push(&mut self, metrics: Vec<Metric>) {
        self.wait(1);
        self.try_push(|push| push.payload = payload(metrics)).unwrap();
    }

    /// What follows `prefix` on the page, without the labels that identify this client.
    fn scrape(&self, prefix: &str) -> Vec<String> {
        let (metrics, broker, now) = (Metrics::new(), self.broker.clone(), self.now);
        metrics.on_scrape(move |page| broker.write_metrics(page, now));
        let page = metrics.render().replace(&self.client().labels(), "");
        page.lines().filter_map(|line| line.strip_prefix(prefix)).map(str::to_owned).collect()
    }

    fn series(&self) -> Vec<String> {
        self.scrape("kafka_client_")
    }
}

#[test]
fn a_client_gets_the_union_of_the_subscriptions_whose_patterns_all_match() {
    let bench = Bench::new(&[
        r"metrics=a;interval.ms=500;match=client_id=app-\d,client_source_address=0:0:0:0:0:0:0:1",
        "metrics=b,a;match=client_software_name=java",
        "metrics=c;interval.ms=100;match=client_id=app",
        "metrics=d;match=client_id=.*,client_source_port=8",
        "metrics=e;match=client_id=a)|(.*",
    ]);
    assert_eq!(bench.subscription().metrics, ["a"]);
    let before_login = Session::before_login();
    before_login.set_software("java", "1");
    bench.session.continue_from(&before_login);
    assert_eq!(bench.subscription().metrics, ["a", "b"]);
    assert_eq!(bench.subscription().interval_ms, 500);
}

#[test]
fn requests_keep_to_the_interval_unless_the_subscription_has_changed() {
    let mut bench = Bench::new(&[EVERYTHING]);
    assert_eq!([bench.subscribe(), bench.subscribe()], [Ok(()), Err(TooEarly)]);
    assert_eq!([bench.try_push(|_| ()), bench.try_push(|_| ())], [Ok(()), Err(TooEarly)]);
    let old_id = bench.subscription().id;
    bench.stored = vec![settings("metrics=a")];
    assert_eq!(bench.try_push(|it| it.subscription_id = old_id), Err(UnknownSubscription));
    assert_eq!([bench.subscribe(), bench.try_push(|_| ())], [Ok(()), Ok(())]);
    assert_eq!(bench.try_push(|it| it.is_terminating = true), Ok(()));
    assert_eq!(bench.try_push(|_| ()), Err(Terminated));
}

#[test]
fn deltas_add_up_and_gauges_last_until_the_next_push() {
    let mut bench = Bench::new(&[EVERYTHING]);
    bench.push(vec![delta("org.apache.kafka.sent", 2.0), gauge("lag", 5.0, &[["topic", "a"]])]);
    bench.push(vec![delta("org.apache.kafka.sent", 3.0), gauge("lag", 6.0, &[["topic", "a"]])]);
    assert_eq!(bench.series(), [r#"lag{,topic="a"} 6.0"#, "sent_total{} 5.0"]);
    assert_eq!(bench.scrape("# TYPE kafka_client_"), ["lag gauge", "sent_total counter"]);
    bench.push(vec![delta("org.apache.kafka.sent", f64::NAN), delta("sent", -1.0)]);
    assert_eq!(bench.series(), ["sent_total{} 5.0"]);
}

#[test]
fn only_requested_metrics_are_kept_and_only_for_three_intervals() {
    let mut bench = Bench::new(&["metrics=a.;interval.ms=30000"]);
    bench.push(vec![gauge("a.b", 1.0, &[]), gauge("b.a", 1.0, &[])]);
    bench.wait(89);
    bench.subscribe().unwrap();
    assert_eq!(bench.series(), ["a_b{} 1.0"]);
    bench.wait(1);
    assert!(bench.series().is_empty());
}

#[test]
fn the_text_of_a_client_forges_no_line_and_no_label() {
    let mut bench = Bench::new(&[EVERYTHING]);
    let labels = [["user", "root"], ["__name__", "up"], ["a.b", "1"], ["a\"b", "\\\"} 1\r\nup"]];
    bench.push(vec![gauge("x 1\nup", 1e300, &labels)]);
    let line = r#"x_1_up{,a_b="\\\"} 1  up",exported___name__="up",exported_user="root"} 1e300"#;
    assert_eq!(bench.series(), [line]);
    let long = "x".repeat(300);
    bench.push(vec![gauge("x", 1.0, &["a", "b", "c", "d"].map(|name| [name, &long]))]);
    assert!(bench.series().is_empty());
}

#[test]
fn another_user_does_not_reach_an_instance_by_its_id() {
    let mut bench = Bench::new(&[EVERYTHING]);
    bench.push(vec![delta("a", 1.0)]);
    bench.session = Session::from_login(Principal::user("eve"), false);
    bench.push(vec![delta("a", 7.0)]);
    bench.session = Session::anonymous();
    assert_eq!(bench.scrape("kafka_client_a_total{} "), ["1.0"]);
}

#[test]
fn series_beyond_the_limits_are_counted_and_find_room_when_others_expire() {
    let mut bench = Bench::new(&[EVERYTHING]);
    let four = || Vec::from(["a", "b", "c", "d"].map(|name| gauge(name, 1.0, &[])));
    for clients in 1..=11 {
        bench.next_client();
        bench.push(four());
        assert_eq!(bench.series().len(), (3 * clients).min(30));
    }
    assert_eq!(bench.scrape("ottla_client_metrics_dropped_points_total "), ["14"]);
    bench.wait(60);
    bench.push(four());
    assert_eq!(bench.series().len(), 3);
}

#[test]
fn instances_are_limited_for_each_connection_and_in_all() {
    let mut bench = Bench::new(&[]);
    let count = |bench: &Bench| bench.scrape("kafka_server_client_metrics_instance_count ");
    for _ in 0..20 {
        bench.instance_id += 1;
        bench.subscribe().unwrap();
    }
    assert_eq!(count(&bench), [client::CONNECTION_INSTANCES_MAX.to_string()]);
    for _ in 0..instance::INSTANCES_MAX {
        bench.next_client();
        bench.subscribe().unwrap();
    }
    assert_eq!(count(&bench), [instance::INSTANCES_MAX.to_string()]);
    bench.wait(900);
    assert_eq!(count(&bench), ["0"]);
}

#[test]
fn a_bad_payload_is_refused() {
    // A zstd frame in which each block of four bytes stands for 128 KiB.
    let expanding =
        [&[0x28, 0xb5, 0x2f, 0xfd, 0, 0x38][..], &[2, 0, 0x10, 0].repeat(1000)].concat();
    for (compression_type, bytes, error) in [
        (0, vec![0; 4097], TooLarge),
        (4, expanding, TooLarge),
        (4, vec![1, 2, 3, 4, 5], Undecodable),
        (0, vec![0x0a, 5, 0], Undecodable),
        (-1, vec![], UnknownCompression),
    ] {
        let result = Bench::new(&[EVERYTHING])
            .try_push(|it| (it.compression_type, it.payload) = (compression_type, bytes.into()));
        assert_eq!(result, Err(error));
    }
}

#[test]
fn a_client_is_asked_only_in_ways_that_it_can_follow() {
    const PRODUCER: &str = "org.apache.kafka.producer.";
    const CONSUMER: &str = "org.apache.kafka.consumer.connection.creation.total";
    #[rustfmt::skip]
    let table: [(&str, &str, &str, &[&str]); 7] = [
        ("apache-kafka-java",      "3.9.0",               "*",      &["*"]),
        ("kgo",                    "v1.22.3",             "*",      &[""]),
        ("kgo",                    "v1.22.3",             PRODUCER, &[PRODUCER]),
        ("confluent-kafka-python", "2.5.0-rdkafka-2.5.0", PRODUCER, &[PRODUCER, CONSUMER]),
        ("librdkafka",             "2.5.0",               "*",      &["*"]),
        ("librdkafka",             "2.5.0",               "",       &[]),
        ("librdkafka",             "2.12.5",              PRODUCER, &[PRODUCER]),
    ];
    for (name, version, metrics, expected) in table {
        let bench = Bench::new(&[&format!("metrics={metrics}")]);
        bench.session.set_software(name, version);
        assert_eq!(bench.subscription().prefixes_for(bench.session.library()), expected, "{name}");
    }
}
