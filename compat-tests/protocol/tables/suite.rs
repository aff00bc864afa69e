//! The `tables` suite: compares Ottla's message and record schemas, at every version, and its error
//! codes with those in Kafka's jars.

use crate::context::RunContext;
use crate::verdict::TestResult;
use crate::wire::codec::default_value;
use crate::wire::schema::{Field, FieldType, Message, Schemas, Versions};
use ottla_protocol::error::ErrorCode;
use std::collections::BTreeSet;
use std::process::Command;

/// The messages and fields that only Ottla's nodes send to each other.
const PRIVATE_MESSAGES: &str = "Ottla";
const FIRST_PRIVATE_TAG: u32 = 20_000;

pub fn run(context: &RunContext) -> Result<Vec<TestResult>, String> {
    let kafka = Schemas::load(&context.schemas_dir())?;
    let ours = Schemas::parse(&ottla_protocol::schema::to_json())?;
    let mut tests: Vec<TestResult> = ours
        .all()
        .filter(|message| !message.name.starts_with(PRIVATE_MESSAGES))
        .map(|message| {
            TestResult::new(format!("schema {}", message.name), compare_schema(&kafka, message))
        })
        .collect();
    tests.push(TestResult::new("error codes", compare_error_codes(context, ErrorCode::ALL)));
    Ok(tests)
}

/// The tables are compiled into the harness, so the defects go into copies and not into a binary.
pub fn self_check(context: &RunContext) -> Result<Vec<TestResult>, String> {
    type Defect = fn(&mut Message);
    let defects: [(&str, Defect, &str); 6] = [
        ("a version too many", |request| request.valid.max += 1, "Kafka's versions"),
        ("a late flexible version", |request| request.flexible.min += 1, "flexible with Kafka"),
        ("a lost field", |request| drop(request.fields.pop()), "ours None"),
        ("swapped fields", |request| request.fields.swap(0, 1), r#"ours Some("acks"#),
        ("another type", |request| request.fields[1].kind = FieldType::Int8, "acks int8"),
        ("a refused null", |request| request.fields[0].nullable = Versions::NONE, "null:false"),
    ];
    let kafka = Schemas::load(&context.schemas_dir())?;
    let ours = Schemas::parse(&ottla_protocol::schema::to_json())?;
    let mut tests = Vec::new();
    for (name, plant, complaint) in defects {
        let mut request = ours.request("Produce")?.clone();
        plant(&mut request);
        tests.push(expect_complaint(name, compare_schema(&kafka, &request), complaint));
    }
    let result = compare_error_codes(context, &ErrorCode::ALL[1..]);
    tests.push(expect_complaint("a lost error code", result, ErrorCode::ALL[0].name()));
    Ok(tests)
}

fn expect_complaint(name: &str, result: Result<(), String>, complaint: &str) -> TestResult {
    match result {
        Err(reason) if reason.contains(complaint) => TestResult::pass(name),
        other => TestResult::fail(name, format!("no `{complaint}` in {other:?}")),
    }
}

fn compare_schema(kafka: &Schemas, ours: &Message) -> Result<(), String> {
    let theirs = kafka.get(&ours.name).ok_or("Kafka has no such message")?;
    if ![theirs.valid, theirs.declared].contains(&ours.valid) {
        return Err(format!("Kafka's versions are {:?}, ours {:?}", theirs.valid, ours.valid));
    }
    for version in ours.valid.min..=ours.valid.max {
        let flexible = |message: &Message| message.flexible.contains(version);
        if flexible(theirs) != flexible(ours) {
            return Err(format!("v{version}: flexible with Kafka: {}", flexible(theirs)));
        }
        let mut left = Vec::new();
        let mut right = Vec::new();
        describe_fields(&theirs.fields, version, "", &mut left);
        describe_fields(&ours.fields, version, "", &mut right);
        // Ottla accepts the null that librdkafka pushes when it has no metrics.
        if ours.name == "PushTelemetryRequest" {
            right.iter_mut().for_each(|line| *line = line.replace("null:true", "null:false"));
        }
        let index = left.iter().zip(&right).position(|(l, r)| l != r);
        if let Some(index) =
            index.or((left.len() != right.len()).then_some(left.len().min(right.len())))
        {
            let left = left.get(index);
            let right = right.get(index);
            return Err(format!("v{version}: Kafka {left:?}, ours {right:?}"));
        }
    }
    Ok(())
}

/// Appends one line per field of a version: regular fields in order, then tagged fields by tag.
fn describe_fields(fields: &[Field], version: i16, path: &str, out: &mut Vec<String>) {
    let present = fields.iter().filter(|f| f.versions.contains(version));
    let tag = |f: &Field| f.tagged.filter(|(_, v)| v.contains(version)).map(|(tag, _)| tag);
    let mut present: Vec<&Field> = present.filter(|f| tag(f) < Some(FIRST_PRIVATE_TAG)).collect();
    present.sort_by_key(|f| tag(f).map_or(-1, i64::from));
    for field in present {
        // Kafka writes camelCase, we write snake_case.
        let name = field.name.replace('_', "").to_lowercase();
        let nullable = field.nullable.contains(version);
        let default = match field.kind {
            FieldType::Struct(_) | FieldType::Array(_) | FieldType::Records => String::new(),
            _ => default_value(field, version).to_string(),
        };
        let kind = type_name(&field.kind);
        out.push(format!(
            "{path}{name} {kind} null:{nullable} tag:{:?} default:{default}",
            tag(field)
        ));
        if let Some(inner) = nested_fields(&field.kind) {
            describe_fields(inner, version, &format!("{path}{name}."), out);
        }
    }
}

fn type_name(kind: &FieldType) -> String {
    match kind {
        FieldType::Struct(_) => "struct".into(),
        FieldType::Array(element) => format!("array of {}", self::type_name(element)),
        other => format!("{other:?}").to_lowercase(),
    }
}

fn nested_fields(kind: &FieldType) -> Option<&[Field]> {
    match kind {
        FieldType::Struct(fields) => Some(fields),
        FieldType::Array(element) => nested_fields(element),
        _ => None,
    }
}

fn compare_error_codes(context: &RunContext, codes: &[ErrorCode]) -> Result<(), String> {
    let mut java = Command::new("java");
    java.arg("-cp").arg(format!("{}/*", context.kafka_jars().display()));
    java.arg(context.root_dir.join("protocol/tables/Errors.java"));
    let printed = java.output().map_err(|e| format!("java: {e}"))?;
    let printed = String::from_utf8_lossy(&printed.stdout).to_string();
    let kafka: BTreeSet<String> = printed.lines().map(String::from).collect();
    let line =
        |code: &ErrorCode| format!("{} {} {}", *code as i16, code.name(), code.is_retriable());
    let ours: BTreeSet<String> = codes.iter().map(line).collect();
    match kafka.symmetric_difference(&ours).next() {
        None if !kafka.is_empty() => Ok(()),
        difference => Err(format!("only one side has {difference:?}")),
    }
}
