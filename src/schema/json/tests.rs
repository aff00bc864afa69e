//! JSON Schema's texts, verdicts, references, records and limits.

use crate::tests::{assert_refused, listed, nested, parse, quoted, summary};
use crate::{Origin, Policy, Schema, SchemaType::Json};

fn schema(text: &str) -> Schema {
    importer(text, &[])
}

fn importer(text: &str, imports: &[(&str, &str)]) -> Schema {
    let text = text.replace("V4", "'$schema':'http://json-schema.org/draft-04/schema#'");
    let text = text.replace("V2020", "'$schema':'https://json-schema.org/draft/2020-12/schema'");
    parse(Json, &text, imports).expect(&text)
}

fn faults(reader: &str, writer: &str) -> String {
    summary(schema(reader).incompatibilities(&schema(writer), Policy::Strict))
}

/// Definitions, each of which is `link` with the next for `NEXT`.
fn chain(length: usize, link: &str, last: &str) -> String {
    let links = listed(length, |n| link.replace("NEXT", &format!("{{'$ref':'#/d/{}'}}", n + 1)));
    format!("{{'$ref':'#/d/0','d':[{links},{last}]}}")
}

#[test]
fn all_recorded_texts_and_verdicts_are_ours() {
    let recording = include_str!("../../../compat-tests/registry/recorded/json-verdicts.json");
    let recording: serde_json::Value = recording.parse().unwrap();
    let rows = recording["schemas"].as_array().unwrap();
    let schemas: Vec<_> = rows.iter().map(|row| schema(row["sent"].as_str().unwrap())).collect();
    assert_eq!(schemas.len(), 52);
    for (row, writer) in rows.iter().zip(&schemas) {
        assert_eq!(writer.text(false).unwrap(), row["stored"]);
        assert_eq!(writer.text(true).unwrap(), row["normalized"]);
        let messages =
            schemas.iter().map(|it| it.incompatibilities(writer, Policy::Strict).unwrap());
        let verdicts: String = messages.map(|it| if it.is_empty() { '1' } else { '0' }).collect();
        assert_eq!(verdicts, row["may_be_followed_by"], "after {}", row["sent"]);
    }
}

#[test]
fn a_refusal_names_the_keyword_and_both_values() {
    let [reader, writer] =
        [5, 9].map(|n| schema(&format!("{{'properties':{{'a':{{'maxLength':{n}}}}}}}")));
    let message = "{errorType:'MAX_LENGTH_DECREASED', description:'At #/properties/a/maxLength, \
        the reader's schema has 5 where the writer's schema has 9'}";
    assert_eq!(reader.incompatibilities(&writer, Policy::Strict).unwrap(), [message]);
}

#[test]
fn a_reader_may_loosen_and_not_tighten() {
    for (tight, loose, expected) in [
        ("{'multipleOf':0.07}", "{'multipleOf':0.01}", "MULTIPLE_OF_EXPANDED #/multipleOf"),
        ("{'maximum':1e20}", "{'maximum':100000000000000000001}", "MAXIMUM_DECREASED #/maximum"),
        ("{V2020,'contains':{}}", "{V2020,'type':'array'}", "MIN_CONTAINS_ADDED #/minContains"),
        (
            "{V2020,'dependentRequired':{'a':['b','c']}}",
            "{'dependencies':{'a':['b']}}",
            "DEPENDENCY_ARRAY_EXTENDED #/dependencies/a",
        ),
        (
            "{V2020,'items':{'unevaluatedProperties':false}}",
            "{V2020,'items':{'type':'object'}}",
            "UNEVALUATED_PROPERTIES_REMOVED #/items/unevaluatedProperties",
        ),
        (
            "{V2020,'type':['null','string'],'maxLength':1}",
            "{'type':['string','null']}",
            "COMBINED_TYPE_SUBSCHEMAS_CHANGED #/, MAX_LENGTH_ADDED #/maxLength",
        ),
    ] {
        assert_eq!([faults(loose, tight), faults(tight, loose)], ["", expected]);
    }
}

#[test]
fn the_lenient_policy_lets_only_optional_properties_come() {
    let writer = schema("{'type':'object'}");
    let reader =
        schema("{'properties':{'a':{'type':'null'},'b':{'type':'null'}},'required':['b']}");
    let faults = summary(reader.incompatibilities(&writer, Policy::Lenient));
    assert_eq!(faults, "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL #/properties/b");
}

#[test]
fn a_branch_gives_up_its_partner_to_one_that_has_no_other() {
    let choice = |a, b| format!("{{'oneOf':[{{'maximum':{a}}},{{'maximum':{b}}}]}}");
    assert_eq!(faults(&choice(9, 2), &choice(1, 8)), "");
    assert_ne!(faults(&choice(9, 2), &choice(3, 8)), "");
}

#[test]
fn references_lead_into_imports_for_verdicts_and_for_records() {
    for (text, name, import) in [
        ("{'items':{'$ref':'./a.json'}}", "a.json", "{IT}"),
        ("{'$id':'urn:x','items':{'$ref':'a#/x%20~1'}}", "a", "{'x /':{IT}}"),
        ("{'$id':'x://h/p/q','items':{'$ref':'../a'}}", "x://h/a", "{IT}"),
        ("{V4,'id':'x://h/q','items':{'$ref':'x://h/a#n'}}", "a", "{'d':{'id':'#n',IT}}"),
        ("{V2020,'items':{'$ref':'x://h#n'}}", "a", "{'$id':'x://h','d':{'$anchor':'n',IT}}"),
        ("{'$ref':'a'}", "a", "{'items':{'$ref':'#/$defs/d'},'definitions':{'d':{IT}}}"),
    ] {
        let [reader, writer] = ["'type':'integer'", "'type':'number'"]
            .map(|it| importer(text, &[(name, &import.replace("IT", it))]));
        assert_eq!(
            summary(reader.incompatibilities(&writer, Policy::Strict)),
            "TYPE_NARROWED #/items"
        );
        assert_refused(reader.encode("[1.5]", None), "at #/0");
        assert_eq!(writer.encode("[ 1.50 ]", None).unwrap(), b"[1.50]");
    }
}

#[test]
fn only_a_new_schema_must_be_valid() {
    for (text, reason) in [
        ("[]", "no object"),
        ("{'description':null}", "must be a string"),
        ("{'maxLength':99999999999}", "32 bits"),
        ("{'pattern':'*a'}", "the pattern *a"),
        ("{'properties':{'a':{'type':'int'}}}", "schema a: type must be"),
        ("{'exclusiveMaximum':true}", "must be a number"),
        ("{'pattern':'(a'}", "the pattern (a"),
        ("{'$ref':'#/nothing'}", "#/nothing is neither"),
        ("{'$ref':'other.json'}", "nothing is fetched"),
    ] {
        assert_refused(parse(Json, text, &[]), reason);
        assert!(Schema::parse(Json, &quoted(text), &[], Origin::Stored).is_ok());
    }
}

#[test]
fn records_are_checked_by_the_rules_of_their_draft() {
    for (text, valid, invalid) in [
        ("{'items':[{}],'additionalItems':false}", "[1]", "[1,2]"),
        ("{V4,'maximum':1,'exclusiveMaximum':true}", "0", "1"),
        ("{V2020,'prefixItems':[{'type':'null'}],'items':false}", "[null]", "[null,1]"),
        (
            "{V2020,'allOf':[{'properties':{'a':{}}}],'unevaluatedProperties':false}",
            "{'a':1}",
            "{'b':1}",
        ),
        ("{'$schema':'urn:x','format':'date','examples':1}", "'2020-01-31'", "'today'"),
        ("{'dependencies':{'a':['b'],'c':false}}", "{'a':1,'b':2}", "{'a':1}"),
        ("{'pattern':'^\\\\w{1,200}$'}", "'a'", "'é'"),
        ("{'pattern':'^(?!admin)[a-z]+$'}", "'ada'", "'admin'"),
        ("{'patternProperties':{'^(?!x-)':false}}", "{'x-a':1}", "{'a':1}"),
        ("{'format':'idn-email'}", "'Zoë@Bücher.example'", "'Zoë'"),
        (r"{'pattern':'^\\S+$'}", "'é'", "'\u{a0}'"),
        (r"{'pattern':'^[^[\\]]+$'}", "'a'", "'a['"),
        (r"{'pattern':'^a[^]*[^\\0]$'}", r"'a\nb'", r"'a\u0000'"),
        (r"{'pattern':'^\\uD83D\\uDE00+$'}", "'😀😀'", "'😁'"),
        (r"{'pattern':'^[\\uD83D\\uDE00-\\uD83D\\uDE4F]$'}", "'😁'", "'🚀'"),
        ("{'pattern':'^[a-z&&]+$'}", "'a&b'", "'A'"),
        ("{'pattern':'^[a-z&&[^b]]$'}", "'a'", "'b'"),
        ("{'pattern':'^--[+--][--/][a~~]$'}", "'--,.~'", "'--..~'"),
        (r"{'pattern':'^caf\\b'}", "'café'", "'cafeé'"),
        (r"{'pattern':'^é\\B[\\b]'}", r"'é\b'", "'éb'"),
        ("{'format':'iri'}", "'x://bücher.example/é'", "'é'"),
        ("{'format':'regex'}", "'(?=a)'", "'(a'"),
        ("{'multipleOf':0.01}", "19.99", "19.995"),
        ("{'multipleOf':0.16}", "1e999999999", "1e-999999999"),
        ("{'maximum':0.1}", "0.10", "0.10000000000000000001"),
        ("{'exclusiveMinimum':-1e30}", "-9e29", "-10e29"),
        ("{'type':'integer'}", "1.5e400", "1.00000000000000000001"),
        (
            "{'enum':[{'a':1e20,'b':0}]}",
            "{'b':-0.0,'a':10e19}",
            "{'a':100000000000000000001,'b':0}",
        ),
        ("{'uniqueItems':true}", "[[[],1],[[1]],'1',1]", "[1,1.0]"),
        ("{'maxLength':1,'minProperties':1}", "'é'", "{}"),
        ("{'required':['a'],'propertyNames':{'const':'a'}}", "{'a':1}", "{'a':1,'b':1}"),
        ("{'oneOf':[{'minimum':1},{'not':{'minimum':3}}]}", "3", "2"),
        ("{'if':{'minimum':5},'then':{'const':7},'else':{'const':1}}", "1", "5"),
        ("{V2020,'contains':{'const':1},'maxContains':1}", "[1,2]", "[1,1]"),
        ("{V2020,'anyOf':[{},{'items':{'const':1}}],'unevaluatedItems':false}", "[1]", "[2]"),
        (
            "{V2020,'$dynamicAnchor':'n','maxItems':1,'$ref':'t',
            '$defs':{'t':{'$id':'t','$dynamicAnchor':'n','items':{'$dynamicRef':'#n'}}}}",
            "[[1]]",
            "[[1,2]]",
        ),
    ] {
        let schema = schema(text);
        assert_eq!(schema.encode(&quoted(valid), None), Ok(quoted(valid).into_bytes()));
        assert_refused(schema.encode(&quoted(invalid), None), "does not fit");
    }
}

#[test]
fn a_fault_is_found_at_the_end_of_a_long_chain_with_countless_paths() {
    let link = "{'properties':{'a':NEXT,'b':NEXT,'c':{'$ref':'#/d/0'}}}";
    let [tight, loose] = ["{'type':'null'}", "{}"].map(|last| chain(1000, link, last));
    assert_eq!(faults(&loose, &tight), "");
    assert!(faults(&tight, &loose).contains("TYPE_CHANGED"));
}

#[test]
fn thousands_of_branches_are_paired() {
    let choice = |first: usize| {
        format!("{{'oneOf':[{}]}}", listed(3000 - first, |n| format!("{{'const':{}}}", first + n)))
    };
    assert_eq!(faults(&choice(0), &choice(1)), "");
    assert_eq!(faults(&choice(1), &choice(0)), "SUM_TYPE_NARROWED #/");
}

#[test]
fn a_thousand_events_are_paired_when_all_change_and_move() {
    let event =
        |tag, max| format!("{{'properties':{{'tag':{{'const':{tag}}},'n':{{'maximum':{max}}}}}}}");
    let [writer, reader] = [listed(1000, |n| event(n, 1)), listed(1000, |n| event(999 - n, 2))]
        .map(|events| format!("{{'oneOf':[{events}]}}"));
    assert_eq!(faults(&reader, &writer), "");
}

#[test]
fn patterns_cover_the_properties_that_they_match_in_java() {
    for (pattern, covered, other) in [
        (r"^\S{1,2048}$", "é", "a b"),
        (r"^\p{L}{1,255}$", "é", "1"),
        (r"^\p{L}{1,3}$", "abc", "abcd"),
        (r"^[\s-_a]+$", "a- _", "A"),
        (r"^[^\uD800-\uDFFF]+$", "a", ""),
        (r"\Q(.\E", "(.", "(a"),
        (r"^(?!_)\p{Alnum}\W", "aé", "éé"),
    ] {
        let reader = format!("{{'patternProperties':{{{pattern:?}:{{}}}}}}");
        let reads =
            |name| faults(&reader, &format!("{{'properties':{{'{name}':{{}}}}}}")).is_empty();
        assert_eq!([covered, other].map(reads), [true, false], "{pattern}");
    }
}

#[test]
fn the_deepest_schemas_and_records_fit_the_stack() {
    for (before, after, depth) in [("{'items':", "}", 499), ("{'anyOf':[", "]}", 249)] {
        let [tight, loose] = ["{'type':'null'}", "{}"].map(|it| nested(before, it, after, depth));
        assert_eq!(schema(&tight).text(true), Ok(quoted(&tight)));
        assert_ne!(faults(&tight, &loose), "");
    }
    let deep = schema(&nested("{'additionalProperties':", "{}", "}", 499));
    let record = |depth| quoted(&nested("{'a':", "1", "}", depth));
    assert!(deep.encode(&record(499), None).is_ok());
    assert!(deep.encoding_bytes("1") < 1 << 20);
    for endless in ["{'if':{},'then':{'$ref':'#'}}", "{'oneOf':[{'not':{'$ref':'#'}}]}"] {
        assert_refused(schema(endless).encode("1", None), "nested too deeply");
    }
}

#[test]
fn a_check_of_a_record_that_would_not_end_is_refused() {
    assert_refused(schema("{'$ref':'#'}").encode("1", None), "nested too deeply");
    let doubling = schema(&chain(30, "{'allOf':[NEXT,NEXT]}", "{'type':'string'}"));
    assert_refused(
        doubling.encode(&quoted(&nested("'", &"a".repeat(9000), "'", 1)), None),
        "too complex",
    );
}

#[test]
fn a_refused_record_is_told_the_place_and_the_rule() {
    let schema = schema("{'items':{'required':['a'],'properties':{'a':{'maximum':1}}}}");
    assert_refused(schema.encode(r#"[1,{"b":0,"a":2}]"#, None), "#/1/a: it breaks maximum: 1");
    assert_refused(schema.encode("[{}]", None), "#/0: the property a is missing");
}

#[test]
fn a_pattern_takes_long_and_many_texts_but_does_not_backtrack_for_ever() {
    let texts = format!("[{},'{}']", listed(5000, |n| format!("'{n}'")), "a".repeat(200_000));
    let filled = schema("{'items':{'pattern':'^(?! *$).+$'}}");
    assert_eq!(filled.encode_plain(&quoted(&texts), None).err(), None);
    let explosive = schema(r"{'not':{'pattern':'^(a|a?)+\\1b'}}");
    assert_refused(
        explosive.encode(&format!("\"{}cb\"", "a".repeat(50)), None),
        "backtracks too much",
    );
}
