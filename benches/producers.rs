//! Drives many concurrent producers from one epoll loop and prints the acknowledged requests per
//! second. Usage: `producers PORT CONNECTIONS MILLISECONDS`.
//!
//! Each connection keeps one Produce in flight, with a single record and acks=all, to the same
//! partition.

#[allow(dead_code, reason = "shared with the benches, which use the rest")]
#[path = "support/mod.rs"]
mod support;

use std::net::{Ipv4Addr, SocketAddrV4};
use std::process::ExitCode;
use std::time::Duration;

use ottla_base::env::Clock;
use ottla_protocol::batch::Codec;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::fd::OwnedFd;
use rustix::net::{self, AddressFamily, SendFlags, SocketType};

/// The newest Produce that the null broker understands.
const VERSION: i16 = 7;
const RECORD_BYTES: usize = 100;
/// The position in a response for one partition, after ids, lengths and the topic name.
const ERROR_CODE_POSITION: usize = 4 + 4 + 4 + 2 + support::TOPIC.len() + 4 + 4;
const RESPONSE_TIMEOUT: rustix::fs::Timespec = rustix::fs::Timespec { tv_sec: 30, tv_nsec: 0 };

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().collect();
    let number = |index: usize| args.get(index).and_then(|arg| arg.parse::<u32>().ok());
    let port = number(1).and_then(|port| u16::try_from(port).ok());
    let (Some(port), Some(connections), Some(ms)) = (port, number(2), number(3)) else {
        eprintln!("usage: producers PORT CONNECTIONS MILLISECONDS");
        return ExitCode::from(2);
    };
    match drive(port, connections, Duration::from_millis(ms.into())) {
        Ok(rate) => {
            println!("{rate:.1} requests/s");
            ExitCode::SUCCESS
        }
        Err(reason) => {
            eprintln!("error: {reason}");
            ExitCode::FAILURE
        }
    }
}

/// Returns acknowledged requests per second, after a warm-up of one response per connection.
fn drive(port: u16, connections: u32, duration: Duration) -> Result<f64, String> {
    let frame = support::produce_frame(VERSION, 0, &support::batch(1, RECORD_BYTES, Codec::NONE));
    let frame = [&(frame.len() as u32).to_be_bytes()[..], &frame].concat();
    let poll = epoll::create(CreateFlags::CLOEXEC).map_err(|error| error.to_string())?;
    let mut producers = Vec::new();
    for id in 0..connections {
        let producer = Producer::connect(port, &frame).map_err(|error| format!("{error}"))?;
        let data = EventData::new_u64(id.into());
        epoll::add(&poll, &producer.socket, data, EventFlags::IN).map_err(|e| e.to_string())?;
        producers.push(producer);
    }
    let clock = Clock::real();
    let mut events: Vec<Event> = Vec::with_capacity(producers.len());
    let mut response_count = 0;
    let mut start = clock.now();
    let mut measured_count = 0_u64;
    loop {
        events.clear();
        epoll::wait(&poll, spare_capacity(&mut events), Some(&RESPONSE_TIMEOUT))
            .map_err(|error| error.to_string())?;
        if events.is_empty() {
            return Err("timed out waiting for a response".to_owned());
        }
        for event in &events {
            let producer = &mut producers[event.data.u64() as usize];
            if producer.read_response()? {
                producer.send(&frame).map_err(|error| error.to_string())?;
                response_count += 1;
                measured_count += 1;
            }
        }
        let now = clock.now();
        if response_count < producers.len() {
            (start, measured_count) = (now, 0);
        } else if now - start >= duration {
            return Ok(measured_count as f64 / (now - start).as_secs_f64());
        }
    }
}

struct Producer {
    socket: OwnedFd,
    inbound: Vec<u8>,
}

impl Producer {
    /// Connects and sends the first request.
    fn connect(port: u16, frame: &[u8]) -> rustix::io::Result<Self> {
        let socket = net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
        net::connect(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))?;
        net::sockopt::set_tcp_nodelay(&socket, true)?;
        let producer = Self { socket, inbound: Vec::with_capacity(256) };
        producer.send(frame)?;
        Ok(producer)
    }

    /// The frame is small and nothing else is in flight, so a single send suffices.
    fn send(&self, frame: &[u8]) -> rustix::io::Result<()> {
        let sent = net::send(&self.socket, frame, SendFlags::NOSIGNAL)?;
        if sent == frame.len() { Ok(()) } else { Err(rustix::io::Errno::AGAIN) }
    }

    /// Reads once and returns whether the response is complete. An error code is a failure.
    fn read_response(&mut self) -> Result<bool, String> {
        let read = rustix::io::read(&self.socket, spare_capacity(&mut self.inbound));
        if read.map_err(|error| error.to_string())? == 0 {
            return Err("the broker closed a connection".to_owned());
        }
        let Some(size) = self.inbound.first_chunk::<4>() else { return Ok(false) };
        if self.inbound.len() < 4 + u32::from_be_bytes(*size) as usize {
            return Ok(false);
        }
        let code = self.inbound.get(ERROR_CODE_POSITION..).and_then(|rest| rest.first_chunk::<2>());
        match code.map(|code| i16::from_be_bytes(*code)) {
            Some(0) => {
                self.inbound.clear();
                Ok(true)
            }
            code => Err(format!("Produce returned error {code:?}")),
        }
    }
}
