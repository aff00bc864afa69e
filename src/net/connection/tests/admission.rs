//! What connections can hold before their login, and who gets in beside them.

use super::super::login::LOGIN_TIMEOUT;
use super::secured::TestListener;
use super::*;
use crate::limits::tests::no_limits;
use crate::pending_logins::GRACE;
use crate::{ConnectionFailure, ConnectionLimit, ConnectionLimits, HEALTH_CHECK_CLIENT_ID};
use ottla_security::quota::AddressQuotas;

#[tokio::test(start_paused = true)]
async fn a_login_that_trickles_is_closed_at_the_deadline() {
    let listener = TestListener::open("SASL_PLAINTEXT", &[]);
    let mut client = listener.connect().await;
    for byte in [0, 0, 1, 0, 0] {
        client.write(&[byte]).await;
        listener.clock().sleep(Duration::from_secs(5)).await;
    }
    client.read_to_end().await;
    assert_eq!(listener.clock().now().0, LOGIN_TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn at_every_limit_silent_connections_yield_to_a_client_that_logs_in() {
    let broker = ConnectionLimit { count: 3, ..no_limits().broker };
    for limits in [
        ConnectionLimits { descriptors: 3, ..no_limits() },
        ConnectionLimits { memory: 3, ..no_limits() },
        ConnectionLimits { broker, ..no_limits() },
    ] {
        let listener = TestListener::with_limits("SASL_PLAINTEXT", &[], limits);
        let mut established = listener.connect().await;
        established.log_in("alice", "a").await;
        let mut silent = [listener.connect().await, listener.connect().await];
        let mut neighbour = listener.connect().await;
        assert_eq!(neighbour.log_in("bob", "b").await.error_code, 0);
        assert_eq!(listener.clock().now().0, GRACE);
        assert_eq!(silent[0].read_to_end().await, (Vec::new(), Duration::ZERO));
        assert!(established.is_served().await && neighbour.is_served().await);
        assert_eq!(listener.context.shutdown.connection_count(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn large_first_frames_have_a_budget_of_their_own() {
    let listener = TestListener::open("SASL_PLAINTEXT", &[]);
    let unfinished = [&500_000_u32.to_be_bytes()[..], &vec![0; 400_000]].concat();
    let mut clients = Vec::new();
    for _ in 0..8 {
        let mut client = listener.connect().await;
        let _ = client.connection.stream.write_all(&unfinished).await;
        clients.push(client);
    }
    let mut neighbour = listener.connect().await;
    assert_eq!(neighbour.log_in("bob", "b").await.error_code, 0);
    listener.clock().sleep(Duration::from_millis(1)).await;
    // The budget is 1 MB here.
    assert!(listener.context.shutdown.connection_count() <= 3);
    assert_eq!(listener.context.frame_memory.used_bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_connection_over_the_rate_of_its_address_is_held_and_closed() {
    let listener = TestListener::open("SASL_PLAINTEXT", &[]);
    listener.rates.configure(AddressQuotas { default: Some(1.0), ..AddressQuotas::default() });
    for _ in 0..10 {
        assert_eq!(listener.connect().await.handshake("PLAIN", 1).await, 0);
    }
    let closed = listener.connect().await.read_to_end().await;
    assert_eq!(closed, (Vec::new(), Duration::from_secs(1)));
}

#[tokio::test(start_paused = true)]
async fn a_wait_at_a_limit_is_reported_for_as_long_as_it_lasts() {
    let limits = ConnectionLimits { descriptors: 1, ..no_limits() };
    let listener = TestListener::with_limits("SASL_PLAINTEXT", &[], limits);
    let mut established = listener.connect().await;
    established.log_in("alice", "a").await;
    let _waiting = listener.connect().await;
    listener.clock().sleep(Duration::from_secs(7)).await;
    drop(established);
    listener.clock().sleep(Duration::from_secs(7)).await;
    assert_eq!(*listener.service.failures.0.lock().unwrap(), [ConnectionFailure::Limit; 3]);
}

#[tokio::test(start_paused = true)]
async fn only_a_health_check_is_turned_away_without_a_failure() {
    for (protocol, failure) in
        [("SASL_PLAINTEXT", ConnectionFailure::MissingLogin), ("SSL", ConnectionFailure::Tls)]
    {
        let listener = TestListener::open(protocol, &[]);
        for id in [HEALTH_CHECK_CLIENT_ID, "app"] {
            let size = id.len() as u8;
            let list_groups = [0, 0, 0, 10 + size, 0, 16, 0, 0, 0, 0, 0, 1, 0, size];
            let mut client = listener.connect().await;
            client.write(&[&list_groups[..], id.as_bytes()].concat()).await;
            client.read_to_end().await;
        }
        assert_eq!(*listener.service.failures.0.lock().unwrap(), [failure]);
    }
}

struct ThrottlingService;

impl Service for ThrottlingService {
    async fn call(&self, _: IncomingRequest) -> RequestProgress {
        RequestProgress::Done(Reply::Throttle(Duration::from_secs(1_000)))
    }
}

#[tokio::test(start_paused = true)]
async fn a_throttled_connection_is_not_read_and_still_closes_when_idle() {
    let context = test_context();
    let (mut client, server) = Stream::pair(64);
    let info = ListenerInfo { name: "A".into(), is_controller: false, host: Default::default() };
    let (peer, service) = (SocketAddr::from(([127, 0, 0, 1], 1)), Arc::new(ThrottlingService));
    let connection = Connection::new(server, peer, Arc::new(info), service, context.clone());
    context.env.tasks.spawn_data(connection.run());
    client.write_all(&produce_without_acks(1, 0)).await.unwrap();
    context.env.clock.sleep(Duration::from_secs(1)).await;
    assert!(client.write_all(&produce_without_acks(2, 1_000)).await.is_err());
    assert_eq!(context.env.clock.now().0, context.limits.idle_timeout);
}
