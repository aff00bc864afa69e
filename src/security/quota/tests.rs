//! Tests of quotas on a simulated clock, with Kafka's default windows.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::QuotaKey::{
    ConsumerByteRate, ControllerMutationRate, ProducerByteRate, RequestPercentage,
};
use super::*;
use ottla_base::env::{Clock, Instant};
use ottla_base::telemetry::Metrics;

const WINDOWS: Windows = Windows { count: 11, size: Duration::from_secs(1) };

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn client(user: &str, client_id: &str) -> Client {
    Client { user: user.into(), client_id: client_id.into() }
}

/// An entity as `user/client`, where `*` is the default and a missing part is empty.
fn entity(text: &str) -> QuotaEntity {
    let (user, client_id) = text.split_once('/').unwrap();
    let parts = [(EntityType::User, user), (EntityType::ClientId, client_id)].into_iter();
    let parts = parts.filter(|(_, name)| !name.is_empty());
    QuotaEntity::from_parts(parts.map(|(kind, name)| (kind, (name != "*").then(|| name.into()))))
        .unwrap()
}

fn table(key: QuotaKey, values: &[(&str, f64)]) -> QuotaTable {
    let mut table = QuotaTable::default();
    values.iter().for_each(|(text, value)| table.set(entity(text), key, *value));
    table
}

fn quotas(table: QuotaTable) -> (Arc<ClientQuotas>, Clock) {
    let clock = Clock::simulated(0);
    let settings =
        QuotaSettings { windows: WINDOWS, mutation_windows: WINDOWS, usage_bytes_max: 256 << 10 };
    let quotas = ClientQuotas::new(settings, clock.clone());
    quotas.configure(table);
    (Arc::new(quotas), clock)
}

fn usage_count(quotas: &ClientQuotas) -> usize {
    let mut count = 0;
    quotas.for_each_usage(|_, _, _| count += 1);
    count
}

#[tokio::test(start_paused = true)]
async fn the_most_specific_of_eight_levels_applies_even_if_it_is_looser() {
    #[rustfmt::skip]
    let levels = [
        // entity  who shares it
        ("u/c",    ("u", "c")),
        ("u/*",    ("u", "c")),
        ("u/",     ("u", "")),
        ("*/c",    ("u", "c")),
        ("*/*",    ("u", "c")),
        ("*/",     ("u", "")),
        ("/c",     ("", "c")),
        ("/*",     ("", "c")),
    ];
    let limit = |index: usize| 1_000.0 - index as f64;
    let values: Vec<_> = (0..8).map(|index| (levels[index].0, limit(index))).collect();
    let mut table = table(ProducerByteRate, &values);
    // Neither other names nor other keys get in the way.
    ["u/x", "x/c", "x/", "/x"].iter().for_each(|it| table.set(entity(it), ProducerByteRate, 1.0));
    table.set(entity("u/c"), ConsumerByteRate, 1.0);
    for (index, (level, (user, client_id))) in levels.into_iter().enumerate() {
        let (quotas, _) = quotas(table.clone());
        let (id, value) = quotas.applicable(&client("u", "c"), ProducerByteRate).unwrap();
        assert_eq!((id.sharers, value), (client(user, client_id), limit(index)), "{level}");
        table.remove(&entity(level), ProducerByteRate);
    }
    assert_eq!(quotas(table).0.applicable(&client("u", "c"), ProducerByteRate), None);
}

#[test]
fn removing_every_quota_leaves_an_empty_table() {
    let mut table = table(ProducerByteRate, &[("u/", 1.0), ("u/", 2.0)]);
    table.set(QuotaEntity::Ip(None), QuotaKey::ConnectionCreationRate, 3.0);
    assert_eq!(table.addresses().count(), 1);
    table.remove(&entity("u/"), ConsumerByteRate);
    table.remove(&entity("u/"), ProducerByteRate);
    table.remove(&QuotaEntity::Ip(None), QuotaKey::ConnectionCreationRate);
    assert_eq!(table, QuotaTable::default());
}

#[tokio::test(start_paused = true)]
async fn usage_is_spread_over_ten_windows_and_forgotten_after_eleven() {
    let (quotas, clock) = quotas(table(ProducerByteRate, &[("u/", 50_000.0)]));
    assert_eq!(quotas.record_produce(&client("u", "a"), 500_000), ms(0));
    assert_eq!(quotas.record_produce(&client("u", "b"), 100_100), ms(2_002));
    assert_eq!(quotas.record_produce(&client("other", "a"), 900_000), ms(0));
    clock.sleep(ms(1_500)).await;
    assert_eq!(quotas.record_produce(&client("u", "a"), 0), ms(1_502));
    clock.sleep(ms(9_500)).await;
    assert_eq!(quotas.record_produce(&client("u", "a"), 500_000), ms(0));
}

#[tokio::test(start_paused = true)]
async fn a_changed_quota_applies_to_what_is_already_used() {
    let (quotas, _) = quotas(table(ProducerByteRate, &[("*/", 1_000.0)]));
    assert_eq!(quotas.record_produce(&client("u", ""), 20_000), ms(10_000));
    quotas.configure(table(ProducerByteRate, &[("*/", 1_000.0), ("u/", 500.0)]));
    assert_eq!(quotas.record_produce(&client("u", ""), 0), ms(30_000));
    quotas.configure(QuotaTable::default());
    assert!(!quotas.has_request_quotas());
    assert_eq!(quotas.record_produce(&client("u", ""), 20_000), ms(0));
}

#[tokio::test(start_paused = true)]
async fn request_time_is_a_percentage_of_a_thread_and_throttles_for_at_most_a_window() {
    let (quotas, _) = quotas(table(RequestPercentage, &[("/c", 10.0)]));
    assert_eq!(quotas.record_request_time(&client("u", "c"), ms(1_000)), ms(0));
    quotas.record_late_request_time(&client("u", "c"), ms(20));
    assert_eq!(quotas.record_request_time(&client("u", "c"), ms(30)), ms(500));
    assert_eq!(quotas.record_request_time(&client("u", "c"), ms(5_000)), ms(1_000));
}

#[tokio::test(start_paused = true)]
async fn a_withheld_fetch_is_not_counted() {
    let (quotas, _) = quotas(table(ConsumerByteRate, &[("/*", 1_000.0)]));
    let client = client("u", "c");
    assert_eq!(quotas.fetch_bytes_max(&client), Some(10_000));
    assert_eq!(quotas.admit_fetch(&client, 8_000), Ok(ms(0)));
    assert_eq!(quotas.admit_fetch(&client, 4_000), Err(ms(2_000)));
    assert_eq!(quotas.admit_fetch(&client, 8_000), Err(ms(6_000)));
    assert_eq!(quotas.admit_fetch(&client, 2_000), Ok(ms(0)));
}

#[tokio::test(start_paused = true)]
async fn large_fetches_neither_starve_beside_small_ones_nor_exceed_the_quota() {
    for size_bytes in [6_000, 9_990, 10_050, 100_000] {
        let (quotas, clock) = quotas(table(ConsumerByteRate, &[("u/", 1_000.0)]));
        let (mut fetched_bytes, mut muted_until) = (0, Instant::default());
        for _ in 0..1_000 {
            let _ = quotas.admit_fetch(&client("u", "small"), 300);
            if clock.now() >= muted_until {
                let admission = quotas.admit_fetch(&client("u", "large"), size_bytes);
                fetched_bytes += admission.map_or(0, |_| size_bytes);
                muted_until = clock.now() + admission.unwrap_or_else(|throttle| throttle);
            }
            clock.sleep(ms(1_000)).await;
        }
        assert!((400_000..=1_200_000).contains(&fetched_bytes), "{size_bytes}: {fetched_bytes}");
    }
}

#[tokio::test(start_paused = true)]
async fn mutations_may_go_into_debt_once_and_only_a_strict_quota_then_rejects() {
    let (quotas, clock) = quotas(table(ControllerMutationRate, &[("u/", 1.0)]));
    let request = |partition_count, is_strict| {
        let quota = quotas.mutation_quota(client("u", "c"), is_strict);
        (quota.charge(partition_count), quota.throttle_time())
    };
    assert_eq!(request(20, true), (Ok(()), ms(0)));
    clock.sleep(ms(113)).await;
    assert_eq!(request(1, true), (Err(QuotaExceeded), ms(8_887)));
    assert_eq!(request(1, false), (Ok(()), ms(9_887)));
    clock.sleep(ms(9_888)).await;
    assert_eq!(request(1, true), (Ok(()), ms(0)));
    // However long the client has been idle, the bucket holds eleven windows.
    clock.sleep(ms(100_000)).await;
    assert_eq!(request(12, false), (Ok(()), ms(1_000)));
}

#[tokio::test(start_paused = true)]
async fn invented_client_ids_take_bounded_memory_and_do_not_erase_a_users_usage() {
    let mut table = table(ProducerByteRate, &[("u/", 1_000.0)]);
    table.set(entity("/*"), RequestPercentage, 1.0);
    let (quotas, clock) = quotas(table);
    assert_eq!(quotas.record_produce(&client("u", "c"), 20_000), ms(10_000));
    for number in 0..2_000 {
        quotas.record_request_time(&client("u", &number.to_string()), ms(1));
    }
    assert!((60..=128).contains(&usage_count(&quotas)));
    assert_eq!(quotas.record_produce(&client("u", "c"), 0), ms(10_000));
    clock.sleep(Duration::from_secs(3_600)).await;
    assert_eq!(usage_count(&quotas), 0);
}

#[tokio::test(start_paused = true)]
async fn metrics_tell_rate_and_throttle_time_by_user_and_client_id() {
    let (quotas, _) = quotas(table(ProducerByteRate, &[("u/*", 1_000.0)]));
    quotas.record_produce(&client("u", "c"), 20_000);
    quotas.record_produce(&client("u", &"long".repeat(100)), 20_000);
    let metrics = Metrics::new();
    metrics.on_scrape(move |page| quotas.put_gauges(&[ProducerByteRate], page));
    let page = metrics.render();
    let lines: Vec<_> = page.lines().filter(|it| it.starts_with("kafka_server_quota_")).collect();
    let expected = [
        r#"kafka_server_quota_byte_rate{clientId="c",resource="Produce",user="u"} 2000"#,
        r#"kafka_server_quota_throttle_time{clientId="c",resource="Produce",user="u"} 10000"#,
    ];
    assert_eq!(lines, expected);
}

#[test]
fn an_address_opens_ten_windows_of_connections_at_once_and_refused_ones_do_not_count() {
    let [limited, trusted, other] = [1, 2, 3].map(|last| IpAddr::from([10, 0, 0, last]));
    let rates = ConnectionRates::new(WINDOWS);
    let admitted = |address, now_ms| {
        (0..100).filter(|_| rates.admit(address, Instant(ms(now_ms))).is_ok()).count()
    };
    assert_eq!(admitted(limited, 0), 100);
    rates.configure(AddressQuotas { default: Some(1.0), by_address: [(trusted, 5.0)].into() });
    assert_eq!([limited, trusted, other].map(|address| admitted(address, 0)), [10, 50, 10]);
    let mapped = "::ffff:10.0.0.1".parse().unwrap();
    assert_eq!(rates.admit(mapped, Instant(ms(0))), Err(ms(1_000)));
    assert_eq!(admitted(limited, 11_000), 10);
}
