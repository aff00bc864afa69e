//! Plays one case against one broker and notes what it answered.

use super::plan::normalize_port;
use super::scenario::{Case, CaseStep, SendMode, VersionSelector};
use crate::wire::batch;
use crate::wire::codec::{from_hex, to_hex};
use crate::wire::connection::{Connection, Response};
use crate::wire::schema::Schemas;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long a single answer may take; longer than any wait that a case asks for.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long `until` goes on asking.
const UNTIL_TIMEOUT: Duration = Duration::from_secs(30);

/// One compared answer.
#[derive(Debug, Clone)]
pub struct RecordedResponse {
    pub step: usize,
    pub api: String,
    pub version: i16,
    pub response: Value,
}

/// The versions of each API that both brokers serve.
pub type ApiVersions = BTreeMap<String, (i16, i16)>;

pub struct Player<'a> {
    pub schemas: &'a Schemas,
    pub address: String,
    pub api_versions: &'a ApiVersions,
}

struct CaseRun<'a> {
    player: &'a Player<'a>,
    connections: BTreeMap<String, Connection>,
    /// Asked per connection and not yet answered.
    in_flight: BTreeMap<String, Vec<(String, i16)>>,
    variables: BTreeMap<String, Value>,
    responses: Vec<RecordedResponse>,
    last_request: Option<(String, CaseRequest)>,
}

#[derive(Clone)]
struct CaseRequest {
    api: String,
    version: i16,
    body: Value,
}

impl Player<'_> {
    /// - `version`: of the case's subject.
    /// - `name`: unique to case and version, the same for both brokers.
    ///
    /// # Errors
    /// The case itself is wrong, or the broker could not be reached.
    pub fn play(
        &self,
        case: &Case,
        version: i16,
        name: &str,
    ) -> Result<Vec<RecordedResponse>, String> {
        let own = |suffix: &str| Value::String(format!("{name}{suffix}"));
        let long = Value::String("x".repeat(5000));
        let kept = [("t", own("")), ("g", own("-group")), ("long", long)];
        let kept = kept.map(|(name, value)| (name.to_string(), value)).into();
        let (connections, open) = (BTreeMap::new(), BTreeMap::new());
        let mut game = CaseRun {
            player: self,
            connections,
            in_flight: open,
            variables: kept,
            responses: Vec::new(),
            last_request: None,
        };
        for (index, step) in case.steps.iter().enumerate() {
            game.run_step(index, step, version).map_err(|e| format!("step {}: {e}", index + 1))?;
        }
        let kept = game.variables;
        let named = |note: RecordedResponse| {
            let answer = normalize_port(
                substitute_variable_names(decode_batches(note.response), &kept),
                &self.address,
            );
            RecordedResponse { response: answer, ..note }
        };
        Ok(game.responses.into_iter().map(named).collect())
    }
}

impl CaseRun<'_> {
    fn run_step(&mut self, index: usize, step: &CaseStep, subject: i16) -> Result<(), String> {
        match step {
            CaseStep::Request { connection_name: on, mode: how, api, version, body } => {
                let version = self.resolve_version(api, version, subject)?;
                let body = expand_template(body, &self.variables)?;
                self.send_request(index, on, *how, CaseRequest { api: api.clone(), version, body })
            }
            CaseStep::Receive { connection_name: on } => {
                let connection = self.connections.get_mut(on).ok_or("no such connection")?;
                let answer = connection.receive(self.player.schemas)?;
                let open = self.in_flight.entry(on.clone()).or_default();
                if open.is_empty() {
                    return Err("nothing was sent that waits".into());
                }
                let (api, version) = open.remove(0);
                self.record_response(index, &api, version, answer);
                Ok(())
            }
            CaseStep::Until { path, value } => self.retry_until(path, value),
            CaseStep::Keep { name, path } => {
                let note = self.responses.last().ok_or("nothing to keep from")?;
                let value = field(&note.response, path)
                    .ok_or_else(|| format!("no `{path}` to keep in {}", note.response))?;
                self.variables.insert(name.clone(), value.clone());
                Ok(())
            }
            CaseStep::Quiet => {
                self.responses.last_mut().ok_or("nothing to leave out")?.response =
                    Value::String("not compared".into());
                Ok(())
            }
            CaseStep::Without { path } => {
                let note = self.responses.last_mut().ok_or("nothing to leave a field out of")?;
                let field = field_mut(&mut note.response, path)
                    .ok_or_else(|| format!("no `{path}` to leave out"))?;
                *field = Value::String("not compared".into());
                Ok(())
            }
            CaseStep::Close { connection_name: on } => {
                self.connections.remove(on).map(|_| ()).ok_or("none open".into())
            }
        }
    }

    fn resolve_version(
        &self,
        api: &str,
        version: &VersionSelector,
        subject: i16,
    ) -> Result<i16, String> {
        Ok(match version {
            VersionSelector::Each => subject,
            VersionSelector::Number(number) => *number,
            VersionSelector::Max => {
                self.player.api_versions.get(api).ok_or(format!("{api} is not served"))?.1
            }
        })
    }

    fn connection(&mut self, on: &str) -> Result<&mut Connection, String> {
        if !self.connections.contains_key(on) {
            let connection = Connection::open(&self.player.address, RESPONSE_TIMEOUT)?;
            self.connections.insert(on.into(), connection);
        }
        self.connections.get_mut(on).ok_or_else(|| "no connection".into())
    }

    fn send_request(
        &mut self,
        index: usize,
        on: &str,
        how: SendMode,
        asked: CaseRequest,
    ) -> Result<(), String> {
        let schemas = self.player.schemas;
        let connection = self.connection(on)?;
        connection.send(schemas, &asked.api, asked.version, &asked.body)?;
        match how {
            SendMode::Send => {
                self.in_flight.entry(on.into()).or_default().push((asked.api, asked.version))
            }
            SendMode::SendWithoutResponse => connection.expect_no_response(),
            SendMode::Call => {
                let answer = connection.receive(schemas)?;
                if answer == Response::Closed {
                    self.connections.remove(on);
                }
                self.record_response(index, &asked.api, asked.version, answer);
                self.last_request = Some((on.into(), asked));
            }
        }
        Ok(())
    }

    fn retry_until(&mut self, path: &str, value: &Value) -> Result<(), String> {
        let (on, CaseRequest { api, version, body }) =
            self.last_request.clone().ok_or("nothing to ask again")?;
        let deadline = Instant::now() + UNTIL_TIMEOUT;
        loop {
            let note = self.responses.last_mut().ok_or("nothing was answered")?;
            if field(&note.response, path) == Some(value) {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Ok(()); // the comparison shows what it was to the end
            }
            std::thread::sleep(Duration::from_millis(10));
            let schemas = self.player.schemas;
            let answer = self.connection(&on)?.call(schemas, &api, version, &body)?;
            if answer == Response::Closed {
                self.connections.remove(&on);
            }
            if let Some(note) = self.responses.last_mut() {
                note.response = answer.to_value();
            }
        }
    }

    fn record_response(&mut self, step: usize, api: &str, version: i16, answer: Response) {
        self.responses.push(RecordedResponse {
            step,
            api: api.into(),
            version,
            response: answer.to_value(),
        });
    }
}

/// A field by its path, as in `topics.0.name`.
pub fn field<'a>(value: &'a Value, path: &str) -> Option<&'a Value> {
    path.split('.').try_fold(value, |value, part| match value {
        Value::Array(elements) => elements.get(part.parse::<usize>().ok()?),
        value => value.get(part),
    })
}

fn field_mut<'a>(value: &'a mut Value, path: &str) -> Option<&'a mut Value> {
    path.split('.').try_fold(value, |value, part| match value {
        Value::Array(elements) => elements.get_mut(part.parse::<usize>().ok()?),
        value => value.get_mut(part),
    })
}

/// Replaces names by what was kept, and descriptions of batches by their bytes.
fn expand_template(value: &Value, kept: &BTreeMap<String, Value>) -> Result<Value, String> {
    Ok(match value {
        Value::String(text) => match text.strip_prefix('$').and_then(|name| kept.get(name)) {
            Some(value) => value.clone(),
            None => Value::String(interpolate(text, kept)?),
        },
        Value::Array(elements) => Value::Array(
            elements.iter().map(|e| expand_template(e, kept)).collect::<Result<_, _>>()?,
        ),
        Value::Object(fields) => {
            let filled = fields.iter().map(|(k, v)| Ok((k.clone(), expand_template(v, kept)?)));
            let filled: serde_json::Map<_, _> = filled.collect::<Result<_, String>>()?;
            if let Some(spec) = filled.get("batch") {
                return Ok(Value::String(to_hex(&batch::build(spec)?)));
            }
            if let Some(Value::Array(specs)) = filled.get("batches") {
                let all: Result<Vec<_>, _> = specs.iter().map(batch::build).collect();
                return Ok(Value::String(to_hex(&all?.concat())));
            }
            Value::Object(filled)
        }
        other => other.clone(),
    })
}

fn interpolate(text: &str, kept: &BTreeMap<String, Value>) -> Result<String, String> {
    let mut out = text.to_string();
    while let Some(start) = out.find("${") {
        let end = out[start..].find('}').ok_or_else(|| format!("`{text}`: no `}}`"))? + start;
        let name = &out[start + 2..end];
        let value = kept.get(name).ok_or_else(|| format!("nothing is kept as `{name}`"))?;
        let shown = value.as_str().map_or_else(|| value.to_string(), str::to_string);
        out.replace_range(start..=end, &shown);
    }
    Ok(out)
}

/// Puts the batches of a Fetch answer in a form that can be compared field by field.
fn decode_batches(value: Value) -> Value {
    match value {
        Value::Object(fields) => Value::Object(
            fields
                .into_iter()
                .map(|(key, value)| match value.as_str().and_then(from_hex) {
                    Some(bytes) if key == "records" => (key, batch::describe(&bytes)),
                    _ => (key, decode_batches(value)),
                })
                .collect(),
        ),
        Value::Array(elements) => Value::Array(elements.into_iter().map(decode_batches).collect()),
        other => other,
    }
}

/// Shorter texts would be found where they only look alike.
const SUBSTITUTED_LEN_MIN: usize = 8;

/// Puts names in place of kept texts, so that ids of each broker's own making compare as equal.
fn substitute_variable_names(value: Value, kept: &BTreeMap<String, Value>) -> Value {
    match value {
        Value::String(text) => {
            let mut out = text;
            for (name, value) in kept {
                match value {
                    Value::String(known)
                        if known.len() >= SUBSTITUTED_LEN_MIN && name.len() > 1 =>
                    {
                        out = out.replace(known, &format!("${{{name}}}"));
                    }
                    _ => {}
                }
            }
            Value::String(out)
        }
        Value::Array(elements) => {
            Value::Array(elements.into_iter().map(|e| substitute_variable_names(e, kept)).collect())
        }
        Value::Object(fields) => Value::Object(
            fields.into_iter().map(|(k, v)| (k, substitute_variable_names(v, kept))).collect(),
        ),
        other => other,
    }
}
