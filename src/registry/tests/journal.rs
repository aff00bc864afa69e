//! The records: those that Confluent's registry wrote, those of other writers, and their commits.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::join_all;

use super::*;
use crate::record::RegistryRecord;
use ottla_base::env::Files;
use ottla_base::machine::{NotReadyError, Record};

fn recording(name: &str) -> String {
    let path = ottla_base::repository_root().join("compat-tests/registry/recorded").join(name);
    String::from_utf8(Files::Real.read(&path).expect(name)).expect(name)
}

fn fixed(size: usize) -> String {
    body_of(&json!({ "schema": { "type": "fixed", "name": "F", "size": size } }).to_string())
}

#[test]
fn every_recorded_schema_gets_confluents_text_and_guid() {
    on_virtual_time(async {
        for name in ["json-verdicts.json", "protobuf-verdicts.json"] {
            let (file, registry) =
                (recording(name).parse::<Value>().expect(name), TestRegistry::new());
            for (index, schema) in file["schemas"].as_array().expect(name).iter().enumerate() {
                let body = json!({ "schema": schema["sent"], "schemaType": file["schemaType"] });
                registry
                    .send("POST", &format!("/subjects/{index}/versions"), body.to_string())
                    .await;
                let target = format!("/schemas/guids/{}", schema["guid"].as_str().expect(name));
                assert_eq!(
                    registry.send("GET", &target, String::new()).await.1["schema"],
                    schema["stored"]
                );
            }
        }
    });
}

#[test]
fn confluents_topic_is_served_and_each_of_its_records_is_written_alike() {
    on_virtual_time(async {
        let registry = TestRegistry::new();
        registry.run(&recording("schemas-topic.txt")).await;
        for bytes in registry.records() {
            let record = RegistryRecord::decode(&bytes).expect("no error").expect("known");
            let ours = RegistryRecord::new(record.key, record.value).bytes;
            let json = |it: Option<Bytes>| serde_json::from_slice::<Value>(&it?).ok();
            assert_eq!((ours.key, json(ours.value)), (bytes.key, json(bytes.value)));
        }
        let (_, versions) = registry.send("GET", "/schemas?subjectPrefix=:*:", String::new()).await;
        assert!(versions[80].is_object());
        for version in versions.as_array().expect("a list") {
            let subject = version["subject"].as_str().expect("a text").replace('/', "%2F");
            let (_, found) =
                registry.send("POST", &format!("/subjects/{subject}"), version.to_string()).await;
            assert_eq!(found, *version);
        }
        let script = r#"
            GET /subjects/d/versions?deleted=true -> 200 [1]
            GET /subjects/al/versions/1           -> 200 {"subject":"a"}
            POST /subjects/new/versions string    -> 200 {"id":102}
            POST /subjects/newer/versions long    -> 200 {"id":161}"#;
        registry.run(script).await;
    });
}

#[test]
fn records_of_other_writers_count_at_once_unless_they_make_no_sense() {
    check(
        r#"
        POST /subjects/a/versions int -> 200 {"id":1}
        {"keytype":"SCHEMA","subject":"b","version":1,"magic":1} => {"id":9,"schema":"{ \"type\": \"long\" }"}
        {"keytype":"SCHEMA","subject":"c","version":1,"magic":1} => {"id":1,"schema":"\"bytes\""}
        {"keytype":"SCHEMA","subject":"d","version":1,"magic":1} => not json
        NULL => {}
        GET /subjects                   -> 200 ["a","b"]
        POST /subjects/b long           -> 200 {"id":9}
        POST /subjects/e/versions float -> 200 {"id":10}
    "#,
    );
}

#[test]
fn a_version_whose_key_is_spelled_otherwise_stays_deleted() {
    check(
        r#"
        {"subject":"a","version":1,"magic":0,"keytype":"SCHEMA"} => {"id":1,"schema":"\"int\""}
        DELETE /subjects/a/versions/1                -> 200
        DELETE /subjects/a/versions/1?permanent=true -> 200
        GET /subjects?deleted=true                   -> 200 []
    "#,
    );
}

#[test]
fn concurrent_registrations_get_different_ids_and_see_each_other() {
    on_virtual_time(async {
        let registry = &TestRegistry::new();
        let register = async |size| {
            registry.send("POST", &format!("/subjects/{}/versions", size % 10), fixed(size)).await
        };
        let answers = join_all((0..30).map(register)).await;
        let ids =
            BTreeSet::from_iter(answers.iter().filter_map(|(_, answer)| answer["id"].as_i64()));
        assert_eq!(ids, BTreeSet::from_iter(1..=10));
        assert_eq!(answers.iter().filter(|(code, _)| *code == 409).count(), 20);
    });
}

#[test]
fn an_id_is_not_told_before_its_commit_and_older_ones_are_served_without_replicas() {
    on_virtual_time(async {
        let (registry, clock) = (TestRegistry::new(), simulated_env(0).clock);
        registry.run("POST /subjects/a/versions int -> 200").await;
        registry.journal.hold_commits();
        let mut pending = pin!(registry.send("POST", "/subjects/b/versions", fixed(1)));
        assert!(
            clock
                .timeout_at(clock.deadline_in(Duration::from_secs(9)), &mut pending)
                .await
                .is_none()
        );
        registry.run("GET /schemas/ids/1 -> 200 \n GET /schemas/ids/2 -> 40403").await;
        registry.journal.set_not_ready(Some(NotReadyError::NotEnoughReplicas));
        registry.journal.commit_to(1);
        assert_eq!(pending.await.0, 50002);
        registry.run("POST /subjects/b/versions long -> 50004").await;
    });
}

#[test]
fn a_subject_of_more_versions_than_fit_a_batch_can_be_deleted() {
    on_virtual_time(async {
        let registry = TestRegistry::new();
        for version in 1..=10_001 {
            let key = json!({ "keytype": "SCHEMA", "subject": "a", "version": version });
            registry
                .run(&format!(r#"{key} => {{"id":1,"schema":"\"int\"","deleted":true}}"#))
                .await;
        }
        registry
            .run("DELETE /subjects/a?permanent=true -> 200 \n GET /schemas/ids/1 -> 40403")
            .await;
    });
}

#[test]
fn compaction_gives_no_id_to_a_record_that_was_skipped_and_frees_none() {
    on_virtual_time(async {
        let registry = TestRegistry::new();
        let before = r#"
            POST /subjects/a/versions int  -> 200
            POST /subjects/b/versions long -> 200
            {"keytype":"SCHEMA","subject":"c","version":1,"magic":1} => {"id":1,"schema":"\"bytes\""}
            {"keytype":"SCHEMA","subject":"b","version":1,"magic":1} => {"id":1,"schema":"\"bytes\""}
            {"keytype":"SCHEMA","subject":"d","version":1,"magic":1} => {"id":7,"schema":"\"bytes\""}
            {"keytype":"SCHEMA","subject":"d","version":1,"magic":1} => NULL
            DELETE /subjects/a/versions/1  -> 200"#;
        registry.run(before).await;
        let after = r#"
            GET /schemas/ids/1/schema       -> 200 "int"
            GET /schemas/ids/2/schema       -> 200 "long"
            POST /subjects/e/versions float -> 200 {"id":8}
            {"keytype":"SCHEMA","subject":"x","version":1,"magic":1} => {"id":20,"schemaType":"XML","schema":""}
            POST /subjects/f/versions null  -> 200 {"id":21}"#;
        registry.compacted().run(after).await;
    });
}

#[test]
fn schemas_beyond_the_memory_are_neither_taken_nor_loaded() {
    on_virtual_time(async {
        let (registry, text) = (TestRegistry::new(), "x".repeat(13 << 20));
        for (id, code) in [(1, 200), (2, 50001)] {
            let key = json!({ "keytype": "SCHEMA", "subject": "a", "version": id });
            registry.run(&format!(r#"{key} => {{"id":{id},"schema":"{text}"}}"#)).await;
            registry
                .run(&format!("GET /subjects -> {code} \n POST /subjects/b/versions int -> 50001"))
                .await;
        }
        registry
            .run(r#"{"keytype":"SCHEMA","subject":"c","version":1} => {"id":9,"schema":""}"#)
            .await;
        assert_eq!(registry.store.unsaved_highest_ids().await, Ok([("".into(), 9)].into()));
    });
}

#[test]
fn ids_go_on_from_the_saved_one_when_the_topic_has_lost_them() {
    on_virtual_time(async {
        let registry =
            TestRegistry::with(1 << 20, |context| if context.is_empty() { 7 } else { 0 });
        registry.run(r#"POST /subjects/:.east:a/versions int -> 200 {"id":1}"#).await;
        assert_eq!(registry.store.unsaved_highest_ids().await, Ok([(":.east:".into(), 1)].into()));
        for registry in [registry.compacted(), registry] {
            registry.run(r#"POST /subjects/a/versions int -> 200 {"id":8}"#).await;
        }
    });
}

#[test]
fn a_record_that_lost_a_race_in_redpanda_takes_no_id_and_no_version_in_any_copy() {
    let records = [
        (0, "first", 1, "int"),
        (0, "late", 2, "long"),
        (2, "winner", 2, "bytes"),
        (2, "winner", 1, "int"),
        (2, "later", 2, "float"),
        (5, "late", 3, "long"),
    ];
    on_virtual_time(async {
        for first_offset in [0, 100] {
            let registry = TestRegistry::new();
            for (seq, subject, id, name) in records {
                let key = json!({ "keytype": "SCHEMA", "subject": subject, "version": 1, "seq": first_offset + seq, "node": id });
                registry.run(&format!(r#"{key} => {{"id":{id},"schema":"\"{name}\""}}"#)).await;
            }
            let script = r#"
                GET /schemas -> 200 [{"id":1},{"subject":"late","id":3},{"subject":"winner","id":2}]
                GET /schemas/ids/2/schema -> 200 "bytes""#;
            registry.run(script).await;
            registry.run(r#"PUT /config {"compatibility":"FULL"} -> 200"#).await;
            registry.compacted().run(script).await;
        }
    });
}

#[test]
fn the_registration_of_a_descriptor_is_answered_with_it() {
    on_virtual_time(async {
        let registry = TestRegistry::new();
        let descriptor = "IgMKAU1iBnByb3RvMw==";
        for _ in 0..2 {
            let body = json!({ "schemaType": "PROTOBUF", "schema": descriptor }).to_string();
            assert_eq!(
                registry.send("POST", "/subjects/a/versions", body).await.1["schema"],
                descriptor
            );
        }
        registry.run(r#"GET /schemas/ids/1 -> 200 {"schema":"message M…"}"#).await;
    });
}

#[test]
fn a_wrong_backup_changes_the_meaning_of_no_id_even_after_compaction() {
    on_virtual_time(async {
        let registry = TestRegistry::new();
        let before = r#"
            POST /subjects/f/versions {"schema":{"type":"fixed","name":"F","size":1}} -> 200 {"id":1}
            POST /subjects/g/versions {"schema":["F"],"references":[{"name":"F","subject":"f","version":1}]} -> 200
            POST /subjects/h/versions int -> 200 {"id":3}
            {"keytype":"SCHEMA","subject":"f","version":1,"magic":1} => {"id":7,"schema":"\"bytes\""}
            {"keytype":"SCHEMA","subject":"g","version":1,"magic":1} => {"id":2,"schema":"[\"F\"]"}
            {"keytype":"SCHEMA","subject":"h","version":1,"magic":1} => {"id":3,"schema":"\"bytes\""}"#;
        registry.run(before).await;
        assert_eq!(registry.store.needs_repair().await, Ok(true));
        assert_eq!(registry.store.repair().await, Ok(()));
        assert_eq!(registry.store.needs_repair().await, Ok(false));
        let after = r#"
            GET /subjects/f/versions/1 -> 200 {"id":1}
            GET /schemas/ids/2         -> 200 {"references":[{"subject":"f"}]}
            GET /schemas/ids/3/schema  -> 200 "int""#;
        registry.compacted().run(after).await;
    });
}
