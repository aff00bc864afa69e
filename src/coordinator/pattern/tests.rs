//! Pattern tests. The expected results are those of RE2/J 1.8, the version in Kafka 4.4.

use super::PatternError::*;
use super::{Alphabet, PatternError, compile};

#[test]
fn an_expression_matches_the_names_that_it_matches_in_re2j() {
    #[rustfmt::skip]
    let table = [
        // expression          matches     does not
        (r"a|b",               "a",        "ab"),
        (r"foo.*",             "foo",      "xfoo"),
        (r"^foo-\d$",          "foo-1",    "foo-١"),
        (r"\Qa.b\E",           "a.b",      "a-b"),
        (r"\Qa.b",             "a.b",      "a-b"),
        (r"\Qab\E+",           "abb",      "abab"),
        (r"\Qa\E\\E\Qb\E",     r"a\Eb",    "ab"),
        (r"a+\Q\E?",           "",         "b"),
        (r"[\w-.]+",           "a-b.c",    "é"),
        (r"[\d-x]",            "-",        "a"),
        (r"[a-z&&e]",          "&",        "A"),
        (r"[a~~b]",            "~",        "c"),
        (r"[[.]",              "[",        "]"),
        (r"[a[b]]",            "a]",       "a"),
        (r"[]a-]+",            "]-a",      "b"),
        (r"[^]a]",             "\n",       "]"),
        (r"[:alpha:]",         ":",        "b"),
        (r"[[:^alpha:]x]+",    "7x",       "y"),
        (r"\s",                " ",        "\x0b"),
        (r"\<a\>\_\é",         "<a>_é",    "a_é"),
        (r"\157\x6f\x{06f}\0", "ooo\0",    "ooo0"),
        (r"a{,2}",             "a{,2}",    "aa"),
        (r"a{01}",             "a{01}",    "a"),
        (r"a{1, 2}",           "a{1, 2}",  "a"),
        (r"a{2,}?b{1,2}",      "aaab",     "aabbb"),
        (r"a\bé",              "aé",       "a"),
        (r"a\B.",              "ab",       "a-"),
        (r"((?i)a)b",          "Ab",       "AB"),
        (r"a(?i)*b",           "aaB",      "AB"),
        (r"a(?i)b|c",          "C",        "AB"),
        (r"(?ii-i)a(?)",       "a",        "A"),
        (r"(?i)[^k]",          "a",        "K"),
        (r"(?s:.).",           "\na",      "a\n"),
        (r"(?m)a$\s^b",        "a\nb",     "a b"),
        (r"(?P<1>a)(?<b>b)",   "ab",       "a"),
        (r"\p{^Lu}\P{^Lu}",    "aB",       "Ab"),
        (r"\p{Greek}\pN",      "λ7",       "l7"),
        (r"\x{d800}|\p{Cs}|a", "a",        ""),
        (r"[b-\x{d800}]",      "é",        "a"),
    ];
    for (pattern, matched, other) in table {
        for (name, expected) in [(matched, true), (other, false)] {
            let ascii = name.is_ascii().then_some(Alphabet::Ascii);
            for alphabet in ascii.into_iter().chain([Alphabet::Unicode]) {
                let actual = compile(pattern, alphabet).map(|regex| regex.is_match(name));
                assert_eq!(actual, Ok(expected), "{pattern} on {name:?}, {alphabet:?}");
            }
        }
    }
}

#[test]
fn invalid_patterns_fail_with_the_same_error_as_in_re2j() {
    #[rustfmt::skip]
    let table: [(PatternError, &[&str]); 12] = [
        (ClassRange,         &[r"[z-a]", r"[a--b]", r"[[:foo:]]", r"[[:]", r"\p{Alpha}", r"\p{latin}", r"\p{L", r"\p"]),
        (Escape,             &[r"(a)\1", r"\8", r"\Z", r"\E", r"\C", r"\u006f", r"\x6", r"\x{110000}", r"[.-\w]", r"[\b]", r"[\Qa\E]"]),
        (GroupName,          &[r"(?P<>a)", r"(?<a.b>a)", r"(?<=a)b", r"(?<!a)b"]),
        (DuplicateGroupName, &[r"(?P<n>a)(?<n>b)"]),
        (Flags,              &[r"(?=a)", r"(?!a)", r"(?x)a", r"(?-u)a", r"(?R)a", r"(?i-)a", r"(?i"]),
        (NestedRepetition,   &[r".**", r".*+", r"a???", r"a{2}{3}", r"a{*"]),
        (RepetitionCount,    &[r"a{1001}", r"a{0,1001}", r"a{2,1}", r"a{99999999999,}"]),
        (NothingToRepeat,    &[r"*", r"a|+", r"({2})", r"(?i)*", r"\Q\E*"]),
        (UnclosedClass,      &[r"[", r"[]", r"[^]", r"[a-"]),
        (UnclosedGroup,      &[r"(", r"(\Qa)"]),
        (UnopenedGroup,      &[r")", r"a)|(b"]),
        (TrailingBackslash,  &[r"a\", r"[a\"]),
    ];
    for (error, patterns) in table {
        for pattern in patterns {
            assert_eq!(compile(pattern, Alphabet::Unicode).err(), Some(error), "{pattern}");
        }
    }
}

#[test]
fn groups_may_nest_a_thousand_deep() {
    let nested = |depth: usize, end: &str| {
        let pattern = format!(r"{}(?i)x|y[\w.]+{}", "(".repeat(depth), end.repeat(depth));
        compile(&pattern, Alphabet::Ascii).map(|regex| regex.is_match("ya"))
    };
    assert_eq!(nested(1000, ")"), Ok(true));
    assert_eq!(nested(1001, ")"), Err(TooDeep));
    assert_eq!(nested(490, ")+"), Ok(true));
    assert_eq!(nested(1000, ")+"), Err(TooDeep), "a repetition is a level too");
}

#[test]
fn the_size_limit_allows_matching_the_longest_topic_name() {
    let any_name = compile(r"[\pL\pN._-]{1,1000}", Alphabet::Ascii).unwrap();
    assert!(any_name.is_match(&"a".repeat(249)));
    assert_eq!(compile("(a{1000}){1000}", Alphabet::Ascii).err(), Some(TooLarge));
}

#[test]
fn case_folding_of_wide_classes_is_limited() {
    for class in [r"\p{Any}", r"\pL", r"[B-\x{10ffff}]"] {
        let error = |count| compile(&format!("(?i){}", class.repeat(count)), Alphabet::Ascii).err();
        assert_eq!((error(2), error(1000)), (None, Some(TooLarge)), "{class}");
    }
}

#[test]
fn a_letter_beside_a_negated_class_is_folded_on_its_own() {
    for negated in [r"\W", r"\D", r"\S", r"\P{Greek}", "[:^alpha:]"] {
        let pattern = format!("(?i)[{negated}a]");
        let translated = super::translation::translate(&pattern, Alphabet::Unicode).unwrap();
        assert!(translated.contains(r"[\x{61}]"), "{translated}");
        assert!(compile(&pattern, Alphabet::Ascii).unwrap().is_match("A"), "{pattern}");
    }
}
