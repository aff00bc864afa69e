//! A record's way through the form.

use super::*;
use crate::Params;
use crate::records::dead_letter::DeadLetter;
use crate::records::draft::{Draft, are_editable, framed_like, header_lines};
use crate::records::produce::build_batch;
use crate::records::send::{fingerprint, is_original};
use ottla_protocol::batch::{RecordHeader, records};

/// What comes back when a browser sends `original` with a word replaced.
fn edited(original: &Draft, old: &str, new: &str) -> Draft {
    let shown = original.text.replace("\r\n", "\n").replace('\r', "\n");
    let form = form_urlencoded::Serializer::new(String::new())
        .append_pair("value", &shown.replace(old, new).replace('\n', "\r\n"))
        .append_pair("value_format", &original.format.to_string())
        .finish();
    Draft::of_form(&Params::parse("send", "", form.as_bytes()), Side::Value).unwrap()
}

fn resent(value: &str, old: &str, new: &str) -> String {
    let record = record(b"", value.as_bytes(), "");
    let original = Draft::of_record(&record, Side::Value, &mut decoder("t")).unwrap();
    assert!(edited(&original, old, old).is_unedited(&original), "{value:?}");
    let mut draft = edited(&original, old, new);
    assert!(!draft.is_unedited(&original));
    draft.restore_line_ends(&original.text, &unlimited()).unwrap();
    draft.text
}

#[test]
fn an_edit_changes_no_other_byte() {
    let random = Random::seeded(1);
    for _ in 0..500 {
        let blanks = || any_text(&random, &["\r\n", "\n", "\r", " ", "\t"], 4);
        let text = || any_text(&random, &[r"\u00e9", r"\/", "é", "\u{feff}", "\u{85}", "\""], 3);
        let value =
            format!(r#"{}["{}",{}"tea",1.10{}]{}"#, blanks(), text(), blanks(), blanks(), blanks());
        assert_eq!(resent(&value, "tea", "mate"), value.replace("tea", "mate"));
    }
    assert_eq!(resent("a\r\nb\r\nc\nd", "b", "b\nnew"), "a\r\nb\r\nnew\nc\nd");
}

#[test]
fn an_edited_payload_names_its_schema_as_the_original_does() {
    let framed =
        |value: &[u8], headers| framed_like(&record(b"", value, headers), Side::Value, &[0, 9]);
    assert_eq!(framed(&[0, 0, 0, 0, 7, 0, 84], ""), Some(vec![0, 0, 0, 0, 7, 0, 9]));
    assert_eq!(framed(&[1; 18], ""), Some([&[1; 17][..], &[0, 9]].concat()));
    assert_eq!(framed(&[84], "__value_schema_id=hex:000000000700"), Some(vec![9]));
    assert_eq!(framed(&[84], "__value_schema_id=hex:00000000070202"), None);
}

#[test]
fn any_headers_come_back_from_the_form_unchanged() {
    let random = Random::seeded(1);
    let pieces = ["a", "=", ":", " ", "hex:", "00", "\n", "\r", "\0", "\u{a0}", "\u{2028}"];
    let word = || Bytes::from(any_text(&random, &pieces, 3));
    let header = |_| RecordHeader { key: word(), value: (random.below(4) > 0).then(word) };
    let headers = Vec::from_iter((0..3000).map(header));
    assert!(are_editable(&headers));
    assert_eq!(parse_headers(&header_lines(&headers).replace('\n', "\r\n")).unwrap(), headers);
    assert!(!are_editable(&[RecordHeader { key: word(), value: Some(vec![0; MIB].into()) }]));
}

#[test]
fn a_dead_letter_names_its_original() {
    for headers in [
        "__dlq.errors.topic=jobs\n__dlq.errors.partition=2\n__dlq.errors.offset=4711",
        "__connect.errors.topic=jobs\n__connect.errors.partition=2\n__connect.errors.offset=4711",
        "kafka_dlt-original-topic=jobs\nkafka_dlt-original-partition=hex:00000002\nkafka_dlt-original-offset=hex:0000000000001267\nkafka_dlt-original-topic=jobs-retry",
    ] {
        let link = DeadLetter::of(&record(b"", b"", headers)).unwrap().original_link();
        assert_eq!(link.unwrap(), "record?topic=jobs&partition=2&offset=4711");
    }
    assert!(DeadLetter::of(&record(b"", b"", "topic=jobs")).is_none());
}

#[test]
fn another_record_at_the_same_offset_is_not_the_original() {
    let record = record(b"k", b"v", "");
    let form = Params::parse(
        "send",
        "",
        format!("fingerprint={}", fingerprint("old", &record)).as_bytes(),
    );
    assert!(is_original(&form, "old", &record));
    assert!(is_original(&Params::parse("send", "", b""), "new", &record));
    assert!(!is_original(&form, "new", &record));
    assert!(!is_original(&form, "old", &Record { timestamp: 1, ..record }));
}

#[test]
fn a_copy_that_is_too_large_is_compressed_if_its_original_was() {
    let record = record(b"k", &[b'v'; 5000], "");
    let batch = |name, bytes_max| build_batch(&record, name, bytes_max, &unlimited()).unwrap();
    for name in ["gzip", "snappy", "lz4", "zstd"] {
        let compressed = batch(name, 1000);
        assert!(compressed.len() < 1000, "{name}");
        assert_eq!(records(&compressed).next().unwrap().unwrap().value, record.value);
        assert_eq!(batch(name, MIB), batch("none", 1000));
    }
}
