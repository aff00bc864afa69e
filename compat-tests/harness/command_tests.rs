//! The harness as a command. Each of these runs ends before a suite starts.

use std::process::{Command, Output};

fn run(arguments: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_compat-tests")).args(arguments.split(' ')).output().unwrap()
}

#[test]
fn the_list_has_nothing_but_the_names_for_setup() {
    let output = run("--only tables,kcat --list");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "kcat\ntables\n");
}

#[test]
fn options_that_would_be_ignored_or_select_nothing_are_refused() {
    #[rustfmt::skip] // columns
    let table = [
        ("--all --shard 0/8",       "K from 1 to N"),
        ("--all --shard 9/8",       "K from 1 to N"),
        ("--shard 1/2 --only kcat", "cannot be used with"),
        ("--all --long",            "cannot be used with"),
        ("--all --minutes 5",       "cannot be used with"),
        ("--first-seed 5",          "--long"),
        ("--oldest 0",              "invalid value"),
        ("--long --only kcat",      "takes no seeds"),
        ("--shard 200/255",         "fewer suites than shards"),
        ("--record --debug",        "cannot be used with"),
    ];
    for (arguments, complaint) in table {
        let output = run(&format!("{arguments} --list"));
        assert_eq!(output.status.code(), Some(2), "{arguments}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(complaint), "{output:?}");
    }
}

#[test]
fn a_mistake_in_a_variable_is_named() {
    for (name, value) in [("OTTLA_COMPAT_PORTS", "11000:11999"), ("TMPDIR", "/two words")] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_compat-tests"));
        let output = command.arg("--list").env(name, value).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{name}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(name), "{output:?}");
    }
}
