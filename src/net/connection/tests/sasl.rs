//! The states of a SASL login and of a re-authentication.

use super::secured::{FAILURE_DELAY, TestListener};
use super::*;
use ottla_protocol::messages::{ApiVersionsRequest, HeartbeatRequest};

const LIFETIME: [(&str, &str); 1] = [("listener.name.app.plain.connections.max.reauth.ms", "2500")];
const AT_ONCE: (Vec<u8>, Duration) = (Vec::new(), Duration::ZERO);
const DELAYED: (Vec<u8>, Duration) = (Vec::new(), FAILURE_DELAY);

fn listener(settings: &[(&str, &str)]) -> TestListener {
    TestListener::open("SASL_PLAINTEXT", settings)
}

fn raw_token(token: &str) -> Vec<u8> {
    [&(token.len() as u32).to_be_bytes(), token.as_bytes()].concat()
}

#[tokio::test(start_paused = true)]
async fn requests_are_served_after_a_login_under_the_users_name() {
    let listener = listener(&[]);
    let mut client = listener.connect().await;
    assert_eq!(client.call(&ApiVersionsRequest::default(), 0).await.unwrap().error_code, 0);
    let response = client.log_in("alice", "a").await;
    assert_eq!((response.error_code, response.session_lifetime_ms), (0, 0));
    assert!(client.is_served().await);
    assert_eq!(listener.last_principal().unwrap(), "User:alice");
    // Without a lifetime, another handshake is an ordinary request.
    client.handshake("PLAIN", 1).await;
    assert_eq!(listener.service.principals.lock().unwrap().len(), 3);
    assert_eq!(listener.context.metrics.logins.with_label_values(&["APP"]).get(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_first_frame_that_is_no_handshake_closes_the_connection_without_a_byte() {
    let listener = listener(&[]);
    let table = [
        (minimal_request(ApiKey::Metadata, 1).to_vec(), AT_ONCE),
        (request_frame(ApiKey::SaslAuthenticate, 1, &[0; 4]).to_vec(), AT_ONCE),
        (raw_token("\0alice\0a"), AT_ONCE),
        (600_000_u32.to_be_bytes().to_vec(), DELAYED),
        (b"GET / HTTP/1.1\r\n".to_vec(), DELAYED),
    ];
    for (sent, expected) in table {
        let mut client = listener.connect().await;
        client.write(&sent).await;
        assert_eq!(client.read_to_end().await, expected, "{sent:?}");
    }
    assert_eq!(listener.last_principal(), None);
    assert_eq!(listener.context.metrics.logins_failed.with_label_values(&["APP"]).get(), 5);
}

#[tokio::test(start_paused = true)]
async fn api_versions_is_answered_once_but_an_unknown_version_does_not_count() {
    let listener = listener(&[]);
    let mut client = listener.connect().await;
    client.write(b"\0\0\0\x0b\0\x12\0\x7f\0\0\0\x07\xff\xff\0").await;
    let mut response = [0; 14];
    client.connection.stream.read_exact(&mut response).await.unwrap();
    assert_eq!(response[9], 35);
    assert!(client.call(&ApiVersionsRequest::default(), 0).await.is_ok());
    assert_eq!(listener.last_principal().unwrap(), "nobody yet");
    client.write(&minimal_request(ApiKey::ApiVersions, 1)).await;
    assert_eq!(client.read_to_end().await, AT_ONCE);
}

#[tokio::test(start_paused = true)]
async fn an_error_and_the_close_come_together_after_the_delay() {
    for (case, expected) in [("plain", 33), ("GSSAPI", 33), ("password", 58), ("request", 34)] {
        let listener = listener(&[]);
        let mut client = listener.connect().await;
        let code = match case {
            "password" => client.log_in("alice", "b").await.error_code,
            "request" => {
                client.handshake("PLAIN", 1).await;
                client.call(&HeartbeatRequest::default(), 4).await.unwrap().error_code
            }
            mechanism => client.handshake(mechanism, 1).await,
        };
        assert_eq!((code, listener.clock().now().0), (expected, FAILURE_DELAY), "{case}");
        assert_eq!((client.read_to_end().await, listener.last_principal()), (AT_ONCE, None));
        drop(client);
        listener.context.shutdown.trigger();
        listener.context.shutdown.drained().await;
    }
}

#[tokio::test(start_paused = true)]
async fn tokens_are_raw_after_a_handshake_of_version_0() {
    let listener = listener(&[]);
    let mut client = listener.connect().await;
    client.handshake("PLAIN", 0).await;
    // A request that follows the token at once is not lost.
    client
        .write(&[&raw_token("\0bob\0b"), &minimal_request(ApiKey::ApiVersions, 7)[..]].concat())
        .await;
    let mut received = [9; 12];
    client.connection.stream.read_exact(&mut received).await.unwrap();
    assert_eq!(received, [0, 0, 0, 0, 0, 0, 0, 10, 0, 0, 0, 7]);
    assert_eq!(listener.last_principal().unwrap(), "User:bob");

    let mut client = listener.connect().await;
    client.handshake("PLAIN", 0).await;
    client.write(&raw_token("\0bob\0a")).await;
    assert_eq!(client.read_to_end().await, DELAYED);
}

#[tokio::test(start_paused = true)]
async fn an_expired_session_is_closed_at_its_next_request_unless_that_renews_it() {
    let listener = listener(&LIFETIME);
    let [mut lapsing, mut renewing] = [listener.connect().await, listener.connect().await];
    for client in [&mut lapsing, &mut renewing] {
        assert_eq!(client.log_in("alice", "a").await.session_lifetime_ms, 2500);
        assert!(client.is_served().await);
    }
    listener.clock().sleep(Duration::from_millis(2700)).await;
    assert_eq!(listener.context.shutdown.connection_count(), 2);
    assert!(!lapsing.is_served().await);
    assert_eq!(renewing.log_in("alice", "a").await.session_lifetime_ms, 2500);
    // Within a second, the next handshake goes to the service, which rejects it.
    renewing.handshake("PLAIN", 1).await;
    assert!(renewing.is_served().await);
    let metrics = &listener.context.metrics;
    assert_eq!(metrics.sessions_expired.get(), 1);
    assert_eq!(metrics.relogins.with_label_values(&["APP"]).get(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_failed_reauthentication_ends_the_session() {
    let listener = listener(&LIFETIME);
    for case in ["user", "password", "mechanism", "request"] {
        let mut client = listener.connect().await;
        client.log_in("alice", "a").await;
        match case {
            "user" => assert_eq!(client.log_in("bob", "b").await.error_code, 58),
            "password" => assert_eq!(client.log_in("alice", "b").await.error_code, 58),
            "mechanism" => assert_eq!(client.handshake("SCRAM-SHA-256", 1).await, 0),
            _ => assert_eq!(client.handshake("PLAIN", 1).await, 0),
        }
        assert!(!client.is_served().await, "{case}");
    }
    assert_eq!(listener.last_principal(), None);
    assert_eq!(listener.context.metrics.relogins_failed.with_label_values(&["APP"]).get(), 4);
}
