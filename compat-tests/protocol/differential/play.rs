//! Runs one case against one broker and records the responses.

use super::plan::normalize_port;
use super::scenario::{Case, CaseStep, SendMode, VersionSelector};
use crate::wire::batch;
use crate::wire::codec::{from_hex, to_hex};
use crate::wire::connection::{Connection, Response};
use crate::wire::schema::{Schemas, Versions};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Longer than any wait that a case requests.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long an `until` step keeps retrying.
const UNTIL_TIMEOUT: Duration = Duration::from_secs(30);

/// A response to be compared with the other broker's.
#[derive(Debug, Clone)]
pub struct RecordedResponse {
    pub step: usize,
    pub api: String,
    pub version: i16,
    pub response: Value,
}

/// The minimum and maximum version of each API, by name.
pub type ApiVersions = BTreeMap<String, Versions>;

pub struct Player<'a> {
    pub schemas: &'a Schemas,
    pub address: String,
    pub api_versions: &'a ApiVersions,
}

struct CaseRun<'a> {
    player: &'a Player<'a>,
    connections: BTreeMap<String, Connection>,
    /// The API and version of the requests that await a response, per connection.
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
    /// Runs `case` with `version` of the API under test. `name` prefixes its topics and groups; it
    /// must be unique per case and version, and the same for both brokers.
    ///
    /// # Errors
    /// The case is invalid or the broker is unreachable.
    pub fn play(
        &self,
        case: &Case,
        version: i16,
        name: &str,
    ) -> Result<Vec<RecordedResponse>, String> {
        let prefixed = |suffix: &str| Value::String(format!("{name}{suffix}"));
        let long = Value::String("x".repeat(5000));
        let variables = [("t", prefixed("")), ("g", prefixed("-group")), ("long", long)];
        let variables = variables.map(|(name, value)| (name.to_string(), value)).into();
        let connections = BTreeMap::new();
        let in_flight = BTreeMap::new();
        let mut run = CaseRun {
            player: self,
            connections,
            in_flight,
            variables,
            responses: Vec::new(),
            last_request: None,
        };
        for (index, step) in case.steps.iter().enumerate() {
            run.run_step(index, step, version).map_err(|e| format!("step {}: {e}", index + 1))?;
        }
        let variables = run.variables;
        let normalize = |recorded: RecordedResponse| {
            let response = normalize_port(
                substitute_variable_names(decode_batches(recorded.response), &variables),
                &self.address,
            );
            RecordedResponse { response, ..recorded }
        };
        Ok(run.responses.into_iter().map(normalize).collect())
    }
}

impl CaseRun<'_> {
    fn run_step(
        &mut self,
        index: usize,
        step: &CaseStep,
        version_under_test: i16,
    ) -> Result<(), String> {
        match step {
            CaseStep::Request { connection_name, mode, api, version, body } => {
                let version = self.resolve_version(api, version, version_under_test)?;
                let body = expand_template(body, &self.variables)?;
                self.send_request(
                    index,
                    connection_name,
                    *mode,
                    CaseRequest { api: api.clone(), version, body },
                )
            }
            CaseStep::Receive { connection_name } => {
                let connection =
                    self.connections.get_mut(connection_name).ok_or("no such connection")?;
                let response = connection.receive(self.player.schemas)?;
                let in_flight = self.in_flight.entry(connection_name.clone()).or_default();
                if in_flight.is_empty() {
                    return Err("no request is in flight".into());
                }
                let (api, version) = in_flight.remove(0);
                self.record_response(index, &api, version, response);
                Ok(())
            }
            CaseStep::Until { path, value } => self.retry_until(path, value),
            CaseStep::Keep { name, path } => {
                let recorded = self.responses.last().ok_or("`keep` must follow a response")?;
                let value = field(&recorded.response, path)
                    .ok_or_else(|| format!("no `{path}` to keep in {}", recorded.response))?;
                self.variables.insert(name.clone(), value.clone());
                Ok(())
            }
            CaseStep::Quiet => {
                self.responses.last_mut().ok_or("`quiet` must follow a response")?.response =
                    Value::String("not compared".into());
                Ok(())
            }
            CaseStep::Without { path } => {
                let recorded =
                    self.responses.last_mut().ok_or("`without` must follow a response")?;
                let field = field_mut(&mut recorded.response, path)
                    .ok_or_else(|| format!("the response has no `{path}`"))?;
                *field = Value::String("not compared".into());
                Ok(())
            }
            CaseStep::Close { connection_name } => self
                .connections
                .remove(connection_name)
                .map(|_| ())
                .ok_or("no such connection".into()),
        }
    }

    fn resolve_version(
        &self,
        api: &str,
        version: &VersionSelector,
        version_under_test: i16,
    ) -> Result<i16, String> {
        Ok(match version {
            VersionSelector::Each => version_under_test,
            VersionSelector::Number(number) => *number,
            VersionSelector::Max => {
                self.player.api_versions.get(api).ok_or(format!("{api} is not served"))?.max
            }
        })
    }

    fn connection(&mut self, connection_name: &str) -> Result<&mut Connection, String> {
        if !self.connections.contains_key(connection_name) {
            let connection = Connection::open(&self.player.address, RESPONSE_TIMEOUT)?;
            self.connections.insert(connection_name.into(), connection);
        }
        self.connections.get_mut(connection_name).ok_or_else(|| "no connection".into())
    }

    fn send_request(
        &mut self,
        index: usize,
        connection_name: &str,
        mode: SendMode,
        request: CaseRequest,
    ) -> Result<(), String> {
        let schemas = self.player.schemas;
        let connection = self.connection(connection_name)?;
        connection.send(schemas, &request.api, request.version, &request.body)?;
        match mode {
            SendMode::Send => self
                .in_flight
                .entry(connection_name.into())
                .or_default()
                .push((request.api, request.version)),
            SendMode::SendWithoutResponse => connection.expect_no_response(),
            SendMode::Call => {
                let response = connection.receive(schemas)?;
                if response == Response::Closed {
                    self.connections.remove(connection_name);
                }
                self.record_response(index, &request.api, request.version, response);
                self.last_request = Some((connection_name.into(), request));
            }
        }
        Ok(())
    }

    fn retry_until(&mut self, path: &str, value: &Value) -> Result<(), String> {
        let (connection_name, CaseRequest { api, version, body }) =
            self.last_request.clone().ok_or("`until` must follow a request")?;
        let deadline = Instant::now() + UNTIL_TIMEOUT;
        loop {
            let recorded = self.responses.last_mut().ok_or("`until` must follow a response")?;
            if field(&recorded.response, path) == Some(value) {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(format!("`{path}` did not become {value}: {}", recorded.response));
            }
            std::thread::sleep(Duration::from_millis(10));
            let schemas = self.player.schemas;
            let response =
                self.connection(&connection_name)?.call(schemas, &api, version, &body)?;
            if response == Response::Closed {
                self.connections.remove(&connection_name);
            }
            if let Some(recorded) = self.responses.last_mut() {
                recorded.response = response.to_value();
            }
        }
    }

    fn record_response(&mut self, step: usize, api: &str, version: i16, response: Response) {
        self.responses.push(RecordedResponse {
            step,
            api: api.into(),
            version,
            response: response.to_value(),
        });
    }
}

/// Looks up a field by a path such as `topics.0.name`.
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

/// Replaces variables with their values and batch specs with encoded batches.
fn expand_template(value: &Value, variables: &BTreeMap<String, Value>) -> Result<Value, String> {
    Ok(match value {
        Value::String(text) => match text.strip_prefix('$').and_then(|name| variables.get(name)) {
            Some(value) => value.clone(),
            None => Value::String(interpolate(text, variables)?),
        },
        Value::Array(elements) => Value::Array(
            elements.iter().map(|e| expand_template(e, variables)).collect::<Result<_, _>>()?,
        ),
        Value::Object(fields) => {
            let expanded =
                fields.iter().map(|(k, v)| Ok((k.clone(), expand_template(v, variables)?)));
            let expanded: serde_json::Map<_, _> = expanded.collect::<Result<_, String>>()?;
            if let Some(spec) = expanded.get("batch") {
                return Ok(Value::String(to_hex(&batch::build(spec)?)));
            }
            if let Some(Value::Array(specs)) = expanded.get("batches") {
                let batches: Result<Vec<_>, _> = specs.iter().map(batch::build).collect();
                return Ok(Value::String(to_hex(&batches?.concat())));
            }
            Value::Object(expanded)
        }
        other => other.clone(),
    })
}

fn interpolate(text: &str, variables: &BTreeMap<String, Value>) -> Result<String, String> {
    let mut out = text.to_string();
    while let Some(start) = out.find("${") {
        let end = out[start..].find('}').ok_or_else(|| format!("`{text}`: no `}}`"))? + start;
        let name = &out[start + 2..end];
        let value = variables.get(name).ok_or_else(|| format!("undefined variable `{name}`"))?;
        let replacement = value.as_str().map_or_else(|| value.to_string(), str::to_string);
        out.replace_range(start..=end, &replacement);
    }
    Ok(out)
}

/// Decodes the batches of a Fetch response so that they can be compared field by field.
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

/// Shorter values would match unrelated text by accident.
const SUBSTITUTED_LEN_MIN: usize = 8;

/// Replaces the values of variables with their names, so that broker-generated ids compare equal.
fn substitute_variable_names(value: Value, variables: &BTreeMap<String, Value>) -> Value {
    match value {
        Value::String(text) => {
            let mut out = text;
            for (name, value) in variables {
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
        Value::Array(elements) => Value::Array(
            elements.into_iter().map(|e| substitute_variable_names(e, variables)).collect(),
        ),
        Value::Object(fields) => Value::Object(
            fields.into_iter().map(|(k, v)| (k, substitute_variable_names(v, variables))).collect(),
        ),
        other => other,
    }
}
