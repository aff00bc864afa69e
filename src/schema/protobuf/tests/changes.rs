//! What a refusal says, and changes in imports.

use super::{faults, parse, schema};

#[test]
fn a_refusal_names_the_rule_and_the_field() {
    let [one, two] = ["optional bool a = 1;", "optional bool a = 1; optional bool b = 2;"];
    let oneof = "oneof o { bool a = 1; bool b = 2; }";
    for [old, new, error_type] in [
        [one, "optional M a = 1;", "FIELD_KIND_CHANGED"],
        [one, "repeated bool a = 1;", "FIELD_NUMERIC_LABEL_CHANGED"],
        ["map<bool, M> a = 1;", "map<bool, N> a = 1; message N {}", "FIELD_NAMED_TYPE_CHANGED"],
        ["", "required bool a = 1;", "REQUIRED_FIELD_ADDED"],
        ["required bool a = 1;", "", "REQUIRED_FIELD_REMOVED"],
        [oneof, "oneof o { bool b = 2; }", "ONEOF_FIELD_REMOVED"],
        [two, oneof, "MULTIPLE_FIELDS_MOVED_TO_ONEOF"],
        ["optional bool a = 1; oneof o { bool b = 2; }", oneof, "FIELD_MOVED_TO_EXISTING_ONEOF"],
    ] {
        let [old, new] = [old, new].map(|body| schema(&format!("message M {{ {body} }}")));
        let [message] = &faults(&new, &old).unwrap()[..] else { panic!("{error_type}") };
        assert!(message.starts_with(&format!("{{errorType:\"{error_type}\"")), "{message}");
        assert!(message.contains("field 'a' (number 1) of 'M'"), "{message}");
    }
}

#[test]
fn another_package_and_a_removed_message_are_refused() {
    let found = faults(&schema("package b;"), &schema("package a; message M {}")).unwrap();
    assert!(found[0].contains("PACKAGE_CHANGED") && found[1].contains("the message 'a.M'"));
}

#[test]
fn an_imported_message_counts_if_it_is_used() {
    let [old, new] = ["int32", "string"].map(|kind| {
        let import = format!(
            "package i; message A {{ optional A a = 1; map<bool, B> b = 2; }}
             message B {{ optional {kind} x = 1; }} message Unused {{ optional {kind} x = 1; }}"
        );
        parse("import 'i'; message M { optional i.A a = 1; }", &[["i", &import]]).unwrap()
    });
    let expected = "{errorType:\"FIELD_SCALAR_KIND_CHANGED\", description:\"The type of the field \
        'x' (number 1) of 'i.B' is 'string' in the reader's schema, but 'int32' in the writer's \
        schema\"}";
    assert_eq!(faults(&new, &old).unwrap(), [expected]);
}
