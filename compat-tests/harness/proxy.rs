//! A TCP proxy in front of a broker, and the relay that the self-check runs in it. That relay sets
//! error codes to -1 and rewrites the broker's port to the proxy's.

use crate::wire::codec::encode;
use crate::wire::decode::{decode, decode_prefix};
use crate::wire::schema::Schemas;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// These responses keep their error codes, so that clients get far enough to see corrupted ones.
const DISCOVERY_APIS: &[&str] = &["ApiVersions", "Metadata", "FindCoordinator", "DescribeCluster"];

pub struct Proxy {
    pub port: u16,
    stop_requested: Arc<AtomicBool>,
}

impl Proxy {
    /// Accepts clients until dropped. `start_relay` receives each client's socket and a new
    /// connection to the broker, and must not block.
    pub fn serve(
        broker_port: u16,
        start_relay: impl Fn(TcpStream, TcpStream) -> std::io::Result<()> + Send + 'static,
    ) -> Result<Proxy, String> {
        let listener = TcpListener::bind("127.0.0.1:0").map_err(|e| e.to_string())?;
        let port = listener.local_addr().map_err(|e| e.to_string())?.port();
        let stop_requested = Arc::new(AtomicBool::new(false));
        let stop_flag = stop_requested.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                if stop_flag.load(Ordering::Relaxed) {
                    break;
                }
                if let Some(broker) = connect(broker_port) {
                    let _ = start_relay(client, broker);
                }
            }
        });
        Ok(Proxy { port, stop_requested })
    }

    /// Starts a proxy that corrupts responses, using two threads per connection.
    pub fn serve_corrupting(schemas: Arc<Schemas>, broker_port: u16) -> Result<Proxy, String> {
        // The proxy's port is known only after it starts listening.
        let proxy_port = Arc::new(AtomicU16::new(0));
        let shared_port = proxy_port.clone();
        let proxy = Proxy::serve(broker_port, move |client, broker| {
            let proxy_port = shared_port.load(Ordering::Relaxed);
            CorruptingRelay { schemas: schemas.clone(), broker_port, proxy_port }
                .start(client, broker)
        })?;
        proxy_port.store(proxy.port, Ordering::Relaxed);
        Ok(proxy)
    }
}

/// Retries for about 20 seconds, so that clients can wait out a broker restart.
fn connect(broker_port: u16) -> Option<TcpStream> {
    const TRIES: usize = 1_000;
    (0..TRIES).find_map(|_| {
        let broker = TcpStream::connect(("127.0.0.1", broker_port)).ok();
        if broker.is_none() {
            std::thread::sleep(Duration::from_millis(20));
        }
        broker
    })
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.stop_requested.store(true, Ordering::Relaxed);
        let _ = TcpStream::connect(("127.0.0.1", self.port));
    }
}

struct CorruptingRelay {
    schemas: Arc<Schemas>,
    broker_port: u16,
    proxy_port: u16,
}

/// The API key and version of each request that awaits a response.
type InFlightRequests = Arc<Mutex<VecDeque<(i16, i16)>>>;

impl CorruptingRelay {
    fn start(self, client: TcpStream, broker: TcpStream) -> std::io::Result<()> {
        let in_flight = InFlightRequests::default();
        let mut from = client.try_clone()?;
        let mut to = broker.try_clone()?;
        let shared_in_flight = in_flight.clone();
        std::thread::spawn(move || {
            while let Some(frame) = read_frame(&mut from) {
                if let (Some(head), Ok(mut queue)) = (frame.get(..4), shared_in_flight.lock()) {
                    let int2 = |index: usize| i16::from_be_bytes([head[index], head[index + 1]]);
                    queue.push_back((int2(0), int2(2)));
                }
                if write_frame(&mut to, &frame).is_err() {
                    break;
                }
            }
            let _ = to.shutdown(std::net::Shutdown::Both);
        });
        let mut from = broker;
        let mut to = client;
        std::thread::spawn(move || {
            while let Some(frame) = read_frame(&mut from) {
                let next = in_flight.lock().ok().and_then(|mut queue| queue.pop_front());
                let corrupted =
                    next.and_then(|(key, version)| self.corrupt_response(key, version, &frame));
                if write_frame(&mut to, &corrupted.unwrap_or(frame)).is_err() {
                    break;
                }
            }
            let _ = to.shutdown(std::net::Shutdown::Both);
        });
        Ok(())
    }

    /// Returns `None` if the frame cannot be decoded, in which case it is forwarded unchanged.
    fn corrupt_response(&self, key: i16, version: i16, frame: &[u8]) -> Option<Vec<u8>> {
        let api = self.schemas.api_name(key)?;
        let response = self.schemas.response(api).ok()?;
        let header = self.schemas.get("ResponseHeader")?;
        let flexible = i16::from(response.flexible.contains(version) && api != "ApiVersions");
        let (_, header_len) = decode_prefix(header, flexible, frame).ok()?;
        let mut body = decode(response, version, &frame[header_len..]).ok()?;
        self.rewrite_fields(&mut body, !DISCOVERY_APIS.contains(&api));
        let encoded = encode(response, version, &body).ok()?;
        Some([&frame[..header_len], &encoded.bytes].concat())
    }

    fn rewrite_fields(&self, value: &mut Value, inject_errors: bool) {
        match value {
            Value::Object(fields) => {
                for (name, value) in fields {
                    match name.as_str() {
                        "port" if *value == json!(self.broker_port) => {
                            *value = json!(self.proxy_port)
                        }
                        "errorCode" if inject_errors => *value = json!(-1),
                        _ => self.rewrite_fields(value, inject_errors),
                    }
                }
            }
            Value::Array(elements) => {
                elements.iter_mut().for_each(|e| self.rewrite_fields(e, inject_errors))
            }
            _ => {}
        }
    }
}

pub fn read_frame(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let mut size = [0; 4];
    stream.read_exact(&mut size).ok()?;
    let mut frame = vec![0; usize::try_from(i32::from_be_bytes(size)).ok()?];
    stream.read_exact(&mut frame).ok()?;
    Some(frame)
}

pub fn write_frame(stream: &mut TcpStream, frame: &[u8]) -> std::io::Result<()> {
    stream.write_all(&(frame.len() as i32).to_be_bytes())?;
    stream.write_all(frame)
}
