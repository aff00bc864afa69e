//! `ottla healthcheck` sends ApiVersions and Metadata, or DescribeCluster to a controller listener.
//! It encodes them by hand, independently of the broker's codec.
//!
//! It has no credentials and trusts no authority. A secured listener is healthy if it takes the
//! first step: it answers the hello of TLS, or ApiVersions before a login.

use std::io;
use std::time::Duration;

use bytes::{Buf, BufMut};
use rustls::ClientConnection;
use tokio::io::{AsyncReadExt, AsyncWriteExt, sink};

use ottla_base::common::Failure;
use ottla_base::env::{Dialer, Env, Stream};
use ottla_config::{SecurityProtocol, SslKeys};
use ottla_node::HEALTH_CHECK_CLIENT_ID;
use ottla_security::tls;

/// The limit for connecting and receiving both responses.
const TIMEOUT: Duration = Duration::from_secs(5);
/// A larger response to these two requests cannot come from a Kafka broker.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

const METADATA: i16 = 3;
const SASL_HANDSHAKE: i16 = 17;
const API_VERSIONS: i16 = 18;
const DESCRIBE_CLUSTER: i16 = 60;

const CLUSTER_AUTHORIZATION_FAILED: u8 = 31;
const UNSUPPORTED_SASL_MECHANISM: i16 = 33;
/// The type of a TLS record that carries a part of the handshake.
const TLS_HANDSHAKE: u8 = 22;

const LOGIN_SUMMARY: &str = "healthy: it asks for a login";

/// Checks that one of the nodes in `bootstrap` (`[PROTOCOL://]host:port`, separated by commas)
/// responds, and returns a one-line summary. `http://host:port` is a schema registry.
pub async fn healthcheck(env: &Env, bootstrap: &str) -> Result<String, Failure> {
    if let Some(address) = bootstrap.strip_prefix("http://") {
        let address = address.trim_end_matches('/');
        return ottla_vendors::registry_service::healthcheck(env, address).await;
    }
    let (first, others) = bootstrap.split_once(',').unwrap_or((bootstrap, ""));
    let mut result = check_node(env, first).await;
    for address in others.split_terminator(',') {
        if result.is_err() {
            result = check_node(env, address).await;
        }
    }
    result
}

/// Splits off a prefix such as `SASL_SSL://`.
fn split_protocol(entry: &str) -> (Option<SecurityProtocol>, &str) {
    match entry.split_once("://") {
        Some((name, address)) => (SecurityProtocol::from_name(name), address),
        None => (None, entry),
    }
}

async fn check_node(env: &Env, bootstrap: &str) -> Result<String, Failure> {
    let deadline = env.clock.deadline_in(TIMEOUT);
    let (protocol, address) = split_protocol(bootstrap);
    let dialer = Dialer::new(env);
    let connect = || dialer.connect(address);
    let exchange = async {
        let mut stream = connect().await?;
        let error = match protocol {
            Some(protocol) if protocol.uses_tls() => return probe_tls(env, &mut stream).await,
            Some(protocol) if protocol.uses_sasl() => {
                return list_apis(&mut stream).await.map(|_| LOGIN_SUMMARY.to_owned());
            }
            Some(_) => return probe(&mut stream).await,
            None => match probe(&mut stream).await {
                Ok(summary) => return Ok(summary),
                Err(error) => error,
            },
        };
        match probe_login(&mut connect().await?).await {
            Ok(summary) => Ok(summary),
            Err(_) => probe_tls(env, &mut connect().await?).await.or(Err(error)),
        }
    };
    match env.clock.timeout_at(deadline, exchange).await {
        Some(Ok(line)) => Ok(line),
        Some(Err(error)) => Err(Failure::runtime(format!("the broker does not serve: {error}"))
            .at(bootstrap)
            .hint("`--bootstrap` gives another address")),
        None => Err(Failure::runtime("the broker does not answer within 5 seconds").at(bootstrap)),
    }
}

/// Sends the first message of TLS, and reads only the type of the answer.
async fn probe_tls(env: &Env, stream: &mut Stream) -> io::Result<String> {
    let config = tls::client_config(&SslKeys::default(), env).map_err(io::Error::other)?;
    let name = tls::server_name("localhost").map_err(io::Error::other)?;
    let client = ClientConnection::new(config, name);
    let mut hello = Vec::new();
    client.map_err(io::Error::other)?.write_tls(&mut hello)?;
    stream.write_all(&hello).await?;
    if stream.read_u8().await? != TLS_HANDSHAKE {
        return Err(invalid_response("it refuses the TLS handshake"));
    }
    // Closing with unread bytes would reset the connection, which looks like a failure.
    stream.shutdown().await?;
    let _ = tokio::io::copy(&mut stream.take(RESPONSE_BYTES_MAX as u64), &mut sink()).await;
    Ok("healthy: it speaks TLS".to_owned())
}

/// Asks for a mechanism without a name, to which only a SASL listener answers that it lacks it.
async fn probe_login(stream: &mut Stream) -> io::Result<String> {
    match (&call(stream, SASL_HANDSHAKE, 1, &[0, 0]).await?[..]).try_get_i16() {
        Ok(UNSUPPORTED_SASL_MECHANISM) => Ok(LOGIN_SUMMARY.to_owned()),
        _ => Err(invalid_response("it asks for no login")),
    }
}

async fn list_apis(stream: &mut Stream) -> io::Result<Vec<i16>> {
    let versions = call(stream, API_VERSIONS, 0, &[]).await?;
    match (&versions[..]).try_get_i16() {
        Ok(0) => {}
        Ok(code) => return Err(invalid_response(&format!("ApiVersions answered error {code}"))),
        Err(_) => return Err(invalid_response("the ApiVersions response is truncated")),
    }
    // The list follows the error code and its length, with a key and two versions in each entry.
    let (apis, _) = versions.get(6..).unwrap_or_default().as_chunks::<6>();
    Ok(apis.iter().map(|api| api.as_slice().get_i16()).collect())
}

async fn probe(stream: &mut Stream) -> io::Result<String> {
    let keys = list_apis(stream).await?;
    if keys.contains(&DESCRIBE_CLUSTER) && !keys.contains(&METADATA) {
        // The header's tagged fields precede a body that asks for controllers, without operations.
        let cluster = call(stream, DESCRIBE_CLUSTER, 1, &[0, 0, 2, 0]).await?;
        let summary = read_controllers(&cluster);
        return summary.ok_or_else(|| invalid_response("DescribeCluster did not succeed"));
    }
    // The body has an empty topic list and disallows auto-creation.
    let metadata = call(stream, METADATA, 4, &[0, 0, 0, 0, 0]).await?;
    read_metadata(&metadata).ok_or_else(|| invalid_response("the Metadata response is malformed"))
}

/// Sends one request with header version 1, and returns the response body.
async fn call(stream: &mut Stream, key: i16, version: i16, body: &[u8]) -> io::Result<Vec<u8>> {
    let mut frame = Vec::new();
    frame.put_i32((10 + HEALTH_CHECK_CLIENT_ID.len() + body.len()) as i32);
    frame.put_i16(key);
    frame.put_i16(version);
    frame.put_i32(i32::from(key));
    frame.put_i16(HEALTH_CHECK_CLIENT_ID.len() as i16);
    frame.put_slice(HEALTH_CHECK_CLIENT_ID.as_bytes());
    frame.put_slice(body);
    stream.write_all(&frame).await?;
    let size = usize::try_from(stream.read_i32().await?).unwrap_or(usize::MAX);
    if !(4..=RESPONSE_BYTES_MAX).contains(&size) {
        return Err(invalid_response("the server is not a Kafka broker"));
    }
    let mut response = vec![0; size];
    stream.read_exact(&mut response).await?;
    if (&response[..]).get_i32() != i32::from(key) {
        return Err(invalid_response("the response has the wrong correlation id"));
    }
    response.drain(..4);
    Ok(response)
}

/// Metadata v4: throttle time, brokers (id, host, port, rack), cluster id, controller, topics.
fn read_metadata(mut response: &[u8]) -> Option<String> {
    response.try_get_i32().ok()?;
    let brokers = response.try_get_i32().ok().filter(|brokers| *brokers > 0)?;
    for _ in 0..brokers {
        response.try_get_i32().ok()?;
        read_nullable_string(&mut response)??;
        response.try_get_i32().ok()?;
        read_nullable_string(&mut response)?;
    }
    let cluster = read_nullable_string(&mut response)?.unwrap_or_default();
    Some(format!("healthy: cluster {cluster}, brokers {brokers}"))
}

/// DescribeCluster v1: the header's tagged fields, throttle time, error code and message, endpoint
/// type, cluster id, controller, and more. Without an error, each length fits in one byte.
fn read_controllers(response: &[u8]) -> Option<String> {
    if let [0, _, _, _, _, 0, CLUSTER_AUTHORIZATION_FAILED, ..] = response {
        return Some("healthy: it tells strangers nothing".to_owned());
    }
    let [0, _, _, _, _, 0, 0, 0 | 1, _, size, rest @ ..] = response else { return None };
    let (cluster, mut rest) = rest.split_at_checked(usize::from(*size).checked_sub(1)?)?;
    let (cluster, controller) = (String::from_utf8_lossy(cluster), rest.try_get_i32().ok()?);
    Some(format!("healthy: cluster {cluster}, active controller {controller}"))
}

/// Returns `None` if the input is truncated, and `Some(None)` for a null string.
fn read_nullable_string(bytes: &mut &[u8]) -> Option<Option<String>> {
    let Ok(size) = usize::try_from(bytes.try_get_i16().ok()?) else { return Some(None) };
    let text = bytes.get(..size)?;
    *bytes = &bytes[size..];
    Some(Some(String::from_utf8_lossy(text).into_owned()))
}

fn invalid_response(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Answers two requests with these bodies, in a frame with the request's correlation id.
    async fn respond(mut stream: Stream, bodies: [Vec<u8>; 2]) {
        for body in bodies {
            let Ok(size) = stream.read_i32().await else { return };
            let mut request = vec![0; size as usize];
            stream.read_exact(&mut request).await.unwrap();
            let mut frame = Vec::new();
            frame.put_i32(4 + body.len() as i32);
            frame.put_slice(&request[4..8]);
            frame.put_slice(&body);
            stream.write_all(&frame).await.unwrap();
        }
    }

    fn metadata(brokers: i32) -> Vec<u8> {
        let mut body = Vec::new();
        body.put_i32(0);
        body.put_i32(brokers);
        for id in 0..brokers {
            body.put_i32(id);
            body.put_i16(1);
            body.put_slice(b"h");
            body.put_i32(9092);
            body.put_i16(-1);
        }
        body.put_i16(2);
        body.put_slice(b"Xy");
        body
    }

    #[tokio::test]
    async fn a_broker_is_healthy_when_both_responses_are_valid() {
        let controller = vec![0, 0, 0, 0, 0, 1, 0, 60, 0, 0, 0, 2];
        let cluster = |error| vec![0, 0, 0, 0, 0, 0, error, 0, 2, 3, b'X', b'y', 0, 0, 0, 7];
        #[rustfmt::skip]
        let table = [
            (controller.clone(), cluster(0), "healthy: cluster Xy, active controller 7"),
            (controller.clone(), cluster(31), "healthy: it tells strangers nothing"),
            (controller,  cluster(41), "DescribeCluster did not succeed"),
            (vec![0, 0],  metadata(1), "healthy: cluster Xy, brokers 1"),
            (vec![0, 0],  metadata(3), "healthy: cluster Xy, brokers 3"),
            (vec![0, 0],  metadata(0), "the Metadata response is malformed"),
            (vec![0, 0],  vec![0; 5],  "the Metadata response is malformed"),
            (vec![0, 35], metadata(1), "ApiVersions answered error 35"),
            (vec![0],     metadata(1), "the ApiVersions response is truncated"),
        ];
        for (versions, metadata, line) in table {
            let (mut client, server) = Stream::pair(4096);
            let (actual, ()) = tokio::join!(
                async {
                    let actual = probe(&mut client).await.unwrap_or_else(|error| error.to_string());
                    drop(client);
                    actual
                },
                respond(server, [versions.clone(), metadata])
            );
            assert_eq!(actual, line, "{versions:?}");
        }
    }
}
