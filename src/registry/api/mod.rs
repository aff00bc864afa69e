//! The routes, and the [`Plan`] that each of them works on.
//!
//! `reads.rs` has the GETs of schemas and subjects. `registration.rs` has the routes that are sent a
//! schema, for which `parsing.rs` resolves references. `deletion.rs` and `settings.rs` have the rest.

mod deletion;
mod parsing;
mod reads;
mod registration;
mod settings;

use std::cell::{Cell, OnceCell, RefCell};
use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use serde_json::json;

use crate::config::Mode;
use crate::record::{Key, RegistryRecord, Value, VersionKey};
use crate::repairs::repairs;
use crate::state::{Deleted, State, Version};
use crate::subject::{context_of, qualify};
use crate::{ApiError, Code, RegistryRequest};
use RouteKind::{Change, Constant, Lookup, Query, Registration};
use ottla_base::env::{Headroom, Reservation};

const USUAL_BODY_BYTES: usize = 2048;

/// A response's body.
pub type Answer = Result<Bytes, ApiError>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RouteKind {
    /// It needs no state, so any broker answers by itself.
    Constant,
    /// It reads one entry.
    Lookup,
    /// It reads many entries, or parses.
    Query,
    Registration,
    /// It deletes, or changes a config or a mode.
    Change,
}

pub struct Route {
    pub method: &'static str,
    /// `S` is a subject, and `*` anything else.
    pub path: &'static [&'static str],
    pub kind: RouteKind,
    handler: fn(&mut Plan<'_>) -> Answer,
}

macro_rules! routes {
    ($($method:ident [$($part:tt)*] $kind:ident $handler:expr;)*) => {
        pub const ROUTES: &[Route] = &[$(
            Route { method: stringify!($method), path: &[$(stringify!($part)),*], kind: $kind, handler: $handler }
        ),*];
    };
}

routes! {
    GET    [schemas ids *]                        Lookup       reads::schema_by_id;
    GET    [schemas ids * schema]                 Lookup       reads::text_by_id;
    GET    [schemas ids * subjects]               Query        reads::subjects_of_id;
    GET    [schemas ids * versions]               Query        reads::versions_of_id;
    GET    [schemas guids *]                      Lookup       reads::schema_by_guid;
    GET    [schemas guids * ids]                  Query        reads::ids_of_guid;
    GET    [schemas]                              Query        reads::schemas;
    GET    [subjects]                             Query        reads::subjects;
    GET    [subjects S versions]                  Query        reads::version_numbers;
    GET    [subjects S versions *]                Lookup       reads::version;
    GET    [subjects S versions * schema]         Lookup       reads::text_of_version;
    GET    [subjects S versions * referencedby]   Query        reads::referrers;
    GET    [subjects S metadata]                  Query        reads::version_with_metadata;
    GET    [contexts]                             Query        reads::contexts;
    POST   [subjects S versions]                  Registration registration::register;
    POST   [subjects S]                           Query        registration::look_up;
    POST   [compatibility subjects S versions]    Query        registration::test_compatibility;
    POST   [compatibility subjects S versions *]  Query        registration::test_compatibility;
    DELETE [subjects S]                           Change       deletion::delete_subject;
    DELETE [subjects S versions *]                Change       deletion::delete_version;
    DELETE [contexts *]                           Change       deletion::delete_context;
    GET    [config]                               Lookup       settings::config;
    GET    [config S]                             Lookup       settings::config;
    PUT    [config]                               Change       settings::set_config;
    PUT    [config S]                             Change       settings::set_config;
    DELETE [config]                               Change       settings::delete_config;
    DELETE [config S]                             Change       settings::delete_config;
    GET    [mode]                                 Lookup       settings::mode;
    GET    [mode S]                               Lookup       settings::mode;
    PUT    [mode]                                 Change       settings::set_mode;
    PUT    [mode S]                               Change       settings::set_mode;
    DELETE [mode]                                 Change       settings::delete_mode;
    DELETE [mode S]                               Change       settings::delete_mode;
    GET    []                                     Constant     |_| answer(&json!({}));
    POST   []                                     Constant     |_| answer(&json!({}));
    GET    [v1 metadata id]                       Constant     cluster_id;
    GET    [schemas types]                        Constant     |_| answer(&["JSON", "PROTOBUF", "AVRO"]);
    // Serializers ask for associations before their first record. None can be made here.
    GET    [associations resources * *]           Constant     |_| answer(&json!([]));
    GET    [associations resources *]             Constant     |_| answer(&json!([]));
    GET    [associations subjects *]              Constant     |_| answer(&json!([]));
}

fn cluster_id(plan: &mut Plan<'_>) -> Answer {
    let id = &*plan.limits.cluster_id;
    let clusters = json!({ "kafka-cluster": id, "schema-registry-cluster": "schema-registry" });
    answer(&json!({ "scope": { "path": [], "clusters": clusters }, "id": "" }))
}

fn answer(value: &impl Serialize) -> Answer {
    let mut body = Vec::with_capacity(USUAL_BODY_BYTES);
    serde_json::to_writer(&mut body, value).map_err(|error| Code::Store.with(error))?;
    Ok(body.into())
}

/// What a request depends on besides the state, which is mostly what bounds it.
#[derive(Clone)]
pub struct Limits {
    pub cluster_id: Arc<str>,
    pub list_bytes_max: usize,
    pub state_bytes_max: usize,
    pub headroom: Headroom,
    /// How many nodes share the memory ceiling.
    pub node_count: usize,
    /// A context's highest id as the metadata has it, where it outlives the topic and its records.
    pub saved_highest_id: Arc<dyn Fn(&str) -> i32 + Send + Sync>,
}

impl Limits {
    /// The highest id that a context has ever given out.
    pub fn highest_id(&self, state: &State, context: &str) -> i32 {
        state.highest_id(context).max((self.saved_highest_id)(context))
    }
}

/// A request that parses much starts again in the large lane, where it holds up no small ones.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Lane {
    Small,
    Large,
}

/// A response, which holds once its records are committed.
pub struct Outcome {
    pub body: Bytes,
    /// They may need several batches, so every prefix of them leaves a sound state.
    pub records: Vec<RegistryRecord>,
}

/// How an evaluation has ended, unless it has refused the request.
pub enum Evaluation {
    Complete(Outcome),
    /// The small lane has given up. The large one never says this.
    NeedsLargeLane,
}

/// The work on one request.
struct Plan<'a> {
    state: &'a State,
    request: &'a RegistryRequest,
    limits: &'a Limits,
    records: Vec<RegistryRecord>,
    lane: Lane,
    parsed_bytes: Cell<usize>,
    memory: RefCell<Reservation>,
    /// A limit that was hit. It voids the answer, even if a route has taken it for a mismatch.
    shortage: OnceCell<ApiError>,
}

pub fn evaluate(
    state: &State,
    request: &RegistryRequest,
    limits: &Limits,
    lane: Lane,
) -> Result<Evaluation, ApiError> {
    let (records, parsed_bytes, shortage) = Default::default();
    let memory = RefCell::new(limits.headroom.reservation(limits.node_count));
    let mut plan = Plan { state, request, limits, lane, records, parsed_bytes, memory, shortage };
    let answer = (request.route.handler)(&mut plan);
    let body = match plan.shortage.take() {
        None => answer?,
        Some(_) if lane == Lane::Small => return Ok(Evaluation::NeedsLargeLane),
        Some(error) => return Err(error),
    };
    if !plan.records.is_empty() {
        let repairs = repairs(state, limits, &plan.records);
        plan.records.splice(..0, repairs);
    }
    Ok(Evaluation::Complete(Outcome { body, records: plan.records }))
}

impl<'a> Plan<'a> {
    fn highest_id(&self, context: &str) -> i32 {
        self.limits.highest_id(self.state, context)
    }

    fn qualify(&self, subject: &str) -> String {
        qualify(subject, self.request.context.as_deref().unwrap_or_default())
    }

    /// The subject or the context that the path names.
    fn scope(&self) -> String {
        self.qualify(self.request.subject.as_deref().unwrap_or_default())
    }

    /// The subject that the request names, or the one for which that is an alias.
    fn subject(&self) -> String {
        let name = self.request.subject.as_deref().or(self.request.parameter("subject"));
        let subject = self.qualify(name.unwrap_or_default());
        let alias = self.state.own_config(&subject).and_then(|it| it.get("alias")?.as_str());
        match alias.filter(|alias| name.is_some() && !alias.is_empty()) {
            Some(alias) => qualify(alias, context_of(&subject)),
            None => subject,
        }
    }

    /// The subject and, if it names no context, its namesakes in all others. Readers search those.
    fn subject_and_namesakes(&self) -> impl Iterator<Item = String> + use<'a> {
        let subject = self.subject();
        let is_open = !subject.is_empty() && context_of(&subject).is_empty();
        let others = self.state.contexts().take_while(move |_| is_open);
        [""].into_iter().chain(others).map(move |context| format!("{context}{subject}"))
    }

    /// The version that the path names, with -1 for the latest.
    fn version_number(&self) -> Result<i32, ApiError> {
        let text = self.request.item.trim();
        let number = if text.eq_ignore_ascii_case("latest") { Some(-1) } else { text.parse().ok() };
        number.filter(|number| *number > 0 || *number == -1).ok_or_else(|| {
            Code::InvalidVersion.with(format!(
                "The specified version '{text}' is not a valid version id. Write a number from 1, or \"latest\"."
            ))
        })
    }

    fn version_of(&self, subject: &str, deleted: Deleted) -> Result<&'a Version, ApiError> {
        let version = self.version_number()?;
        self.state.latest(subject, deleted).ok_or_else(|| ApiError::no_subject(subject))?;
        let found = self.state.version(&VersionKey { subject: subject.into(), version }, deleted);
        found.ok_or_else(|| Code::VersionNotFound.with(format!("Version {version} not found.")))
    }

    fn check_not_read_only(&self, scope: &str) -> Result<(), ApiError> {
        match self.state.mode(scope) {
            Mode::ReadWrite | Mode::Import => Ok(()),
            _ if scope.is_empty() => {
                Err(Code::NotPermitted.with("The registry is in read-only mode"))
            }
            _ => Err(Code::NotPermitted.with(format!("Subject {scope} is in read-only mode"))),
        }
    }

    fn check_room(&self) -> Result<(), ApiError> {
        let reason = "The broker's memory ceiling leaves no room; delete schemas or raise it";
        let headroom = &self.limits.headroom;
        if self.state.size_bytes > self.limits.state_bytes_max || headroom.is_exhausted() {
            headroom.note_refusal("schemas");
            Err(Code::Store.with(reason))
        } else {
            Ok(())
        }
    }

    fn write(&mut self, key: Key, value: Value) {
        self.records.push(RegistryRecord::new(key, value));
    }

    fn erase(&mut self, key: &Key) {
        self.records.extend(self.state.tombstones_of(key));
    }
}
