//! The texts and verdicts of Confluent Schema Registry 8.3.1.

use serde_json::Value;

use super::{Origin, Protobuf, Schema, faults, schema, serialized};

const VERDICTS: &str =
    include_str!("../../../../compat-tests/registry/recorded/protobuf-verdicts.json");
const TOPIC: &str = include_str!("../../../../compat-tests/registry/recorded/schemas-topic.txt");

fn column(name: &str) -> Vec<String> {
    let verdicts: Value = serde_json::from_str(VERDICTS).unwrap();
    let rows = verdicts["schemas"].as_array().unwrap();
    assert_eq!(rows.len(), 40);
    rows.iter().map(|row| row[name].as_str().unwrap().to_owned()).collect()
}

fn topic_texts() -> Vec<String> {
    let values = TOPIC
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line.split_once(" => ")?.1).ok());
    let values = values.filter(|value| value["schemaType"] == "PROTOBUF");
    values.map(|value| value["schema"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn texts_are_stored_and_normalized_as_recorded() {
    for (name, normalize) in [("stored", false), ("normalized", true)] {
        for (sent, expected) in column("sent").iter().zip(column(name)) {
            assert_eq!(schema(sent).text(normalize).unwrap(), expected);
            assert_eq!(schema(&expected).text(normalize).unwrap(), expected);
        }
    }
}

#[test]
fn every_pair_gets_the_recorded_verdict() {
    let texts = column("sent");
    let schemas: Vec<_> = texts.iter().map(|text| schema(text)).collect();
    for (index, expected) in column("may_be_followed_by").into_iter().enumerate() {
        let found = schemas.iter().map(|it| faults(it, &schemas[index]).unwrap());
        let verdicts: String = found.map(|it| if it.is_empty() { '1' } else { '0' }).collect();
        assert_eq!(verdicts, expected, "{}", texts[index]);
    }
}

#[test]
fn the_texts_of_the_topic_print_as_they_are() {
    let texts = topic_texts();
    assert_eq!(texts.len(), 35);
    for text in texts {
        for origin in [Origin::New, Origin::Stored] {
            assert_eq!(
                Schema::parse(Protobuf, &text, &[], origin).unwrap().text(false).unwrap(),
                text
            );
        }
    }
}

#[test]
fn a_source_and_its_descriptor_share_a_normal_form_and_read_each_other() {
    let texts = topic_texts();
    let source = schema(&texts[0]);
    for text in [&texts[0], &texts[1], &serialized(&source)] {
        let other = schema(text);
        assert_eq!(other.text(true).unwrap(), texts[2]);
        assert_eq!(faults(&other, &source), Ok(Vec::new()));
        assert_eq!(faults(&source, &other), Ok(Vec::new()));
    }
}
