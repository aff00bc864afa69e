//! `kafka-bucket purge`. It deletes only what the newest state does not have.

use std::collections::BTreeSet;

use clap::{ArgGroup, Args};

use super::Site;
use super::catalog::TopicState;
use super::list::print_cut_folders;
use crate::{Output, ToolError, ToolResult};
use ottla_remote::Keeping;

#[derive(Args)]
#[command(group(ArgGroup::new("subject").required(true)))]
pub struct PurgeOptions {
    /// All of a deleted topic, or the deleted records of one that exists; a name or an id
    #[arg(long, group = "subject")]
    topic: Option<String>,
    /// What a restore has kept of this generation
    #[arg(long, group = "subject", value_name = "N", value_parser = parse_generation)]
    generation: Option<i64>,
    /// Do it, instead of printing what would be done
    #[arg(long)]
    execute: bool,
}

/// Also takes the name that `list` prints.
fn parse_generation(text: &str) -> Result<i64, std::num::ParseIntError> {
    text.trim_start_matches("generation-").parse()
}

pub async fn run(site: &Site, options: &PurgeOptions, out: &mut Output) -> ToolResult {
    if site.owner.is_restoring {
        return Err(ToolError::message("Nothing was changed, because a restore has not ended."));
    }
    let count = match (&options.topic, options.generation) {
        (Some(word), _) => purge_topic(site, word, options, out).await?,
        (None, generation) => purge_generation(site, generation.unwrap_or(0), options, out).await?,
    };
    print_cut_folders(site, out).await?;
    match options.execute {
        true => writeln!(out, "{count} object(s) were deleted."),
        false => writeln!(out, "Nothing was changed. Add --execute to do it."),
    }
}

async fn purge_topic(
    site: &Site,
    word: &str,
    options: &PurgeOptions,
    out: &mut Output,
) -> ToolResult<usize> {
    let topic = site.find_topic(word).await?;
    let (name, id) = (topic.name.escape_debug(), topic.id_text());
    match topic.state {
        TopicState::Current => writeln!(
            out,
            "The topic {name} ({id}) exists. It loses its earlier generations, and its restore points up \
             to its last deletion, so a restore to those returns it empty. Its newest state stays, which may have deleted records in a chunk with \
             later ones, or until a compacted log is next uploaded anew."
        )?,
        TopicState::Deleted(_) => writeln!(
            out,
            "The deleted topic {name} ({id}) leaves all restore points and generations."
        )?,
        TopicState::Unknown => writeln!(
            out,
            "The topic {id} loses all its objects. No metadata in the bucket knows it, so make sure \
             that the cluster does not have it."
        )?,
    }
    if !options.execute {
        return Ok(0);
    }
    let ids = [topic.id];
    let purges = site.for_each_partition(&ids, async |folder, _, _| match topic.state {
        TopicState::Current => Ok(folder.purge_past(Keeping::NoDeletedRecords).await?),
        _ => Ok(folder.purge(Keeping::Nothing).await?),
    });
    Ok(purges.await?.iter().map(|it| it.2).sum())
}

async fn purge_generation(
    site: &Site,
    generation: i64,
    options: &PurgeOptions,
    out: &mut Output,
) -> ToolResult<usize> {
    let Site { bucket, owner, .. } = site;
    if !bucket.generation_numbers().await?.contains(&generation) {
        let current = owner.generation;
        return Err(ToolError::message(format!(
            "The bucket keeps no earlier generation {generation}. Its present one is {current}."
        )));
    }
    writeln!(
        out,
        "Generation {generation} can then no longer be restored, and a cluster that still has it loses \
         the evicted records that the present one has deleted."
    )?;
    if !options.execute {
        return Ok(0);
    }
    let (topics, keeping) =
        (site.stored_topics().await?, Keeping::AllButGeneration(owner.points, generation));
    let ids = Vec::from_iter(topics.iter().map(|it| it.id));
    let deleted = topics.iter().filter(|it| matches!(it.state, TopicState::Deleted(_)));
    let deleted_ids = BTreeSet::from_iter(deleted.map(|it| it.id));
    let purges = site.for_each_partition(&ids, async |folder, id, _| {
        // The controller has purged such a topic, except for its generations.
        match deleted_ids.contains(&id) && folder.manifest().await?.version == 0 {
            true => Ok(folder.purge(keeping).await?),
            false => Ok(folder.purge_past(keeping).await?),
        }
    });
    let count = purges.await?.iter().map(|it| it.2).sum();
    // This comes last, so that an interrupted purge can be repeated.
    bucket.sweep_snapshots(owner, keeping).await?;
    Ok(count)
}
