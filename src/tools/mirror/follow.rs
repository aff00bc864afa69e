//! `--follow`.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::copier::{COMPARISON_INTERVAL, Copier, next_round};
use super::cursor::PartitionCopy;
use super::link::Link;
use super::progress::erase_status;
use super::schemas::Registries;
use super::{ensure_none, groups, target};
use crate::{Exception, Output, ToolResult};

const TICK: Duration = Duration::from_millis(100);
/// By then the fetchers know how far the copies are.
const FIRST_GROUPS_DELAY: Duration = Duration::from_secs(1);
/// The registry's configs take a request for each subject, so they are compared less often.
const ROUNDS_PER_CONFIGS: usize = 60;

pub fn run(mut copier: Copier, out: &mut Output) -> ToolResult {
    if copier.copies.is_empty() {
        ensure_none(&copier.refusals, "Nothing is mirrored.")?;
    }
    let requests = spawn_group_copier(&copier.link)?;
    if let Some(registries) = copier.link.registries.take() {
        spawn_schema_copier(registries, &copier.link)?;
    }
    while !copier.is_all_open() {
        if let Ok(reply) = requests.try_recv() {
            let _ = reply.send(copier.partitions.values().cloned().collect());
        }
        sleep(TICK);
        copier.maintain(out)?;
    }
    erase_status(out)?;
    ensure_none(&copier.refusals, "The other topics are open.")?;
    writeln!(out, "All topics are open on the target, so nothing is left to follow.")
}

/// Asks for the closed partitions.
type PartitionsRequest = Sender<Vec<Arc<PartitionCopy>>>;

/// A coordinator that is down must not keep the fetchers from following the leaders.
fn spawn_group_copier(link: &Link) -> Result<Receiver<PartitionsRequest>, Exception> {
    let (sender, requests) = channel::<PartitionsRequest>();
    let next_copies = move || {
        let (request, reply) = channel();
        sender.send(request).ok()?;
        reply.recv().ok()
    };
    let (mut source, mut target) = (link.source.duplicate(), link.target.duplicate());
    let notices = link.notices.clone();
    crate::console::spawn(move || {
        sleep(FIRST_GROUPS_DELAY);
        while let Some(copies) = next_copies() {
            let start = Instant::now();
            for admin in [&mut source, &mut target] {
                admin.set_timeout(COMPARISON_INTERVAL);
                admin.forget_outages();
            }
            let next = match groups::follow(&mut source, &mut target, &copies) {
                Ok(problems) => {
                    problems.into_iter().for_each(|it| notices.warn_once(it));
                    next_round(start, COMPARISON_INTERVAL)
                }
                Err(cause) => {
                    notices.warn_once(cause.message);
                    Instant::now() + COMPARISON_INTERVAL
                }
            };
            sleep(next.saturating_duration_since(Instant::now()));
        }
    })?;
    Ok(requests)
}

/// A registry that is slow must not do that either.
fn spawn_schema_copier(mut registries: Registries, link: &Link) -> Result<(), Exception> {
    let (mut target, notices) = (link.target.duplicate(), link.notices.clone());
    let mut is_due = move || {
        target.forget_outages();
        target::has_closed_mirrors(&mut target)
    };
    registries.target.close("", &mut is_due)?;
    crate::console::spawn(move || {
        for round in (0..ROUNDS_PER_CONFIGS).cycle() {
            let start = Instant::now();
            let result = registries.survey().and_then(|survey| {
                let problems = registries.copy_versions(&survey, &mut is_due)?;
                if round == 0 {
                    registries.copy_configs(&survey, &mut is_due)?;
                }
                Ok(problems)
            });
            let problems = result.unwrap_or_else(|cause| vec![cause.message]);
            problems.into_iter().for_each(|it| notices.warn_once(it));
            sleep(next_round(start, COMPARISON_INTERVAL).saturating_duration_since(Instant::now()));
        }
    })
}
