//! Editions and groups.

use super::{assert_refused, faults, one_line, parse, schema, serialized};
use crate::tests::{ROOM_BYTES, quoted};

const EDITION: &str = r#"edition = "2024"; import option "google/protobuf/cpp_features.proto";
    option features.message_encoding = DELIMITED;
    export message M { reserved old; int32 a = 1;
      int32 b = 2 [features.field_presence = IMPLICIT]; repeated bool c = 3;
      repeated bool d = 4 [features.repeated_field_encoding = EXPANDED];
      .M e = 5; .M f = 6 [features.message_encoding = LENGTH_PREFIXED]; map<bool, .M> g = 7;
      local enum E { option features.enum_type = CLOSED; A = 1; } }"#;

const GROUPS: &str = "message M { optional .M.G other = 1;
      oneof o { group O = 2 {} }
      repeated group G = 3 [deprecated = true] { optional .M.G.E e = 1; enum E { A = 1; } }
      extensions 9; }
    extend .M { optional group X = 9 {} }";

#[test]
fn texts_and_records_survive_printing_normalizing_and_a_descriptor() {
    for (text, json, payload) in [
        (
            EDITION,
            "{'a':0,'b':0,'c':[true],'d':[true],'e':{},'f':{},'g':{'true':{}}}",
            &[0, 8, 0, 26, 1, 1, 32, 1, 43, 44, 50, 0, 58, 4, 8, 1, 18, 0][..],
        ),
        (GROUPS, "{'other':{},'o':{},'g':[{'e':'A'}]}", &[0, 10, 0, 19, 20, 27, 8, 1, 28]),
    ] {
        let source = schema(text);
        let expected = one_line(Ok(text.to_owned()));
        assert_eq!(one_line(source.text(false)), expected);
        for other in [schema(text), schema(&serialized(&source))] {
            assert_eq!(one_line(other.text(true)), expected);
            assert_eq!(other.encode(&quoted(json), None).unwrap(), payload);
            let decoded = other.decode_for_editing(payload, ROOM_BYTES).unwrap();
            assert_eq!(other.encode_plain(&decoded, None).unwrap(), payload);
            assert_eq!(faults(&other, &source), Ok(Vec::new()));
        }
    }
}

#[test]
fn a_descriptor_has_the_text_of_before_as_its_former_one_and_may_follow_it() {
    for (text, former) in [
        ("edition = '2023'; message M { bool a = 1; }", "message M { optional bool a = 1; }"),
        (
            "message M { required group G = 1 {} }",
            "message M { required .M.G g = 1; message G {} }",
        ),
    ] {
        let sent = schema(&serialized(&schema(text)));
        assert_eq!(one_line(Ok(sent.former_text(false).unwrap())), former);
        assert_eq!(faults(&sent, &schema(former)), Ok(Vec::new()));
    }
}

#[test]
fn a_message_behind_a_group_keeps_its_index_in_a_descriptor() {
    // protoc made this of `message M { optional group G = 1 {} message A {} message B {} }`.
    let sent = schema("CgdnLnByb3RvIiYKAU0SEgoBZxgBIAEoCjIELk0uR1IBZxoDCgFHGgMKAUEaAwoBQg==");
    let stored = schema(&sent.text(true).unwrap());
    assert_eq!(stored.message_name(&[4, 0, 2]).unwrap(), "M.A");
    assert_eq!(faults(&schema("message M { message A {} message B {} }"), &stored), Ok(Vec::new()));
}

#[test]
fn features_and_the_fields_of_groups_count_for_compatibility() {
    let edition = |body| format!("edition = '2023'; message M {{ {body} }}");
    let group = |kind| format!("message M {{ optional group G = 1 {{ optional {kind} a = 1; }} }}");
    let required = edition("bool a = 1 [features.field_presence = LEGACY_REQUIRED];");
    let delimited =
        edition("G g = 1 [features.message_encoding = DELIMITED]; message G { bool a = 1; }");
    for (old, new, error_type) in [
        (edition(""), &required, Some("REQUIRED_FIELD_ADDED")),
        ("message M { required bool a = 1; }".to_owned(), &required, None),
        (edition("G g = 1; message G {}"), &delimited, Some("FIELD_KIND_CHANGED")),
        (group("bool"), &delimited, None),
        (group("bool"), &group("string"), Some("FIELD_SCALAR_KIND_CHANGED")),
    ] {
        let found = faults(&schema(new), &schema(&old)).unwrap();
        assert_eq!(found.first().and_then(|it| it.split('"').nth(1)), error_type, "{old} {new}");
    }
}

#[test]
fn an_edition_takes_the_features_of_languages_but_no_old_labels() {
    let edition = |field| parse(&format!("edition = '2023'; message M {{ {field} }}"), &[]);
    let field = "string a = 1 [features.(pb.cpp).string_type = VIEW];";
    assert!(edition(field).unwrap().text(true).unwrap().contains(field));
    assert_refused(edition("optional bool a = 1;"), "features.field_presence");
    assert_refused(edition("group G = 1 {}"), "features.message_encoding");
}
