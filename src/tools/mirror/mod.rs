//! `ottla tools mirror`: copies another cluster's topics with their offsets and bytes (D47).
//!
//! The tool has no state. Its position is the end of the target's log, and every append names the end
//! that it expects, so any number of tools may run or be killed.
//!
//! - Actions: `plan.rs`, `follow.rs`, `opening.rs`, `describe.rs`, `back.rs`, and `verify.rs` with
//!   `verify_cluster.rs`.
//! - `arguments.rs` explains mistakes in the options, and `interruption.rs` what a signal has left.
//! - `link.rs` has the clients of both sides, and `target.rs` the calls of OttlaMirror.
//! - Records: `admission.rs` checks the start, and `copier.rs` declares topics and gives each pair of
//!   leaders a `fetcher.rs`. `cursor.rs` decides what a response means for one partition.
//! - The rest of a cluster: `settings.rs`, `groups.rs`, `group_settings.rs`, `acls.rs`, `transactions.rs`,
//!   `schemas.rs`.
//! - `undelete.rs` fills a copy from a restore point, for `ottla tools bucket`.
//! - `reader.rs` reads partitions, `writer.rs` writes those of Kafka, and `progress.rs` prints the status.

mod acls;
mod admission;
mod arguments;
mod back;
mod copier;
mod cursor;
mod describe;
mod epochs;
mod fetcher;
mod follow;
mod group_settings;
mod groups;
mod interruption;
mod link;
mod opening;
mod plan;
mod progress;
mod reader;
mod schemas;
mod settings;
mod target;
mod transactions;
pub mod undelete;
mod verify;
mod verify_cluster;
mod writer;

use std::fmt::Display;
use std::num::NonZeroU64;
use std::time::Duration;

use self::admission::Mode;
use self::copier::Copier;
use self::interruption::InterruptionNotice;
use self::link::{Link, Selection};
use self::schemas::TargetRegistry;
use crate::options::{OptionSpec, Options, flag, value};
use crate::{Output, ToolResult, ensure, java};
use ottla_base::common::parse_duration_ms;

const ABOUT: &str =
    "Copies topics from Kafka or Ottla with the same offsets, and moves clients over.";
#[rustfmt::skip]
const OPTIONS: &[OptionSpec] = &[
    value("source", "HOST:PORT", "The cluster to read from. It is never written to."),
    value("source-config", "FILE", "Client properties for the source."),
    value("bootstrap-server", "HOST:PORT", "The target."),
    value("command-config", "FILE", "Client properties for the target."),
    value("source-registry", "URL", "Copy the schemas from this registry, instead of _schemas."),
    value("registry", "URL", "The target's registry. Both logins are in the clients' properties."),
    value("topics", "REGEX", "Matches whole names. By default, all that do not begin with __."),
    value("exclude", "REGEX", "Leaves out the topics whose whole names match."),
    flag("plan", "List what will come, what will not, and whether there is room. Writes nothing."),
    flag("follow", "Copy until stopped, or until all topics are open."),
    flag("describe", "Show each closed partition's state and lag. Needs no source."),
    flag("verify", "Compare both sides."),
    flag("cut-over", "Copy the rest from a quiet source, and open the topics for writing."),
    flag("fail-over", "Open the topics without the source. The lag is lost."),
    flag("copy", "Copy once and open, without retention. For tests."),
    flag("back", "Follow from Ottla (--source) into Kafka."),
    flag("acls", "Keep the ACLs of topics, groups and transactional ids equal, removals too."),
    flag("no-acls", "Leave the target's ACLs alone."),
    flag("no-groups", "With --copy: leave out the groups, so that applications read from the start."),
    flag("tier", "Tier all copies that are not compacted, not only those of tiered topics."),
    value("throttle", "BYTES", "The limit per second for reading the source."),
    flag("truncate", "With --follow: close open topics, and set aside what the source lacks."),
    flag("json", "With --describe: print JSON."),
    value("timeout-ms", "MS", "How long --cut-over and --fail-over wait (60000)."),
    value("last", "DURATION", "With --copy: only this much of the past, such as 10m."),
];
const ACTIONS: &[&str] =
    &["plan", "follow", "describe", "verify", "cut-over", "fail-over", "copy", "back"];
/// The options that would be ignored by all actions but these.
const RESTRICTED_OPTIONS: &[(&str, &[&str])] = &[
    ("throttle", &["follow", "cut-over", "copy"]),
    ("truncate", &["follow"]),
    ("tier", &["plan", "follow", "cut-over", "copy"]),
    ("source-registry", &["plan", "follow", "verify", "cut-over", "copy"]),
    ("registry", &["plan", "follow", "verify", "cut-over", "fail-over", "copy"]),
    ("json", &["describe"]),
    ("timeout-ms", &["cut-over", "fail-over"]),
    ("last", &["copy"]),
    ("no-groups", &["copy"]),
];
const NAMES_SHOWN_MAX: usize = 20;

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse_own(ABOUT, OPTIONS, arguments, out)?;
    check_usage(&options)?;
    let timeout_ms = arguments::number::<u32>(&options, "timeout-ms", "milliseconds below 2³²")?;
    let timeout = Duration::from_millis(timeout_ms.unwrap_or(60_000).into());
    let last_ms = options.value("last")?.map(parse_duration_ms).transpose();
    let last_ms = last_ms.map_err(|hint| options.usage_error(format!("For --last, {hint}.")))?;
    let selection = Selection::new(&options)?;
    let mut target = arguments::client(&options, "bootstrap-server", "command-config")?;
    if options.has("describe") {
        return describe::run(&mut target, &selection, &options, out);
    }
    if options.has("fail-over") {
        let registry = TargetRegistry::from_options(&options, &mut target)?;
        return opening::fail_over(&mut target, &selection, registry, timeout, out);
    }
    let connect = || Link::connect(&options, target, selection);
    if options.has("plan") {
        plan::run(connect()?, &options, out)
    } else if options.has("verify") {
        verify::run(connect()?, &options, out)
    } else if options.has("back") {
        back::run(connect()?, out)
    } else if options.has("follow") {
        follow::run(Copier::start(connect()?, Mode::Follow, &options, out)?, out)
    } else if options.has("cut-over") {
        let notice = InterruptionNotice::watch()?;
        let copier = Copier::start(connect()?, Mode::CutOver, &options, out)?;
        opening::cut_over(copier, timeout, &notice, out)
    } else {
        let notice = InterruptionNotice::watch()?;
        let since_ms = last_ms.map(|ms| now_ms().saturating_sub_unsigned(ms).max(0));
        let copier = Copier::start(connect()?, Mode::Sample { since_ms }, &options, out)?;
        opening::copy(copier, timeout, &notice, out)
    }
}

fn check_usage(options: &Options) -> ToolResult {
    let message = format!("Give exactly one of --{}.", ACTIONS.join(", --"));
    options.ensure(options.count(ACTIONS) == 1, message)?;
    for (name, actions) in RESTRICTED_OPTIONS.iter().filter(|it| options.has(it.0)) {
        let message = format!("--{name} goes only with --{}.", actions.join(", --"));
        options.ensure(options.count(actions) == 1, message)?;
    }
    options.exclude("acls", &["no-acls", "back"])?;
    for name in options.occurrences().iter().map(|it| it.name) {
        ensure(options.values(name).len() <= 1, format!("Give --{name} only once."))?;
    }
    arguments::number::<NonZeroU64>(options, "throttle", "bytes above 0").map(drop)
}

fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

fn count_of(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// The first of `items`, and how many more there are.
fn some_of<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    let mut items = items.into_iter();
    let first = java::join(items.by_ref().take(NAMES_SHOWN_MAX), ", ");
    match items.count() {
        0 => first,
        count => format!("{first} and {count} more"),
    }
}

/// Fails with a line for each of the `problems`, if there are any, and then the `outcome`.
fn ensure_none(problems: &[String], outcome: &str) -> ToolResult {
    ensure(problems.is_empty(), format!("{}\n{outcome}", problems.join("\n")))
}
