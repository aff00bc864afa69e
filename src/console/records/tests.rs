//! Decoding, searching and reading backwards, on partitions in memory.

use std::cell::Cell;
use std::collections::HashMap;

use bytes::Bytes;

use super::decoder::{Decoder, Format, HEX_BYTES_MAX};
use super::list::Bounds;
use super::registry::RegisteredSchema;
use super::scan::{Lane, Scan, Work};
use super::search::Search;
use super::send::{header_lines, parse_headers};
use super::source::{Batch, Fetched, Source, Status};
use crate::PageError;
use crate::page::PageResult;
use ottla_protocol::batch::{BatchBuilder, BatchHeader, Record, RecordHeader};
use ottla_registry::{SchemaId, Side};
use ottla_schema::{Origin, Schema, SchemaType};

/// Its registry has only schema 7, a record with the number `n`.
fn decoder(topic: &str) -> Decoder<'static> {
    let lookup = |id: SchemaId, _: Side| {
        let text = r#"{"type":"record","name":"R","fields":[{"name":"n","type":"long"}]}"#;
        let schema_type = SchemaType::Avro;
        let schema = Schema::parse(schema_type, text, &[], Origin::New).unwrap().into();
        let found =
            RegisteredSchema { id: 7, subject: String::new(), schema_type, schema, size_bytes: 0 };
        (id == SchemaId::Number(7)).then_some(found).ok_or_else(|| PageError::not_found("unknown"))
    };
    Decoder::with_lookup(topic, Format::Detected, Box::new(lookup))
}

fn record(key: &[u8], value: &[u8], headers: &str) -> Record {
    let [key, value] = [key, value].map(|it| Some(Bytes::copy_from_slice(it)));
    Record { offset: 0, timestamp: 0, key, value, headers: parse_headers(headers).unwrap() }
}

fn shown(value: &[u8], headers: &str) -> String {
    let record = record(b"", value, headers);
    let decoded = decoder("t").decode(&record, Side::Value);
    format!("{}: {}", decoded.encoding.name(), decoded.text)
}

fn finds(query: &str, record: &Record) -> bool {
    Search::parse(query).unwrap().unwrap().matches(record, &mut decoder("t"))
}

#[test]
fn a_schema_is_used_only_if_it_is_known_and_fits_the_whole_payload() {
    assert_eq!(shown(&[0, 0, 0, 0, 7, 84], ""), r#"Avro: {"n":42}"#);
    assert_eq!(shown(&[84], "__value_schema_id=hex:0000000007"), r#"Avro: {"n":42}"#);
    assert_eq!(shown(&[0, 0, 0, 0, 8, 84], ""), "hex: 00 00 00 00 08 54");
    assert_eq!(shown(&[0, 0, 0, 0, 7, 84, 1], ""), "hex: 00 00 00 00 07 54 01");
}

#[test]
fn other_bytes_are_json_or_text_or_hex() {
    assert_eq!(
        shown(br#"[9223372036854775807,"\u00e9"]"#, ""),
        r#"JSON: [9223372036854775807,"é"]"#
    );
    assert_eq!(shown(b"[INFO] up", ""), "text: [INFO] up");
    assert_eq!(shown(&(-2_i32).to_be_bytes(), ""), "hex: -2 (ff ff ff fe)");
    assert!(shown(&b"[".repeat(100_000), "").starts_with("text"));
}

#[test]
fn the_key_of_a_committed_offset_is_decoded() {
    let record = record(b"\0\x01\0\x01g\0\x01t\0\0\0\x02", b"", "");
    let key = decoder("__consumer_offsets").decode(&record, Side::Key);
    assert_eq!(key.text, r#"{"group":"g","topic":"t","partition":2,"type":"OffsetCommit"}"#);
}

#[test]
fn each_form_of_search_looks_where_it_says() {
    let value = br#"{"user": {"id": 9007199254740993, "name":"Zo\u00eb"}, "items":[{"n":1},{"n":2}], "ok":true}"#;
    let record = record(b"Order-1", value, "trace=abc");
    let hits = r#"order ABC zoë /\d{16}/ key:/^Order-1$/ header:trace header:trace=abc user.id=9007199254740993 items.n=2 ok=true user.name="Zoë" "n":1"#;
    for query in hits.split(' ') {
        assert!(finds(query, &record), "{query}");
    }
    for query in
        "/order/ key:user value:order header:trace=ab user.id=9007199254740992 n=2 items.n=9"
            .split(' ')
    {
        assert!(!finds(query, &record), "{query}");
    }
    assert!(Search::parse("/(/").is_err());
}

#[test]
fn the_value_of_a_field_is_found_in_any_case() {
    let record = record(b"", r#"{"name":"Émile"}"#.as_bytes(), "city=Örebro");
    assert!(finds("name=émile", &record) && finds("city=örebro", &record));
    assert!(!finds("name=émil", &record));
}

#[test]
fn a_regex_is_bounded_by_its_repetitions_and_by_the_size_of_a_record() {
    assert!(Search::parse("/(a{100}){100}/").is_err_and(|it| it.message.contains("repeats")));
    let outcome = |query, key_bytes, value_bytes| {
        let search = Search::parse(query).unwrap().unwrap();
        let record = record(&b"-".repeat(key_bytes), &b"x".repeat(value_bytes), "");
        // Each record has the whole bound to itself.
        let hits = [(); 2].map(|()| search.matches(&record, &mut decoder("t")));
        (hits, search.has_skipped.get())
    };
    assert_eq!(outcome("/x|a{999}/", 0, 60_000), ([true; 2], false));
    assert_eq!(outcome("/x|a{999}/", 60_000, 60_000), ([false; 2], true));
    assert_eq!(outcome("/x|a+/", 60_000, 60_000), ([true; 2], false));
}

#[test]
fn a_search_sees_decoded_text() {
    let binary = record(&1234_i64.to_be_bytes(), &[0, 0, 0, 0, 7, 84], "");
    assert!(finds("n=42", &binary) && finds("key:1234", &binary));
    assert!(finds("level=warn", &record(b"", b"at=1 level=WARN", "")));
}

#[test]
fn any_header_comes_back_from_the_form_unchanged() {
    let words = ["", "a", "a=b", "a: b", " a", "hex:00", "two\nlines", "\0"].map(Bytes::from);
    let pairs = words.iter().flat_map(|it| {
        [None, Some(it.clone())].map(|value| RecordHeader { key: it.clone(), value })
    });
    let headers = Vec::from_iter(pairs);
    assert_eq!(parse_headers(&header_lines(&headers)).unwrap(), headers);
}

#[test]
fn a_header_that_is_too_long_to_show_is_sent_again_whole() {
    let value = Some(vec![0xff; HEX_BYTES_MAX + 1].into());
    let headers = parse_headers(&header_lines(&[RecordHeader { key: "a".into(), value }])).unwrap();
    assert_eq!(headers[0].value.as_ref().map(Bytes::len), Some(HEX_BYTES_MAX + 1));
}

#[test]
fn bounds_include_their_offset_or_their_day() {
    assert_eq!(Bounds::parse("3", "5").unwrap().offsets, 3..6);
    assert_eq!(Bounds::parse("1970-01-01 00:01", "1970-01-01").unwrap().times, 60_000..86_400_000);
    assert!(Bounds::parse("soon", "").is_err());
}

/// A record's timestamp is its offset.
#[derive(Default)]
struct Partitions {
    batches: HashMap<i32, Vec<Batch>>,
    fetches: Cell<usize>,
}

impl Partitions {
    fn add(&mut self, index: i32, offsets: impl Iterator<Item = i64>, value: &[u8]) -> Lane {
        let batches = Vec::from_iter(offsets.map(|offset| {
            let mut builder = BatchBuilder::new(offset);
            builder.push(offset, None, Some(value), &[]);
            let bytes = builder.build();
            Batch { header: BatchHeader::parse(&bytes).unwrap(), bytes, status: Status::Readable }
        }));
        let last = batches.last().unwrap().header.base_offset;
        self.batches.insert(index, batches);
        Lane::new(index, 0..last + 1, last)
    }

    /// Returns the offsets of the rows. As in a link, only what is unread outlasts the step.
    fn step(&self, lanes: &mut [Lane], limit: usize, is_overdue: bool) -> Vec<i64> {
        let mut scan = Scan {
            source: self,
            decoder: decoder("t"),
            search: None,
            times: 0..i64::MAX,
            shows_markers: false,
            is_overdue: &|| is_overdue,
            work: Work::default(),
        };
        let rows = scan.run(lanes, limit);
        for lane in lanes {
            *lane = Lane::new(lane.partition, lane.unread.clone(), i64::MAX);
        }
        rows.iter().map(|row| row.offset).collect()
    }
}

impl Source for Partitions {
    fn fetch(&self, partition: i32, offset: i64, bytes_max: usize) -> PageResult<Fetched> {
        self.fetches.set(self.fetches.get() + 1);
        let all = &self.batches[&partition];
        let rest = all.iter().skip_while(|it| it.header.base_offset < offset);
        Ok(Fetched::Batches(rest.take((bytes_max / all[0].bytes.len()).max(1)).cloned().collect()))
    }

    fn has_room(&self, _: usize) -> bool {
        true
    }
}

#[test]
fn pages_have_each_record_once_and_the_newest_first() {
    let mut topic = Partitions::default();
    let mut lanes = [0, 1, 2].map(|it| topic.add(it, (i64::from(it)..100).step_by(3), b"v"));
    let offsets = Vec::from_iter((0..16).flat_map(|_| topic.step(&mut lanes, 7, false)));
    assert_eq!(offsets, Vec::from_iter((0..100).rev()));
}

#[test]
fn a_step_without_time_still_advances() {
    let mut topic = Partitions::default();
    let mut lanes = [topic.add(0, 0..3, b"v")];
    assert_eq!([(); 3].map(|()| topic.step(&mut lanes, 50, true)).concat(), [2, 1, 0]);
}

#[test]
fn partitions_with_only_older_records_are_not_read() {
    let mut topic = Partitions::default();
    let mut lanes =
        Vec::from_iter((0..100).map(|it| topic.add(it, std::iter::once(i64::from(it)), b"v")));
    assert_eq!(topic.step(&mut lanes, 1, false), [99]);
    assert_eq!(topic.fetches.get(), 1);
}

#[test]
fn a_gap_of_compaction_is_crossed_in_few_fetches() {
    let mut topic = Partitions::default();
    let mut lanes = [topic.add(0, (0..100).chain([1 << 40]), &b"v".repeat(60_000))];
    assert_eq!(topic.step(&mut lanes, 3, false), [1 << 40, 99, 98]);
    assert!(topic.fetches.get() < 100);
}
