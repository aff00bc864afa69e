//! Tests of memory bounds and fairness with peers that send slowly, stop reading or wait.

use super::secured::TestListener;
use super::*;
use crate::memory::SMALL_BYTES;
use ottla_security::acl::{
    AclBinding, AclSet, PatternType, Permission, ResourceType, StandardAuthorizer,
};

const MB: usize = 1 << 20;

/// Builds a Fetch for `partitions` partitions of one topic.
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
        let context = test_context();
        let fetch = fetch_request(1, 10_000);
        let mut waiters = Vec::new();
        for _ in 0..600 {
            let mut client = connect_to(&context);
            let held = client.hold(1);
            client.write(&fetch).await;
            assert_eq!(client.take_events().await, ["started 1"]);
            waiters.push((client, held));
        }
        assert_eq!(
            (context.decoded_memory.used_bytes(), context.frame_memory.used_bytes()),
            (0, 0)
        );
        let mut other = connect_to(&context);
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
        let mut response = vec![0; 8 + METADATA_BYTES];
        for id in 0..1000 {
            client.stream.read_exact(&mut response).await.expect("a response");
            assert_eq!(response[4..8], i32::to_be_bytes(id));
        }
    });
}

#[test]
fn stalled_clients_exceed_the_response_pool_by_at_most_one_response_each() {
    run_in_paused_time(async {
        let mut context = test_context();
        Arc::get_mut(&mut context).expect("not shared yet").response_memory =
            MemoryPool::new(16 * MB);
        let mut clients: Vec<TestClient> = (0..100).map(|_| connect_to(&context)).collect();
        for client in &mut clients {
            for id in 0..10 {
                client.send(ApiKey::Metadata, id).await;
            }
            client.take_events().await;
        }
        let held = context.response_memory.used_bytes();
        assert!((16 * MB..=16 * MB + 101 * METADATA_BYTES).contains(&held), "{held}");
        // A client that reads is still served, and its charge is released.
        let mut reader = connect_to(&context);
        let mut response = vec![0; 8 + METADATA_BYTES];
        for id in 0..10 {
            reader.send(ApiKey::Metadata, id).await;
            reader.stream.read_exact(&mut response).await.expect("a response");
        }
        drop(clients);
        reader.take_events().await;
        assert_eq!(context.response_memory.used_bytes(), 0);
    });
}

#[test]
fn slow_large_frames_are_charged_and_dropped_when_others_wait_for_memory() {
    run_in_paused_time(async {
        let context = test_context();
        let large = produce_without_acks(1, 90 * MB);
        let mut slow: Vec<TestClient> = (0..9).map(|_| connect_to(&context)).collect();
        for client in &mut slow {
            client.write(&large[..1000]).await;
            client.take_events().await;
        }
        let reserved = context.frame_memory.used_bytes();
        assert!(reserved <= (256 + 128) * MB, "{reserved}");
        // Small frames do not queue for memory.
        let mut other = connect_to(&context);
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
        let closed_count = slow.iter().filter(|client| client.connection.is_finished()).count();
        assert!((7..9).contains(&closed_count), "{closed_count}");
    });
}

#[test]
fn a_complete_large_frame_is_not_dropped_when_others_wait_for_memory() {
    for size in [2 * SMALL_BYTES, 3 * MB] {
        run_in_paused_time(async move {
            let context = test_context();
            let mut client = connect_to(&context);
            let held = client.hold(1);
            client.write(&fetch_request(1, 1)).await;
            client.write(&produce_with_acks(2, size)).await;
            assert_eq!(client.take_events().await, ["started 1"]);
            let _full = context.frame_memory.force_charge(512 * MB);
            let mut other = connect_to(&context);
            other.write(&produce_without_acks(1, 2 * MB)[..1000]).await;
            context.env.clock.sleep(Duration::from_secs(60)).await;
            assert!(context.frame_memory.has_waiters());
            held.send(()).expect("the request is pending");
            assert_eq!([client.read_response_id().await, client.read_response_id().await], [1, 2]);
        });
    }
}

/// Fails the test if `work` takes longer than a client would wait.
async fn with_timeout<T>(context: &NetworkContext, work: impl Future<Output = T>) -> T {
    let clock = &context.env.clock;
    clock.timeout_at(clock.deadline_in(Duration::from_secs(5)), work).await.expect("in time")
}

/// A stalled client at the head of the memory queue would block every waiter behind it.
#[test]
fn a_stalled_client_does_not_block_the_memory_queue() {
    run_in_paused_time(async {
        let context = test_context();
        let full = context.frame_memory.force_charge(256 * MB);
        let mut stalled = connect_to(&context);
        let held = stalled.hold(2);
        stalled.send(ApiKey::Metadata, 1).await;
        stalled.send(ApiKey::Metadata, 2).await;
        stalled.write(&produce_without_acks(3, 2 * MB)[..1000]).await;
        stalled.take_events().await;
        assert!(context.frame_memory.has_waiters());
        held.send(()).expect("the request is pending");
        stalled.take_events().await;
        let mut other = connect_to(&context);
        let large = produce_without_acks(1, 2 * MB);
        let writes = async {
            other.write(&large).await;
            other.send(ApiKey::ApiVersions, 2).await;
            other.read_response_id().await
        };
        let frees = async {
            context.env.clock.sleep(Duration::from_secs(1)).await;
            drop(full);
        };
        let served = async { tokio::join!(writes, frees) };
        let (served, ()) = with_timeout(&context, served).await;
        assert_eq!(served, 2);
    });
}

#[test]
fn a_request_that_waits_for_memory_does_not_delay_earlier_responses() {
    run_in_paused_time(async {
        let context = test_context();
        let mut client = connect_to(&context);
        let full = context.decoded_memory.force_charge(512 * MB);
        client.send(ApiKey::Metadata, 1).await;
        client.write(&fetch_request(2, 10_000)).await;
        let mut response = vec![0; 8 + METADATA_BYTES];
        let read = client.stream.read_exact(&mut response);
        with_timeout(&context, read).await.expect("a response");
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
        let context = test_context();
        let mut client = connect_to(&context);
        let held: Vec<_> = (0..10).map(|id| client.hold(id)).collect();
        for id in 0..10 {
            client.write(&produce_with_acks(id, MB)).await;
        }
        assert_eq!(client.take_events().await.len(), 10);
        assert!(context.frame_memory.used_bytes() > 10 * MB);
        held.into_iter().for_each(|held| held.send(()).expect("the request is pending"));
        for id in 0..10 {
            assert_eq!(client.read_response_id().await, id);
        }
        assert_eq!(context.frame_memory.used_bytes(), 0);
    });
}

#[test]
fn a_busy_client_does_not_starve_other_clients() {
    run_in_real_time(async {
        let mut context = test_context();
        Arc::get_mut(&mut context).expect("not shared yet").env.clock = Clock::real();
        let mut busy = connect_to(&context);
        let mut other = connect_to(&context);
        let sent = minimal_request(ApiKey::ApiVersions, SLOW_ID).repeat(50);
        busy.write(&sent).await;
        other.send(ApiKey::ApiVersions, 1).await;
        assert_eq!(other.read_response_id().await, 1);
        assert!(busy.events.lock().expect("events").len() < 10);
    });
}

#[test]
fn a_connection_yields_even_if_its_next_request_is_always_ready() {
    // A turn ends at its time limit or its byte limit. No single read returns two of these frames.
    for frame in [produce_without_acks(SLOW_ID, 200_000), produce_without_acks(1, BYTES_PER_TURN)] {
        run_in_real_time(async {
            let mut context = test_context();
            Arc::get_mut(&mut context).expect("not shared yet").env.clock = Clock::real();
            let (client_end, server_end) = Stream::pair(32 << 20);
            let mut busy = connect_over(client_end, server_end, &context);
            let mut other = connect_to(&context);
            busy.write(&frame.repeat(20)).await;
            other.send(ApiKey::ApiVersions, 1).await;
            assert_eq!(other.read_response_id().await, 1);
            assert!(busy.events.lock().expect("events").len() < 10);
        });
    }
}

/// Otherwise two brokers that are full of writes, each waiting for the other's coordinator, would
/// never read each other's questions.
#[test]
fn a_question_from_another_broker_does_not_wait_for_the_memory_of_clients() {
    run_in_paused_time(async {
        let context = test_context();
        let _held =
            [&context.frame_memory, &context.decoded_memory].map(|it| it.force_charge(1 << 30));
        // The transactional id "x", a producer, and the topic "t" with 50 000 partitions.
        let mut body = BytesMut::from(&b"\0\x01x\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\0\x01t"[..]);
        body.put_i32(50_000);
        body.put_bytes(0, 4 * 50_000);
        let question = request_frame(ApiKey::AddPartitionsToTxn, 1, &body);
        let (mut producer, mut broker) = (connect_to(&context), connect_to(&context));
        producer.write(&produce_with_acks(2, 1 << 20)[..1_000]).await;
        assert!(producer.take_events().await.is_empty() && context.frame_memory.has_waiters());
        with_timeout(&context, broker.write(&question)).await;
        assert_eq!(with_timeout(&context, broker.read_response_id()).await, 1);
    });
}

/// A context in which everybody is allowed one operation on the cluster, or nothing.
fn context_allowing(operation: Option<AclOperation>) -> Arc<NetworkContext> {
    let mut context = Arc::into_inner(test_context()).expect("not shared");
    let mut acls = AclSet::default();
    if let Some(operation) = operation {
        let binding = AclBinding {
            permission: Permission::Allow,
            principal: "User:*".into(),
            host: "*".into(),
            operation,
            resource_type: ResourceType::Cluster,
            resource_name: Resource::Cluster.name().into(),
            pattern_type: PatternType::Literal,
        };
        acls.insert(uuid::Uuid::max(), binding);
    }
    let authorizer = StandardAuthorizer::new([], false, context.env.clock.clone());
    authorizer.set_acls(&acls);
    context.authorizer = Some(Arc::new(authorizer));
    Arc::new(context)
}

#[test]
fn a_guest_is_served_without_the_memory_that_the_quorum_and_other_clients_need() {
    #[rustfmt::skip]
    let table = [
        // controller  right                              guest
        (false,        None,                              true),
        (false,        Some(AclOperation::Describe),      false),
        (true,         Some(AclOperation::Describe),      true),
        (true,         Some(AclOperation::ClusterAction), false),
    ];
    for (is_controller, right, is_guest) in table {
        run_in_paused_time(async {
            let context = context_allowing(right);
            let info = ListenerInfo { name: "ANY".into(), is_controller, host: Default::default() };
            let (client_end, server_end) = Stream::pair(1 << 16);
            let mut client = connect_on(info, client_end, server_end, &context);
            let frame = produce_with_acks(1, 100 << 10);
            client.write(&frame[..1_000]).await;
            assert!(client.take_events().await.is_empty());
            assert_eq!(context.frame_memory.used_bytes() == 0, is_guest, "{right:?}");
            client.write(&frame[1_000..]).await;
            assert_eq!(client.read_response_id().await, 1);
        });
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_who_only_announces_frames_delays_no_other_user() {
    let listener = TestListener::open("SASL_PLAINTEXT", &[]);
    let mut announcers = Vec::new();
    for size in [100 * MB; 3].into_iter().chain([2 * MB; 100]) {
        let mut client = listener.connect().await;
        client.log_in("alice", "a").await;
        client.write(&(size as i32).to_be_bytes()).await;
        announcers.push(client);
    }
    let mut other = listener.connect().await;
    other.log_in("bob", "b").await;
    for size in [MB, 3 * MB] {
        with_timeout(&listener.context, other.write(&produce_with_acks(1, size))).await;
        let mut response = [0; 10];
        let read = other.connection.stream.read_exact(&mut response);
        with_timeout(&listener.context, read).await.expect("a response");
    }
}

#[test]
fn only_clients_that_can_be_told_apart_are_limited_to_a_share() {
    #[rustfmt::skip]
    let table = [
        // controller  right, if there is an authorizer   frames with memory
        (false,        None,                              70),
        (false,        Some(AclOperation::Describe),      63),
        (true,         Some(AclOperation::ClusterAction), 70),
    ];
    for (is_controller, right, granted) in table {
        run_in_paused_time(async {
            let context = if right.is_some() { context_allowing(right) } else { test_context() };
            let info = ListenerInfo { name: "ANY".into(), is_controller, host: Default::default() };
            let mut clients = Vec::new();
            for _ in 0..70 {
                let (client_end, server_end) = Stream::pair(1 << 16);
                let mut client = connect_on(info.clone(), client_end, server_end, &context);
                client.write(&(2 * MB as i32).to_be_bytes()).await;
                client.take_events().await;
                clients.push(client);
            }
            assert_eq!(context.frame_memory.used_bytes(), granted * 2 * MB, "{right:?}");
            // A slow frame is dropped for the sake of its own principal's frames too.
            context.env.clock.sleep(Duration::from_secs(20)).await;
            assert_eq!(clients[0].connection.is_finished(), granted < 70, "{right:?}");
        });
    }
}
