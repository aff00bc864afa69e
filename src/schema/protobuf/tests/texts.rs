//! Parsing, printing and normalizing.

use super::{Origin, Protobuf, Schema, assert_refused, faults, one_line, parse, schema};

#[test]
fn each_kind_of_declaration_has_its_place() {
    let sent = r#"
        service S { rpc F(stream M) returns (M) { option (a).b.(c) = [1]; } option x = {}; }
        extend M { optional bytes b = 0x10 [default = "ab"]; } /* a /* comment */
        enum E { A = -1 [(x) = 1.50]; option allow_alias = true; reserved 5 to max, 'B'; }
        import public b.proto; import weak "w.proto"; import "./a.proto"; // another
        message M { extensions 16, 20 to 30; option (o) = { k: 'it\'s' "\x41\102"; k {} }; }"#;
    let stored = r#"
import "a.proto";
import public "b.proto";

message M {
  option (o) = {
    k: [
      "it\'sAB",
      {
      }
    ]
  };

  extensions 16, 20 to 30;
}
enum E {
  reserved 5 to max, "B";
  option allow_alias = true;
  A = -1 [(x) = 1.50];
}

extend M {
  optional bytes b = 16 [default = ab];
}

service S {
  option x = {
  };

  rpc F (stream M) returns (M) {
    option (a).b.(c) = [1];
  };
}
"#;
    assert_eq!(schema(sent).text(false).unwrap(), stored);
    assert_eq!(schema(stored).text(false).unwrap(), stored);
}

#[test]
fn normalizing_merges_declared_options_and_respells_numbers() {
    let import = "package p; message O {}
        extend google.protobuf.FileOptions { optional O one = 5000; repeated O many = 5001; }";
    let text = "package p; option (one).z = 0x10; option (many).a = 1e3; option (many).a = 0.12345;
        option (.p.one) = { z: [010], y: [], x: [1.0] }; option (free).a = -inf;";
    assert_eq!(
        one_line(parse(text, &[["o.proto", import]]).unwrap().text(true)),
        "package p; option (free).a = -inf; option (p.many) = { a: 1000 }; \
         option (p.many) = { a: 0.12345 }; option (p.one) = { x: 1, z: [ 16, 8 ] };"
    );
}

#[test]
fn normalizing_merges_a_singular_message_and_keeps_each_repeated_value() {
    let import = "package p; extend google.protobuf.FileOptions { optional O o = 5000; }";
    let text = "package q.p; option (.p.o).t.a = 1; option (.p.o).t.(x) = 2;
        option (.p.o).r = 3; option (.p.o).r = 3;";
    let schema = parse(text, &[["o.proto", import]]).unwrap();
    assert_eq!(
        one_line(schema.text(true)),
        "package q.p; option (.p.o) = { r: [ 3, 3 ], t: { [x]: 2, a: 1 } };"
    );
    assert_eq!(
        one_line(Ok(schema.former_text(true).unwrap())),
        "package q.p; option (p.o) = { r: 3, t: [ { a: 1 }, { x: 2 } ] };"
    );
}

#[test]
fn ignoring_extensions_keeps_standard_options_and_those_of_confluent() {
    let text = "message M { extensions 9; option (a) = 1; option deprecated = true;
        option (confluent.message_meta).doc = 'd'; } extend M { optional bool b = 9; }";
    assert_eq!(
        one_line(schema(text).formatted_text("ignore_extensions").map(Option::unwrap)),
        r#"message M { option deprecated = true; option (confluent.message_meta).doc = "d"; }"#
    );
}

#[test]
fn a_refusal_says_what_is_wrong() {
    for (text, reason) in [
        ("message M {\n  optional int32 a = 1\n}", "line 3, column 1: expected ';', but found '}'"),
        ("message M {", "expected '}', but the text ends"),
        ("option a = 'b\\", "the string does not end"),
        ("edition = '2022';", "must be 2023 or 2024"),
        ("message M { int32 a = 1; }", "'a' needs a label"),
        ("message M { map<float, M> a = 1; }", "cannot have the type 'float'"),
        ("message M {} enum M {}", "'M' is defined twice"),
        ("nonsense", "in the base64 of a descriptor"),
    ] {
        assert_refused(parse(text, &[]), reason);
    }
}

#[test]
fn only_a_new_text_must_define_its_types() {
    let text = "message M { optional N n = 1; }";
    assert_refused(parse(text, &[]), "the type 'N' in M is not defined");
    let stored = Schema::parse(Protobuf, text, &[], Origin::Stored).unwrap();
    let repaired = parse(text, &[["n.proto", "message N {}"]]).unwrap();
    assert_eq!(faults(&repaired, &stored), Ok(Vec::new()));
}
