//! `kafka-bucket list`

use std::pin::pin;

use futures_util::{StreamExt, stream};

use super::Site;
use super::catalog::TopicState;
use crate::columns::Columns;
use crate::{Output, ToolResult};
use ottla_base::common::IntoBTree;
use ottla_config::Moment;
use ottla_remote::{Manifest, PartitionFolder, RemoteError};

/// How many points of a partition are read at once.
const POINTS_MAX: usize = 8;

#[derive(Clone, Copy, Default)]
struct Sizes {
    bytes: u64,
    point_bytes: u64,
    /// The generations share objects with each other and with the rest, so this is an upper bound.
    generation_bytes: u64,
}

/// A lost state counts as empty, and is left to `verify`.
fn unless_lost<T: Default>(result: Result<T, RemoteError>) -> ToolResult<T> {
    match result {
        Err(error) if error.is_loss() => Ok(T::default()),
        result => Ok(result?),
    }
}

async fn measure(site: &Site, folder: &PartitionFolder, generations: &[i64]) -> ToolResult<Sizes> {
    let manifest = unless_lost(folder.manifest().await)?;
    let point_bytes = unless_lost(folder.point_bytes(&manifest, site.owner.points).await)?;
    let mut generation_bytes = 0;
    for generation in generations {
        let state = folder.manifest_at(Some(Moment::Generation(*generation))).await;
        generation_bytes += unless_lost(state)?.size_bytes();
    }
    Ok(Sizes { bytes: manifest.size_bytes(), point_bytes, generation_bytes })
}

pub async fn print_topics(site: &Site, out: &mut Output) -> ToolResult {
    let Site { bucket, owner, .. } = site;
    let (id, generation) = (owner.cluster_id.escape_debug(), owner.generation);
    writeln!(out, "The bucket belongs to the cluster {id}, in generation {generation}.")?;
    if owner.written_ms > 0 {
        writeln!(out, "Its controller last reached it at {}.", Moment::Time(owner.written_ms))?;
    }
    match owner.points {
        Some(points) => {
            let start_ms = points.start_ms.max(bucket.oldest_owner(owner).await?.since_ms);
            writeln!(out, "Any time from {} on is a restore point.", Moment::Time(start_ms))?;
        }
        None => writeln!(out, "It keeps no restore points by time.")?,
    }
    let generations = bucket.generation_numbers().await?;
    for name in generations.iter().copied().map(Moment::Generation) {
        writeln!(out, "The restore point {name} stays until it is purged.")?;
    }
    print_cut_folders(site, out).await?;
    let topics = site.stored_topics().await?;
    let ids = Vec::from_iter(topics.iter().map(|it| it.id));
    let sizes =
        site.for_each_partition(&ids, async |it, _, _| measure(site, &it, &generations).await);
    let mut sums = ids.iter().map(|id| (*id, Sizes::default())).into_btree_map();
    for (id, _, sizes) in sizes.await? {
        let sum = sums.entry(id).or_default();
        sum.bytes += sizes.bytes;
        sum.point_bytes += sizes.point_bytes;
        sum.generation_bytes += sizes.generation_bytes;
    }
    let mut table = Columns::new(&topics);
    table.add_fitted("TOPIC", |it| it.name.escape_debug());
    table.add_fitted("ID", |it| it.id_text());
    table.add_fitted("BYTES", |it| sums[&it.id].bytes);
    table.add_fitted("POINT-BYTES", |it| sums[&it.id].point_bytes);
    table.add_fitted("GENERATION-BYTES", |it| sums[&it.id].generation_bytes);
    table.add_fixed("STATE", 0, |it| match it.state {
        TopicState::Current => "current".to_owned(),
        TopicState::Deleted(moment) => format!("deleted, last at {moment}"),
        TopicState::Unknown => "unknown".to_owned(),
    });
    writeln!(out)?;
    table.print(out)
}

pub async fn print_cut_folders(site: &Site, out: &mut Output) -> ToolResult {
    for folder in site.bucket.cut_folders().await? {
        let folder = folder.escape_debug();
        writeln!(
            out,
            "The records in {folder} were cut from a mirror, and stay until you delete them."
        )?;
    }
    Ok(())
}

/// The last state before each change that has taken records from the partition, and the newest.
async fn find_deletions(
    site: &Site,
    folder: &PartitionFolder,
) -> ToolResult<Vec<(Option<Moment>, Manifest)>> {
    let points = folder.points(site.owner.points).await?;
    let kept =
        stream::iter(&points).map(async |it| (Some(it.moment), folder.manifest_of(it).await));
    let newest = stream::once(async { (None, folder.manifest_at(None).await) });
    let mut readings = pin!(kept.buffered(POINTS_MAX).chain(newest));
    let mut states = Vec::<(_, Manifest)>::new();
    while let Some((moment, state)) = readings.next().await {
        let state = unless_lost(state)?;
        states.pop_if(|(_, last)| {
            last.start_offset == state.start_offset
                && last.compaction == state.compaction
                && last.end_offset <= state.end_offset
        });
        // A restore has ended that state, at a time that cannot be restored.
        if let Some((moment, last)) = states.last_mut()
            && (1..state.stamp.generation).contains(&last.stamp.generation)
        {
            *moment = Some(Moment::Generation(last.stamp.generation));
        }
        states.push((moment, state));
    }
    Ok(states)
}

pub async fn print_points(site: &Site, word: &str, out: &mut Output) -> ToolResult {
    let topic = site.find_topic(word).await?;
    let ids = [topic.id];
    let partitions =
        site.for_each_partition(&ids, async |it, _, _| find_deletions(site, &it).await).await?;
    let rows =
        partitions.iter().flat_map(|(_, index, states)| states.iter().map(move |it| (index, it)));
    let rows = Vec::from_iter(rows);
    let newest = match topic.state {
        TopicState::Deleted(moment) => moment.to_string(),
        _ => "newest".to_owned(),
    };
    let mut table = Columns::new(&rows);
    table.add_fitted("PARTITION", |(index, _)| index);
    table.add_fitted("RESTORE-POINT", |(_, it)| it.0.map_or(newest.clone(), |it| it.to_string()));
    table.add_fitted("START-OFFSET", |(_, it)| it.1.start_offset);
    table.add_fitted("END-OFFSET", |(_, it)| it.1.end_offset);
    table.add_fixed("BYTES", 0, |(_, it)| it.1.size_bytes());
    table.print(out)
}
