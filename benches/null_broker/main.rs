//! The null broker does the minimum that a Kafka broker can, as a limit for Ottla's costs.
//!
//! A single epoll loop parses frames, checks batch CRCs, assigns offsets, appends with `pwritev`
//! and serves with `sendfile`. It has one topic, which answers to every name. It deliberately has
//! no validation, recovery or error responses: an unsupported or malformed request closes the
//! connection.
//!
//! - `connection.rs`, `tls.rs`: move bytes.
//! - `requests.rs`, `wire.rs`: the requests of clients.
//! - `replication.rs`: what leaders and followers exchange.
//! - `log.rs`: the files.

mod connection;
mod log;
mod replication;
mod requests;
mod tls;
mod wire;

use std::collections::BTreeMap;
use std::error::Error;
use std::net::{Ipv4Addr, SocketAddrV4};

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::fd::OwnedFd;
use rustix::fs::Timespec;
use rustix::io::Errno;
use rustix::net::{self, AddressFamily, SocketType};

use connection::Connection;
use log::Log;
use replication::Journal;
use requests::Broker;
use tls::Tls;

const USAGE: &str =
    "usage: null_broker DIRECTORY PARTITIONS FLUSH(true|false) NODE_ID PORT,... [TLS_PORT KEY.pem]";
/// Delayed fetches complete after this long without events: the clients' `fetch.wait.max.ms`.
const IDLE_TIMEOUT: Timespec = Timespec { tv_sec: 0, tv_nsec: 500_000_000 };
const CONNECT_BACKOFF: Timespec = Timespec { tv_sec: 0, tv_nsec: 1_000_000 };

struct Listener {
    socket: OwnedFd,
    tls: Option<std::sync::Arc<rustls::ServerConfig>>,
}

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, dir, partitions, flush, node_id, ports, tls_args @ ..] = &args[..] else {
        return Err(USAGE.into());
    };
    let ports = ports.split(',').map(str::parse).collect::<Result<Vec<u16>, _>>()?;
    let node = node_id.parse::<usize>()?.checked_sub(1).ok_or(USAGE)?;
    let logs = (0..partitions.parse::<u16>()?).map(|index| Log::create(&format!("{dir}/{index}")));
    let logs = logs.collect::<Result<_, _>>()?;
    let mut listeners =
        vec![Listener { socket: listen(*ports.get(node).ok_or(USAGE)?)?, tls: None }];
    let mut tls_ports = Vec::new();
    if let [port, key_store] = tls_args {
        tls_ports.push(port.parse()?);
        listeners
            .push(Listener { socket: listen(tls_ports[0])?, tls: Some(tls::config(key_store)?) });
    }
    let journal = Journal::new(node, ports.len());
    serve(&listeners, Broker { node, ports, tls_ports, logs, journal }, flush.parse()?)
}

fn listen(port: u16) -> rustix::io::Result<OwnedFd> {
    let socket = net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
    net::sockopt::set_socket_reuseaddr(&socket, true)?;
    net::bind(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))?;
    net::listen(&socket, 128)?;
    Ok(socket)
}

/// Waits until the other node listens.
fn connect(port: u16) -> rustix::io::Result<OwnedFd> {
    loop {
        let socket = net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
        match net::connect(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, port)) {
            Err(Errno::CONNREFUSED) => rustix::event::poll(&mut [], Some(&CONNECT_BACKOFF))?,
            result => return result.map(|()| socket),
        };
    }
}

fn serve(
    listeners: &[Listener],
    mut broker: Broker,
    must_flush: bool,
) -> Result<(), Box<dyn Error>> {
    let poll = epoll::create(CreateFlags::CLOEXEC)?;
    for (id, listener) in (0..).zip(listeners) {
        epoll::add(&poll, &listener.socket, EventData::new_u64(id), EventFlags::IN)?;
    }
    let mut next_id = listeners.len() as u64;
    let mut connections = BTreeMap::new();
    for port in broker.ports.iter().filter(|port| **port != broker.ports[broker.node]) {
        let mut connection = Connection::new(connect(*port)?, None, &poll, next_id)?;
        replication::write_fetch(broker.node, &mut connection.peer.out);
        connections.insert(next_id, connection);
        next_id += 1;
    }
    let mut events: Vec<Event> = Vec::with_capacity(128);
    loop {
        // Followers get their records before the flush, and everyone gets answers after it. So one
        // flush covers all that arrived during the previous one.
        connections.retain(|_, connection| {
            !broker.complete_fetch(&mut connection.peer, events.is_empty())
                || connection.write(&broker, &poll).is_some()
        });
        if must_flush {
            broker.logs.iter_mut().try_for_each(Log::flush)?;
        }
        connections.retain(|_, connection| connection.write(&broker, &poll).is_some());
        events.clear();
        match epoll::wait(&poll, spare_capacity(&mut events), Some(&IDLE_TIMEOUT)) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        for event in &events {
            let id = event.data.u64();
            if let Some(listener) = listeners.get(id as usize) {
                let tls = listener.tls.clone().map(Tls::new).transpose()?;
                let socket = net::accept(&listener.socket)?;
                connections.insert(next_id, Connection::new(socket, tls, &poll, next_id)?);
                next_id += 1;
            } else if connections.get_mut(&id).and_then(|it| it.read(&mut broker)).is_none() {
                connections.remove(&id);
            }
        }
    }
}
