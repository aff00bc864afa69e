//! The registry on the leader of `_schemas`. Requests are evaluated beside its machine, so that no
//! parser runs under that one's lock or on a thread that serves clients.

use std::sync::{Arc, Weak};

use tokio::sync::{Mutex, Semaphore, watch};

use crate::api::{self, Answer, Evaluation, Lane, Limits, Outcome, RouteKind};
use crate::machine::{AppendParams, Load, RegistryMachine, Tombstones};
use crate::record::{RegistryRecord, Value};
use crate::repairs::repairs;
use crate::state::{HighestIds, State};
use crate::{ApiError, Code, RegistryRequest};
use ottla_base::common::{IntoBTree, Offset, lock};
use ottla_base::env::{Env, Tasks};
use ottla_base::machine::{
    Decision, Journal, JournalBatch, Leadership, NotReadyError, Runtime, SubmitError,
};

const SMALL_BODY_BYTES: usize = 64 << 10;
const SMALL_TURNS: usize = 4;

impl From<SubmitError> for ApiError {
    fn from(error: SubmitError) -> Self {
        match error {
            SubmitError::Loading => Code::NoLeader.with("The schemas are being loaded"),
            SubmitError::NotReady(NotReadyError::NotLeader) => {
                Code::NoLeader.with("The leader of _schemas has changed")
            }
            // A follower is usually back within moments, as after a start, so the request is repeated.
            SubmitError::NotReady(NotReadyError::NotEnoughReplicas) => {
                Code::NoLeader.with(format!("_schemas has {error}"))
            }
            SubmitError::Interrupted => Code::Timeout
                .with("_schemas lost its leader or replicas; the request may have taken effect"),
            _ => Code::Store.with(format!("_schemas is not available: {error}")),
        }
    }
}

/// Runs routes, on the blocking pool unless they are quick.
#[derive(Clone)]
pub struct Evaluator {
    tasks: Tasks,
    limits: Limits,
    small_turns: Arc<Semaphore>,
    large_turn: Arc<Semaphore>,
}

impl Evaluator {
    pub fn new(tasks: Tasks, limits: Limits) -> Self {
        let [small_turns, large_turn] =
            [SMALL_TURNS, 1].map(|count| Arc::new(Semaphore::new(count)));
        Self { tasks, limits, small_turns, large_turn }
    }

    /// The answer of an empty registry, or `None` if the request needs the topic to be created.
    pub async fn answer_without_topic(&self, request: &Arc<RegistryRequest>) -> Option<Answer> {
        let outcome = self.evaluate(&Arc::default(), request).await;
        outcome.map(|it| it.records.is_empty().then_some(it.body)).transpose()
    }

    async fn evaluate(
        &self,
        state: &Arc<State>,
        request: &Arc<RegistryRequest>,
    ) -> Result<Outcome, ApiError> {
        let is_quick = matches!(request.kind(), RouteKind::Constant | RouteKind::Lookup);
        if is_quick
            && request.parameter("format").is_none()
            && let Evaluation::Complete(outcome) =
                api::evaluate(state, request, &self.limits, Lane::Small)?
        {
            return Ok(outcome);
        }
        let mut lane =
            if request.body.len() <= SMALL_BODY_BYTES { Lane::Small } else { Lane::Large };
        loop {
            match self.evaluate_in(lane, state, request).await? {
                Evaluation::Complete(outcome) => return Ok(outcome),
                Evaluation::NeedsLargeLane => lane = Lane::Large,
            }
        }
    }

    async fn evaluate_in(
        &self,
        lane: Lane,
        state: &Arc<State>,
        request: &Arc<RegistryRequest>,
    ) -> Result<Evaluation, ApiError> {
        let turns = if lane == Lane::Small { &self.small_turns } else { &self.large_turn };
        let turn = turns.clone().acquire_owned().await;
        let (state, request, limits) = (state.clone(), request.clone(), self.limits.clone());
        let work = self.tasks.spawn_blocking(move || {
            let _turn = turn;
            api::evaluate(&state, &request, &limits, lane)
        });
        work.await.map_err(|error| Code::Store.with(error))?
    }
}

/// Equal requests that are under way, as when all instances of a service start. They take turns,
/// so that the first one's work serves the others.
struct EqualRequests {
    request: Arc<RegistryRequest>,
    /// The last answer that needed no write, with the state for which it holds.
    turn: Mutex<Option<(Arc<State>, Answer)>>,
}

/// The registry on one replica. It is loaded while that leads.
pub struct Store {
    env: Env,
    runtime: std::sync::Mutex<Arc<Runtime<RegistryMachine>>>,
    journal: Arc<dyn Journal>,
    evaluator: Evaluator,
    equal_requests: std::sync::Mutex<Vec<Weak<EqualRequests>>>,
    /// Without turns, a slow registration could be overtaken again and again.
    write_turn: Mutex<()>,
    /// The state before the last write. It is current until more is committed, however long that takes.
    state_before_write: std::sync::Mutex<Option<(Leadership, Offset, Arc<State>)>>,
}

fn start_runtime(
    env: &Env,
    journal: &Arc<dyn Journal>,
    limits: &Limits,
    tombstones: Tombstones,
) -> Arc<Runtime<RegistryMachine>> {
    let bytes_max = limits.state_bytes_max.saturating_mul(2);
    let leadership = *journal.leadership().borrow();
    let log = journal.clone();
    let source = Box::new(move || {
        // Under another leader, the log may have lost those tombstones.
        let is_same_log = *log.leadership().borrow() == leadership;
        let tombstones = if is_same_log { tombstones.clone() } else { Tombstones::new() };
        (RegistryMachine::new(bytes_max, tombstones), log.start_offset())
    });
    let on_effect = Box::new(|_, _| ());
    let runtime = Runtime::with_snapshot_source(
        source,
        journal.clone(),
        env.clone(),
        Arc::default(),
        on_effect,
    );
    env.tasks.spawn_data(runtime.run());
    Arc::new(runtime)
}

impl Store {
    pub fn start(env: &Env, journal: Arc<dyn Journal>, evaluator: Evaluator) -> Self {
        Self {
            env: env.clone(),
            runtime: start_runtime(env, &journal, &evaluator.limits, Tombstones::new()).into(),
            journal,
            evaluator,
            equal_requests: Default::default(),
            write_turn: Mutex::default(),
            state_before_write: Default::default(),
        }
    }

    /// Answers a request. `permission` is awaited only if that needs a write.
    pub async fn serve(
        &self,
        request: &Arc<RegistryRequest>,
        permission: impl Future<Output = Result<(), ApiError>>,
    ) -> Answer {
        let equals = (request.method() == "POST").then(|| self.join_equal_requests(request));
        let mut turn = match &equals {
            Some(equals) => Some(equals.turn.lock().await),
            None => None,
        };
        let state = self.visible_state(request.schema_id()).await?;
        if let Some(Some((earlier_state, answer))) = turn.as_deref()
            && Arc::ptr_eq(earlier_state, &state)
        {
            return answer.clone();
        }
        let answer = match self.evaluator.evaluate(&state, request).await {
            Ok(outcome) if !outcome.records.is_empty() => {
                permission.await?;
                return self.write(request, &state, outcome).await;
            }
            // Memory may be free for the next one.
            Err(error) if matches!(error.code, Code::Busy | Code::Store) => return Err(error),
            result => result.map(|outcome| outcome.body),
        };
        if let Some(last_answer) = turn.as_deref_mut() {
            *last_answer = Some((state, answer.clone()));
        }
        answer
    }

    fn join_equal_requests(&self, request: &Arc<RegistryRequest>) -> Arc<EqualRequests> {
        let mut all = lock(&self.equal_requests);
        all.retain(|it| it.strong_count() > 0);
        let mut others = all.iter().filter_map(Weak::upgrade);
        let found = others
            .find(|it| it.request.target == request.target && it.request.body == request.body);
        found.unwrap_or_else(|| {
            let equals =
                Arc::new(EqualRequests { request: request.clone(), turn: Mutex::default() });
            all.push(Arc::downgrade(&equals));
            equals
        })
    }

    /// Commits the `outcome` that `request` has had on `state`, or a new one if that has moved.
    async fn write(
        &self,
        request: &Arc<RegistryRequest>,
        state: &State,
        mut outcome: Outcome,
    ) -> Answer {
        let _turn = self.write_turn.lock().await;
        let (leadership, committed) = self.journal_position();
        let current = self.committed_state(None).await?;
        *lock(&self.state_before_write) =
            Some((leadership, committed.max(current.revision), current.clone()));
        if current.revision != state.revision {
            outcome = self.evaluator.evaluate(&current, request).await?;
        }
        self.append(current.revision, outcome.records).await?;
        if request.kind() == RouteKind::Change {
            tracing::info!(
                method = request.method(),
                path = request.target,
                "the registry was changed"
            );
        }
        Ok(outcome.body)
    }

    fn journal_position(&self) -> (Leadership, Offset) {
        let committed = *self.journal.committed().borrow();
        (*self.journal.leadership().borrow(), committed)
    }

    fn state_behind_pending_write(&self) -> Option<Arc<State>> {
        let mut known = lock(&self.state_before_write);
        known.take_if(|(then, end_offset, _)| {
            let (leadership, committed) = self.journal_position();
            leadership != *then || committed > *end_offset
        });
        known.as_ref().map(|(.., state)| state.clone())
    }

    async fn visible_state(&self, only_id: Option<i32>) -> Result<Arc<State>, ApiError> {
        match self.state_behind_pending_write() {
            Some(state) => Ok(state),
            None => self.committed_state(only_id).await,
        }
    }

    /// The highest ids that only the topic knows of. This waits for the load.
    pub async fn unsaved_highest_ids(&self) -> Result<HighestIds, ApiError> {
        let saved_id = &self.evaluator.limits.saved_highest_id;
        let is_unsaved = |(context, id): &(Arc<str>, i32)| *id > saved_id(context);
        let error = match self.visible_state(None).await {
            Ok(state) => return Ok(state.highest_ids().filter(is_unsaved).into_btree_map()),
            Err(error) => error,
        };
        let runtime = lock(&self.runtime).clone();
        match runtime.read_last_committed(|it| it.load.clone(), |_| false).await {
            Ok(Load::TooLarge(ids)) => Ok(ids.into_iter().filter(is_unsaved).into_btree_map()),
            _ => Err(error),
        }
    }

    /// Whether compaction would put a skipped record in a version's place. This waits for the load.
    pub async fn needs_repair(&self) -> Result<bool, ApiError> {
        Ok(self.visible_state(None).await?.has_shadowed_version())
    }

    /// Writes what every change of the registry begins with.
    pub async fn repair(&self) -> Result<(), ApiError> {
        let _turn = self.write_turn.lock().await;
        let state = self.committed_state(None).await?;
        self.append(state.revision, repairs(&state, &self.evaluator.limits, &[])).await
    }

    /// The memory of the loaded schemas.
    pub fn size_bytes(&self) -> usize {
        let size_bytes = lock(&self.runtime).peek(|machine, _| match &machine.load {
            Load::Complete(state) => state.size_bytes,
            Load::TooLarge(_) | Load::Shrunk(_) => 0,
        });
        size_bytes.unwrap_or(0)
    }

    /// Changes with each later commit, whoever has written it.
    pub fn commits(&self) -> watch::Receiver<Offset> {
        let mut commits = self.journal.committed();
        commits.mark_unchanged();
        commits
    }

    /// With `only_id`, it does not matter whether the records of other ids are committed.
    async fn committed_state(&self, only_id: Option<i32>) -> Result<Arc<State>, ApiError> {
        let matters = |record: Option<&RegistryRecord>| match record.map(|it| &it.value) {
            Some(Value::Schema { id, .. }) => only_id.is_none_or(|wanted| wanted == *id),
            _ => only_id.is_none(),
        };
        loop {
            let runtime = lock(&self.runtime).clone();
            runtime.catch_up().await?;
            match runtime.read_last_committed(|it| it.load.clone(), matters).await? {
                Load::Complete(state) => return Ok(state),
                Load::TooLarge(_) => {
                    return Err(Code::Store.with(
                        "The schemas do not fit their leader's memory ceiling; raise ottla.memory.max.bytes or the container's limit",
                    ));
                }
                Load::Shrunk(tombstones) => {
                    let mut current = lock(&self.runtime);
                    if Arc::ptr_eq(&current, &runtime) {
                        *current = start_runtime(
                            &self.env,
                            &self.journal,
                            &self.evaluator.limits,
                            tombstones,
                        );
                    }
                }
            }
        }
    }

    async fn append(
        &self,
        mut revision: Offset,
        records: Vec<RegistryRecord>,
    ) -> Result<(), ApiError> {
        let runtime = lock(&self.runtime).clone();
        for records in into_batches(records, self.journal.batch_bytes_max())? {
            match runtime.submit(AppendParams { revision, records }).await? {
                (true, end_offset) => revision = end_offset,
                (false, _) => {
                    return Err(Code::NoLeader.with("Another program is writing to _schemas"));
                }
            }
        }
        Ok(())
    }
}

fn into_batches(
    records: Vec<RegistryRecord>,
    bytes_max: usize,
) -> Result<Vec<Vec<RegistryRecord>>, ApiError> {
    let (mut batches, mut room) = (Vec::<Vec<_>>::new(), 0);
    for record in records {
        let bytes = record.bytes.size_bytes() + JournalBatch::RECORD_OVERHEAD_BYTES;
        match batches.last_mut() {
            Some(batch)
                if bytes <= room && batch.len() < Decision::<RegistryMachine>::RECORDS_MAX =>
            {
                batch.push(record)
            }
            _ => {
                room = bytes_max.saturating_sub(JournalBatch::HEADER_BYTES);
                batches.push(vec![record]);
            }
        }
        room = room.checked_sub(bytes).ok_or_else(|| {
            Code::TooLarge.with(format!(
                "The schema is too large: its record has {bytes} bytes, and max.message.bytes of _schemas is {bytes_max}"
            ))
        })?;
    }
    Ok(batches)
}
