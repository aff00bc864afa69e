//! Schemas that come or go as descriptors.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::Message;
use prost_types::FileDescriptorProto;

use super::{Schema, assert_refused, one_line, parse, proto3, schema, serialized};
use crate::protobuf::built_in;

fn descriptor(schema: &Schema) -> FileDescriptorProto {
    FileDescriptorProto::decode(&BASE64_STANDARD.decode(serialized(schema)).unwrap()[..]).unwrap()
}

#[test]
fn a_descriptor_loses_all_custom_options_but_those_of_confluent() {
    // protoc made this of a source in which `G` is a group, and which sets the option `mine`.
    let sent = "\
        CgdhLnByb3RvGhRjb25mbHVlbnQvbWV0YS5wcm90bxogZ29vZ2xlL3Byb3RvYnVmL2Rlc2NyaXB0b3IucHJvdG8i\
        UQoBTRIpCgFiGAEgASgMOgVcMzQ0IEIUgkQREgoKBXNjYWxlEgEyGgNQSUlSAWISEgoBZxgCIAMoCjIELk0uR1IB\
        ZxoDCgFHSggIBRCAgICAAjoxCgRtaW5lEhwuZ29vZ2xlLnByb3RvYnVmLkZpbGVPcHRpb25zGIgnIAEoBVIEbWlu\
        ZUIJSAFaAWfAuAIB";
    let stored = r#"import "confluent/meta.proto"; import "google/protobuf/descriptor.proto";
        option optimize_for = SPEED; option go_package = "g";
        message M { reserved 5 to max; optional bytes b = 1 [
            (confluent.field_meta) = { params: [ { value: "2", key: "scale" } ], tags: [ "PII" ] },
            default = "ä ", json_name = "b" ];
          repeated group G = 2 [json_name = "g"] {} }
        extend .google.protobuf.FileOptions { optional int32 mine = 5000 [json_name = "mine"]; }"#;
    for text in [sent, &serialized(&schema(stored))] {
        assert_eq!(one_line(schema(text).text(false)), one_line(Ok(stored.to_owned())));
    }
}

#[test]
fn a_descriptor_has_the_entries_and_oneofs_that_libraries_demand() {
    let file = descriptor(&proto3(
        "package p; message M { map<bool, N> by_id = 1;
        optional int32 a = 2; oneof _a { N n = 3; } message N {} }",
    ));
    let message = &file.message_type[0];
    assert_eq!(Vec::from_iter(message.nested_type.iter().map(|it| it.name())), ["N", "ByIdEntry"]);
    assert_eq!(Vec::from_iter(message.oneof_decl.iter().map(|it| it.name())), ["_a", "X_a"]);
    let fields = Vec::from_iter(message.field.iter().map(|it| (it.type_name(), it.oneof_index)));
    assert_eq!(fields, [(".p.M.ByIdEntry", None), ("", Some(1)), (".p.M.N", Some(0))]);
}

#[test]
fn a_descriptor_depends_on_what_exists_and_what_it_needs() {
    let text = "import 'missing'; import public 'b';
        message M { optional A a = 1; optional google.type.Date d = 2; }";
    let file =
        descriptor(&parse(text, &[["a", "message A {}"], ["b", "import public 'a';"]]).unwrap());
    assert_eq!(file.dependency, ["b", "google/type/date.proto"]);
    assert_eq!(file.public_dependency, [0]);
}

#[test]
fn a_name_in_a_descriptor_cannot_add_statements() {
    let file = FileDescriptorProto { package: Some("p; import 'a'".into()), ..Default::default() };
    assert_refused(parse(&BASE64_STANDARD.encode(file.encode_to_vec()), &[]), "not a valid name");
}

#[test]
fn all_built_in_files_link() {
    let imports =
        Vec::from_iter(built_in::files().iter().map(|it| format!("import '{}';", it.name)));
    let schema = proto3(&(imports.concat() + "message M {}"));
    assert_eq!(descriptor(&schema).dependency.len(), 31);
    assert_eq!(schema.decode(&[0], false).unwrap(), "{}");
}

#[test]
fn an_enum_in_the_former_normal_form_still_has_zero_as_its_default() {
    let stored = proto3("message M { E e = 1; } enum E { FAILED = -1; NEW = 0; }");
    assert_eq!(descriptor(&stored).enum_type[0].value[0].name(), "NEW");
    assert_eq!(stored.decode(&[0], false).unwrap(), r#"{"e":"NEW"}"#);
}
