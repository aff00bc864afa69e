//! The rate of new connections from each address (KIP-612).

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use super::rate::{SampledRate, Windows};
use super::recent::RecentMap;
use ottla_base::common::lock;
use ottla_base::env::Instant;

/// The memory for the rates of addresses, and what one of them takes.
const RATES_BYTES_MAX: usize = 4 << 20;
const RATE_BYTES: usize = 512;

/// The values of `connection_creation_rate`, with host names resolved.
#[derive(Debug, Clone, Default)]
pub struct AddressQuotas {
    pub default: Option<f64>,
    pub by_address: HashMap<IpAddr, f64>,
}

/// Measures how fast each address that has a quota opens connections.
pub struct ConnectionRates {
    windows: Windows,
    state: Mutex<ConnectionRateState>,
}

struct ConnectionRateState {
    quotas: AddressQuotas,
    rates: RecentMap<IpAddr, SampledRate>,
}

impl ConnectionRates {
    pub fn new(windows: Windows) -> Self {
        let rates = RecentMap::new(RATES_BYTES_MAX, windows.span());
        let state = ConnectionRateState { quotas: AddressQuotas::default(), rates };
        Self { windows, state: Mutex::new(state) }
    }

    pub fn configure(&self, quotas: AddressQuotas) {
        let mut state = lock(&self.state);
        if quotas.default.is_none() && quotas.by_address.is_empty() {
            state.rates.clear();
        }
        state.quotas = quotas;
    }

    /// Counts a new connection from `address`, unless it exceeds the quota.
    ///
    /// # Errors
    /// How long to hold the connection unread before closing it, which slows down a client that
    /// reconnects at once. It is at most one window.
    pub fn admit(&self, address: IpAddr, now: Instant) -> Result<(), Duration> {
        let address = address.to_canonical();
        let mut state = lock(&self.state);
        let quotas = &state.quotas;
        let Some(limit) = quotas.by_address.get(&address).copied().or(quotas.default) else {
            return Ok(());
        };
        let rate = state.rates.touch(address, RATE_BYTES, now);
        let throttle = rate.measure(self.windows, now).plus(1.0).throttle(limit);
        if !throttle.is_zero() {
            return Err(throttle.min(self.windows.size));
        }
        rate.record(1.0, self.windows, now);
        Ok(())
    }
}
