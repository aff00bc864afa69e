//! What connections hold: peers that send slowly, that do not read, that wait.

use super::*;
use crate::net::memory::SMALL_BYTES;

const MB: usize = 1 << 20;

/// A Fetch of so many partitions of one topic.
fn fetch_request(id: i32, partitions: i32) -> BytesMut {
    let mut body = BytesMut::new();
    body.put_slice(&[0; 17]);
    body.put_slice(b"\0\0\0\x01\0\x01t");
    body.put_i32(partitions);
    for partition in 0..partitions {
        body.put_i32(partition);
        body.put_i64(0);
        body.put_i32(MB as i32);
    }
    request_frame(ApiKey::Fetch, id, &body)
}

#[test]
fn many_large_waiting_fetches_do_not_block_other_clients() {
    run_in_paused_time(async {
        let shared = test_context();
        let fetch = fetch_request(1, 10_000);
        let mut waiters = Vec::new();
        for _ in 0..600 {
            let mut client = connect_to(&shared);
            let held = client.hold(1);
            client.write(&fetch).await;
            assert_eq!(client.take_events().await, ["started 1"]);
            waiters.push((client, held));
        }
        assert_eq!((shared.decoded_memory.used_bytes(), shared.frame_memory.used_bytes()), (0, 0));
        let mut other = connect_to(&shared);
        other.write(&fetch_request(2, 10_000)).await;
        assert_eq!(other.read_response_id().await, 2);
    });
}

#[test]
fn a_client_that_does_not_read_has_at_most_two_responses_queued() {
    run_in_paused_time(async {
        let mut client = connect();
        for id in 0..1000 {
            client.send(ApiKey::Metadata, id).await;
        }
        let started = client.take_events().await.len();
        assert!(started * METADATA_BYTES <= UNSENT_BYTES_MAX + METADATA_BYTES, "{started}");
        let mut answer = vec![0; 8 + METADATA_BYTES];
        for id in 0..1000 {
            client.stream.read_exact(&mut answer).await.expect("an answer");
            assert_eq!(answer[4..8], i32::to_be_bytes(id));
        }
    });
}

#[test]
fn stalled_clients_exceed_the_response_pool_by_at_most_one_response_each() {
    run_in_paused_time(async {
        let mut shared = test_context();
        Arc::get_mut(&mut shared).expect("not shared yet").response_memory =
            MemoryPool::new(16 * MB);
        let mut clients: Vec<TestClient> = (0..100).map(|_| connect_to(&shared)).collect();
        for client in &mut clients {
            for id in 0..10 {
                client.send(ApiKey::Metadata, id).await;
            }
            client.take_events().await;
        }
        let held = shared.response_memory.used_bytes();
        assert!((16 * MB..=16 * MB + 101 * METADATA_BYTES).contains(&held), "{held}");
        // Who reads is served, and gives its share back.
        let mut reader = connect_to(&shared);
        let mut answer = vec![0; 8 + METADATA_BYTES];
        for id in 0..10 {
            reader.send(ApiKey::Metadata, id).await;
            reader.stream.read_exact(&mut answer).await.expect("an answer");
        }
        drop(clients);
        reader.take_events().await;
        assert_eq!(shared.response_memory.used_bytes(), 0);
    });
}

#[test]
fn slow_large_frames_are_charged_and_dropped_when_others_wait_for_memory() {
    run_in_paused_time(async {
        let shared = test_context();
        let large = produce_without_acks(1, 90 * MB);
        let mut slow: Vec<TestClient> = (0..9).map(|_| connect_to(&shared)).collect();
        for client in &mut slow {
            client.write(&large[..1000]).await;
            client.take_events().await;
        }
        let reserved = shared.frame_memory.used_bytes();
        assert!(reserved <= (256 + 128) * MB, "{reserved}");
        // Small frames need no turn.
        let mut other = connect_to(&shared);
        other.write(&produce_without_acks(1, SMALL_BYTES / 2)).await;
        other.send(ApiKey::ApiVersions, 2).await;
        assert_eq!(other.read_response_id().await, 2);
        assert!(slow.iter().all(|client| !client.connection.is_finished()));
        other.take_events().await;
        let writes = async {
            other.write(&produce_without_acks(3, 2 * MB)).await;
            other.send(ApiKey::ApiVersions, 4).await;
            other.read_response_id().await
        };
        assert_eq!(writes.await, 4);
        let given_way = slow.iter().filter(|client| client.connection.is_finished()).count();
        assert!((7..9).contains(&given_way), "{given_way}");
    });
}

#[test]
fn a_complete_large_frame_is_not_dropped_when_others_wait_for_memory() {
    for size in [2 * SMALL_BYTES, 3 * MB] {
        run_in_paused_time(async move {
            let shared = test_context();
            let mut client = connect_to(&shared);
            let held = client.hold(1);
            client.write(&fetch_request(1, 1)).await;
            client.write(&produce_with_acks(2, size)).await;
            assert_eq!(client.take_events().await, ["started 1"]);
            let _full = shared.frame_memory.force_charge(512 * MB);
            let mut other = connect_to(&shared);
            other.write(&produce_without_acks(1, 2 * MB)[..1000]).await;
            shared.env.clock.sleep(Duration::from_secs(60)).await;
            assert!(shared.frame_memory.has_waiters());
            held.send(()).expect("waiting");
            assert_eq!([client.read_response_id().await, client.read_response_id().await], [1, 2]);
        });
    }
}

/// What a client would not wait for much longer.
async fn with_timeout<T>(shared: &NetworkContext, work: impl Future<Output = T>) -> T {
    let clock = &shared.env.clock;
    clock.timeout_at(clock.deadline_in(Duration::from_secs(5)), work).await.expect("in time")
}

/// The turn for memory, in the hands of a client that does not read, would be nobody's.
#[test]
fn a_stalled_client_does_not_block_the_memory_queue() {
    run_in_paused_time(async {
        let shared = test_context();
        let full = shared.frame_memory.force_charge(256 * MB);
        let mut deaf = connect_to(&shared);
        let held = deaf.hold(2);
        deaf.send(ApiKey::Metadata, 1).await;
        deaf.send(ApiKey::Metadata, 2).await;
        deaf.write(&produce_without_acks(3, 2 * MB)[..1000]).await;
        deaf.take_events().await;
        assert!(shared.frame_memory.has_waiters());
        held.send(()).expect("waiting");
        deaf.take_events().await;
        let mut other = connect_to(&shared);
        let large = produce_without_acks(1, 2 * MB);
        let writes = async {
            other.write(&large).await;
            other.send(ApiKey::ApiVersions, 2).await;
            other.read_response_id().await
        };
        let frees = async {
            shared.env.clock.sleep(Duration::from_secs(1)).await;
            drop(full);
        };
        let served = async { tokio::join!(writes, frees) };
        let (served, ()) = with_timeout(&shared, served).await;
        assert_eq!(served, 2);
    });
}

#[test]
fn a_request_that_waits_for_memory_does_not_delay_earlier_responses() {
    run_in_paused_time(async {
        let shared = test_context();
        let mut client = connect_to(&shared);
        let full = shared.decoded_memory.force_charge(512 * MB);
        client.send(ApiKey::Metadata, 1).await;
        client.write(&fetch_request(2, 10_000)).await;
        let mut answer = vec![0; 8 + METADATA_BYTES];
        let read = client.stream.read_exact(&mut answer);
        with_timeout(&shared, read).await.expect("an answer");
        assert_eq!(client.take_events().await, ["started 1"]);
        drop(full);
        assert_eq!(client.read_response_id().await, 2);
    });
}

#[test]
fn a_stalled_client_is_idle_even_with_pending_acknowledgements() {
    run_in_paused_time(async {
        let mut client = connect();
        let _held = client.hold(1);
        let mut sent = minimal_request(ApiKey::Metadata, 0);
        (1..100).for_each(|id| sent.extend(minimal_request(ApiKey::Produce, id)));
        client.write(&sent).await;
        for _ in 0..3 {
            client.take_events().await;
            tokio::time::advance(Duration::from_secs(601)).await;
        }
        client.take_events().await;
        assert!(client.connection.is_finished());
    });
}

#[test]
fn frames_of_producers_that_wait_for_a_slow_disk_are_accounted_for() {
    run_in_paused_time(async {
        let shared = test_context();
        let mut client = connect_to(&shared);
        let held: Vec<_> = (0..10).map(|id| client.hold(id)).collect();
        for id in 0..10 {
            client.write(&produce_with_acks(id, MB)).await;
        }
        assert_eq!(client.take_events().await.len(), 10);
        assert!(shared.frame_memory.used_bytes() > 10 * MB);
        held.into_iter().for_each(|held| held.send(()).expect("waiting"));
        for id in 0..10 {
            assert_eq!(client.read_response_id().await, id);
        }
        assert_eq!(shared.frame_memory.used_bytes(), 0);
    });
}

#[test]
fn a_busy_client_does_not_starve_other_clients() {
    run_in_real_time(async {
        let mut shared = test_context();
        Arc::get_mut(&mut shared).expect("not shared yet").env.clock = Clock::real();
        let (mut busy, mut other) = (connect_to(&shared), connect_to(&shared));
        let sent = minimal_request(ApiKey::ApiVersions, SLOW_ID).repeat(50);
        busy.write(&sent).await;
        other.send(ApiKey::ApiVersions, 1).await;
        assert_eq!(other.read_response_id().await, 1);
        assert!(busy.events.lock().expect("events").len() < 10);
    });
}

#[test]
fn a_connection_yields_even_if_its_next_request_is_always_ready() {
    // A turn is full by its time, or by its bytes. No read brings two of these frames.
    for frame in [produce_without_acks(SLOW_ID, 200_000), produce_without_acks(1, BYTES_PER_TURN)] {
        run_in_real_time(async {
            let mut shared = test_context();
            Arc::get_mut(&mut shared).expect("not shared yet").env.clock = Clock::real();
            let mut busy = connect_over(Stream::pair(32 << 20), &shared);
            let mut other = connect_to(&shared);
            busy.write(&frame.repeat(20)).await;
            other.send(ApiKey::ApiVersions, 1).await;
            assert_eq!(other.read_response_id().await, 1);
            assert!(busy.events.lock().expect("events").len() < 10);
        });
    }
}
