//! The registry on the leader of `_schemas`: a machine that only appends, and the evaluation of
//! requests beside it, so that no parser runs under its lock or on a thread that serves clients.

use std::convert::Infallible;
use std::sync::Arc;

use tokio::sync::{Mutex, Semaphore};

use crate::api::{self, Answer, Evaluation, Lane, Limits, Outcome, RouteKind};
use crate::record::{Key, RegistryRecord, Value};
use crate::state::{HighestIds, State};
use crate::subject::context_of;
use crate::{ApiError, Code, RegistryRequest};
use ottla_base::common::{Offset, lock};
use ottla_base::env::{Env, Instant, Tasks};
use ottla_base::machine::{
    Context, Decision, Journal, JournalBatch, Leadership, Machine, NotReadyError, Position, Record,
    ReplayEntry, RequestHandler, Runtime, SubmitError, Ticket,
};

const SMALL_BODY_BYTES: usize = 64 << 10;
const SMALL_TURNS: usize = 4;

#[derive(Clone)]
struct RegistryMachine {
    /// `None` if the log has more than `bytes_max`, which would get the whole broker killed.
    state: Option<Arc<State>>,
    bytes_max: usize,
}

impl Machine for RegistryMachine {
    type Inputs = ();
    type Record = RegistryRecord;
    type Effect = Infallible;
    type SoftState = ();
    type Timer = Infallible;

    fn on_elected(&self, _: &Context<'_, ()>) -> ((), Decision<Self>) {
        ((), Decision::default())
    }

    fn replay(&mut self, entry: ReplayEntry<&RegistryRecord>, position: Position) {
        let Some(state) = self.state.as_mut().map(Arc::make_mut) else { return };
        entry.record.into_iter().for_each(|record| state.apply(record));
        state.revision = position.0 + 1;
        if self.state.take_if(|state| state.size_bytes > self.bytes_max).is_some() {
            tracing::error!("the schemas are not loaded: they exceed half of the memory ceiling");
        }
    }

    fn expired_timers(&self, (): &mut (), _: &Context<'_, ()>) -> Vec<Infallible> {
        Vec::new()
    }

    fn on_timer(&self, (): &mut (), timer: Infallible, _: &Context<'_, ()>) -> Decision<Self> {
        match timer {}
    }

    fn next_deadline(&self, (): &()) -> Option<Instant> {
        None
    }
}

/// Records that were planned for the state at `revision`.
struct AppendParams {
    revision: Offset,
    records: Vec<RegistryRecord>,
}

impl RequestHandler<AppendParams> for RegistryMachine {
    /// Whether the state was still that one.
    type Response = bool;

    fn decide(
        &self,
        params: AppendParams,
        (): &mut (),
        ticket: Ticket<bool>,
        cx: &Context<'_, ()>,
    ) -> Decision<Self> {
        let is_current = self.state.as_ref().is_some_and(|state| state.revision == params.revision);
        let mut records = if is_current { params.records } else { Vec::new() };
        records.iter_mut().for_each(|record| record.set_timestamp(cx.now_ms));
        Decision::new(records, ticket, is_current)
    }
}

impl From<SubmitError> for ApiError {
    fn from(error: SubmitError) -> Self {
        match error {
            SubmitError::Loading => Code::NoLeader.with("The schemas are being loaded"),
            SubmitError::NotReady(NotReadyError::NotLeader) => {
                Code::NoLeader.with("The leader of _schemas has changed")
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

/// The registry on one replica. It is loaded while that leads.
pub struct Store {
    runtime: Runtime<RegistryMachine>,
    journal: Arc<dyn Journal>,
    evaluator: Evaluator,
    /// Without turns, a slow registration could be overtaken again and again.
    write_turn: Mutex<()>,
    /// The state before the last write. It is current until more is committed, however long that takes.
    state_before_write: std::sync::Mutex<Option<(Leadership, Offset, Arc<State>)>>,
}

impl Store {
    pub fn start(env: &Env, journal: Arc<dyn Journal>, evaluator: Evaluator) -> Self {
        let bytes_max = evaluator.limits.state_bytes_max.saturating_mul(2);
        let (machine, on_effect) =
            (RegistryMachine { state: Some(Arc::default()), bytes_max }, Box::new(|_, _| ()));
        let runtime =
            Runtime::new(machine, journal.clone(), env.clone(), Arc::default(), on_effect);
        env.tasks.spawn_data(runtime.run());
        Self {
            runtime,
            journal,
            evaluator,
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
        let state = match self.state_behind_pending_write() {
            Some(state) => state,
            None => self.committed_state(request.schema_id()).await?,
        };
        let mut outcome = self.evaluator.evaluate(&state, request).await?;
        if outcome.records.is_empty() {
            return Ok(outcome.body);
        }
        permission.await?;
        let _turn = self.write_turn.lock().await;
        let (leadership, committed) = self.journal_position();
        let current = self.committed_state(None).await?;
        *lock(&self.state_before_write) =
            Some((leadership, committed.max(current.revision), current.clone()));
        if current.revision != state.revision {
            outcome = self.evaluator.evaluate(&current, request).await?;
        }
        let new_id =
            outcome.records.iter().rev().find_map(|record| match (&record.key, &record.value) {
                (Key::Schema(key), Value::Schema { id, .. }) => {
                    Some((context_of(&key.subject).into(), *id))
                }
                _ => None,
            });
        self.append(current.revision, outcome.records).await?;
        if let Some((context, id)) = new_id {
            lock(&self.evaluator.limits.given_ids)
                .entry(context)
                .and_modify(|it| *it = id.max(*it))
                .or_insert(id);
        }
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

    pub async fn highest_ids(&self) -> Result<HighestIds, ApiError> {
        Ok(self.committed_state(None).await?.highest_ids())
    }

    /// Makes sure that none of these ids, nor a lower one, is given out.
    pub async fn raise_highest_ids(&self, ids: HighestIds) -> Result<(), ApiError> {
        let state = self.committed_state(None).await?;
        let higher = ids.into_iter().filter(|(context, id)| *id > state.highest_id(context));
        let records = higher
            .map(|(context, id)| RegistryRecord::new(Key::HighestId(context), Value::Number(id)));
        self.append(state.revision, records.collect()).await
    }

    /// With `only_id`, it does not matter whether the records of other ids are committed.
    async fn committed_state(&self, only_id: Option<i32>) -> Result<Arc<State>, ApiError> {
        self.runtime.catch_up().await?;
        let matters = |record: Option<&RegistryRecord>| match record.map(|it| &it.value) {
            Some(Value::Schema { id, .. }) => only_id.is_none_or(|wanted| wanted == *id),
            _ => only_id.is_none(),
        };
        let state = self.runtime.read_last_committed(|it| it.state.clone(), matters).await?;
        state.ok_or_else(|| {
            Code::Store.with("The schemas do not fit their leader's memory ceiling; raise it")
        })
    }

    async fn append(
        &self,
        mut revision: Offset,
        records: Vec<RegistryRecord>,
    ) -> Result<(), ApiError> {
        for records in into_batches(records, self.journal.batch_bytes_max())? {
            match self.runtime.submit(AppendParams { revision, records }).await? {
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
