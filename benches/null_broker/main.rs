//! The null broker does the minimum that a Kafka broker can, as a baseline for Ottla's overhead.
//! Usage: `null_broker PORT DIRECTORY PARTITIONS`.
//!
//! A single epoll loop parses frames, checks batch CRCs, assigns offsets, appends with `pwritev`
//! and serves with `sendfile`. It deliberately has no validation, recovery or error responses: an
//! unsupported or malformed request closes the connection.

mod connection;
mod log;
mod requests;
mod wire;

use std::collections::HashMap;
use std::process::ExitCode;

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::fs::Timespec;
use rustix::io::Errno;
use rustix::net::{self, AddressFamily, Ipv4Addr, SocketFlags, SocketType};

use connection::Connection;
use log::Topics;
use requests::Broker;

const LISTENER_TOKEN: u64 = u64::MAX;
/// Delayed fetches complete after this long without events: the clients' `fetch.wait.max.ms`.
const IDLE_TIMEOUT: Timespec = Timespec { tv_sec: 0, tv_nsec: 500_000_000 };

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().collect();
    let number = |index: usize| args.get(index).and_then(|arg| arg.parse::<u16>().ok());
    let (Some(port), Some(dir), Some(partitions)) = (number(1), args.get(2), number(3)) else {
        eprintln!("usage: null_broker PORT DIRECTORY PARTITIONS");
        return ExitCode::from(2);
    };
    let topics = Topics::new(dir.into(), partitions);
    match serve(port, topics) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn serve(port: u16, topics: Topics) -> rustix::io::Result<()> {
    let listener = net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
    net::sockopt::set_socket_reuseaddr(&listener, true)?;
    net::bind(&listener, &std::net::SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))?;
    net::listen(&listener, 64)?;
    let poll = epoll::create(CreateFlags::CLOEXEC)?;
    epoll::add(&poll, &listener, EventData::new_u64(LISTENER_TOKEN), EventFlags::IN)?;
    let mut broker = Broker::new(port, topics);
    let mut connections: HashMap<u64, Connection> = HashMap::new();
    let mut events: Vec<Event> = Vec::with_capacity(64);
    let mut next_id = 0;
    loop {
        events.clear();
        match epoll::wait(&poll, spare_capacity(&mut events), Some(&IDLE_TIMEOUT)) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error),
        }
        let mut appended = false;
        for event in &events {
            let id = event.data.u64();
            if id == LISTENER_TOKEN {
                let socket = net::accept_with(&listener, SocketFlags::NONBLOCK)?;
                net::sockopt::set_tcp_nodelay(&socket, true)?;
                epoll::add(&poll, &socket, EventData::new_u64(next_id), EventFlags::IN)?;
                connections.insert(next_id, Connection::new(socket));
                next_id += 1;
            } else if let Some(connection) = connections.get_mut(&id) {
                match connection.handle_event(id, &mut broker, &poll) {
                    Some(has_appended) => appended |= has_appended,
                    None => _ = connections.remove(&id),
                }
            }
        }
        if appended || events.is_empty() {
            for (id, response) in broker.complete_fetches(events.is_empty()) {
                if let Some(connection) = connections.get_mut(&id) {
                    connection.outbound.extend(response);
                    if connection.flush(&poll, id).is_none() {
                        connections.remove(&id);
                    }
                }
            }
        }
    }
}
