//! `--follow`.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::copier::{COMPARISON_INTERVAL, Copier, next_round};
use super::cursor::PartitionCopy;
use super::link::{Link, Notices};
use super::progress::erase_status;
use super::schemas::Registries;
use super::{ensure_none, groups};
use crate::{Exception, Output, ToolResult};
use ottla_base::common::lock;

const TICK: Duration = Duration::from_millis(100);
/// By then the fetchers know how far the copies are.
const FIRST_GROUPS_DELAY: Duration = Duration::from_secs(1);

pub fn run(mut copier: Copier, out: &mut Output) -> ToolResult {
    if copier.copies.is_empty() {
        ensure_none(&copier.refusals, "Nothing is mirrored.")?;
    }
    let requests = spawn_group_copier(&copier.link)?;
    let registries = copier.link.registries.take().filter(|_| !copier.is_all_open());
    let schema_copier = registries.map(|it| SchemaCopier::spawn(it, &copier.link.notices));
    let schema_copier = schema_copier.transpose()?;
    while !copier.is_all_open() {
        if let Ok(reply) = requests.try_recv() {
            let _ = reply.send(copier.partitions.values().cloned().collect());
        }
        sleep(TICK);
        copier.maintain(out)?;
    }
    erase_status(out)?;
    schema_copier.map(SchemaCopier::finish).transpose()?;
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

/// A registry that is slow must not keep the fetchers from following the leaders either.
struct SchemaCopier(Arc<Mutex<Option<Registries>>>);

impl SchemaCopier {
    fn spawn(mut registries: Registries, notices: &Notices) -> Result<Self, Exception> {
        registries.target.close("")?;
        let shared = Arc::new(Mutex::new(Some(registries)));
        let (copier, notices) = (Self(shared.clone()), notices.clone());
        let round = move || {
            let mut registries = lock(&shared);
            let registries = registries.as_mut()?;
            Some(registries.survey().and_then(|it| registries.copy_versions(&it)))
        };
        crate::console::spawn(move || {
            let mut start = Instant::now();
            while let Some(problems) = round() {
                let problems = problems.unwrap_or_else(|cause| vec![cause.message]);
                problems.into_iter().for_each(|it| notices.warn_once(it));
                sleep(
                    next_round(start, COMPARISON_INTERVAL)
                        .saturating_duration_since(Instant::now()),
                );
                start = Instant::now();
            }
        })?;
        Ok(copier)
    }

    /// The last round may have closed the registry again, after another tool had opened it.
    fn finish(self) -> Result<(), Exception> {
        lock(&self.0).take().map_or(Ok(()), |mut it| it.target.open())
    }
}
