//! `ottla test …` makes one call to a broker that runs with `--test`, and prints its answer.

use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::StatusCode;
use hyper::header::AUTHORIZATION;
use serde_json::{Value, json};

use ottla_base::common::{Failure, Secret, decode_text, parse_duration_ms};
use ottla_base::env::{Dialer, Env};
use ottla_config::{BrokerConfig, StartupSources};
use ottla_node::{JournalQuery, JournalResult};
use ottla_security::http::{CallError, HttpUrl};

const SEED_BYTES_MAX: u64 = 2 << 30;
/// Above a full journal of `--test`.
const ANSWER_BYTES_MAX: usize = 256 << 20;

#[derive(Debug, clap::Args)]
pub struct TestCall {
    /// The address `http` of the broker's ready line [default: localhost, at OTTLA_HTTP_PORT or 9664]
    #[arg(long, value_name = "HOST:PORT", global = true)]
    http: Option<String>,
    /// Log in, if the broker has SASL [default: the first user of OTTLA_SASL]
    #[arg(long, value_name = "USER:PASSWORD", global = true, value_parser = parse_secret)]
    login: Option<Secret>,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Delete all records and clear the faults, while clients stay connected
    Reset {
        /// Spare this topic; may be given several times
        #[arg(long, value_name = "TOPIC")]
        keep: Vec<String>,
    },
    /// Save records, topics and committed offsets under a name
    Snapshot { name: String },
    /// Go back to a snapshot
    Restore { name: String },
    /// Write the records of a JSON Lines file; - is stdin
    Seed {
        file: PathBuf,
        /// Encode keys and values by the latest schemas of their topics
        #[arg(long)]
        encode: bool,
        /// Leave an offset without a record after each one
        #[arg(long)]
        gaps: bool,
    },
    /// Print the committed records of a topic; fails if fewer than --min come
    Read {
        topic: String,
        /// Read only this partition
        #[arg(long, value_name = "N")]
        partition: Option<i32>,
        /// Leave out the records below this offset
        #[arg(long, value_name = "N", default_value_t = 0)]
        offset: i64,
        /// Wait until there are this many records
        #[arg(long, value_name = "N", default_value_t = 0)]
        min: u64,
        /// Print each key and value that names a schema as JSON
        #[arg(long)]
        decode: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Wait until a group has its partitions, and would get each new record
    WaitForAssignment {
        group: String,
        /// Wait for this many members
        #[arg(long, value_name = "N", default_value_t = 1)]
        members: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Wait until a group has committed all that its topics hold now
    WaitUntilCaughtUp {
        group: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Let a running group catch up, and then read and commit all its records once more
    Redeliver {
        group: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Add a fault that removes the next member that commits from its group
    Evict { group: String },
    /// Add a fault, such as '{"match":{"api":"Produce"},"error":"NOT_ENOUGH_REPLICAS"}'
    Inject {
        #[arg(value_name = "JSON")]
        fault: String,
    },
    /// Remove one fault, or all
    ClearFaults { id: Option<u64> },
    /// Print what clients have sent; fails if fewer than `min` requests came, or some were dropped
    Requests {
        /// Such as '{"match":{"api":"Produce"},"min":3,"wait_ms":5000}'
        #[arg(value_name = "JSON", default_value = "{}")]
        query: String,
    },
    /// Let retention, compaction and timeouts run as if this much time had passed
    Advance {
        /// Such as 500ms, 30s, 10m, 2h or 8d
        #[arg(value_name = "DURATION", value_parser = parse_duration_ms)]
        ms: u64,
        /// Let the sessions of group members expire too
        #[arg(long)]
        sessions: bool,
    },
    /// Freeze one node, or all, as docker pause would
    Pause { id: Option<i32> },
    /// Let one paused node, or all, go on
    Resume { id: Option<i32> },
    /// Shut a node of --brokers down
    StopNode { id: i32 },
    /// End a node of --brokers as kill -9 would
    KillNode { id: i32 },
    /// Start a node of --brokers again
    StartNode { id: i32 },
}

#[derive(Debug, clap::Args)]
struct Wait {
    /// Fail after this long
    #[arg(long = "wait", value_name = "DURATION", default_value = "30s", value_parser = parse_duration_ms)]
    wait_ms: u64,
}

fn parse_secret(text: &str) -> Result<Secret, String> {
    Ok(Secret::new(text))
}

impl TestCall {
    /// In a container, the variables are those that the broker was started with.
    pub(super) fn with_defaults(mut self, sources: &StartupSources) -> Self {
        let variable = |name| sources.variable(name).map(ottla_config::strip_quotes);
        let mut config = BrokerConfig::default();
        let port = variable("OTTLA_HTTP_PORT").and_then(|port| port.parse().ok());
        let port = port.unwrap_or(config.ottla.http_port);
        self.http.get_or_insert_with(|| format!("localhost:{port}"));
        config.ottla.sasl = variable("OTTLA_SASL").map(Secret::new);
        let first_user = config.switch_accounts().into_iter().next();
        let login =
            first_user.map(|it| Secret::new(format!("{}:{}", it.name, it.password.expose())));
        self.login = self.login.or(login);
        self
    }

    /// Returns the broker's answer.
    pub async fn run(&self, env: &Env) -> Result<String, Failure> {
        let (path, body) = self.action.request(env)?;
        let address = self.http.as_deref().unwrap_or_default().trim_start_matches("http://");
        let address = address.trim_end_matches('/');
        let mut answer = self.post(env, address, &path, body).await;
        // A broker that refuses a call closes the connection while a large body is still being sent.
        if answer.is_err()
            && matches!(self.action, Action::Seed { .. })
            && let Ok(refusal) = self.post(env, address, &path, Vec::new()).await
            && matches!(refusal.0.as_u16(), 401..=404)
        {
            answer = Ok(refusal);
        }
        let (status, bytes) = answer.map_err(|error| {
            Failure::runtime(format!("no answer from {address}: {error}"))
                .hint("`--http` is the address `http` of the ready line, and speaks no TLS")
        })?;
        let text = String::from_utf8_lossy(bytes.trim_ascii());
        if status.is_success() && text.starts_with('{') {
            return self.action.check(&text).map(|()| text.into_owned());
        }
        let answer: Value = serde_json::from_str(&text).unwrap_or_default();
        Err(match (answer["error"].as_str(), status) {
            (Some(reason), StatusCode::BAD_REQUEST) => Failure::usage(reason),
            (Some(reason), StatusCode::UNAUTHORIZED) => {
                Failure::runtime(reason).hint("see `--login`")
            }
            (Some(reason), _) => Failure::runtime(reason),
            (None, _) => {
                Failure::runtime(format!("{address} answers {path} with {status}")).hint(match path
                    .starts_with("/nodes")
                {
                    true => "start the broker with `--brokers N`",
                    false => "start the broker with `--test`, or in a container OTTLA_TEST=true",
                })
            }
        })
    }

    async fn post(
        &self,
        env: &Env,
        address: &str,
        path: &str,
        body: Vec<u8>,
    ) -> Result<(StatusCode, Vec<u8>), CallError> {
        let url = HttpUrl::at_address(address, path)?;
        let mut request = url.request().method("POST");
        if let Some(login) = &self.login {
            request =
                request.header(AUTHORIZATION, format!("Basic {}", STANDARD.encode(login.expose())));
        }
        let response =
            url.send(request.body(body.into())?, None, ANSWER_BYTES_MAX, &Dialer::new(env)).await?;
        Ok((response.status(), response.into_body()))
    }
}

impl Wait {
    fn for_group(&self, group: &str) -> String {
        json!({ "group": group, "wait_ms": self.wait_ms }).to_string()
    }
}

impl Action {
    /// The route and the body.
    fn request(&self, env: &Env) -> Result<(String, Vec<u8>), Failure> {
        let test = |route: &str, body: String| (format!("/test/{route}"), body.into_bytes());
        let node = |id: &i32, action: &str| (format!("/nodes/{id}/{action}"), Vec::new());
        Ok(match self {
            Self::Reset { keep } => test("reset", json!({ "keep": keep }).to_string()),
            Self::Snapshot { name } => test("snapshot", json!({ "name": name }).to_string()),
            Self::Restore { name } => test("restore", json!({ "name": name }).to_string()),
            Self::Seed { file, encode, gaps } => {
                (format!("/test/records?encode={encode}&gaps={gaps}"), read_records(file, env)?)
            }
            Self::Read { topic, partition, offset, min, decode, wait } => {
                let query = json!({
                    "topic": topic, "partition": partition, "offset": offset, "min": min,
                    "decode": decode, "wait_ms": wait.wait_ms,
                });
                test("read", query.to_string())
            }
            Self::WaitForAssignment { group, members, wait } => {
                let params = json!({ "group": group, "members": members, "wait_ms": wait.wait_ms });
                test("assigned", params.to_string())
            }
            Self::WaitUntilCaughtUp { group, wait } => test("caught_up", wait.for_group(group)),
            Self::Redeliver { group, wait } => test("redeliver", wait.for_group(group)),
            Self::Evict { group } => test("evict", json!({ "group": group }).to_string()),
            Self::Inject { fault } => test("faults", fault.clone()),
            Self::ClearFaults { id: None } => test("faults/clear", String::new()),
            Self::ClearFaults { id } => test("faults/clear", json!({ "id": id }).to_string()),
            Self::Requests { query } => test("requests", query.clone()),
            Self::Advance { ms, sessions } => {
                test("advance", json!({ "ms": ms, "sessions": sessions }).to_string())
            }
            Self::Pause { id } => test("pause", json!({ "node": id }).to_string()),
            Self::Resume { id } => test("resume", json!({ "node": id }).to_string()),
            Self::StopNode { id } => node(id, "stop"),
            Self::KillNode { id } => node(id, "kill"),
            Self::StartNode { id } => node(id, "start"),
        })
    }

    /// A script can then assert on the journal by the exit code.
    fn check(&self, answer: &str) -> Result<(), Failure> {
        let Self::Requests { query } = self else { return Ok(()) };
        // The broker has read the query, and written the answer, with these types.
        let query = decode_text(query.as_bytes()).unwrap_or_default();
        let query: JournalQuery = serde_json::from_str(&query).unwrap_or_default();
        let found: JournalResult = serde_json::from_str(answer).unwrap_or_default();
        found.check(query.min).map_err(|reason| {
            Failure::runtime(reason).hint(match found.dropped {
                0 => "`wait_ms` says how long to wait for them",
                _ => "a reset empties the journal",
            })
        })
    }
}

fn read_records(file: &Path, env: &Env) -> Result<Vec<u8>, Failure> {
    let path = if file == Path::new("-") { Path::new("/dev/stdin") } else { file };
    env.files.read_bounded(path, SEED_BYTES_MAX).map_err(|error| {
        Failure::runtime(format!("cannot read the records: {error}")).at(file.display())
    })
}

#[test]
fn a_duration_needs_a_unit() {
    for (text, ms) in [("500ms", 500), ("30s", 30_000), ("10m", 600_000), ("8d", 691_200_000)] {
        assert_eq!(parse_duration_ms(text), Ok(ms));
    }
    for text in ["500", "1.5h", "-1s", "d", "999999999999999999d"] {
        assert!(parse_duration_ms(text).is_err(), "{text}");
    }
}
