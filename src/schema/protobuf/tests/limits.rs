//! The deepest inputs fit a test's stack, and costly ones are refused.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::{assert_refused, faults, parse, proto3, schema, serialized};
use crate::protobuf::wire::Output;

fn nested(open: &str, core: &str, close: &str, depth: usize) -> String {
    open.repeat(depth) + core + &close.repeat(depth)
}

/// Messages that each have `first` as field 1, and the next message as field `number`.
fn nested_bytes(first: &str, number: u32, depth: usize) -> Output {
    (0..depth).fold(Output::default(), |inner, _| {
        let mut outer = Output::default();
        outer.bytes(1, first);
        outer.bytes(number, inner);
        outer
    })
}

#[test]
fn a_schema_nests_64_levels() {
    let texts = |depth| {
        [
            nested("message M {", "", "}", depth),
            format!("message M {{ {} }}", nested("optional group G = 1 {", "", "}", depth - 1)),
            format!("message M {{}} option a = {};", nested("{ a: ", "1", "}", depth)),
            format!("message M {{}} option a = {};", nested("[", "1", "]", depth)),
            format!("message M {{}} option (confluent.file_meta){} = 1;", ".a".repeat(depth)),
        ]
    };
    for text in texts(64) {
        let deepest = schema(&schema(&text).text(true).unwrap());
        assert_eq!(faults(&schema(&serialized(&deepest)), &deepest), Ok(Vec::new()));
        assert_eq!(deepest.decode(&[0], false).unwrap(), "{}");
    }
    let mut file = Output::default();
    file.bytes(4, nested_bytes("M", 3, 5000));
    for text in texts(65).into_iter().chain(texts(50_000)).chain([BASE64_STANDARD.encode(file)]) {
        assert_refused(parse(&text, &[]), "64 levels");
    }
}

#[test]
fn a_text_that_could_not_be_read_again_is_not_printed() {
    let text = format!("option a = {};", nested("{ a: 1, a: ", "1", "}", 40));
    assert_refused(schema(&text).text(false), "64 levels");
}

#[test]
fn a_schema_and_its_imports_share_the_limit_on_elements() {
    let half = ";".repeat(125_001);
    assert!(parse(&half, &[]).is_ok());
    assert_refused(parse(&half, &[["a", &half]]), "250000 declarations");
}

#[test]
fn a_short_text_cannot_imply_a_huge_one() {
    let long = "a".repeat(100_000);
    let names = format!("package {long}; enum E {{ {} }}", "A = 1;".repeat(2000));
    assert_refused(schema(&names).formatted_text("serialized"), "steps");
    let packages = format!("package {}a; message M {{}}", "a.".repeat(10_000));
    assert_refused(schema(&packages).formatted_text("serialized"), "steps");
    let ranges = format!("message M {{ extensions {}1 [a = {long}]; }}", "1,".repeat(200));
    assert_refused(schema(&ranges).text(true), "bytes of text");
}

#[test]
fn a_long_chain_of_imported_messages_is_compared_once_and_gives_100_reasons() {
    let [old, new] = ["bool", "float"].map(|kind| {
        let link =
            |it| format!("message M{it} {{ M{0} a = 1; M{0} b = 2; {kind} c = 3; }}", it + 1);
        let import = format!("syntax = 'proto3'; {}", (0..2000).map(link).collect::<String>());
        parse("message M { optional M0 m = 1; }", &[["i", &import]]).unwrap()
    });
    assert_eq!(faults(&new, &old).unwrap().len(), 100);
}

#[test]
fn a_record_nests_100_levels() {
    let schema = proto3("message M { M m = 1; google.protobuf.Any any = 2; }");
    let json = |depth: usize| nested("{\"m\":", "{}", "}", depth - 1);
    assert_eq!(schema.decode(&schema.encode(&json(100), None).unwrap(), false).unwrap(), json(100));
    assert_refused(schema.encode(&json(101), None), "100 levels");
    let mut payload = Output(vec![0]);
    payload.bytes(2, nested_bytes("/google.protobuf.Any", 2, 2000));
    assert_refused(schema.decode(&payload.0, false), "100 levels");
}
