//! `kafka-bucket verify` and `kafka-bucket copy`, which both visit every object of one state.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::catalog::topic_names;
use super::{Site, URL_KEY, open_bucket};
use crate::{Output, ToolError, ToolResult, output};
use ottla_base::telemetry::RateLimit;
use ottla_config::{Moment, RemoteKeys};
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_remote::{
    Bucket, Owner, Precondition, Scrutiny, SnapshotDraft, SnapshotFolder, SurveyParams,
};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// With this, a restore that was meant for the copy is refused if it has the original's URL.
const COPY_GENERATION_STEP: i64 = 1_000;

#[derive(Clone, Copy)]
enum Task<'a> {
    List,
    Read,
    CopyTo(&'a Bucket),
}

struct Progress<'a> {
    site: &'a Site,
    partition_count: AtomicU64,
    bytes: AtomicU64,
    reports: RateLimit,
}

impl Progress<'_> {
    fn add(&self, partition_count: u64, bytes: u64) {
        let count =
            self.partition_count.fetch_add(partition_count, Ordering::Relaxed) + partition_count;
        let bytes = self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if self.reports.try_acquire(self.site.env.clock.now().0).is_some() && count + bytes > 0 {
            output::warn(format!(
                "{count} partition(s) are done, and {} MiB are read",
                bytes >> 20
            ));
        }
    }
}

/// The metadata that a restore to `moment` would get.
async fn read_metadata(site: &Site, moment: Option<Moment>) -> ToolResult<Vec<MetadataRecord>> {
    let Site { bucket, owner, keys, env } = site;
    owner.check_moment(moment, env.clock.wall_ms())?;
    let read = |folder| bucket.read_snapshot_at(owner, folder, moment, keys.restore_access);
    Ok([read(SnapshotFolder::Metadata).await?, read(SnapshotFolder::Secrets).await?].concat())
}

/// Prints what is lost and a summary. Returns whether all is there.
async fn visit_topics(
    site: &Site,
    records: &[MetadataRecord],
    moment: Option<Moment>,
    task: Task<'_>,
    out: &mut Output,
) -> ToolResult<bool> {
    let (partition_count, bytes) = Default::default();
    let progress =
        Progress { site, partition_count, bytes, reports: RateLimit::once_per(PROGRESS_INTERVAL) };
    // The first report is due after an interval.
    progress.add(0, 0);
    let (names, on_progress) = (topic_names(records), &|bytes| progress.add(0, bytes));
    let ids = Vec::from_iter(names.keys().copied());
    let surveys = site.for_each_partition(&ids, async |folder, id, index| {
        let scrutiny = match task {
            Task::List => Scrutiny::Names,
            Task::Read => Scrutiny::Bytes,
            Task::CopyTo(target) => Scrutiny::CopyTo(&target.partition(id, index)),
        };
        let survey = folder
            .survey(SurveyParams { moment, scrutiny, clock: &site.env.clock, on_progress })
            .await;
        progress.add(1, 0);
        match survey {
            Err(error) if error.is_loss() => Ok((0, vec![format!("all offsets: {error}")])),
            survey => {
                let survey = survey?;
                let losses = survey.losses.iter().map(|it| {
                    format!("offsets {} to {}: {}", it.offsets.start, it.offsets.end - 1, it.cause)
                });
                Ok((survey.manifest.size_bytes(), Vec::from_iter(losses)))
            }
        }
    });
    let (surveys, mut total_bytes, mut damaged_count) = (surveys.await?, 0, 0);
    for (id, index, (size_bytes, losses)) in &surveys {
        total_bytes += size_bytes;
        damaged_count += usize::from(!losses.is_empty());
        losses.iter().try_for_each(|loss| {
            writeln!(out, "{}-{index} has lost {loss}", names[id].escape_debug())
        })?;
    }
    let count = surveys.len();
    writeln!(
        out,
        "{count} partition(s) have {total_bytes} bytes, and {damaged_count} have lost objects."
    )?;
    Ok(damaged_count == 0)
}

pub async fn verify(
    site: &Site,
    moment: Option<Moment>,
    is_read: bool,
    out: &mut Output,
) -> ToolResult {
    let records = read_metadata(site, moment).await?;
    let task = if is_read { Task::Read } else { Task::List };
    let is_whole = visit_topics(site, &records, moment, task, out).await?;
    if is_whole { Ok(()) } else { Err(ToolError::Exit(1)) }
}

async fn open_target(site: &Site, url: String) -> ToolResult<Bucket> {
    let target = open_bucket(&RemoteKeys { url: Some(url), ..site.keys.clone() }, &site.env)?;
    // An interrupted copy leaves these, and a directory or its file system has the others.
    let is_harmless = |name: &String| {
        ["topics/", "metadata/", "secrets/", "lost+found/"].contains(&&**name)
            || name.starts_with('.')
            || name.starts_with("probe-")
    };
    if let Some(name) = target.0.list("/").await?.iter().find(|it| !is_harmless(it)) {
        return Err(ToolError::message(format!("It is not empty, but has {name:?}.")));
    }
    target.check_unused().await?;
    target.probe(site.env.random.uuid()).await?;
    Ok(target)
}

/// The object `cluster` comes last, so that an interrupted copy cannot be restored, and can be repeated.
pub async fn copy(
    site: &Site,
    moment: Option<Moment>,
    url: String,
    out: &mut Output,
) -> ToolResult {
    let Site { owner, env, .. } = site;
    let target = open_target(site, url).await.map_err(|error| {
        ToolError::message(format!("Nothing was copied, because --to cannot be used. {error}"))
    })?;
    // With points, all partitions are copied as of one time, however long that takes.
    let now = owner.points.map(|_| Moment::Time(env.clock.wall_ms().max(owner.written_ms)));
    let records = read_metadata(site, moment).await?;
    let is_whole = visit_topics(site, &records, moment.or(now), Task::CopyTo(&target), out).await?;
    if !is_whole && !site.keys.skips_lost_records {
        return Err(ToolError::message(
            "The copy was not finished. To do without those records, add --set ottla.remote.skip.lost.records=true",
        ));
    }
    let draft = SnapshotDraft::new(records.into_iter()).map_err(ToolError::message)?;
    let copy = Owner {
        cluster_id: owner.cluster_id.clone(),
        generation: owner.generation + COPY_GENERATION_STEP,
        version: 1,
        snapshot: target.put_snapshot(draft, 0, &env.random).await?,
        format: owner.format,
        ..Owner::default()
    };
    target.swap_owner(&copy, Precondition::Absent).await?;
    let generation = copy.generation;
    writeln!(
        out,
        "Restore the copy with its URL in {URL_KEY}, and ottla.remote.restore.generation={generation}"
    )?;
    Ok(())
}
