//! The life of a delegation token: its creation, renewal, expiry and removal (Kafka:
//! `DelegationTokenControlManager`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::error::{SecurityError, TokenError};
use super::{ITEMS_MAX, SecurityRequest};
use crate::bootstrap::METADATA_FEATURE;
use crate::brokers::ControllerSoftState;
use crate::machine::{ControllerContext, ControllerResult};
use ottla_base::common::{Secret, format_uuid, is_same_secret};
use ottla_base::env::{Instant, Random};
use ottla_config::BrokerConfig;
use ottla_metadata::{Image, token_record};
use ottla_protocol::records::metadata::{MetadataRecord, RemoveDelegationTokenRecord};
use ottla_protocol::wire::SecretBytes;
use ottla_security::Principal;
use ottla_security::sasl::{DelegationToken, token_hmac};

/// The metadata version 3.6-IV2, which added the records of delegation tokens.
pub const TOKENS_METADATA_VERSION: i16 = 14;

// Every user may create tokens without any right, and every node keeps them in memory. A typical
// token takes half a kilobyte, and none more than about twelve.
const TOKENS_PER_REQUESTER_MAX: usize = 10_000;
const RENEWERS_MAX: usize = 64;
const PRINCIPALS_BYTES_MAX: usize = 4096;

/// The settings `delegation.token.*`.
#[derive(Debug, Clone, Default)]
pub struct TokenConfig {
    /// Without it, no token is created, renewed or expired.
    pub secret_key: Option<Secret>,
    pub lifetime_ms_max: i64,
    /// How long a token is valid after its creation, and at most after a renewal.
    pub renewal_period_ms: i64,
    /// How often expired tokens are removed.
    pub sweep_interval: Duration,
}

impl TokenConfig {
    pub fn new(config: &BrokerConfig) -> Self {
        let keys = &config.security;
        let sweep_interval_ms = keys.delegation_token_expiry_check_interval_ms.min(i32::MAX.into());
        Self {
            secret_key: keys.delegation_token_secret_key().cloned(),
            lifetime_ms_max: keys.delegation_token_max_lifetime_ms,
            renewal_period_ms: keys.delegation_token_expiry_time_ms,
            sweep_interval: Duration::from_millis(sweep_interval_ms as u64),
        }
    }
}

/// Creates a token. The response is the token and its HMAC. Source: CreateDelegationToken (key 38).
#[derive(Debug, Clone)]
pub struct CreateTokenParams {
    pub owner: Principal,
    pub requester: Principal,
    pub renewers: Vec<Principal>,
    /// Unless it is positive, the configured maximum applies.
    pub lifetime_ms: i64,
}

/// Moves a token's expiry, which is the response. Source: RenewDelegationToken (key 39).
#[derive(Debug, Clone)]
pub struct RenewTokenParams {
    pub client: Principal,
    pub hmac: SecretBytes,
    /// Unless it is positive, the configured period applies.
    pub period_ms: i64,
}

/// Sets a token's expiry, which is the response. Source: ExpireDelegationToken (key 40).
#[derive(Debug, Clone)]
pub struct ExpireTokenParams {
    pub client: Principal,
    pub hmac: SecretBytes,
    /// A negative period removes the token.
    pub period_ms: i64,
}

/// The first bytes of an HMAC. A lookup's duration can tell at most these, and the other 48 are
/// compared in constant time.
type HmacPrefix = [u8; 16];

/// What the active controller derives from the tokens in its image.
#[derive(Default)]
pub struct TokenSoftState {
    ids_by_hmac: BTreeMap<HmacPrefix, Arc<str>>,
    counts_by_requester: BTreeMap<Principal, usize>,
    /// When to remove expired tokens. It is `None` while there are no tokens.
    pub next_sweep: Option<Instant>,
}

impl std::fmt::Debug for TokenSoftState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TokenSoftState").finish_non_exhaustive()
    }
}

impl TokenSoftState {
    pub fn new(image: &Image, cx: &ControllerContext<'_>) -> Self {
        let mut state = Self::default();
        image.tokens().for_each(|token| state.add(&token.id, token.requester.clone(), cx));
        state
    }

    /// Follows `records`, which are about to be applied to `image`.
    pub(super) fn observe(
        &mut self,
        image: &Image,
        records: &[MetadataRecord],
        cx: &ControllerContext<'_>,
    ) {
        for record in records {
            if let MetadataRecord::DelegationToken(record) = record
                && image.token(&record.token_id).is_none()
                && let Some(requester) = Principal::parse(&record.requester)
            {
                self.add(&record.token_id, requester, cx);
            } else if let MetadataRecord::RemoveDelegationToken(record) = record
                && let Some(token) = image.token(&record.token_id)
            {
                self.remove(token, cx);
            }
        }
    }

    /// Returns the records that remove expired tokens.
    pub fn sweep(&mut self, image: &Image, cx: &ControllerContext<'_>) -> Vec<MetadataRecord> {
        let expired = image.tokens().filter(|token| token.is_expired(cx.now_ms));
        let records: Vec<_> = expired.take(ITEMS_MAX).map(|token| removal(token)).collect();
        let has_more = records.len() == ITEMS_MAX;
        let delay = if has_more { Duration::ZERO } else { cx.inputs.tokens.sweep_interval };
        self.next_sweep = image.tokens().next().map(|_| cx.now + delay);
        self.observe(image, &records, cx);
        records
    }

    fn add(&mut self, id: &Arc<str>, requester: Principal, cx: &ControllerContext<'_>) {
        self.ids_by_hmac.extend(hmac_prefix(id, cx).map(|prefix| (prefix, id.clone())));
        *self.counts_by_requester.entry(requester).or_default() += 1;
        self.next_sweep.get_or_insert(cx.now + cx.inputs.tokens.sweep_interval);
    }

    fn remove(&mut self, token: &DelegationToken, cx: &ControllerContext<'_>) {
        if let Some(prefix) = hmac_prefix(&token.id, cx) {
            self.ids_by_hmac.remove(&prefix);
        }
        match self.counts_by_requester.get_mut(&token.requester) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.counts_by_requester.remove(&token.requester)),
        }
        if self.counts_by_requester.is_empty() {
            self.next_sweep = None;
        }
    }

    fn find<'a>(
        &self,
        image: &'a Image,
        hmac: &SecretBytes,
        cx: &ControllerContext<'_>,
    ) -> Result<&'a DelegationToken, TokenError> {
        let secret_key = check_enabled(image, cx)?;
        let id = hmac.0.first_chunk().and_then(|prefix: &HmacPrefix| self.ids_by_hmac.get(prefix));
        let id = id.filter(|id| is_same_secret(&token_hmac(secret_key, id), &hmac.0));
        id.and_then(|id| image.token(id)).map(|token| &**token).ok_or(TokenError::NotFound)
    }
}

fn hmac_prefix(token_id: &str, cx: &ControllerContext<'_>) -> Option<HmacPrefix> {
    token_hmac(cx.inputs.tokens.secret_key.as_ref()?, token_id).first_chunk().copied()
}

/// Returns the secret key.
fn check_enabled<'a>(image: &Image, cx: &ControllerContext<'a>) -> Result<&'a Secret, TokenError> {
    let secret_key = cx.inputs.tokens.secret_key.as_ref().ok_or(TokenError::Disabled)?;
    if image.feature_level(METADATA_FEATURE) < TOKENS_METADATA_VERSION {
        return Err(TokenError::Unsupported);
    }
    Ok(secret_key)
}

impl SecurityRequest for CreateTokenParams {
    type Response = (DelegationToken, SecretBytes);

    fn plan(
        &self,
        image: &Image,
        soft: &ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> Result<ControllerResult<Self::Response>, SecurityError> {
        let secret_key = check_enabled(image, cx)?;
        if !self.renewers.iter().all(Principal::is_user) {
            return Err(TokenError::RenewerType.into());
        }
        self.check_limits(&soft.tokens)?;
        let config = &cx.inputs.tokens;
        let lifetime_ms = within(self.lifetime_ms, config.lifetime_ms_max);
        let token = DelegationToken {
            id: format_uuid(Random::seeded(cx.seed).kafka_uuid()).into(),
            owner: self.owner.clone(),
            requester: self.requester.clone(),
            renewers: self.renewers.clone(),
            issue_timestamp_ms: cx.now_ms,
            max_timestamp_ms: cx.now_ms.saturating_add(lifetime_ms),
            expiry_timestamp_ms: cx
                .now_ms
                .saturating_add(lifetime_ms.min(config.renewal_period_ms)),
        };
        let hmac = SecretBytes(token_hmac(secret_key, &token.id).into());
        Ok(ControllerResult { records: vec![token_record(&token)], response: (token, hmac) })
    }
}

impl CreateTokenParams {
    fn check_limits(&self, tokens: &TokenSoftState) -> Result<(), TokenError> {
        let principals = [&self.owner, &self.requester].into_iter().chain(&self.renewers);
        let bytes: usize = principals.map(|it| it.principal_type.len() + it.name.len()).sum();
        let count = tokens.counts_by_requester.get(&self.requester).copied().unwrap_or(0);
        let is_within_limits = self.renewers.len() <= RENEWERS_MAX
            && bytes <= PRINCIPALS_BYTES_MAX
            && count < TOKENS_PER_REQUESTER_MAX;
        if is_within_limits { Ok(()) } else { Err(TokenError::LimitExceeded) }
    }
}

impl SecurityRequest for RenewTokenParams {
    type Response = i64;

    fn plan(
        &self,
        image: &Image,
        soft: &ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> Result<ControllerResult<i64>, SecurityError> {
        let token = soft.tokens.find(image, &self.hmac, cx)?;
        if token.is_expired(cx.now_ms) {
            return Err(TokenError::Expired.into());
        }
        check_renewer(token, &self.client)?;
        Ok(expire_in(token, within(self.period_ms, cx.inputs.tokens.renewal_period_ms), cx))
    }
}

impl SecurityRequest for ExpireTokenParams {
    type Response = i64;

    fn plan(
        &self,
        image: &Image,
        soft: &ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> Result<ControllerResult<i64>, SecurityError> {
        let token = soft.tokens.find(image, &self.hmac, cx)?;
        check_renewer(token, &self.client)?;
        if self.period_ms < 0 {
            // A token is valid in the millisecond of its expiry, and the response may arrive within this one.
            return Ok(ControllerResult { records: vec![removal(token)], response: cx.now_ms - 1 });
        }
        if token.is_expired(cx.now_ms) {
            return Err(TokenError::Expired.into());
        }
        Ok(expire_in(token, self.period_ms, cx))
    }
}

/// As in Kafka, having requested a token for another owner gives no right to renew it.
fn check_renewer(token: &DelegationToken, client: &Principal) -> Result<(), TokenError> {
    let is_allowed = token.owner == *client || token.renewers.contains(client);
    if is_allowed { Ok(()) } else { Err(TokenError::OwnerMismatch) }
}

/// A period that is not positive stands for the longest one.
fn within(period_ms: i64, period_ms_max: i64) -> i64 {
    if period_ms > 0 { period_ms.min(period_ms_max) } else { period_ms_max }
}

fn expire_in(
    token: &DelegationToken,
    period_ms: i64,
    cx: &ControllerContext<'_>,
) -> ControllerResult<i64> {
    let expiry_timestamp_ms = cx.now_ms.saturating_add(period_ms).min(token.max_timestamp_ms);
    let record = token_record(&DelegationToken { expiry_timestamp_ms, ..token.clone() });
    ControllerResult { records: vec![record], response: expiry_timestamp_ms }
}

fn removal(token: &DelegationToken) -> MetadataRecord {
    RemoveDelegationTokenRecord { token_id: token.id.clone() }.into()
}
