//! A proxy relay that delays EndTxn requests, some until the client has retried, and replays
//! transactional requests after their transaction has ended.

use crate::proxy::{read_frame, write_frame};
use ottla_base::common::lock;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const END_TXN: i16 = 26;
/// The API keys of Produce, EndTxn and TxnOffsetCommit, each with the first version in which an
/// epoch belongs to a single transaction (KIP-890). With older versions, even Kafka treats a late
/// request as part of the next transaction.
const REPLAYABLE_REQUESTS: &[(i16, i16)] = &[(0, 12), (END_TXN, 5), (28, 5)];

/// The delay limit for the old transaction protocol, whose clients must not time out and retry.
const V1_DELAY_MS_MAX: u64 = 800;
/// The delay limit for transaction version 2. It exceeds the clients' request timeout.
const V2_DELAY_MS_MAX: u64 = 4_500;
const DELAY_ONE_IN: u64 = 12;
const REPLAY_ONE_IN: u64 = 10;
const REPLAY_DELAY_MS_MAX: u64 = 3_000;

/// The state and fault counters that all proxied connections share.
pub struct DelayingRelay {
    pub delayed_count: AtomicUsize,
    pub replayed_count: AtomicUsize,
    random: Mutex<StdRng>,
    broker_port: u16,
    is_disabled: AtomicBool,
}

impl DelayingRelay {
    pub fn new(broker_port: u16, seed: u64) -> Arc<DelayingRelay> {
        Arc::new(DelayingRelay {
            delayed_count: AtomicUsize::new(0),
            replayed_count: AtomicUsize::new(0),
            random: Mutex::new(StdRng::seed_from_u64(seed)),
            broker_port,
            is_disabled: AtomicBool::new(false),
        })
    }

    /// Stops injecting faults.
    pub fn disable(&self) {
        self.is_disabled.store(true, Ordering::Relaxed);
    }

    pub fn start(self: &Arc<Self>, client: TcpStream, broker: TcpStream) -> std::io::Result<()> {
        let mut from = client.try_clone()?;
        let mut to = broker.try_clone()?;
        let this = self.clone();
        std::thread::spawn(move || {
            while let Some(frame) = read_frame(&mut from) {
                this.maybe_delay(&frame);
                this.maybe_replay(&frame);
                if write_frame(&mut to, &frame).is_err() {
                    break;
                }
            }
            let _ = to.shutdown(Shutdown::Both);
        });
        let mut from = broker;
        let mut to = client;
        std::thread::spawn(move || {
            let _ = std::io::copy(&mut from, &mut to);
            let _ = to.shutdown(Shutdown::Both);
        });
        Ok(())
    }

    /// Randomly delays an EndTxn, and with it the later requests on its connection.
    fn maybe_delay(&self, frame: &[u8]) {
        let Some((END_TXN, version)) = key_and_version(frame) else { return };
        if self.should_inject(DELAY_ONE_IN) {
            let delay_ms_max = if version >= 5 { V2_DELAY_MS_MAX } else { V1_DELAY_MS_MAX };
            self.delayed_count.fetch_add(1, Ordering::Relaxed);
            std::thread::sleep(Duration::from_millis(self.random_below(delay_ms_max)));
        }
    }

    /// Randomly resends a request later on a new connection, ignoring the content of the response.
    fn maybe_replay(self: &Arc<Self>, frame: &[u8]) {
        let Some((key, version)) = key_and_version(frame) else { return };
        let is_replayable = REPLAYABLE_REQUESTS
            .iter()
            .any(|(api_key, first_version)| key == *api_key && version >= *first_version);
        if !is_replayable || !self.should_inject(REPLAY_ONE_IN) {
            return;
        }
        let this = self.clone();
        let frame = frame.to_vec();
        let delay = Duration::from_millis(self.random_below(REPLAY_DELAY_MS_MAX));
        std::thread::spawn(move || {
            std::thread::sleep(delay);
            let Ok(mut broker) = TcpStream::connect(("127.0.0.1", this.broker_port)) else {
                return;
            };
            let _ = broker.set_read_timeout(Some(Duration::from_secs(10)));
            if write_frame(&mut broker, &frame).is_ok() && read_frame(&mut broker).is_some() {
                this.replayed_count.fetch_add(1, Ordering::Relaxed);
            }
        });
    }

    fn should_inject(&self, one_in: u64) -> bool {
        !self.is_disabled.load(Ordering::Relaxed) && self.random_below(one_in) == 0
    }

    /// The seed fixes the sequence of numbers, but timing decides which connection draws which.
    fn random_below(&self, bound: u64) -> u64 {
        lock(&self.random).random_range(0..bound)
    }
}

fn key_and_version(frame: &[u8]) -> Option<(i16, i16)> {
    let int16 =
        |index: usize| Some(i16::from_be_bytes(frame.get(index..index + 2)?.try_into().ok()?));
    Some((int16(0)?, int16(2)?))
}
