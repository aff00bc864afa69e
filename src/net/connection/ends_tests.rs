//! The peer's end, a reset, the broker's stop: what was received whole is worked off.

use super::*;

const WAITING: [ApiKey; 3] = [ApiKey::Fetch, ApiKey::JoinGroup, ApiKey::SyncGroup];

fn started(ids: impl IntoIterator<Item = i32>) -> Vec<String> {
    ids.into_iter().map(|id| format!("started {id}")).collect()
}

/// Both ends of a real connection, the client's first: a reset is the system's doing.
async fn tcp_pair() -> (Stream, Stream) {
    let net = Net::default();
    let bound = net.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    let listener = bound.listen().expect("a listener");
    let address = listener.local_addr().expect("its address").to_string();
    let (near, far) = tokio::join!(net.connect(&address), listener.accept());
    (near.expect("connected"), far.expect("accepted").0)
}

#[test]
fn a_client_that_has_sent_all_still_gets_every_answer_in_order() {
    simulated(async {
        for key in WAITING.into_iter().chain([ApiKey::Produce, ApiKey::ApiVersions]) {
            let mut client = connect();
            let (first, second) = (client.hold(1), client.hold(2));
            for id in 1..=3 {
                client.send(key, id).await;
            }
            // A frame that is cut off is dropped without a word.
            client.write(&small(key, 4)[..9]).await;
            client.stream.shutdown().await.expect("open connection");
            assert_eq!(client.events().await[0], "started 1", "{key}");
            tokio::time::advance(Duration::from_secs(601)).await;
            first.send(()).expect("waiting still");
            client.events().await;
            second.send(()).expect("waiting still");
            for id in 1..=3 {
                assert_eq!(client.answer().await, id, "{key}");
            }
            assert_eq!(client.stream.read(&mut [0]).await.expect("end"), 0, "{key}");
            client.connection.await.expect("it ended in order");
        }
    });
}

#[test]
fn what_a_producer_sent_before_it_closed_arrives_without_any_acks() {
    simulated(async {
        // Records of each request, how many requests.
        for (records_bytes, count) in [(10, 3000), (70_000, 100), (3 << 20, 5), (0, 1)] {
            for is_half in [true, false] {
                let mut client = connect();
                client.send(ApiKey::ApiVersions, 0).await;
                for id in 1..=count {
                    client.write(&unanswered(id, records_bytes)).await;
                }
                client.write(&unanswered(9999, 10)[..20]).await;
                let Client { mut stream, events, connection, .. } = client;
                if is_half {
                    stream.shutdown().await.expect("open connection");
                    connection.await.expect("it ended in order");
                } else {
                    // The answer to the first request finds nobody.
                    drop(stream);
                    connection.await.expect("it ended in order");
                }
                assert_eq!(*events.lock().expect("events"), started(0..=count), "{records_bytes}");
            }
        }
    });
}

#[test]
fn what_arrived_before_a_reset_is_worked_off() {
    with_sockets(async {
        for waiting in WAITING.into_iter().map(Some).chain([None]) {
            let mut client = connect_by(tcp_pair().await, &shared());
            let _held = client.hold(1);
            // In one write, so that all of it is there before the reset.
            let mut sent = small(ApiKey::ApiVersions, 0);
            sent.extend(waiting.map(|key| small(key, 1)).into_iter().flatten());
            (2..200).for_each(|id| sent.extend(unanswered(id, 100)));
            sent.extend(small(ApiKey::ApiVersions, 200));
            sent.extend(unanswered(201, 100));
            client.write(&sent).await;
            let Client { stream, events, connection, .. } = client;
            if let Stream::Tcp(stream) = &stream {
                // The answer to the first request lies there unread, so that closing resets.
                stream.readable().await.expect("an answer");
            }
            drop(stream);
            connection.await.expect("it ended in order");
            let mut expected = started(if waiting.is_some() { 0..2 } else { 0..1 });
            expected.extend(waiting.map(|_| "dropped 1".to_owned()));
            expected.extend(started(2..=201));
            assert_eq!(*events.lock().expect("events"), expected, "{waiting:?}");
        }
    });
}

#[test]
fn a_stop_gives_up_what_waits_for_others_and_works_off_the_rest() {
    simulated(async {
        for key in WAITING.into_iter().chain([ApiKey::Produce, ApiKey::ApiVersions]) {
            let shared = shared();
            let mut client = connect_to(&shared);
            let held = client.hold(1);
            client.send(key, 1).await;
            for id in 2..100 {
                client.write(&unanswered(id, 100)).await;
            }
            client.events().await;
            shared.shutdown.trigger();
            client.events().await;
            let is_waited_for = !WAITING.contains(&key);
            assert_eq!(held.send(()).is_ok(), is_waited_for, "{key}");
            if is_waited_for {
                assert_eq!(client.answer().await, 1, "{key}");
            }
            assert_eq!(client.stream.read(&mut [0]).await.expect("end"), 0, "{key}");
            client.connection.await.expect("it ended in order");
        }
    });
}

#[test]
fn a_stop_takes_in_what_was_sent_before_it() {
    simulated(async {
        let shared = shared();
        let mut client = connect_to(&shared);
        client.events().await;
        for id in 0..100 {
            client.write(&unanswered(id, 100)).await;
        }
        shared.shutdown.trigger();
        client.connection.await.expect("it ended in order");
        assert_eq!(*client.events.lock().expect("events"), started(0..100));
    });
}

#[test]
fn a_connection_may_be_silent_for_as_long_as_the_limit_says() {
    simulated(async {
        let mut shared = shared();
        let never = Duration::from_secs(i32::MAX as u64);
        Arc::get_mut(&mut shared).expect("not shared yet").limits.idle_timeout = never;
        let mut client = connect_to(&shared);
        client.events().await;
        tokio::time::advance(Duration::from_secs(10 * 365 * 86_400)).await;
        client.send(ApiKey::ApiVersions, 1).await;
        assert_eq!(client.answer().await, 1);
    });
}
