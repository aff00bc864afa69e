//! The source's transactions at a cut-over: those that are open, and the ids that move.

use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::{DescribeTransactionsRequest, ListTransactionsRequest};

use super::link::{Link, about};
use super::some_of;
use super::target::{self, Copies, is_closed, partitions_of};
use crate::Exception;
use crate::admin::{Admin, AttemptError, RequestTarget, str_bytes};
use crate::transactions::calls;
use ottla_base::common::quoted;
use ottla_coordinator::txn::TxnState;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::ottla_mirror::{AdoptedTransaction, MirrorOperation};

const IDS_PER_REQUEST: usize = 1_000;
const PROBE_ID: &str = "ottla-mirror-probe";

/// All transactional ids that the source shows this user.
pub fn describe_all(link: &mut Link) -> Result<Vec<TransactionState>, Exception> {
    let listings = match calls::list(&mut link.source, &ListTransactionsRequest::default()) {
        Err(cause) if cause.is(ErrorCode::UnsupportedVersion) => {
            link.notices.warn_once(
                "The source is older than Kafka 3.0 and does not show its transactional ids. \
                 Exactly-once sinks, such as Flink's, cannot resume their state on the target."
                    .to_owned(),
            );
            return Ok(Vec::new());
        }
        result => result.map_err(about("Cannot list the source's transactions"))?,
    };
    warn_if_ids_are_hidden(link)?;
    let mut states = Vec::new();
    for chunk in listings.chunk_by(|a, b| a.0 == b.0).flat_map(|it| it.chunks(IDS_PER_REQUEST)) {
        let ids = chunk.iter().map(|it| it.1.transactional_id.clone());
        let request = DescribeTransactionsRequest::default().with_transactional_ids(ids.collect());
        states.extend(
            link.source.call(RequestTarget::Node(chunk[0].0), &request)?.transaction_states,
        );
    }
    states.retain(|it| it.error_code != ErrorCode::TransactionalIdNotFound as i16);
    states.iter().try_for_each(|it| Exception::check(it.error_code, None))?;
    Ok(states)
}

/// A listing omits without an error, but a question for one id is refused.
fn warn_if_ids_are_hidden(link: &mut Link) -> Result<(), Exception> {
    let request = DescribeTransactionsRequest::default()
        .with_transactional_ids(vec![str_bytes(PROBE_ID).into()]);
    let states = link.source.call(RequestTarget::Any, &request)?.transaction_states;
    if states.iter().any(|it| it.error_code == ErrorCode::TransactionalIdAuthorizationFailed as i16)
    {
        link.notices.warn_once(
            "This user may not describe all transactional ids at the source. If an exactly-once sink \
             needs a hidden one, grant DESCRIBE and repeat --cut-over before you start it."
                .to_owned(),
        );
    }
    Ok(())
}

/// A line for each transaction that has records in the `copies`, or may add some.
pub fn list_open(states: &[TransactionState], copies: &Copies) -> Vec<String> {
    let mut lines = Vec::new();
    let open = Vec::from_iter(
        states
            .iter()
            .filter(|it| it.topics.iter().any(|it| copies.contains_key(it.topic.as_str()))),
    );
    for txn in &open {
        let (id, partitions) = (quoted(&txn.transactional_id), some_of(calls::partitions_of(txn)));
        lines.push(format!(
            "{partitions}: The transaction of {id}, producer id {}, is open at the source.",
            txn.producer_id.0
        ));
    }
    for (name, partition) in partitions_of(copies) {
        for txn in partition
            .open_transactions
            .iter()
            .filter(|txn| !open.iter().any(|it| it.producer_id.0 == txn.producer_id))
        {
            lines.push(format!(
                "{name}: A transaction of producer id {} is open since offset {}, and no coordinator shows it to \
                 this user. If it hangs, end it at the source with `kafka-transactions abort`.",
                txn.producer_id, txn.first_offset
            ));
        }
    }
    lines
}

/// Returns how many ids the target has taken over.
pub fn adopt(link: &mut Link, states: &[TransactionState]) -> Result<usize, Exception> {
    let copies = target::overview(&mut link.target)?.topics;
    let has_moved =
        copies.iter().any(|it| it.source_cluster_id == link.source_id && !is_closed(it));
    // An application that has moved with an earlier wave has used its id last on the target.
    let limit =
        |txn: &TransactionState| if has_moved { txn.transaction_start_time_ms } else { i64::MAX };
    let finished = Vec::from_iter(states.iter().filter_map(|it| to_adoption(it, limit(it))));
    let ongoing =
        states.iter().filter(|it| it.transaction_state.as_str() == TxnState::Ongoing.name());
    let ongoing = some_of(ongoing.map(|it| quoted(&it.transactional_id)));
    if !ongoing.is_empty() {
        link.notices.warn_once(format!(
            "These transactional ids are still in use at the source, and stay there: {ongoing}."
        ));
    }
    let mut used_ids = Vec::new();
    for chunk in finished.chunks(IDS_PER_REQUEST) {
        let mut pending = chunk.to_vec();
        let result =
            link.target.retry("OttlaMirror", |admin| offer(admin, &mut pending, &mut used_ids));
        result.map_err(about("The target cannot adopt the transactional ids"))?;
    }
    if !used_ids.is_empty() {
        link.notices.warn_once(format!(
            "These transactional ids are in use on the target, or were used there last, and keep their state there: {}.",
            some_of(&used_ids)
        ));
    }
    Ok(finished.len() - used_ids.len())
}

/// A transaction that is being completed has its outcome.
fn to_adoption(txn: &TransactionState, replaces_before_ms: i64) -> Option<AdoptedTransaction> {
    let state = TxnState::ALL.into_iter().find(|it| it.name() == txn.transaction_state.as_str())?;
    (state != TxnState::Ongoing && txn.producer_epoch >= 0).then(|| AdoptedTransaction {
        transactional_id: txn.transactional_id.as_str().into(),
        producer_id: txn.producer_id.0,
        producer_epoch: txn.producer_epoch,
        timeout_ms: txn.transaction_timeout_ms,
        state: state.prepared_result().map_or(state, TxnState::for_complete) as i8,
        replaces_before_ms,
    })
}

/// Each broker takes the ids that it coordinates, which saves a lookup for each.
fn offer(
    admin: &mut Admin,
    pending: &mut Vec<AdoptedTransaction>,
    used_ids: &mut Vec<String>,
) -> Result<(), AttemptError> {
    let mut outcome = Ok(());
    for node in admin.cached_cluster()?.nodes {
        let request = MirrorOperation::Adopt.request().with_transactions(pending.clone());
        let results = target::send(admin, RequestTarget::Node(node.id), &request)?.results;
        pending.clear();
        outcome = Ok(());
        for (txn, result) in request.transactions.into_iter().zip(results) {
            match Exception::check(result.error_code, None) {
                Ok(()) => {}
                Err(cause) if cause.is(ErrorCode::InvalidProducerIdMapping) => {
                    used_ids.push(quoted(&txn.transactional_id))
                }
                Err(cause) => {
                    outcome =
                        Err(AttemptError::by_code(about(&quoted(&txn.transactional_id))(cause)));
                    pending.push(txn);
                }
            }
        }
    }
    outcome
}
