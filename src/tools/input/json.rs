//! The plans that are JSON: an object with a version and one list of objects.

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

use super::{Notes, nearest, suggestion};

/// How many characters an error quotes before and after its place.
const EXCERPT: [usize; 2] = [40, 20];

pub trait JsonPlan: DeserializeOwned {
    /// The member that has the list.
    const LIST: &str;
    /// The members of the list's entries.
    const MEMBERS: &[&str];
}

#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct JsonError {
    message: String,
    /// Whether the text is JSON, but of another shape.
    pub is_data: bool,
}

/// Refuses a repeated member and a second object, of which Kafka's tools drop a part.
pub fn parse<T: JsonPlan>(text: &str, notes: &mut Notes) -> Result<T, JsonError> {
    let text = without_remark(text, notes);
    let file: Value = serde_json::from_str(text).map_err(|error| explain(&error, text))?;
    note_unknown_members(&file, &["version", T::LIST], "top level", notes);
    let entries = file[T::LIST].as_array().map_or(&[][..], Vec::as_slice);
    // serde would take the elements of an array for an object's members, in their order.
    if file.as_array().is_some_and(|elements| !elements.is_empty()) {
        let form = format!(r#"{{"version": 1, "{}": [...]}}"#, T::LIST);
        return Err(shape_error(format!("the file is a list, but must have the form {form}")));
    }
    for (entry, number) in entries.iter().zip(1..) {
        if entry.is_array() {
            let members = T::MEMBERS.join(", ");
            return Err(shape_error(format!(
                "entry {number} is a list, not an object of {members}"
            )));
        }
        note_unknown_members(entry, T::MEMBERS, &format!("entry {number}"), notes);
    }
    let plan = serde_json::from_str(text).map_err(|error| explain(&error, text))?;
    if entries.is_empty() {
        notes.add(format!("the plan is empty: it lists no \"{}\".", T::LIST));
    }
    Ok(plan)
}

/// People save a plan together with the sentence that the tool has printed after it.
fn without_remark<'a>(text: &'a str, notes: &mut Notes) -> &'a str {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    let Some(Ok(_)) = values.next() else { return text };
    let (plan, rest) = text.split_at(values.byte_offset());
    // A brace is another plan, or shows that this one was closed too early.
    if rest.trim().is_empty() || rest.contains(['{', '}']) {
        return text;
    }
    notes.add("the text after the plan is ignored.");
    plan
}

fn shape_error(message: String) -> JsonError {
    JsonError { message, is_data: true }
}

fn note_unknown_members(object: &Value, known: &[&str], place: &str, notes: &mut Notes) {
    let names = object.as_object().into_iter().flat_map(|members| members.keys());
    for name in names.filter(|name| !known.contains(&name.as_str())) {
        let hint = suggestion(nearest(name, known));
        notes.add_at(place, format!("the member {name:?} is ignored.{hint}"));
    }
}

/// Plans are often one long line, in which a column tells little.
fn explain(error: &serde_json::Error, text: &str) -> JsonError {
    let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
    let column = line.char_indices().take_while(|(index, _)| *index < error.column()).count();
    let start = column.saturating_sub(EXCERPT[0]);
    let excerpt = line.chars().take(column + EXCERPT[1]).skip(start);
    let excerpt: String = excerpt.map(|it| if it.is_control() { ' ' } else { it }).collect();
    let message = match excerpt.trim() {
        _ if text.trim().is_empty() => "the file is empty".to_owned(),
        "" => error.to_string(),
        excerpt => format!("{error}, near: {excerpt}"),
    };
    JsonError { message, is_data: error.is_data() }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[derive(Debug, serde::Deserialize)]
    struct Plan {
        #[serde(default)]
        partitions: Vec<BTreeMap<String, i32>>,
    }

    impl JsonPlan for Plan {
        const LIST: &str = "partitions";
        const MEMBERS: &[&str] = &["partition", "log_dirs"];
    }

    fn read(text: &str) -> (Result<usize, String>, Vec<String>) {
        let mut notes = Notes::default();
        let plan = parse::<Plan>(text, &mut notes).map_err(|error| error.to_string());
        (plan.map(|plan| plan.partitions.len()), notes.lines())
    }

    #[test]
    fn a_clean_plan_has_no_notes() {
        assert_eq!(read(r#"{"version": 1, "partitions": [{"partition": 0}]}"#), (Ok(1), vec![]));
    }

    #[test]
    fn unknown_members_are_named_with_their_entries() {
        let (count, notes) =
            read(r#"{"partitions": [{"logDirs": 1}, {"size\n": 1}, {"logDirs": 1}]}"#);
        assert_eq!(count, Ok(3));
        let expected = [
            r#"entry 1, entry 3: the member "logDirs" is ignored. Did you mean log_dirs?"#,
            r#"entry 2: the member "size\n" is ignored."#,
        ];
        assert_eq!(notes, expected);
    }

    #[test]
    fn a_sentence_after_the_plan_is_pointed_out() {
        let (count, notes) = read("{\"partitions\": [{}]}\n\nSave this to roll back\n");
        assert_eq!((count, notes), (Ok(1), vec!["the text after the plan is ignored.".to_owned()]));
    }

    #[test]
    fn an_empty_plan_is_pointed_out() {
        for text in ["{}", "[]", r#"{"partitions": []}"#, r#"{"Partitions": [{"partition": 0}]}"#] {
            let (count, notes) = read(text);
            assert_eq!(count, Ok(0));
            assert!(notes.last().unwrap().starts_with("the plan is empty"), "{text}");
            assert_eq!(notes[0].ends_with("Did you mean partitions?"), text.contains('P'));
        }
    }

    #[test]
    fn a_list_is_not_taken_for_an_object() {
        for [text, start] in [
            [r#"[{"partition": 0}]"#, "the file is a list"],
            [r#"[[{"partition": 0}]]"#, "the file is a list"],
            [r#"{"partitions": [{}, [0, 1]]}"#, "entry 2 is a list"],
        ] {
            assert!(read(text).0.unwrap_err().starts_with(start), "{text}");
        }
    }

    #[test]
    fn an_error_quotes_its_place() {
        let long = format!(r#"{{"partitions": [{}{{"partition": "é"}}]}}"#, "{}, ".repeat(99));
        for [text, ending] in [
            [&*long, r#"{}, {"partition": "é"}]}"#],
            ["{\n  // ours\n}", "line 2 column 3, near: // ours"],
            ["{“partitions”: []}", "near: {“partitions”: []}"],
            ["{}\n{\"version\": 1}", r#"near: {"version": 1}"#],
            ["{\"partitions\": [],\n\"partitions\": []}", r#"near: "partitions": []}"#],
            [" \n", "the file is empty"],
        ] {
            let error = read(text).0.unwrap_err();
            assert!(error.ends_with(ending) && error.len() < 150, "{error}");
        }
    }
}
