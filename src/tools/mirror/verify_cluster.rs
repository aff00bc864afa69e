//! What `--verify` compares besides the topics: groups, their settings, schemas and ACLs.

use std::collections::BTreeMap;
use std::ops::Range;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::copier::COMPARISON_INTERVAL;
use super::groups::{Survey, has_members};
use super::link::Link;
use super::target::{Copies, is_closed};
use super::{acls, count_of, group_settings, some_of};
use crate::Exception;
use crate::options::Options;
use ottla_base::common::{Offset, TopicPartition, quoted};
use ottla_metadata::SCHEMAS_TOPIC;

const POLL_PAUSE: Duration = Duration::from_millis(500);

type ClosedOffsets = BTreeMap<TopicPartition, Range<Offset>>;

#[derive(Default)]
pub struct Report {
    pub differences: Vec<String>,
    /// What is equal, and what was not compared.
    pub lines: Vec<String>,
}

pub fn compare(
    link: &mut Link,
    copies: &Copies,
    closed: &ClosedOffsets,
    options: &Options,
) -> Report {
    let mut report = compare_settled_groups(link, closed).unwrap_or_else(|cause| {
        let differences = vec![format!("Cannot compare the groups. {}", cause.message)];
        Report { differences, ..Report::default() }
    });
    let open = some_of(copies.values().filter(|it| !is_closed(it)).map(|it| &it.name));
    if !open.is_empty() {
        report.lines.push(format!("Not compared: the groups' offsets in the open topics {open}."));
    }
    if let Some(registries) = &mut link.registries {
        let [differences, lines] = registries.compare().unwrap_or_else(|cause| {
            [vec![format!("Cannot compare the schemas. {}", cause.message)], Vec::new()]
        });
        report.differences.extend(differences);
        report.lines.extend(lines);
    } else if !copies.contains_key(SCHEMAS_TOPIC) {
        report.lines.push(format!("Not compared: schemas, because {SCHEMAS_TOPIC} is not copied."));
    }
    compare_acls(link, options, &mut report);
    report
}

/// A running `--follow` gets the time for a round.
fn compare_settled_groups(link: &mut Link, closed: &ClosedOffsets) -> Result<Report, Exception> {
    if closed.is_empty() {
        return Ok(Report::default());
    }
    let deadline = Instant::now() + COMPARISON_INTERVAL + 4 * POLL_PAUSE;
    let take = |link: &mut Link| {
        let survey =
            Survey::take(&mut link.source, &mut link.target, &|it| closed.contains_key(it))?;
        survey.check().map(|()| survey)
    };
    let first = take(link)?;
    let mut report = compare_groups(link, closed, &first, &first)?;
    while !report.differences.is_empty() && Instant::now() < deadline {
        sleep(POLL_PAUSE);
        let survey = take(link)?;
        report = compare_groups(link, closed, &survey, &first)?;
    }
    Ok(report)
}

fn compare_groups(
    link: &mut Link,
    closed: &ClosedOffsets,
    survey: &Survey,
    first: &Survey,
) -> Result<Report, Exception> {
    let (mut report, mut running, mut idle_count) = (Report::default(), Vec::new(), 0);
    // A copy that is being filled has grown since its offsets were read.
    let clamp = |name: &TopicPartition, offset: Offset, ours: Offset| {
        offset.min(closed[name].end.max(ours)).max(closed[name].start)
    };
    for pair in &survey.pairs {
        let id = pair.group.group_id.as_str();
        match pair.find_difference(clamp) {
            _ if has_members(&pair.group) || survey.active.contains(id) => running.push(quoted(id)),
            // Flink commits without members.
            Some(_) if pair.has_moved_since(first) => running.push(quoted(id)),
            Some(difference) => report.differences.push(format!("{difference}.")),
            None => idle_count += 1,
        }
    }
    let settings = group_settings::compare(&mut link.source, &mut link.target, survey)?;
    report.differences.extend(settings.differences.iter().map(|it| it.describe()));
    if report.differences.is_empty() {
        let what = if settings.problems.is_empty() { "offsets and settings" } else { "offsets" };
        report.lines.push(format!("Equal: the {what} of {}.", count_of(idle_count, "group")));
    }
    if !running.is_empty() {
        report.lines.push(format!("Not compared: the running groups {}.", some_of(running)));
    }
    report.lines.extend(settings.problems.iter().map(|it| format!("Not compared: {it}")));
    Ok(report)
}

/// Without `--acls` the target may have ACLs of its own on purpose.
fn compare_acls(link: &mut Link, options: &Options, report: &mut Report) {
    if options.has("no-acls") {
        return report.lines.push("Not compared: ACLs.".to_owned());
    }
    match acls::compare(link) {
        Ok((count, lines)) if lines.is_empty() => {
            report.lines.push(format!("Equal: {}.", count_of(count, "ACL")));
        }
        Ok((_, lines)) if options.has("acls") => report.differences.extend(lines),
        Ok((_, lines)) => report.lines.push(format!(
            "Not equal: {}, which --verify --acls lists.",
            count_of(lines.len(), "ACL")
        )),
        Err(cause) if options.has("acls") => {
            report.differences.push(format!("Cannot compare the ACLs. {}", cause.message));
        }
        Err(cause) => report.lines.push(format!("Not compared: ACLs. {}", cause.message)),
    }
}
