//! What connections hold: peers that send slowly, that do not read, that wait.

use super::*;
use crate::net::memory::SMALL_BYTES;

const MB: usize = 1 << 20;

/// A Fetch of so many partitions of one topic.
fn fetch_of(id: i32, partitions: i32) -> BytesMut {
    let mut body = BytesMut::new();
    body.put_slice(&[0; 17]);
    body.put_slice(b"\0\0\0\x01\0\x01t");
    body.put_i32(partitions);
    for partition in 0..partitions {
        body.put_i32(partition);
        body.put_i64(0);
        body.put_i32(MB as i32);
    }
    request(ApiKey::Fetch, id, &body)
}

#[test]
fn six_hundred_waiters_over_ten_thousand_partitions_hold_nobody_up() {
    simulated(async {
        let shared = shared();
        let fetch = fetch_of(1, 10_000);
        let mut waiters = Vec::new();
        for _ in 0..600 {
            let mut client = connect_to(&shared);
            let held = client.hold(1);
            client.write(&fetch).await;
            assert_eq!(client.events().await, ["started 1"]);
            waiters.push((client, held));
        }
        assert_eq!((shared.decoded_memory.used_bytes(), shared.frame_memory.used_bytes()), (0, 0));
        let mut other = connect_to(&shared);
        other.write(&fetch_of(2, 10_000)).await;
        assert_eq!(other.answer().await, 2);
    });
}

#[test]
fn a_client_that_does_not_read_has_two_answers_made_for_it() {
    simulated(async {
        let mut client = connect();
        for id in 0..1000 {
            client.send(ApiKey::Metadata, id).await;
        }
        let started = client.events().await.len();
        assert!(started * METADATA_BYTES <= UNSENT_BYTES_MAX + METADATA_BYTES, "{started}");
        let mut answer = vec![0; 8 + METADATA_BYTES];
        for id in 0..1000 {
            client.stream.read_exact(&mut answer).await.expect("an answer");
            assert_eq!(answer[4..8], i32::to_be_bytes(id));
        }
    });
}

#[test]
fn all_clients_that_do_not_read_have_one_answer_each_above_the_account() {
    simulated(async {
        let mut shared = shared();
        Arc::get_mut(&mut shared).expect("not shared yet").response_memory = MemoryPool::new(16 * MB);
        let mut clients: Vec<Client> = (0..100).map(|_| connect_to(&shared)).collect();
        for client in &mut clients {
            for id in 0..10 {
                client.send(ApiKey::Metadata, id).await;
            }
            client.events().await;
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
        reader.events().await;
        assert_eq!(shared.response_memory.used_bytes(), 0);
    });
}

#[test]
fn large_frames_that_arrive_slowly_have_an_account_and_give_way_when_others_wait() {
    simulated(async {
        let shared = shared();
        let large = unanswered(1, 90 * MB);
        let mut slow: Vec<Client> = (0..9).map(|_| connect_to(&shared)).collect();
        for client in &mut slow {
            client.write(&large[..1000]).await;
            client.events().await;
        }
        let reserved = shared.frame_memory.used_bytes();
        assert!(reserved <= (256 + 128) * MB, "{reserved}");
        // Small frames need no turn.
        let mut other = connect_to(&shared);
        other.write(&unanswered(1, SMALL_BYTES / 2)).await;
        other.send(ApiKey::ApiVersions, 2).await;
        assert_eq!(other.answer().await, 2);
        assert!(slow.iter().all(|client| !client.connection.is_finished()));
        other.events().await;
        let writes = async {
            other.write(&unanswered(3, 2 * MB)).await;
            other.send(ApiKey::ApiVersions, 4).await;
            other.answer().await
        };
        assert_eq!(writes.await, 4);
        let given_way = slow.iter().filter(|client| client.connection.is_finished()).count();
        assert!((7..9).contains(&given_way), "{given_way}");
    });
}

#[test]
fn a_large_frame_that_is_whole_keeps_its_turn_while_others_wait_for_memory() {
    for size in [2 * SMALL_BYTES, 3 * MB] {
        simulated(async move {
            let shared = shared();
            let mut client = connect_to(&shared);
            let held = client.hold(1);
            client.write(&fetch_of(1, 1)).await;
            client.write(&acked(2, size)).await;
            assert_eq!(client.events().await, ["started 1"]);
            let _full = shared.frame_memory.take(512 * MB);
            let mut other = connect_to(&shared);
            other.write(&unanswered(1, 2 * MB)[..1000]).await;
            shared.env.clock.sleep(Duration::from_secs(60)).await;
            assert!(shared.frame_memory.is_short());
            held.send(()).expect("waiting");
            assert_eq!([client.answer().await, client.answer().await], [1, 2]);
        });
    }
}

/// What a client would not wait for much longer.
async fn in_time<T>(shared: &NetworkContext, work: impl Future<Output = T>) -> T {
    let clock = &shared.env.clock;
    clock.timeout_at(clock.deadline_in(Duration::from_secs(5)), work).await.expect("in time")
}

/// The turn for memory, in the hands of a client that does not read, would be nobody's.
#[test]
fn who_does_not_take_answers_holds_up_nobody_who_waits_for_memory() {
    simulated(async {
        let shared = shared();
        let full = shared.frame_memory.take(256 * MB);
        let mut deaf = connect_to(&shared);
        let held = deaf.hold(2);
        deaf.send(ApiKey::Metadata, 1).await;
        deaf.send(ApiKey::Metadata, 2).await;
        deaf.write(&unanswered(3, 2 * MB)[..1000]).await;
        deaf.events().await;
        assert!(shared.frame_memory.is_short());
        held.send(()).expect("waiting");
        deaf.events().await;
        let mut other = connect_to(&shared);
        let large = unanswered(1, 2 * MB);
        let writes = async {
            other.write(&large).await;
            other.send(ApiKey::ApiVersions, 2).await;
            other.answer().await
        };
        let frees = async {
            shared.env.clock.sleep(Duration::from_secs(1)).await;
            drop(full);
        };
        let served = async { tokio::join!(writes, frees) };
        let (served, ()) = in_time(&shared, served).await;
        assert_eq!(served, 2);
    });
}

#[test]
fn a_request_that_waits_for_memory_holds_back_no_earlier_answer() {
    simulated(async {
        let shared = shared();
        let mut client = connect_to(&shared);
        let full = shared.decoded_memory.take(512 * MB);
        client.send(ApiKey::Metadata, 1).await;
        client.write(&fetch_of(2, 10_000)).await;
        let mut answer = vec![0; 8 + METADATA_BYTES];
        let read = client.stream.read_exact(&mut answer);
        in_time(&shared, read).await.expect("an answer");
        assert_eq!(client.events().await, ["started 1"]);
        drop(full);
        assert_eq!(client.answer().await, 2);
    });
}

#[test]
fn who_takes_no_answers_is_idle_though_others_are_due() {
    simulated(async {
        let mut client = connect();
        let _held = client.hold(1);
        let mut sent = small(ApiKey::Metadata, 0);
        (1..100).for_each(|id| sent.extend(small(ApiKey::Produce, id)));
        client.write(&sent).await;
        for _ in 0..3 {
            client.events().await;
            tokio::time::advance(Duration::from_secs(601)).await;
        }
        client.events().await;
        assert!(client.connection.is_finished());
    });
}

#[test]
fn frames_of_producers_that_wait_for_a_slow_disk_are_accounted_for() {
    simulated(async {
        let shared = shared();
        let mut client = connect_to(&shared);
        let held: Vec<_> = (0..10).map(|id| client.hold(id)).collect();
        for id in 0..10 {
            client.write(&acked(id, MB)).await;
        }
        assert_eq!(client.events().await.len(), 10);
        assert!(shared.frame_memory.used_bytes() > 10 * MB);
        held.into_iter().for_each(|held| held.send(()).expect("waiting"));
        for id in 0..10 {
            assert_eq!(client.answer().await, id);
        }
        assert_eq!(shared.frame_memory.used_bytes(), 0);
    });
}

#[test]
fn much_work_of_one_client_is_done_between_that_of_others() {
    with_sockets(async {
        let mut shared = shared();
        Arc::get_mut(&mut shared).expect("not shared yet").env.clock = Clock::real();
        let (mut busy, mut other) = (connect_to(&shared), connect_to(&shared));
        let sent = small(ApiKey::ApiVersions, LABORIOUS).repeat(50);
        busy.write(&sent).await;
        other.send(ApiKey::ApiVersions, 1).await;
        assert_eq!(other.answer().await, 1);
        assert!(busy.events.lock().expect("events").len() < 10);
    });
}

#[test]
fn a_client_whose_next_request_has_always_arrived_still_makes_way() {
    // A turn is full by its time, or by its bytes. No read brings two of these frames.
    for frame in [unanswered(LABORIOUS, 200_000), unanswered(1, BYTES_PER_TURN)] {
        with_sockets(async {
            let mut shared = shared();
            Arc::get_mut(&mut shared).expect("not shared yet").env.clock = Clock::real();
            let mut busy = connect_by(Stream::pair(32 << 20), &shared);
            let mut other = connect_to(&shared);
            busy.write(&frame.repeat(20)).await;
            other.send(ApiKey::ApiVersions, 1).await;
            assert_eq!(other.answer().await, 1);
            assert!(busy.events.lock().expect("events").len() < 10);
        });
    }
}
