//! The lines of exports.

use super::*;
use crate::records::batch::Omission;
use crate::records::lines::{FileType, Lines};
use crate::records::source::Status;

fn line(file_type: FileType, record: &Record) -> Result<String, Omission> {
    let mut lines = Lines::new(file_type, "t", MIB);
    lines.add(2, Status::Readable, record, &mut decoder("t"))?;
    Ok(lines.text)
}

#[test]
fn cells_that_a_spreadsheet_would_run_or_change_get_an_apostrophe() {
    let has_apostrophe = |text: &str| {
        let line = line(FileType::Csv, &record(b"", text.as_bytes(), "")).unwrap();
        line.contains(&format!(",\"'{text}\","))
    };
    for text in
        ["=1+1", " @A1", "\tx", "-x", "+49 30", "007", "1e5", "1/2", "9007199254740993", "'x"]
    {
        assert!(has_apostrophe(text), "{text}");
    }
    assert!(!["42", "tea", "e", "4f1c-77"].into_iter().any(has_apostrophe));
    let record = Record { key: None, ..record(b"", &[0, 0, 0, 0, 7, 84], "a=1\nb") };
    let expected = "2,0,1970-01-01T00:00:00.000Z,,,\"{\"\"n\"\":42}\",\"a=1\nb\"\r\n";
    assert_eq!(line(FileType::Csv, &record).unwrap(), expected);
}

#[test]
fn json_lines_have_the_stored_bytes() {
    let line = |headers| line(FileType::JsonLines, &record(b"\xff", b"\"a\\\r\n", headers));
    let expected = r#"{"topic":"t","partition":2,"timestamp":0,"key_base64":"/w==","value":"\"a\\\u000d\n","headers_base64":[["a","MQ=="],["a","AA=="],["b",null]]}"#;
    assert_eq!(line("a=1\na=hex:00\nb"), Ok(format!("{expected}\n")));
    assert_eq!(line("hex:ff=1"), Err(Omission::HeaderName));
}

#[test]
fn a_line_that_does_not_fit_tells_its_size() {
    let record = record(b"k", b"v", "");
    let mut lines = Lines::new(FileType::Csv, "t", 10);
    assert_eq!(lines.add(2, Status::Readable, &record, &mut decoder("t")), Ok(false));
    assert_eq!(
        (lines.text.len(), lines.next_line_bytes),
        (0, line(FileType::Csv, &record).unwrap().len())
    );
}

#[test]
fn a_line_for_which_there_is_no_room_is_left_out_alone() {
    let large = record(b"k", &[b'v'; 200], "");
    let mut lines = Lines::new(FileType::Csv, "t", 100);
    lines.refused_line_bytes = Some(line(FileType::Csv, &large).unwrap().len());
    let outcomes = [large, record(b"k", b"v", "")]
        .map(|it| lines.add(2, Status::Readable, &it, &mut decoder("t")));
    assert_eq!(outcomes, [Err(Omission::LineLength), Ok(true)]);
}

#[test]
fn only_csv_has_the_records_of_transactions_that_are_not_known_to_be_committed() {
    let [csv, json] = [FileType::Csv, FileType::JsonLines].map(|it| Lines::new(it, "t", MIB));
    for status in [Status::Aborted, Status::Uncommitted] {
        assert!(matches!(csv.takes_transactional(status), Ok(true)));
        assert!(matches!(json.takes_transactional(status), Ok(false)));
    }
    assert!(matches!(json.takes_transactional(Status::Readable), Ok(true)));
    assert!(matches!(csv.takes_transactional(Status::HeldBack), Ok(true)));
    assert!(matches!(json.takes_transactional(Status::HeldBack), Err(Omission::HeldBack)));
}
