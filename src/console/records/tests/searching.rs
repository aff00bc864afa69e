//! The search box and the filter.

use super::*;
use crate::page::PageResult;
use crate::records::batch::Omission;
use crate::records::search::Search;
use crate::text::{indent_json, with_visible_characters};

fn parse(query: &str, filter: &str) -> PageResult<Search> {
    Search::parse(query, filter, &unlimited()).map(Option::unwrap)
}

fn finds(query: &str, record: &Record) -> bool {
    parse(query, "").unwrap().matches(record, &mut decoder("t")).unwrap()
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
    assert!(parse("/(/", "").is_err());
}

#[test]
fn the_value_of_a_field_is_found_in_any_case() {
    let record = record(b"", r#"{"name":"Émile"}"#.as_bytes(), "city=Örebro");
    assert!(finds("name=émile", &record) && finds("city=örebro", &record));
    assert!(!finds("name=émil", &record));
}

#[test]
fn a_regex_is_bounded_by_its_repetitions_and_by_the_size_of_a_record() {
    assert!(parse("/(a{100}){100}/", "").is_err_and(|it| it.message.contains("repeats")));
    let outcome = |query, key_bytes, value_bytes| {
        let mut search = parse(query, "").unwrap();
        let record = record(&b"-".repeat(key_bytes), &b"x".repeat(value_bytes), "");
        // Each record has the whole bound to itself.
        [(); 2].map(|()| search.matches(&record, &mut decoder("t")))
    };
    assert_eq!(outcome("/x|a{999}/", 0, 60_000), [Ok(true); 2]);
    assert_eq!(outcome("/x|a{999}/", 60_000, 60_000), [Err(Omission::Expression); 2]);
    assert_eq!(outcome("/x|a+/", 60_000, 60_000), [Ok(true); 2]);
}

#[test]
fn a_search_sees_decoded_text() {
    let binary = record(&1234_i64.to_be_bytes(), &[0, 0, 0, 0, 7, 84], "");
    assert!(finds("n=42", &binary) && finds("key:1234", &binary));
    assert!(finds("level=warn", &record(b"", b"at=1 level=WARN", "")));
}

#[test]
fn a_search_finds_what_pages_show_and_what_escapes_stand_for() {
    let value = br#"{"phone":"\u002B1\u0041","url":"a\/b","say":"\"hi\" C:\\x","n":[1,2]}"#;
    let headers = "at=hex:0000000000001267\nblob=hex:cafe01\nlog=hex:6f6e650a74776f0d";
    let record = record(&0x42_i32.to_be_bytes(), value, headers);
    let hits = r#"+1a|1A|phone=+1A|/\+1A/|\u002B|a/b|"hi" C|C:\x|"n": [ 1, 2 ]|/"phone": "/|header:at=4711|4711|12 67|ca fe|/fe 0\d/|blob=ca fe 01|one two|two\u000d|key:66|66 (00 00 00 42)"#;
    for query in hits.split('|') {
        assert!(finds(query, &record), "{query}");
    }
    for query in ["key:42", "fe ca", "header:at=471", "onetwo", "C: \\x"] {
        assert!(!finds(query, &record), "{query}");
    }
}

#[test]
fn any_piece_of_an_opened_record_is_found() {
    let random = Random::seeded(1);
    let pieces =
        ["a", "É", " ", ",", r"\u0042", r"\u00e9", r"\ud83d\ude00", r"\u0027", r"\\", r"\/", r"\n"];
    for _ in 0..150 {
        let [name, text] = [(); 2].map(|()| any_text(&random, &pieces, 5));
        let value = format!(r#"{{"{name}":["{text}",1 , {{}}],"k":true}}"#);
        let record = record(b"", value.as_bytes(), "");
        let decoded = decoder("t").decode(&record, Side::Value, usize::MAX).unwrap();
        let page = with_visible_characters(&indent_json(&decoded.text)).replace('\n', " ");
        let start = random.below(page.chars().count() as u64) as usize;
        let piece = String::from_iter(page.chars().skip(start).take(1 + random.below(12) as usize));
        let is_regex = piece.trim().starts_with('/');
        assert!(
            piece.trim().is_empty() || is_regex || finds(&piece, &record),
            "{piece} in {value}"
        );
    }
}

#[test]
fn a_filter_combines_and_compares() {
    let value = br#"{"id":9007199254740993,"total":12.50,"debt":-3,"big":"100","note":"salt and pepper","at":"2026-01-31T13:00:00+01:00","gift":null,"items":[{"n":1},{"n":5}]}"#;
    let record = record(&7_i64.to_be_bytes(), value, "tries=hex:00000003");
    let passes = |filter| parse("", filter).unwrap().matches(&record, &mut decoder("t")).unwrap();
    let hits = r#"id>9007199254740992|total = 12.5|total<=1.25e1|debt<-2.5|debt<0|big>99|items.n>4 AND items.n<2|note="Salt and pepper"|note>"r"|not total>20|x=1 and y=2 or salt|/salt and/ and key:=7|header:tries>=3|at<2026-01-31T12:01|gift=null|note!=x"#;
    for filter in hits.split('|') {
        assert!(passes(filter), "{filter}");
    }
    let misses = r#"id>9007199254740993|total!=12.5|debt>-3|big<99|salt and sugar|not salt|absent!=1|note>1|gift>"a"|key:>7|value:=null|at>2026-01-31T12:30"#;
    for filter in misses.split('|') {
        assert!(!passes(filter), "{filter}");
    }
    assert_eq!(parse("sugar", "total>1").unwrap().matches(&record, &mut decoder("t")), Ok(false));
}

#[test]
fn an_unclear_filter_is_refused() {
    let filters = r#"a=1 b=2;a=1 and;or;not;(a=1 or b=2);a>;a>1,5;a=>1;>1;a="x;a='x';a=1&&b=2;a[0]=1;a="x" b="y""#;
    for filter in filters.split(';').chain([&*["a"; 17].join(" or ")]) {
        assert!(parse("", filter).is_err(), "{filter}");
    }
}

#[test]
fn in_the_search_box_operators_are_text() {
    assert!(finds("n>1 and x", &record(b"", b"if n>1 and x", "")));
    assert!(!finds("n>1", &record(b"", br#"{"n":2}"#, "")));
}

fn passes(filter: &str, json: &str) -> bool {
    parse("", filter)
        .unwrap()
        .matches(&record(b"", json.as_bytes(), ""), &mut decoder("t"))
        .unwrap()
}

#[test]
fn objects_and_arrays_are_not_null() {
    let json = r#"{"o":{"n":null},"e":[],"tags":["a"]}"#;
    assert!(passes("o!=null and e!=null and tags!=null", json));
    assert!(!passes("o=null or e=null or o.n!=null or tags!=a or n!=null", json));
}

#[test]
fn a_time_is_compared_in_any_spelling_and_a_day_as_a_whole() {
    for time in [r#""2026-01-31T12:00:00Z""#, "1769860800", "1769860800.25", "1769860800000000"] {
        let json = format!(r#"{{"at":{time}}}"#);
        let hits = r#"at=2026-01-31|at<=2026-01-31|at>2026-01-30|at<2026-01-31 13:00|at<"2026-01-31 13:00"|at>1769860700s"#;
        for filter in hits.split('|') {
            assert!(passes(filter, &json), "{filter} on {time}");
        }
        assert!(!passes("at>2026-01-31 or at<2026-01-31 or at!=2026-01-31", &json), "{time}");
    }
}
