//! The rules that make requests fail: which are valid, which one a request meets, and their budgets.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::params::{Fault, FaultCount, InvalidParams};
use super::selection::{RequestSummary, Selection, find_by_name};
use crate::items::Item;
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;

const RULES_MAX: usize = 1000;
/// The longest delay, and the longest wait for the journal.
pub const WAIT_MS_MAX: u64 = 24 * 60 * 60 * 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    Error(ErrorCode),
    Delay(Duration),
    Disconnect,
    /// The sender of a commit loses its membership, so the coordinator gives its true error.
    Evict,
}

/// What an injected error fails in the requests of an API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorScope {
    /// Each partition that matches.
    Partition,
    /// Each topic that matches. A request for all topics names none, and is spared.
    Topic,
    /// The topic, group or transactional id that matches, as a denial of it would.
    Resource,
    /// The whole request, as the denial of a permission on the cluster would.
    Cluster,
    /// The whole request. The API needs no permission, so it has no response to a denial.
    Response,
}

impl ErrorScope {
    #[rustfmt::skip] // One line per key would hide the grouping.
    pub fn of(key: ApiKey) -> Self {
        use ApiKey::*;
        match key {
            Produce | Fetch | ListOffsets | OffsetCommit | ShareFetch | ShareAcknowledge
                => Self::Partition,
            Metadata | DescribeTopicPartitions => Self::Topic,
            AlterPartitionReassignments | AlterReplicaLogDirs | DescribeLogDirs | DescribeQuorum
            | ElectLeaders | ListPartitionReassignments | WriteTxnMarkers
            | InitializeShareGroupState | ReadShareGroupState | WriteShareGroupState
            | DeleteShareGroupState | ReadShareGroupStateSummary
                => Self::Cluster,
            ApiVersions | DescribeCluster | ListGroups | ListTransactions | CreateDelegationToken
            | DescribeDelegationToken | ExpireDelegationToken | RenewDelegationToken
            | GetTelemetrySubscriptions | PushTelemetry
                => Self::Response,
            _ => Self::Resource,
        }
    }

    /// Whether an error can take effect on `item`. A topic id that is not known has its own error.
    pub fn can_fail(self, item: &Item) -> bool {
        match self {
            Self::Partition => item.topic.is_some() && item.partition.is_some(),
            Self::Topic => item.topic.is_some(),
            Self::Resource | Self::Cluster | Self::Response => true,
        }
    }
}

/// A valid [`Fault`].
pub struct Rule {
    pub id: u64,
    pub selection: Selection,
    pub effect: Effect,
    pub is_after: bool,
}

pub fn effect_of(fault: &Fault) -> Result<Effect, InvalidParams> {
    let invalid = |cause: &str| Err(InvalidParams(cause.to_owned()));
    match (&fault.error, fault.delay_ms, fault.disconnect) {
        (Some(name), None, false) => {
            let codes = (-1..=i16::from(u8::MAX)).filter_map(|code| ErrorCode::try_from(code).ok());
            let codes = codes.map(|code| (code.name(), code));
            match find_by_name(name, codes, "an error of Kafka, such as `REQUEST_TIMED_OUT`")? {
                ErrorCode::None => invalid("`NONE` is no error"),
                code => Ok(Effect::Error(code)),
            }
        }
        (None, Some(ms @ 1..=WAIT_MS_MAX), false) => Ok(Effect::Delay(Duration::from_millis(ms))),
        (None, Some(_), false) => invalid(&format!("`delay_ms` must be from 1 to {WAIT_MS_MAX}")),
        (None, None, true) => Ok(Effect::Disconnect),
        _ => invalid("a rule needs exactly one of `error`, `delay_ms` and `disconnect`"),
    }
}

/// Checks that the error of `fault` can take effect on the requests of `key`.
fn check_error(key: ApiKey, fault: &Fault) -> Result<(), String> {
    use ApiKey::{CreateTopics, EndTxn, OffsetCommit, Produce};
    if fault.after && !matches!(key, Produce | OffsetCommit | EndTxn | CreateTopics) {
        return Err(format!(
            "`error` with `after` is for Produce, OffsetCommit, EndTxn and CreateTopics, not {key}"
        ));
    }
    if fault.matching.partition.is_some() && ErrorScope::of(key) != ErrorScope::Partition {
        return Err(format!(
            "`error` with `partition` is for Produce, Fetch, ListOffsets, OffsetCommit, ShareFetch \
             and ShareAcknowledge, not {key}"
        ));
    }
    Ok(())
}

/// The rules of all nodes.
#[derive(Default)]
pub struct Rules(watch::Sender<RuleList>);

#[derive(Default)]
struct RuleList {
    /// Oldest first. A spent rule stays while a request holds it, so that clearing it ends a delay.
    rules: Vec<BudgetedRule>,
    last_id: u64,
    reset_count: u64,
}

struct BudgetedRule {
    rule: Arc<Rule>,
    fault: Fault,
    remaining: FaultCount,
}

impl BudgetedRule {
    fn is_spent(&self) -> bool {
        self.remaining == FaultCount::Requests(0)
    }

    fn is_due(&self, key: ApiKey, request: &RequestSummary) -> bool {
        let is_error = matches!(self.rule.effect, Effect::Error(_));
        // What a budget is spent on must not depend on how many batches happen to be in flight.
        let is_affected = |item: &Item| {
            (!item.is_held || self.remaining == FaultCount::Forever)
                && (!is_error || ErrorScope::of(key).can_fail(item))
        };
        !self.is_spent()
            && (self.rule.effect != Effect::Evict || request.committing_member.is_some())
            && self.rule.selection.items_of(key, request).any(is_affected)
    }
}

impl Rules {
    /// Returns the new rule's id. `check_api` says why an API cannot be matched.
    pub fn add(
        &self,
        fault: &Fault,
        effect: Effect,
        check_api: impl Fn(ApiKey) -> Result<(), String>,
    ) -> Result<u64, InvalidParams> {
        if fault.count == FaultCount::Requests(0) {
            return Err(InvalidParams("`count` must be at least 1, or \"forever\"".to_owned()));
        }
        let selection = Selection::new(fault.matching.clone(), |key| match effect {
            Effect::Error(_) => check_api(key).and_then(|()| check_error(key, fault)),
            Effect::Delay(_) | Effect::Disconnect | Effect::Evict => check_api(key),
        })?;
        let mut result = Err(InvalidParams(format!("there are {RULES_MAX} rules; clear some")));
        self.0.send_modify(|list| {
            list.rules.retain(|it| !it.is_spent() || Arc::strong_count(&it.rule) > 1);
            if list.rules.len() < RULES_MAX {
                list.last_id += 1;
                let rule = Rule { id: list.last_id, selection, effect, is_after: fault.after };
                list.rules.push(BudgetedRule {
                    rule: Arc::new(rule),
                    fault: fault.clone(),
                    remaining: fault.count,
                });
                result = Ok(list.last_id);
            }
        });
        result
    }

    /// The rules that are not spent, each with what is left of its count.
    pub fn list(&self) -> Vec<(u64, Fault)> {
        let list = self.0.borrow();
        let live = list.rules.iter().filter(|it| !it.is_spent());
        live.map(|it| (it.rule.id, Fault { count: it.remaining, ..it.fault.clone() })).collect()
    }

    /// Removes the rule with this `id`, or all rules.
    pub fn clear(&self, id: Option<u64>) {
        self.0.send_modify(|list| list.rules.retain(|it| id.is_some_and(|id| id != it.rule.id)));
    }

    /// Removes all rules, and makes them those of an earlier test.
    pub fn reset(&self) {
        self.0.send_modify(|list| {
            (list.rules, list.reset_count) = (Vec::new(), list.reset_count + 1)
        });
    }

    pub fn reset_count(&self) -> u64 {
        self.0.borrow().reset_count
    }

    /// Fails unless some rule has, or has had, this `id`.
    pub fn check_id(&self, id: u64) -> Result<(), InvalidParams> {
        match (1..=self.0.borrow().last_id).contains(&id) {
            true => Ok(()),
            false => Err(InvalidParams(format!("no rule has had the id {id}"))),
        }
    }

    /// Returns the first rule that matches, and takes the request from its budget.
    pub fn meet(&self, key: ApiKey, request: &RequestSummary) -> Option<Arc<Rule>> {
        let mut met = None;
        self.0.send_if_modified(|list| {
            if let Some(due) = list.rules.iter_mut().find(|it| it.is_due(key, request)) {
                if let FaultCount::Requests(count) = &mut due.remaining {
                    *count -= 1;
                }
                met = Some(due.rule.clone());
            }
            // Nobody waits for a budget to shrink.
            false
        });
        met
    }

    /// Completes once there is a rule that the request would meet.
    pub async fn wait_for_match(&self, key: ApiKey, request: &RequestSummary) {
        self.wait_for(|list| list.rules.iter().any(|it| it.is_due(key, request))).await;
    }

    pub async fn wait_until_cleared(&self, rule: &Rule) {
        self.wait_for(|list| list.rules.iter().all(|it| it.rule.id != rule.id)).await;
    }

    async fn wait_for(&self, condition: impl FnMut(&RuleList) -> bool) {
        // The sender lives in `self`, so waiting cannot fail.
        let _ = self.0.subscribe().wait_for(condition).await;
    }
}
