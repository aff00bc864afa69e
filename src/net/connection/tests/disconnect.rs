//! Tests that completely received requests are processed after a close, a reset or a shutdown.

use super::*;

const WAITING_APIS: [ApiKey; 3] = [ApiKey::Fetch, ApiKey::JoinGroup, ApiKey::SyncGroup];

fn start_events(ids: impl IntoIterator<Item = i32>) -> Vec<String> {
    ids.into_iter().map(|id| format!("started {id}")).collect()
}

/// Returns the client's and the server's end of a real TCP connection, which a reset requires.
async fn tcp_pair() -> (Stream, Stream) {
    let net = Net::default();
    let bound = net.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    let listener = bound.listen().expect("a listener");
    let address = listener.local_addr().expect("its address").to_string();
    let (client, server) = tokio::join!(net.connect(&address), listener.accept());
    (client.expect("connected"), server.expect("accepted").0)
}

#[test]
fn a_half_closed_client_still_gets_every_response_in_order() {
    run_in_paused_time(async {
        for key in WAITING_APIS.into_iter().chain([ApiKey::Produce, ApiKey::ApiVersions]) {
            let mut client = connect();
            let first = client.hold(1);
            let second = client.hold(2);
            for id in 1..=3 {
                client.send(key, id).await;
            }
            // An incomplete frame is dropped silently.
            client.write(&minimal_request(key, 4)[..9]).await;
            client.stream.shutdown().await.expect("open connection");
            assert_eq!(client.take_events().await[0], "started 1", "{key}");
            tokio::time::advance(Duration::from_secs(601)).await;
            first.send(()).expect("the request is pending");
            client.take_events().await;
            second.send(()).expect("the request is pending");
            for id in 1..=3 {
                assert_eq!(client.read_response_id().await, id, "{key}");
            }
            assert_eq!(client.stream.read(&mut [0]).await.expect("end of stream"), 0, "{key}");
            client.connection.await.expect("the connection task does not panic");
        }
    });
}

#[test]
fn produces_without_acks_are_processed_after_the_client_closes() {
    run_in_paused_time(async {
        // Each case gives the record bytes per request and the number of requests.
        for (records_bytes, count) in [(10, 3000), (70_000, 100), (3 << 20, 5), (0, 1)] {
            for is_half_close in [true, false] {
                let mut client = connect();
                client.send(ApiKey::ApiVersions, 0).await;
                for id in 1..=count {
                    client.write(&produce_without_acks(id, records_bytes)).await;
                }
                client.write(&produce_without_acks(9999, 10)[..20]).await;
                let TestClient { mut stream, events, connection, .. } = client;
                if is_half_close {
                    stream.shutdown().await.expect("open connection");
                    connection.await.expect("the connection task does not panic");
                } else {
                    // Writing the first response fails, because the client is gone.
                    drop(stream);
                    connection.await.expect("the connection task does not panic");
                }
                assert_eq!(
                    *events.lock().expect("events"),
                    start_events(0..=count),
                    "{records_bytes}"
                );
            }
        }
    });
}

#[test]
fn requests_received_before_a_reset_are_processed() {
    run_in_real_time(async {
        for waiting in WAITING_APIS.into_iter().map(Some).chain([None]) {
            let (client_end, server_end) = tcp_pair().await;
            let mut client = connect_over(client_end, server_end, &test_context());
            let _held = client.hold(1);
            // A single write ensures that everything arrives before the reset.
            let mut sent = minimal_request(ApiKey::ApiVersions, 0);
            sent.extend(waiting.map(|key| minimal_request(key, 1)).into_iter().flatten());
            (2..200).for_each(|id| sent.extend(produce_without_acks(id, 100)));
            sent.extend(minimal_request(ApiKey::ApiVersions, 200));
            sent.extend(produce_without_acks(201, 100));
            client.write(&sent).await;
            let TestClient { stream, events, connection, .. } = client;
            if let Stream::Tcp(stream) = &stream {
                // Closing a socket with an unread response sends a reset.
                stream.readable().await.expect("a response");
            }
            drop(stream);
            connection.await.expect("the connection task does not panic");
            let mut expected = start_events(if waiting.is_some() { 0..2 } else { 0..1 });
            expected.extend(waiting.map(|_| "dropped 1".to_owned()));
            expected.extend(start_events(2..=201));
            assert_eq!(*events.lock().expect("events"), expected, "{waiting:?}");
        }
    });
}

#[test]
fn shutdown_abandons_waiting_requests_and_completes_the_rest() {
    run_in_paused_time(async {
        for key in WAITING_APIS.into_iter().chain([ApiKey::Produce, ApiKey::ApiVersions]) {
            let context = test_context();
            let mut client = connect_to(&context);
            let held = client.hold(1);
            client.send(key, 1).await;
            for id in 2..100 {
                client.write(&produce_without_acks(id, 100)).await;
            }
            client.take_events().await;
            context.shutdown.trigger();
            client.take_events().await;
            let is_waited_for = !WAITING_APIS.contains(&key);
            assert_eq!(held.send(()).is_ok(), is_waited_for, "{key}");
            if is_waited_for {
                assert_eq!(client.read_response_id().await, 1, "{key}");
            }
            assert_eq!(client.stream.read(&mut [0]).await.expect("end of stream"), 0, "{key}");
            client.connection.await.expect("the connection task does not panic");
        }
    });
}

#[test]
fn shutdown_processes_requests_sent_before_it() {
    run_in_paused_time(async {
        let context = test_context();
        let mut client = connect_to(&context);
        client.take_events().await;
        for id in 0..100 {
            client.write(&produce_without_acks(id, 100)).await;
        }
        context.shutdown.trigger();
        client.connection.await.expect("the connection task does not panic");
        assert_eq!(*client.events.lock().expect("events"), start_events(0..100));
    });
}

#[test]
fn a_very_long_idle_timeout_is_honoured() {
    run_in_paused_time(async {
        let mut context = test_context();
        let never = Duration::from_secs(i32::MAX as u64);
        Arc::get_mut(&mut context).expect("not shared yet").limits.idle_timeout = never;
        let mut client = connect_to(&context);
        client.take_events().await;
        tokio::time::advance(Duration::from_secs(10 * 365 * 86_400)).await;
        client.send(ApiKey::ApiVersions, 1).await;
        assert_eq!(client.read_response_id().await, 1);
    });
}

#[tokio::test(start_paused = true)]
async fn a_connection_on_probation_stays_only_if_its_first_request_is_a_nodes() {
    for (client_id, stays) in [(None, false), (Some("app"), false), (Some("ottla-node"), true)] {
        let context = test_context();
        let (mut client, server) = Stream::pair(1 << 16);
        if let Some(client_id) = client_id {
            // ApiVersions version 0 with the correlation id 1.
            let mut frame = BytesMut::new();
            frame.put_i32(10 + client_id.len() as i32);
            frame.put_slice(&[0, 18, 0, 0, 0, 0, 0, 1]);
            frame.put_i16(client_id.len() as i16);
            frame.put_slice(client_id.as_bytes());
            client.write_all(&frame).await.expect("sent");
        }
        let host = Default::default();
        let info = Arc::new(ListenerInfo { name: "PLAINTEXT".into(), is_controller: false, host });
        let (events, held) = (EventLog::default(), HeldRequests::default());
        let service = FakeService { events: events.clone(), held, metadata: Bytes::new() };
        let peer = SocketAddr::from(([127, 0, 0, 1], 1));
        let slot = crate::limits::tests::slot_on_probation().await;
        let connection = Connection::new(server, peer, info, Arc::new(service), context.clone());
        let clock = &context.env.clock;
        let running = connection.with_slot(slot).run();
        let is_open = clock.timeout_at(clock.deadline_in(PROBATION * 2), running).await.is_none();
        let was_served = !events.lock().expect("events").is_empty();
        assert_eq!((is_open, was_served), (stays, stays), "{client_id:?}");
    }
}

#[test]
fn an_orderly_close_ends_a_waiting_share_fetch_and_then_its_session() {
    run_in_paused_time(async {
        let mut client = connect();
        let _held = client.hold(1);
        // The header's tags, no group or member, six numbers, two empty lists, the body's tags.
        let body = [&[0; 27][..], &[1, 1, 0]].concat();
        client.write(&request_frame(ApiKey::ShareFetch, 1, &body)).await;
        client.stream.shutdown().await.expect("open connection");
        assert_eq!(client.take_events().await, ["started 1", "dropped 1", "sessions ended"]);
    });
}
