//! TLS handshakes, their alerts, and the bytes of an encrypted connection.

use std::path::Path;

use super::secured::{ADDRESS, TestListener};
use super::*;
use crate::{PeerConnector, PeerError, PeerPool, PeerPurpose, PendingLogins, tls};
use ottla_base::env::{FileSlice, OpenMode};
use ottla_protocol::messages::HeartbeatRequest;

#[tokio::test(start_paused = true)]
async fn the_principal_is_the_certificates_unless_there_is_a_sasl_login() {
    let requested = [("listener.name.app.ssl.client.auth", "requested")];
    let listener = TestListener::open("SSL", &requested);
    for (has_certificate, principal) in [(true, "User:CN=client"), (false, "User:ANONYMOUS")] {
        assert!(listener.connect_tls(has_certificate).await.unwrap().is_served().await);
        assert_eq!(listener.last_principal().unwrap(), principal);
    }
    let listener = TestListener::open("SASL_SSL", &requested);
    assert!(!listener.connect_tls(true).await.unwrap().is_served().await);
    let mut client = listener.connect_tls(true).await.unwrap();
    client.log_in("bob", "b").await;
    assert!(client.is_served().await);
    assert_eq!(listener.last_principal().unwrap(), "User:bob");
}

#[tokio::test(start_paused = true)]
async fn a_certificate_that_no_mapping_rule_fits_is_not_served() {
    let settings =
        [("ssl.client.auth", "required"), ("ssl.principal.mapping.rules", "RULE:^x$/y/")];
    let listener = TestListener::open("SSL", &settings);
    assert!(!listener.connect_tls(true).await.unwrap().is_served().await);
}

#[tokio::test(start_paused = true)]
async fn plain_text_and_old_versions_get_kafkas_alerts() {
    let listener = TestListener::open("SSL", &[]);
    // A ClientHello of TLS 1.1 with one cipher suite and no extension.
    let old_hello =
        [&b"\x16\x03\x01\0\x2d\x01\0\0\x29\x03\x02"[..], &[0; 33], b"\0\x02\0\x2f\x01\0"];
    for (sent, alert) in
        [(minimal_request(ApiKey::Metadata, 1).to_vec(), 80), (old_hello.concat(), 70)]
    {
        let mut client = listener.connect().await;
        client.write(&sent).await;
        let (received, duration) = client.read_to_end().await;
        assert_eq!(received, [21, 3, 3, 0, 2, 2, alert]);
        assert!(duration < Duration::from_millis(10));
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_without_the_required_certificate_is_told_so() {
    for (version, alert) in [("TLSv1.2", "BadCertificate"), ("TLSv1.3", "CertificateRequired")] {
        let settings = [("ssl.client.auth", "required"), ("ssl.enabled.protocols", version)];
        let error = match TestListener::open("SSL", &settings).connect_tls(false).await {
            Ok(mut client) => {
                client.call(&HeartbeatRequest::default(), 0).await.unwrap_err().to_string()
            }
            Err(error) => error.to_string(),
        };
        assert!(error.contains(alert), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_handshake_with_another_node_is_not_a_refused_connection() {
    let listener = TestListener::open("SSL", &[]);
    let env = &listener.context.env;
    // The certificate is not for this address.
    let keys = listener.context.security.as_ref().unwrap().tls.clone();
    let pool = PeerPool::new(&PeerConnector::new(env, "APP", keys, None), PeerPurpose::Test, 1);
    let (request, deadline) = (HeartbeatRequest::default(), env.clock.deadline_in(PROBATION));
    assert!(matches!(
        pool.call("10.0.0.1:9092", &request, 0, deadline).await,
        Err(PeerError::Login(_))
    ));
    assert!(pool.call(ADDRESS, &request, 0, deadline).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn requests_that_are_too_impatient_for_a_handshake_complete_one_together() {
    let listener = TestListener::open("SSL", &[]);
    let env = &listener.context.env;
    let keys = listener.context.security.as_ref().unwrap().tls.clone();
    let pool = PeerPool::new(&PeerConnector::new(env, "APP", keys, None), PeerPurpose::Test, 1);
    let request = HeartbeatRequest::default();
    assert!(pool.call(ADDRESS, &request, 0, env.clock.now()).await.is_err());
    assert!(pool.call(ADDRESS, &request, 0, env.clock.deadline_in(PROBATION)).await.is_ok());
    assert_eq!(listener.context.metrics.connections_accepted.with_label_values(&["APP"]).get(), 1);
}

/// Both ends of an encrypted connection that buffers `pipe_bytes`.
async fn encrypted_pair(listener: &TestListener, pipe_bytes: usize) -> [Stream; 2] {
    let security = listener.context.security.as_ref().unwrap();
    let keys = security.tls.as_ref().unwrap();
    let (mut client, mut server) = Stream::pair(pipe_bytes);
    let connecting = tls::connect(&mut client, keys.client_config(), "localhost");
    let pending = PendingLogins::new(1 << 20).register(&"APP".into(), listener.clock()).await;
    let accepting = tls::accept(&mut server, keys, &security.workers, &pending);
    let (connected, session) = tokio::join!(connecting, accepting);
    connected.unwrap();
    server.start_tls(*session.unwrap());
    [client, server]
}

#[tokio::test(start_paused = true)]
async fn a_refused_certificate_is_described_in_plain_words() {
    let listener = TestListener::open("SSL", &[]);
    let security = listener.context.security.as_ref().unwrap();
    let keys = security.tls.as_ref().unwrap();
    let (mut client, mut server) = Stream::pair(1 << 16);
    let connecting = tls::connect(&mut client, keys.client_config(), "other.test");
    let pending = PendingLogins::new(1 << 20).register(&"APP".into(), listener.clock()).await;
    let accepting = tls::accept(&mut server, keys, &security.workers, &pending);
    let error = tokio::join!(connecting, accepting).0.unwrap_err().to_string();
    assert!(error.starts_with("invalid peer certificate: the certificate `"), "{error}");
    assert!(error.ends_with("is not for the host other.test"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_server_name_that_ends_in_a_number_is_refused_with_its_cause() {
    let listener = TestListener::open("SSL", &[]);
    let security = listener.context.security.as_ref().unwrap();
    let keys = security.tls.as_ref().unwrap();
    let name = "kafka.x".try_into().unwrap();
    let mut hello = Vec::new();
    let session = rustls::ClientConnection::new(keys.client_config(), name);
    session.unwrap().write_tls(&mut hello).unwrap();
    let position = hello.windows(7).position(|it| it == b"kafka.x").unwrap();
    hello[position + 6] = b'2';
    let (mut client, mut server) = Stream::pair(1 << 16);
    client.write_all(&hello).await.unwrap();
    let pending = PendingLogins::new(1 << 20).register(&"APP".into(), listener.clock()).await;
    let result = tls::accept(&mut server, keys, &security.workers, &pending).await;
    assert!(matches!(result, Err(tls::HandshakeError::ServerName)));
}

#[tokio::test(start_paused = true)]
async fn an_empty_queue_has_delivered_every_byte_of_memory_and_files() {
    let listener = TestListener::open("SSL", &[]);
    let (files, path) = (&listener.context.env.files, Path::new("/records"));
    let stored: Vec<u8> = (0..251).collect::<Vec<u8>>().repeat(800);
    files.write(path, &stored).unwrap();
    let file = Arc::new(files.open(path, OpenMode::Read).unwrap());
    for (pipe_bytes, read_bytes) in [(3_001, 1_000), (1 << 20, 5_000), (1 << 20, 1 << 20)] {
        let [mut client, mut server] = encrypted_pair(&listener, pipe_bytes).await;
        let (mut queue, mut expected) = (ResponseQueue::default(), Vec::new());
        for (position, size_bytes) in [(0, 10), (7, 200_000), (99, 16_384), (5, 1)] {
            queue.push(ResponseChunk::Bytes(Bytes::from_static(b"head")));
            queue.push(ResponseChunk::File(FileSlice::new(
                file.clone(),
                position as u64,
                size_bytes,
            )));
            expected.extend([b"head", &stored[position..][..size_bytes]].concat());
        }
        let write = async {
            while !queue.is_empty() {
                poll_fn(|cx| queue.poll_write(&mut server, cx)).await.unwrap();
            }
        };
        let mut received = vec![0; expected.len()];
        let read = async {
            for part in received.chunks_mut(read_bytes) {
                client.read_exact(part).await.unwrap();
            }
        };
        tokio::join!(write, read);
        assert!(received == expected, "{pipe_bytes}, {read_bytes}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_end_without_close_notify_is_an_ordinary_end() {
    let listener = TestListener::open("SSL", &[]);
    let [mut client, mut server] = encrypted_pair(&listener, 2_000).await;
    // The pipe is full, so neither the second record's end nor `close_notify` gets through.
    client.write_all(b"whole").await.unwrap();
    client.write_all(&[0; 4_000]).await.unwrap();
    drop(client);
    let mut received = Vec::new();
    server.read_to_end(&mut received).await.unwrap();
    assert_eq!(received, b"whole");
}
