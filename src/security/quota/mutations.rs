//! The quota of partitions that a client creates or deletes (KIP-599). It is a token bucket, so
//! that one large request passes and the client then waits for as long as its size deserves.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::clients::{Client, ClientQuotas, Limit, Usage};
use super::rate::throttle_time;
use super::table::QuotaKey;
use ottla_base::common::lock;
use ottla_base::env::Instant;

/// The client must wait before it changes more partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("The throttling quota has been exceeded.")]
pub struct QuotaExceeded;

#[derive(Debug, Default)]
pub(super) struct MutationBucket {
    /// `None` until the first use, when it is full. Negative while the client is in debt.
    tokens: Option<f64>,
    updated_at: Instant,
}

impl MutationBucket {
    /// The tokens after those for the time since the last call have been added.
    pub fn refill(&mut self, limit: Limit) -> &mut f64 {
        let capacity = limit.per_second * limit.windows.span().as_secs_f64();
        let earned = limit.per_second * (limit.now - self.updated_at).as_secs_f64();
        self.updated_at = limit.now;
        self.tokens.insert(self.tokens.map_or(capacity, |tokens| capacity.min(tokens + earned)))
    }
}

/// The quota of one request that creates or deletes partitions. The default has no limit.
#[derive(Clone, Default)]
pub struct MutationQuota(Option<Arc<MutationAccount>>);

struct MutationAccount {
    quotas: Arc<ClientQuotas>,
    client: Client,
    is_strict: bool,
    throttled_until: Mutex<Instant>,
}

impl ClientQuotas {
    /// A strict quota rejects changes while the client is in debt. Any other only makes it wait
    /// afterwards, which is for versions that do not know the error.
    pub fn mutation_quota(self: &Arc<Self>, client: Client, is_strict: bool) -> MutationQuota {
        MutationQuota(self.applicable(&client, QuotaKey::ControllerMutationRate).map(|_| {
            let throttled_until = Mutex::default();
            Arc::new(MutationAccount { quotas: self.clone(), client, is_strict, throttled_until })
        }))
    }
}

impl MutationQuota {
    /// Charges the change of one topic, which may put the client in debt.
    ///
    /// # Errors
    /// The quota is strict and the client is in debt already. Nothing is charged.
    pub fn charge(&self, partition_count: usize) -> Result<(), QuotaExceeded> {
        let Some(account) = &self.0 else { return Ok(()) };
        let charge = |usage: &mut Usage, limit: Limit| {
            let tokens = usage.bucket.refill(limit);
            let is_rejected = account.is_strict && *tokens < 0.0;
            let amount = if is_rejected { 0.0 } else { partition_count as f64 };
            *tokens -= amount;
            let throttle = throttle_time(-*tokens / limit.per_second);
            usage.record(amount, limit);
            if is_rejected || !account.is_strict {
                usage.record_throttle(throttle, limit.now);
                *lock(&account.throttled_until) = limit.now + throttle;
            }
            if is_rejected { Err(QuotaExceeded) } else { Ok(()) }
        };
        let key = QuotaKey::ControllerMutationRate;
        account.quotas.with_usage(&account.client, key, charge).unwrap_or(Ok(()))
    }

    /// What remains of the throttle time, now that the request is done.
    pub fn throttle_time(&self) -> Duration {
        let Some(account) = &self.0 else { return Duration::ZERO };
        let throttled_until = *lock(&account.throttled_until);
        throttled_until - account.quotas.now()
    }
}

impl fmt::Debug for MutationQuota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MutationQuota").field(&self.0.as_ref().map(|it| &it.client)).finish()
    }
}
