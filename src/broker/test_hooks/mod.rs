//! What a test can put in the way of clients' requests, under `--test`.
//!
//! - `serving.rs`: the path of a request. `observed.rs` follows it until its entry is written.
//! - `params.rs`: the public types. `selection.rs` checks and tries their `match`, on the topics,
//!   partitions and groups that `broker/items.rs` finds in a message.
//! - `rules.rs`: the faults. `held_batches.rs` keeps a producer's batches in order around one.
//! - `journal.rs`: the requests that have ended. `positions.rs`: where they show that groups read.
//! - `gate.rs` holds requests during a reset, a snapshot or a restore, and `restored_ends.rs` lowers
//!   the commits that come late after a restore. `aborted_txns.rs` and `emptied_groups.rs` tell
//!   clients what such a call has taken from them, as far back as `recent_ids.rs` keeps it.
//!
//! Invariant: the requests of other nodes meet no rule, have no entry, and may have any version.
//!
//! Handlers know nothing of faults or of the journal, which reads messages by their schemas. A new
//! API therefore needs no extra code.

mod aborted_txns;
mod emptied_groups;
mod gate;
mod held_batches;
mod journal;
mod observed;
mod params;
mod positions;
mod recent_ids;
mod restored_ends;
mod rules;
mod selection;
mod serving;
mod share_fetch;

use aborted_txns::AbortedTxns;
use emptied_groups::EmptiedGroups;
pub(crate) use gate::GatePass;
use gate::RequestGate;
use held_batches::HeldBatches;
use journal::RequestJournal;
use ottla_base::env::Clock;
use ottla_protocol::api::ApiKey;
use ottla_protocol::releases::KafkaRelease;
use positions::GroupPositions;
use restored_ends::RestoredEnds;
use rules::{Effect, Rules, effect_of};
use selection::Selection;

pub use gate::GateHold;
pub use params::{
    Eviction, Fault, FaultCount, InvalidParams, JournalEntry, JournalItem, JournalQuery,
    JournalResult, RequestMatch,
};
pub use rules::WAIT_MS_MAX;
pub(crate) use selection::is_from_node;

/// All nodes of a process share one, which outlasts their restarts.
#[derive(Default)]
pub struct TestHooks {
    /// That of `--as-kafka`.
    release: Option<KafkaRelease>,
    rules: Rules,
    held_batches: HeldBatches,
    journal: RequestJournal,
    pub gate: RequestGate,
    pub aborted_txns: AbortedTxns,
    pub emptied_groups: EmptiedGroups,
    pub positions: GroupPositions,
    pub restored_ends: RestoredEnds,
}

impl TestHooks {
    pub fn new(release: Option<KafkaRelease>) -> Self {
        Self { release, ..Self::default() }
    }

    /// Adds a rule behind the others, and returns its id.
    ///
    /// # Errors
    /// The rule cannot take effect.
    pub fn inject(&self, fault: &Fault) -> Result<u64, InvalidParams> {
        self.rules.add(fault, effect_of(fault)?, |key| self.check_offered(key))
    }

    /// Like [`Self::inject`]. The list of faults shows it as one without an effect.
    pub fn evict(&self, eviction: Eviction) -> Result<u64, InvalidParams> {
        let Eviction { group, client_id, count } = eviction;
        if group.is_empty() {
            return Err(InvalidParams("`group` is empty".to_owned()));
        }
        let matching = RequestMatch { group: Some(group), client_id, ..RequestMatch::default() };
        let fault = Fault { matching, count, ..Fault::default() };
        self.rules.add(&fault, Effect::Evict, |key| self.check_offered(key))
    }

    pub fn faults(&self) -> Vec<(u64, Fault)> {
        self.rules.list()
    }

    /// Removes the rule with this `id`, or all rules, and ends their delays.
    ///
    /// # Errors
    /// No rule has ever had this id.
    pub fn clear_faults(&self, id: Option<u64>) -> Result<(), InvalidParams> {
        id.map_or(Ok(()), |id| self.rules.check_id(id)).map(|()| self.rules.clear(id))
    }

    /// Removes all rules and entries, and drops the requests that are being delayed. Held batches
    /// stay held, because their producers live on.
    pub fn clear_faults_and_journal(&self) {
        self.rules.reset();
        self.journal.clear();
    }

    /// # Errors
    /// The query cannot match anything.
    pub async fn requests(
        &self,
        query: &JournalQuery,
        clock: &Clock,
    ) -> Result<JournalResult, InvalidParams> {
        query.fault.map_or(Ok(()), |id| self.rules.check_id(id))?;
        let selection = Selection::new(query.matching.clone(), |key| self.check_offered(key))?;
        self.journal.search(query, &selection, clock).await
    }

    fn check_offered(&self, key: ApiKey) -> Result<(), String> {
        match self.release.filter(|release| release.max_version(key).is_none()) {
            Some(release) => {
                Err(format!("Kafka {release}, which `--as-kafka` names, has no {key}"))
            }
            None => Ok(()),
        }
    }
}
