//! The actions that open topics: `--cut-over`, `--fail-over` and `--copy`.

use std::collections::{BTreeMap, BTreeSet};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::copier::Copier;
use super::groups::{Bounds, Precedence, Survey};
use super::interruption::InterruptionNotice;
use super::link::{Offsets, Selection, about, is_transient, list_log_ends, list_offsets};
use super::progress::{erase_status, print_warning};
use super::schemas::TargetRegistry;
use super::target::{self, Copies, is_closed, partitions_of};
use super::verify::describe_late_start;
use super::{count_of, ensure_none, group_settings, groups, some_of, transactions};
use crate::admin::{Admin, EARLIEST};
use crate::{Exception, Output, ToolError, ToolResult, ensure};
use ottla_base::common::{IntoBTree, Offset, TopicPartition, quoted};
use ottla_protocol::messages::ottla_mirror::{MirrorOperation, SourceTopic};

const QUIET_TIME: Duration = Duration::from_secs(2);
const SOURCE_POLL_PAUSE: Duration = Duration::from_millis(200);
const POLL_PAUSE: Duration = Duration::from_millis(20);
/// A cut-over that waits for longer says what for.
const EXPLANATION_DELAY: Duration = Duration::from_secs(5);
/// The wait for the leaders once the topics are open, however short the timeout is.
const LEADER_WAIT_MIN: Duration = Duration::from_secs(10);

enum Obstacle {
    /// It may pass by itself.
    Wait(Vec<String>),
    Failure(Vec<String>),
}

impl From<Exception> for Obstacle {
    fn from(cause: Exception) -> Self {
        if is_transient(&cause) {
            Self::Wait(vec![cause.message])
        } else {
            Self::Failure(vec![cause.message])
        }
    }
}

fn wait_for<'a>(
    partitions: impl Iterator<Item = &'a TopicPartition>,
    reason: &str,
) -> Result<(), Obstacle> {
    let names = some_of(partitions);
    if names.is_empty() { Ok(()) } else { Err(Obstacle::Wait(vec![format!("{names}: {reason}")])) }
}

struct CutOver {
    copier: Copier,
    /// The source's ends, and since when each has stood still.
    ends: BTreeMap<TopicPartition, (Offset, Instant)>,
    schemas_summary: Vec<String>,
}

pub fn cut_over(
    copier: Copier,
    timeout: Duration,
    notice: &InterruptionNotice,
    out: &mut Output,
) -> ToolResult {
    let start = Instant::now();
    let mut cut_over = CutOver { copier, ends: BTreeMap::new(), schemas_summary: Vec::new() };
    let mut next_explanation = EXPLANATION_DELAY;
    let adopted_count = loop {
        cut_over.copier.maintain(out)?;
        let (lines, outcome) = match cut_over.prepare() {
            Ok(count) => break count,
            Err(Obstacle::Failure(lines)) => {
                (lines, "Nothing was opened. Mend these, or leave them out with --exclude.")
            }
            Err(Obstacle::Wait(lines)) if start.elapsed() >= timeout => {
                (lines, "The cut-over has timed out. Nothing was opened.")
            }
            Err(Obstacle::Wait(lines)) => {
                if start.elapsed() >= next_explanation {
                    next_explanation *= 3;
                    lines.iter().for_each(|line| print_warning(format!("Still waiting. {line}")));
                }
                sleep(SOURCE_POLL_PAUSE);
                continue;
            }
        };
        return erase_status(out).and_then(|()| ensure_none(&lines, outcome));
    };
    erase_status(out)?;
    let Copier { link, copies, opened, .. } = &mut cut_over.copier;
    target::warn_of_shared_producer_ids(&mut link.target, &link.source_id)?;
    if !opened.is_empty() {
        writeln!(out, "Already open, and not compared again: {}.", some_of(&*opened))?;
    }
    writeln!(out, "Adopted {}.", count_of(adopted_count, "transactional id"))?;
    cut_over.schemas_summary.iter().try_for_each(|it| writeln!(out, "{it}"))?;
    open(&mut link.target, MirrorOperation::CutOver, copies, notice, out)?;
    open_registry(&mut link.target, link.registries.as_mut().map(|it| &mut it.target), out)?;
    await_leaders(&mut link.target, &link.selection, timeout)?;
    let advice = match copies.len() {
        0 => "Run --verify to see whether records are missing.",
        _ => "Start the applications, and run --verify again later.",
    };
    writeln!(out, "Every leader takes writes. {advice}")
}

impl CutOver {
    /// Does all but the opening, unless something is in its way. Returns the number of adopted ids.
    fn prepare(&mut self) -> Result<usize, Obstacle> {
        self.copier.link.forget_outages();
        self.check_equal_and_quiet()?;
        if self.copier.copies.is_empty() {
            // An earlier run may have lacked the registries, or the right to see some ids.
            if let Some(registries) = &mut self.copier.link.registries
                && registries.target.is_closed()?
            {
                self.copy_schemas()?;
            }
            let states = transactions::describe_all(&mut self.copier.link)?;
            return Ok(transactions::adopt(&mut self.copier.link, &states)?);
        }
        self.check_starts()?;
        let Copier { link, copies, .. } = &mut self.copier;
        let mut described = target::describe(&mut link.target, &link.selection)?;
        described.retain(|name, _| copies.contains_key(name));
        let unconfirmed = partitions_of(&described)
            .filter(|(name, row)| self.ends.get(name).is_some_and(|end| end.0 != row.copied_end));
        wait_for(
            Vec::from_iter(unconfirmed.map(|it| it.0)).iter(),
            "The target's leader does not confirm the copy.",
        )?;
        let states = transactions::describe_all(link)?;
        let mut obstacles = transactions::list_open(&states, &described);
        // The leader may be repairing the copy, or may still show another tool's report.
        let failures = partitions_of(&described)
            .filter_map(|(name, row)| Some(format!("{name}: {}", row.failure.as_ref()?)));
        obstacles.extend(failures);
        if !obstacles.is_empty() {
            return Err(Obstacle::Wait(obstacles));
        }
        let ends = self.ends.iter().map(|(name, (end, _))| (name.clone(), *end)).into_btree_map();
        let (survey, mut differences) = copy_groups(&mut self.copier, &ends)?;
        survey.check()?;
        differences.extend(survey.differences());
        self.copy_schemas()?;
        let adopted_count = transactions::adopt(&mut self.copier.link, &states)?;
        self.copier.compare()?;
        self.check_equal_and_quiet()?;
        differences.iter().for_each(print_warning);
        Ok(adopted_count)
    }

    fn copy_schemas(&mut self) -> Result<(), Obstacle> {
        if let Some(registries) = &mut self.copier.link.registries {
            self.schemas_summary = registries.copy_all()?.map_err(Obstacle::Failure)?;
        }
        Ok(())
    }

    /// A topic that `--truncate` has closed may have deleted more than its new source has.
    fn check_starts(&mut self) -> Result<(), Obstacle> {
        let names = Vec::from_iter(self.ends.keys().cloned());
        let ours = list_offsets(&mut self.copier.link.target, &names, EARLIEST)?;
        let theirs = list_offsets(&mut self.copier.link.source, &names, EARLIEST)?;
        let short = names.iter().filter(|name| ours[name] > theirs[name]);
        let failures = Vec::from_iter(
            short.map(|name| format!("{name}: {}", describe_late_start(ours[name], theirs[name]))),
        );
        if failures.is_empty() { Ok(()) } else { Err(Obstacle::Failure(failures)) }
    }

    fn check_equal_and_quiet(&mut self) -> Result<(), Obstacle> {
        let mut failures = self.copier.failures();
        let Copier { link, copies, partitions, settings, .. } = &mut self.copier;
        failures.extend(
            settings
                .iter()
                .filter_map(|(name, it)| Some(format!("{name}: {}", it.problem.as_ref()?))),
        );
        if !failures.is_empty() {
            return Err(Obstacle::Failure(failures));
        }
        let names =
            Vec::from_iter(partitions_of(copies).filter(|it| it.1.is_closed).map(|it| it.0));
        let ends = list_log_ends(&mut link.source, &names).map_err(about("At the source"))?;
        let now = Instant::now();
        self.ends.retain(|name, known| ends.get(name) == Some(&known.0));
        for (name, end) in &ends {
            self.ends.entry(name.clone()).or_insert((*end, now));
        }
        let busy = self.ends.iter().filter(|(_, (_, since))| now - *since < QUIET_TIME);
        wait_for(
            busy.map(|it| it.0),
            "The source has not been quiet for two seconds. Stop its producers, or use --exclude.",
        )?;
        let is_equal = |name: &TopicPartition| {
            partitions.get(name).map(|it| it.progress()).is_some_and(|it| {
                it.source_end == Some(ends[name])
                    && it.copied.as_ref().map(|it| it.end) == it.source_end
            })
        };
        wait_for(
            names.iter().filter(|name| !is_equal(name)),
            "The copy has not caught up, or the source has not replicated its last records.",
        )
    }
}

/// The copies are complete by now, and reach to the `ends`. Also returns a line for each setting that
/// cannot be copied.
fn copy_groups(copier: &mut Copier, ends: &Offsets) -> Result<(Survey, Vec<String>), Exception> {
    let Copier { link, partitions, .. } = copier;
    let starts = list_offsets(&mut link.target, &Vec::from_iter(ends.keys().cloned()), EARLIEST)?;
    let bounds = starts.into_iter().map(|(name, start)| {
        let epoch_max = partitions.get(&name).map_or(-1, |it| it.progress().source_epoch);
        let offsets = start..ends[&name];
        (name, Bounds { offsets, epoch_max })
    });
    let mut survey = Survey::take(&mut link.source, &mut link.target, &|it| ends.contains_key(it))?;
    survey.copy(&mut link.target, &bounds.into_btree_map(), Precedence::Source);
    let problems = group_settings::copy(&mut link.source, &mut link.target, &survey)?;
    Ok((survey, problems))
}

/// An application that starts with its usual group would otherwise seem to find no records.
fn copy_groups_of_sample(copier: &mut Copier, ends: &Offsets, out: &mut Output) -> ToolResult {
    let (survey, problems) = match copy_groups(copier, ends) {
        Ok(copied) => copied,
        Err(cause) => {
            print_warning(cause.message);
            return Ok(());
        }
    };
    problems.into_iter().chain(survey.check().err().map(|it| it.message)).for_each(print_warning);
    let ids = survey.pairs.iter().map(|it| it.group.group_id.as_str());
    let ids = Vec::from_iter(ids.filter(|id| !survey.active.contains(*id)).map(quoted));
    if ids.is_empty() {
        return Ok(());
    }
    writeln!(
        out,
        "Copied the offsets of {}: {}. They go on where they stood, unless you give --no-groups.",
        count_of(ids.len(), "group"),
        some_of(&ids)
    )
}

pub fn fail_over(
    admin: &mut Admin,
    selection: &Selection,
    mut registry: Option<TargetRegistry>,
    timeout: Duration,
    out: &mut Output,
) -> ToolResult {
    let notice = InterruptionNotice::watch()?;
    let mut copies = target::describe(admin, selection)?;
    ensure(!copies.is_empty(), "The target has no mirror that matches.")?;
    copies.retain(|_, topic| is_closed(topic));
    open(admin, MirrorOperation::FailOver, &copies, &notice, out)?;
    let mut unknown = Vec::new();
    for (name, row) in partitions_of(&copies).filter(|it| it.1.is_closed) {
        if let Some(failure) = &row.failure {
            print_warning(format!("{name} is no complete copy. It had FAILED: {failure}"));
        } else if (0..row.source_end).contains(&row.copied_end) {
            writeln!(
                out,
                "{name}: At least the source's offsets {} to {} are lost.",
                row.copied_end,
                row.source_end - 1
            )?;
        } else if row.lag != 0 {
            unknown.push(name);
        }
    }
    if !unknown.is_empty() {
        writeln!(out, "The lag was unknown in {}.", some_of(unknown))?;
    }
    print_aborted(&copies, out)?;
    await_leaders(admin, selection, timeout)?;
    // A copy that has lost its tail may end before the offsets that were copied earlier.
    let names = Vec::from_iter(partitions_of(&copies).map(|it| it.0));
    if let Err(cause) = list_log_ends(admin, &names).and_then(|ends| groups::rewind(admin, &ends)) {
        print_warning(format!("Cannot check the groups' offsets. {}", cause.message));
    }
    if registry.is_some() {
        print_warning(
            "The schemas of the last seconds may be missing. Their ids are not given out again.",
        );
    }
    open_registry(admin, registry.as_mut(), out)
}

/// Until the last wave has moved, applications may still register schemas at the source.
fn open_registry(
    admin: &mut Admin,
    registry: Option<&mut TargetRegistry>,
    out: &mut Output,
) -> ToolResult {
    let Some(registry) = registry else { return Ok(()) };
    if target::has_closed_mirrors(admin)? {
        return writeln!(out, "The registry takes no new schemas until all topics are open.");
    }
    registry
        .open()
        .map_err(about("The topics are open, but the registry is not. Run this again"))?;
    writeln!(out, "Opened the registry.")
}

pub fn copy(
    mut copier: Copier,
    timeout: Duration,
    notice: &InterruptionNotice,
    out: &mut Output,
) -> ToolResult {
    let (mut last_lags, mut last_change) = (Vec::new(), Instant::now());
    let (mut complete, mut failures) = (BTreeSet::new(), Vec::new());
    loop {
        copier.maintain(out)?;
        let mut lags = Vec::new();
        failures.clone_from(&copier.refusals);
        for (name, copy) in &copier.partitions {
            let progress = copy.progress();
            match (&progress.failure, progress.lag()) {
                _ if complete.contains(name) => {}
                (Some(reason), _) => failures.push(format!("{name}: {reason}")),
                (None, Some(0)) => _ = complete.insert(name.clone()),
                (None, lag) => lags.push((name.clone(), lag)),
            }
        }
        if lags.is_empty() {
            break;
        } else if lags != last_lags {
            (last_lags, last_change) = (lags, Instant::now());
        } else if last_change.elapsed() > timeout {
            let names = some_of(lags.iter().map(|it| &it.0));
            return Err(ToolError::message(format!(
                "{names}: The copy makes no progress. Nothing was opened."
            )));
        }
        sleep(POLL_PAUSE);
    }
    erase_status(out)?;
    for copy in copier.partitions.values().filter(|it| !complete.contains(&it.name)) {
        copier.copies.remove(&copy.name.topic);
    }
    copier.copies.retain(|name, _| complete.contains(&TopicPartition::new(name.clone(), 0)));
    let copied = copier.partitions.values().filter(|it| copier.copies.contains_key(&it.name.topic));
    let ends = copied.map(|it| (it.name.clone(), it.wanted.end)).into_btree_map();
    if copier.copies_groups {
        copy_groups_of_sample(&mut copier, &ends, out)?;
    }
    let link = &mut copier.link;
    if let Some(registries) = &mut link.registries {
        match registries.copy_all()? {
            Ok(summary) => summary.iter().try_for_each(|it| writeln!(out, "{it}"))?,
            Err(problems) => failures.extend(problems),
        }
        open_registry(&mut link.target, Some(&mut registries.target), out)?;
    }
    let is_complete = |name: &str| copier.copies.contains_key(name);
    open_samples(&mut link.target, &link.selection, &is_complete, timeout, notice, out)?;
    ensure_none(&failures, "These topics are not copied.")
}

/// Opens the copies that are complete, and aborts their open transactions.
pub fn open_samples(
    admin: &mut Admin,
    selection: &Selection,
    is_complete: &dyn Fn(&str) -> bool,
    timeout: Duration,
    notice: &InterruptionNotice,
    out: &mut Output,
) -> ToolResult {
    let mut copies = target::describe(admin, selection)?;
    copies.retain(|name, _| is_complete(name));
    open(admin, MirrorOperation::FailOver, &copies, notice, out)?;
    print_aborted(&copies, out)?;
    await_leaders(admin, selection, timeout)
}

fn print_aborted(copies: &Copies, out: &mut Output) -> ToolResult {
    for (name, row) in partitions_of(copies) {
        for txn in &row.open_transactions {
            writeln!(
                out,
                "{name}: Aborted the transaction of producer id {} that began at offset {}.",
                txn.producer_id, txn.first_offset
            )?;
        }
    }
    out.flush()
}

fn open(
    admin: &mut Admin,
    operation: MirrorOperation,
    copies: &Copies,
    notice: &InterruptionNotice,
    out: &mut Output,
) -> ToolResult {
    if copies.is_empty() {
        return writeln!(out, "No topic was left to open.").and_then(|()| out.flush());
    }
    let names = some_of(copies.keys());
    notice.set(format!("These topics may be open: {names}. Run this again to open the rest."));
    let topics = copies
        .values()
        .map(|it| SourceTopic::default().with_name(it.name.clone()).with_topic_id(it.topic_id));
    let refusals = target::change(admin, operation.request(), topics.collect());
    let refusals = refusals.map_err(about("Some topics may be open. Run this again"))?;
    ensure_none(&refusals, "The other topics are open.")?;
    notice.set(format!("These topics are open, but may take no writes yet: {names}."));
    writeln!(out, "Opened {}: {names}.", count_of(copies.len(), "topic"))?;
    out.flush()
}

fn await_leaders(admin: &mut Admin, selection: &Selection, timeout: Duration) -> ToolResult {
    let deadline = Instant::now() + timeout.max(LEADER_WAIT_MIN);
    loop {
        let copies = target::describe(admin, selection)?;
        let waiting = partitions_of(&copies).filter(|(_, it)| !it.is_closed && !it.is_writable);
        let names = some_of(waiting.map(|it| it.0));
        if names.is_empty() {
            return Ok(());
        }
        let message = format!(
            "{names}: They are open, but take no writes yet. Check their leaders, replicas and disks."
        );
        ensure(Instant::now() < deadline, message)?;
        sleep(POLL_PAUSE);
    }
}
