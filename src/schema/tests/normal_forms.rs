//! A normalized schema means what the original meant, and its former text is still known.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::{parse, quoted};
use crate::SchemaType::{Avro, Protobuf};
use crate::{Origin, Policy, Schema, SchemaType};

/// Also checks that normalizing again changes nothing, and that the two read each other.
fn normalized(schema_type: SchemaType, original: &Schema) -> Schema {
    let text = original.text(true).unwrap();
    let normal = Schema::parse(schema_type, &text, &[], Origin::New).expect(&text);
    assert_eq!(normal.text(true), Ok(text));
    assert_eq!(normal.incompatibilities(original, Policy::Strict), Ok(Vec::new()));
    assert_eq!(original.incompatibilities(&normal, Policy::Strict), Ok(Vec::new()));
    normal
}

fn constants(numbers: &[i32]) -> String {
    numbers.iter().zip(('A'..='Z').rev()).map(|(it, name)| format!("{name} = {it};")).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn protobuf_keeps_its_defaults_and_the_names_of_its_constants(
        double in prop_oneof![any::<f64>(), -9.0..9.0, Just(1e30), Just(70000.1)],
        float: f32,
        bytes in "0[0-7]{0,3}|[0-9]\\.[0-9]0",
        numbers in vec(-2..3, 1..6),
    ) {
        let original = parse(Protobuf, &format!(
            "message M {{ optional double d = 9 [default = {double:?}]; optional E first = 4;
             optional float f = 3 [default = {float:?}]; optional bytes b = 2 [default = '{bytes}'];
             repeated E all = 1; oneof o {{ group G = 5 {{}} }} }}
             enum E {{ option allow_alias = true; {} }}", constants(&numbers)), &[])?;
        let payload = original.encode(r#"{"all":[-2,-1,0,1,2],"g":{}}"#, None)?;
        let normal = normalized(Protobuf, &original);
        prop_assert_eq!(normal.decode(&payload, true)?, original.decode(&payload, true)?);
    }

    #[test]
    fn avro_keeps_its_defaults_and_names(
        branches in Just(vec!["'null'", "'long'", "'double'", "'string'"]).prop_shuffle(),
        default in select(vec!["null", "0.123456789", "'€'", "123456789012345678901"]),
        spaces in [select(vec!["", "a", "a.b"]), select(vec!["", "a", "c"])],
    ) {
        let original = parse(Avro, &format!(
            "{{'type':'record','name':'R','namespace':'{}','fields':[{{'name':'f','default':{default},
             'type':[{},{{'type':'fixed','name':'F','namespace':'{}','size':1}}]}}]}}",
            spaces[0], branches.join(","), spaces[1]), &[])?;
        prop_assert_eq!(normalized(Avro, &original).text(false), original.text(false));
    }

    #[test]
    fn the_former_normal_form_is_found_by_its_source_and_by_itself(
        thousandths in 1..999,
        numbers in vec(-2..3, 1..6),
    ) {
        let text = |default: &str, constants: &str| {
            format!("message M {{ optional double d = 1 [default = {default}]; }} enum E {{ {constants} }}")
        };
        let rounded = format!("0.{thousandths:03}");
        let source = parse(Protobuf, &text(&format!("{rounded}1"), &constants(&numbers)), &[])?;
        let mut sorted = Vec::from_iter(numbers.iter().zip(('A'..='Z').rev()));
        sorted.sort();
        let sorted: String = sorted.iter().map(|(it, name)| format!("{name} = {it};")).collect();
        let stored = parse(Protobuf, &text(rounded.trim_end_matches('0'), &sorted), &[])?;
        prop_assert_eq!(source.former_text(true), Some(stored.text(false)?));
        prop_assert_eq!(stored.text(true), stored.text(false));
    }
}

#[test]
fn avro_has_a_former_text_only_if_that_lost_something() {
    let record = |field: &str| {
        format!("{{'type':'record','name':'R','namespace':'n','fields':[{{'name':'f',{field}}}]}}")
    };
    for (sent, former) in [
        ("'type':['null','int'],'default':1", Some("'type':['null','int']")),
        (
            "'type':{'type':'fixed','name':'F','namespace':'','size':1}",
            Some("'type':{'type':'fixed','name':'F','size':1}"),
        ),
        ("'type':'float','default':1", None),
    ] {
        let schema = parse(Avro, &record(sent), &[]).unwrap();
        assert_eq!(schema.former_text(true), former.map(|it| quoted(&record(it))));
        assert_eq!(schema.former_text(false), None);
    }
}

#[test]
fn the_common_text_tells_neighbouring_numbers_apart() {
    let text =
        |members| parse(Avro, &format!("{{'type':'int',{members}}}"), &[]).unwrap().common_text();
    assert_eq!(text("'a':1,'b':2"), text("'b':2,'a':1"));
    assert_ne!(text("'a':100000000000000000001"), text("'a':100000000000000000002"));
}
