//! The bytes of records and the requests for their schemas, with answers that a healthy registry
//! does not give.

use ottla_protocol::batch::RecordHeader;
use ottla_registry::SchemaId;
use serde_json::json;

use super::*;
use crate::ToolResult;
use crate::client::registry::RegistryClient;
use crate::client::registry::tests::{FakeRegistry, properties};

fn encoder(registry: &FakeRegistry, settings: &[[&str; 2]]) -> ToolResult<RecordEncoder> {
    let base = [["topic", "t"], ["value.schema", r#"["null","int"]"#]];
    let mut properties = properties(&registry.url, &[&base, settings].concat());
    let client = RegistryClient::new(&mut properties)?;
    RecordEncoder::new(SchemaType::Avro, &properties, client)
}

fn encode(encoder: &mut RecordEncoder, json: &str) -> ToolResult<Option<Vec<u8>>> {
    encoder.encode(Side::Value, Some(json.as_bytes()), &mut Vec::new())
}

#[test]
fn only_the_first_valid_record_registers_the_schema() {
    let registry = FakeRegistry::new(&[r#"200 {"id":258}"#]);
    let encoder = &mut encoder(&registry, &[]).unwrap();
    assert!(encode(encoder, "true").is_err());
    assert_eq!(encode(encoder, "null"), Ok(None));
    assert!(registry.requests().is_empty());
    for _ in 0..2 {
        assert_eq!(encode(encoder, r#"{"int":3}"#), Ok(Some(vec![0, 0, 0, 1, 2, 2, 6])));
    }
    assert_eq!(registry.requests().len(), 1);
}

#[test]
fn no_record_is_made_that_would_differ_from_what_was_asked_for() {
    let header = "io.confluent.kafka.serializers.schema.id.HeaderSchemaIdSerializer";
    let by_name = "io.confluent.kafka.serializers.subject.RecordNameStrategy";
    for (setting, answer, reason) in [
        (["value.schema.id.serializer", header], r#"200 {"id":1}"#, "no GUID"),
        (["topic", "t"], r#"200 {"id":1,"ruleSet":{"domainRules":[{}]}}"#, "has rules"),
        (["value.rule.set", "{}"], "200 {}", "runs no rules"),
        (["value.schema.id", "1"], r#"200 {"schemaType":"JSON","schema":"{}"}"#, "of type Json"),
        (["value.subject.name.strategy", by_name], "200 {}", "needs a record"),
        (["value.refs", "[{}]"], "200 {}", "Invalid value.refs"),
        (["auto.register", "no"], "200 {}", "true or false"),
        (["parse.key", "true"], "200 {}", "Must provide the key schema"),
    ] {
        let registry = FakeRegistry::new(&[answer]);
        let result =
            encoder(&registry, &[setting]).and_then(|mut it| encode(&mut it, r#"{"int":3}"#));
        let error = result.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn each_schema_is_fetched_once_even_if_its_references_form_a_cycle() {
    let answer = |name: &str, field_type: &str, reference: &str| {
        let schema =
            json!({"type": "record", "name": name, "fields": [{"name": "f", "type": field_type}]});
        let references = json!([{"name": reference, "subject": "a/b c", "version": 1}]);
        format!("200 {}", json!({"schema": schema.to_string(), "references": references}))
    };
    let registry = FakeRegistry::new(&[
        &answer("A", "B", "B"),
        &answer("B", "C", "C"),
        &answer("C", "int", "B"),
    ]);
    let mut decoder = RecordDecoder::new(&mut properties(&registry.url, &[])).unwrap();
    for _ in 0..2 {
        let json = decoder.decode(Side::Value, Some(&[0, 0, 0, 0, 9, 6]), &[]).unwrap();
        assert_eq!(json, r#"{"f":{"f":{"f":3}}}"#);
    }
    let requests = registry.requests();
    assert_eq!(requests.len(), 3);
    assert!(requests[1].starts_with("GET /subjects/a%2Fb%20c/versions/1?deleted=true "));
}

#[test]
fn the_last_header_of_a_side_wins_over_the_prefix() {
    let guid = |number| SchemaId::Guid(uuid::Uuid::from_u128(number));
    let headers = [1, 2].map(|number| RecordHeader {
        key: "__key_schema_id".into(),
        value: Some(guid(number).prepend_to(&[]).into()),
    });
    let registry = FakeRegistry::new(&[r#"200 {"schema":"\"int\""}"#; 2]);
    let settings = [["print.schema.ids", "true"]];
    let mut decoder = RecordDecoder::new(&mut properties(&registry.url, &settings)).unwrap();
    let mut decode = |side| decoder.decode(side, Some(&[0, 0, 0, 0, 7, 8]), &headers).unwrap();
    assert_eq!(decode(Side::Key), format!("0\t{}", guid(2)));
    assert_eq!(decode(Side::Value), "4\t7");
}
