//! A registry on a journal in memory, and scripts of requests for it.

mod costs;
mod journal;
mod routes;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Value, json};

use crate::{Evaluator, Limits, RegistryRequest, RegistryResponse, Store};
use ottla_base::machine::testing::{MemoryJournal, on_virtual_time, simulated_env};
use ottla_base::machine::{EntryKind, JournalRecord};

struct TestRegistry {
    journal: Arc<MemoryJournal>,
    store: Store,
}

/// Whether `actual` has the members of `expected`. A text that ends with … need only occur in it.
fn fits(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(_), Value::Object(members)) => {
            members.iter().all(|(name, it)| fits(&actual[name], it))
        }
        (Value::Array(all), Value::Array(items)) => {
            all.len() == items.len() && all.iter().zip(items).all(|(one, other)| fits(one, other))
        }
        (Value::String(text), Value::String(part)) if part.ends_with('…') => {
            text.contains(part.trim_end_matches('…'))
        }
        _ => actual == expected,
    }
}

/// A word is an Avro type. In an object, `schema` need not be a string.
fn body_of(text: &str) -> String {
    let mut body = match serde_json::from_str::<Value>(text) {
        Ok(body @ Value::Object(_)) => body,
        _ if text.starts_with(char::is_alphabetic) => json!({ "schema": text }),
        _ => return text.to_owned(),
    };
    if let Some(schema) = body.get_mut("schema") {
        *schema = schema.to_string().into();
    }
    body.to_string()
}

impl TestRegistry {
    fn new() -> Self {
        Self::with(12 << 20, |_| 0)
    }

    fn with(
        state_bytes_max: usize,
        saved_highest_id: impl Fn(&str) -> i32 + Send + Sync + 'static,
    ) -> Self {
        let (env, journal) = (simulated_env(0), MemoryJournal::new());
        journal.become_leader(1);
        let limits = Limits {
            cluster_id: "id".into(),
            list_bytes_max: 1 << 20,
            state_bytes_max,
            headroom: Default::default(),
            node_count: 1,
            saved_highest_id: Arc::new(saved_highest_id),
        };
        let store = Store::start(&env, journal.clone(), Evaluator::new(env.tasks.clone(), limits));
        Self { journal, store }
    }

    async fn send(&self, method: &str, target: &str, body: String) -> (i32, Value) {
        let answer = match RegistryRequest::parse(method, target, body.into()) {
            Ok(request) => self.store.serve(&Arc::new(request), async { Ok(()) }).await,
            Err(error) => Err(error),
        };
        let response = RegistryResponse::from(answer);
        (response.code, serde_json::from_slice(&response.body).unwrap_or_default())
    }

    /// Each line is `METHOD TARGET [BODY] -> CODE [JSON]`, or a producer's `KEY => VALUE`.
    async fn run(&self, script: &str) {
        for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
            if let Some((key, value)) = line.split_once(" => ") {
                let [key, value] =
                    [key, value].map(|it| (it != "NULL").then(|| Bytes::from(it.to_owned())));
                self.journal.preload(EntryKind::Plain, Some(JournalRecord { key, value }));
                continue;
            }
            let (request, expected) = line.split_once(" -> ").expect(line);
            let mut words = request.trim().splitn(3, ' ');
            let [method, target, body] = [(); 3].map(|()| words.next().unwrap_or_default());
            let (code, answer) = self.send(method, target, body_of(body)).await;
            let (expected_code, json) = expected.split_once(' ').unwrap_or((expected, ""));
            let is_expected =
                json.is_empty() || fits(&answer, &serde_json::from_str(json).expect(line));
            assert!(
                code.to_string() == expected_code && is_expected,
                "{line}\ngot {code} {answer}"
            );
        }
    }

    fn records(&self) -> Vec<JournalRecord> {
        self.journal.entries().into_iter().filter_map(|entry| entry.record).collect()
    }

    /// A new registry on what is left once compaction has removed even the tombstones.
    fn compacted(&self) -> Self {
        let (records, next) = (self.records(), Self::new());
        let last =
            BTreeMap::from_iter(records.iter().enumerate().map(|(at, it)| (it.key.clone(), at)));
        for (at, record) in records.into_iter().enumerate() {
            if last[&record.key] == at && record.value.is_some() {
                next.journal.preload(EntryKind::Plain, Some(record));
            }
        }
        next
    }
}

/// Runs a script twice. The second time, a compaction and a restart follow each line.
fn check(script: &str) {
    on_virtual_time(async {
        TestRegistry::new().run(script).await;
        let mut registry = TestRegistry::new();
        for line in script.lines() {
            registry.run(line).await;
            registry = registry.compacted();
        }
    });
}
