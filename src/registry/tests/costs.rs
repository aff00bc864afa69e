//! The memory of the state, and the work of requests.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::join_all;

use super::*;
use crate::record::RegistryRecord;
use crate::state::State;
use ottla_base::machine::{Position, Record};

fn version_key(subject: &str, version: usize) -> Value {
    json!({ "keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1 })
}

fn apply(state: &mut State, key: &Value, value: &Value) {
    let bytes =
        JournalRecord { key: Some(key.to_string().into()), value: Some(value.to_string().into()) };
    state.apply(&RegistryRecord::decode(&bytes).expect("no error").expect("known"), Position(0));
}

#[test]
fn all_that_a_record_leaves_in_memory_is_counted_until_its_tombstone() {
    let by_name =
        |value: Value| Value::from_iter((0..40).map(|it| (format!("field{it}"), value.clone())));
    let references =
        Value::from_iter((0..40).map(|it| json!({ "name": "n", "subject": "s", "version": it })));
    let table = [
        ("SCHEMA", 1, json!({})),
        ("SCHEMA", 4000, json!({})),
        ("SCHEMA", 1, json!({ "metadata": { "tags": by_name(json!(["PII"])) } })),
        ("SCHEMA", 1, json!({ "metadata": { "properties": by_name(json!("v")) } })),
        ("SCHEMA", 1, json!({ "ruleSet": by_name(json!({ "tags": ["PII"] })) })),
        ("SCHEMA", 1, json!({ "references": references })),
        ("CONFIG", 1, json!({ "defaultMetadata": { "tags": by_name(json!(["PII"])) } })),
        ("MODE", 4000, json!({ "mode": "IMPORT" })),
    ];
    for (keytype, width, mut value) in table {
        let key = |id: usize| json!({ "keytype": keytype, "subject": format!("{id:0width$}"), "version": 1 });
        let mut state = State::default();
        let used = allocation_counter::measure(|| {
            for id in 1..=200 {
                value["id"] = id.into();
                value["schema"] = id.to_string().into();
                apply(&mut state, &key(id), &value);
            }
        });
        let used_bytes = used.bytes_current as usize;
        assert!(
            (used_bytes..3 * used_bytes).contains(&state.size_bytes),
            "{} for {used_bytes} bytes of {value}",
            state.size_bytes
        );
        (1..=200).for_each(|id| apply(&mut state, &key(id), &Value::Null));
        assert!(state.size_bytes < 1000, "{value}");
    }
}

#[test]
fn deleted_schemas_take_no_room_in_a_load_and_keep_their_ids() {
    on_virtual_time(async {
        let registry = TestRegistry::with(20_000, |_| 0);
        registry.run("POST /subjects/kept/versions int -> 200").await;
        for id in 2..10 {
            let value = json!({ "id": id, "schema": format!("{id:10000}") });
            registry.run(&format!("{} => {value}", version_key("old", id))).await;
        }
        for id in (3..10).rev() {
            let code = if id > 4 { 50001 } else { 200 };
            registry
                .run(&format!("GET /subjects -> {code} \n {} => NULL", version_key("old", id)))
                .await;
        }
        let script = r#"
            GET /schemas                     -> 200 [{"id":1},{"id":2}]
            POST /subjects/new/versions long -> 200 {"id":10}"#;
        registry.run(script).await;
    });
}

#[test]
fn equal_registrations_at_once_are_checked_once() {
    on_virtual_time(async {
        // A check that passes ends with the choice of an id.
        let checks = Arc::new(AtomicUsize::new(0));
        let counter = checks.clone();
        let registry = TestRegistry::with(1 << 20, move |context| {
            counter.fetch_add(usize::from(context == ":.c:"), Ordering::Relaxed);
            0
        });
        let requests =
            (0..30).map(|_| registry.send("POST", "/subjects/:.c:a/versions", body_of("int")));
        assert!(join_all(requests).await.iter().all(|(_, answer)| answer["id"] == 1));
        assert_eq!(checks.load(Ordering::Relaxed), 1);
    });
}

#[test]
fn old_versions_that_share_a_large_import_keep_no_new_one_out() {
    on_virtual_time(async {
        let registry = TestRegistry::new();
        let import = json!({ "id": 1, "schemaType": "PROTOBUF", "schema": format!("message C {{}} //{}", "x".repeat(1 << 20)) });
        registry.run(&format!("{} => {import}", version_key("c", 1))).await;
        let event = |number: usize| {
            let references = json!([{ "name": "c", "subject": "c", "version": 1 }]);
            let text = format!(r#"import "c"; message E {{ optional C c = {number}; }}"#);
            json!({ "schemaType": "PROTOBUF", "schema": text, "references": references })
        };
        for number in 2..140 {
            let mut value = event(number);
            value["id"] = number.into();
            registry.run(&format!("{} => {value}", version_key("e", number))).await;
        }
        for number in [140, 2] {
            let (_, answer) =
                registry.send("POST", "/subjects/e/versions", event(number).to_string()).await;
            assert_eq!(answer["id"], number, "{answer}");
        }
    });
}
