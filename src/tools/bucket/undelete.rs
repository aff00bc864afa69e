//! `kafka-bucket undelete`: finds a topic at a restore point. It reads the bucket itself, so it needs no
//! node of its own and opens no port.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use tokio::runtime::Runtime;

use super::Site;
use super::catalog::TopicState;
use crate::admin::{Admin, Bootstrap, Commit, check_topic_name};
use crate::mirror::undelete::{self, PastTopic};
use crate::{Output, ToolError, ToolResult, ensure};
use ottla_base::common::{IntoBTree, Offset, TopicId, format_uuid};
use ottla_base::machine::JournalRecord;
use ottla_config::Moment;
use ottla_metadata::{GROUP_TOPIC, Image, SCHEMAS_TOPIC, TopicImage, is_internal_topic};
use ottla_protocol::records::group::GroupRecord;
use ottla_remote::{
    Chunk, Manifest, Owner, PartitionFolder, RemoteError, Scrutiny, SnapshotFolder, StoreError,
    SurveyParams, Transaction, retry,
};

const PAUSES: [Duration; 5] = [Duration::from_secs(1); 5];
const DELETION_WAIT: Duration = Duration::from_secs(30);
/// These concern a moment of the topic's earlier life.
const DROPPED_PREFIXES: [&str; 3] =
    ["leader.replication.", "follower.replication.", "remote.log.copy.disable"];

#[derive(Args)]
pub struct UndeleteOptions {
    /// The topic's name, or the id that `list` shows
    #[arg(long)]
    topic: String,
    /// A time such as 2027-01-04T08:00:00Z, or generation-N; by default, just before the topic's deletion
    #[arg(long, value_name = "POINT")]
    at: Option<Moment>,
    /// Another name for it
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    /// Leave out the groups' offsets
    #[arg(long)]
    no_groups: bool,
    /// The running cluster
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: String,
    /// Properties of the client, as Kafka's Java client takes them
    #[arg(long, value_name = "FILE")]
    command_config: Option<String>,
}

/// Each group's offset in each partition.
type Commits = BTreeMap<(String, i32), Commit>;

struct PastPartition {
    folder: PartitionFolder,
    manifest: Manifest,
}

impl PastPartition {
    /// The chunk that has `offset`.
    async fn read(&self, site: &Site, offset: Offset) -> Result<Chunk, RemoteError> {
        let is_transient =
            |it: &RemoteError| matches!(it, RemoteError::Store(StoreError::Unavailable(_)));
        let attempt = || self.folder.read_at(&self.manifest, offset);
        retry(&site.env.clock, &PAUSES, is_transient, attempt).await
    }
}

pub fn run(
    mut site: Site,
    runtime: &Runtime,
    options: &UndeleteOptions,
    out: &mut Output,
) -> ToolResult {
    let bootstrap = Bootstrap::Brokers(&options.bootstrap_server);
    let admin = Admin::from_config_file(bootstrap, options.command_config.as_deref())?;
    let mut admin = admin.with_valid_security()?;
    if options.at.is_none() && admin.cluster()?.id.as_ref() == Some(&site.owner.cluster_id) {
        let ids = admin.list_topics()?.into_values().map(|it| TopicId(it.topic_id)).collect();
        runtime.block_on(await_deletion(&mut site, &options.topic, &ids))?;
    }
    let site = &site;
    let (topic, partitions) = runtime.block_on(find_topic(site, options))?;
    let read = |index: usize, offset| -> ToolResult<Bytes> {
        Ok(runtime.block_on(partitions[index].read(site, offset))?.batches)
    };
    undelete::run(admin, &topic, &read, out)
}

async fn read_image(site: &Site, owner: &Owner) -> ToolResult<Image> {
    let mut image = Image::default();
    let records = site.bucket.read_snapshot(&owner.snapshot, SnapshotFolder::Metadata).await?;
    records.iter().for_each(|it| image.apply_record(it));
    Ok(image)
}

/// A topic that was deleted just now must not be passed over for an earlier one of its name.
async fn await_deletion(site: &mut Site, name: &str, live_ids: &BTreeSet<TopicId>) -> ToolResult {
    let deadline = site.env.clock.deadline_in(DELETION_WAIT);
    while read_image(site, &site.owner)
        .await?
        .topic(name)
        .is_some_and(|it| !live_ids.contains(&it.id))
    {
        let message = format!(
            "The bucket has not learned of the deletion yet. Try again, or give --at. {}",
            hint(name)
        );
        ensure(site.env.clock.now() < deadline, message)?;
        site.env.clock.sleep(PAUSES[0]).await;
        site.owner = site.bucket.owner().await?.0.ok_or(RemoteError::NoOwner)?;
    }
    Ok(())
}

async fn find_topic(
    site: &Site,
    options: &UndeleteOptions,
) -> ToolResult<(PastTopic, Vec<PastPartition>)> {
    let (word, Site { bucket, owner, .. }) = (&*options.topic, site);
    let moment = match options.at {
        Some(moment) => moment,
        None => find_last_moment(site, word).await?,
    };
    owner.check_moment(Some(moment), site.env.clock.wall_ms())?;
    let image = read_image(site, &bucket.owner_at(owner, moment).await?).await?;
    let by_id = || image.topics().iter().find(|it| format_uuid(it.folder_id.0) == word);
    let topic = image.topic(word).or_else(by_id).ok_or_else(|| {
        ToolError::message(format!("At {moment}, the bucket had no topic {word:?}. {}", hint(word)))
    })?;
    let partitions = read_partitions(site, topic, moment).await?;
    let has_records = partitions.iter().any(|it| !it.manifest.is_empty());
    ensure(has_records, format!("At {moment}, the bucket had no records of it. {}", hint(word)))?;
    let name = options.new_name.as_deref().unwrap_or(&topic.name);
    check_topic_name(name)?;
    ensure(
        !topic.is_internal() && !is_internal_topic(name),
        "An internal topic comes back only with a restore.",
    )?;
    ensure(
        name != SCHEMAS_TOPIC || name == &*topic.name,
        "That name belongs to the schema registry.",
    )?;
    let commits = match image.topic(GROUP_TOPIC).filter(|_| !options.no_groups) {
        Some(groups) => read_commits(site, groups, topic, moment).await?,
        None => Commits::new(),
    };
    let manifests = || partitions.iter().map(|it| &it.manifest);
    let past = PastTopic {
        name: name.to_owned(),
        origin: format!("bucket/{}/{moment}", format_uuid(topic.folder_id.0)),
        moment,
        replication_factor: topic.replication_factor(),
        leader_epoch: manifests().map(|it| it.stamp.leader_epoch).fold(0, i32::max),
        offsets: manifests().map(|it| it.start_offset..it.end_offset).collect(),
        epoch_starts: manifests().map(Manifest::epoch_starts).collect(),
        settings: settings_of(&image, topic, &partitions),
        commits,
    };
    Ok((past, partitions))
}

fn hint(word: &str) -> String {
    format!("`bucket list --topic {word}` shows the times before its deletions, for --at.")
}

/// When the topic of this name or id was deleted. Among several that had records, only the operator can choose:
/// the last may have been made by a stray producer, or by an interrupted run.
async fn find_last_moment(site: &Site, word: &str) -> ToolResult<Moment> {
    let topics = site.stored_topics().await?;
    let topics = Vec::from_iter(topics.iter().filter(|it| it.name == word || it.id_text() == word));
    ensure(!topics.is_empty(), format!("The bucket has no records of a topic {word:?}."))?;
    let mut choices = Vec::new();
    for topic in topics {
        let TopicState::Deleted(moment) = topic.state else { continue };
        let ids = [topic.id];
        let counts = site.for_each_partition(&ids, async |folder, _, _| {
            let Manifest { start_offset, end_offset, .. } =
                folder.manifest_at(Some(moment)).await?;
            Ok(end_offset - start_offset)
        });
        let count: i64 = counts.await?.iter().map(|it| it.2).sum();
        choices.extend((count > 0).then_some((moment, count)));
    }
    match choices[..] {
        [(moment, _)] => Ok(moment),
        [] => Err(ToolError::message(format!(
            "The bucket has no deleted topic {word:?} with records. For an emptied one, {}",
            hint(word)
        ))),
        _ => {
            let lines = choices
                .iter()
                .map(|(moment, count)| format!("\n  --at {moment} has {count} offset(s)"));
            let lines = String::from_iter(lines);
            Err(ToolError::message(format!(
                "Several deleted topics have had this name. Choose one:{lines}"
            )))
        }
    }
}

/// Fails if an object is missing, before anything has changed in the cluster.
async fn read_manifests(
    site: &Site,
    id: TopicId,
    moment: Moment,
) -> ToolResult<BTreeMap<i32, PastPartition>> {
    let (ids, clock) = ([id], &site.env.clock);
    let partitions = site.for_each_partition(&ids, async |folder, _, _| {
        let (moment, scrutiny) = (Some(moment), Scrutiny::Names);
        let survey =
            folder.survey(SurveyParams { moment, scrutiny, clock, on_progress: &drop }).await?;
        match survey.losses.into_iter().next() {
            Some(loss) => Err(loss.cause.into()),
            None => Ok(PastPartition { folder, manifest: survey.manifest }),
        }
    });
    Ok(partitions.await?.into_iter().map(|(_, index, it)| (index, it)).into_btree_map())
}

/// Partitions may have been added and uploaded since the metadata was.
async fn read_partitions(
    site: &Site,
    topic: &TopicImage,
    moment: Moment,
) -> ToolResult<Vec<PastPartition>> {
    let mut found = read_manifests(site, topic.folder_id, moment).await?;
    let last = found.iter().rfind(|it| it.1.manifest.end_offset > 0).map(|it| *it.0);
    let count = topic.partition_count().max(last.map_or(0, |it| it.saturating_add(1)));
    let empty = |index| PastPartition {
        folder: site.bucket.partition(topic.folder_id, index),
        manifest: Manifest::default(),
    };
    Ok((0..count).map(|index| found.remove(&index).unwrap_or_else(|| empty(index))).collect())
}

/// The topic's overrides. The brokers' defaults may have changed since, and must delete nothing.
fn settings_of(
    image: &Image,
    topic: &TopicImage,
    partitions: &[PastPartition],
) -> BTreeMap<String, String> {
    let overrides = image.topic_configs(&topic.name).into_iter().flat_map(|it| it.iter());
    let overrides =
        overrides.filter(|it| !DROPPED_PREFIXES.iter().any(|key| it.0.starts_with(key)));
    let is_compacted =
        partitions.iter().any(|it| it.manifest.cleanup.is_some_and(|it| it.is_compacted));
    let policy = if is_compacted { "compact" } else { "delete" };
    let mut settings = BTreeMap::from([("cleanup.policy".to_owned(), policy.to_owned())]);
    settings.extend(overrides.map(|(key, value)| (key.to_string(), value.to_string())));
    settings.extend(["retention.ms", "retention.bytes"].map(|it| (it.to_owned(), "-1".to_owned())));
    settings
}

async fn read_commits(
    site: &Site,
    groups: &TopicImage,
    topic: &TopicImage,
    moment: Moment,
) -> ToolResult<Commits> {
    let without_groups = |error: ToolError| {
        ToolError::message(format!(
            "Cannot read the groups' offsets; --no-groups does without. {error}"
        ))
    };
    let mut commits = Commits::new();
    for shard in
        read_manifests(site, groups.folder_id, moment).await.map_err(without_groups)?.values()
    {
        let Manifest { start_offset: mut offset, end_offset, .. } = shard.manifest;
        while offset < end_offset {
            let mut chunk =
                shard.read(site, offset).await.map_err(|it| without_groups(it.into()))?;
            let open = shard.manifest.open_txns().iter();
            chunk
                .aborted_txns
                .extend(open.map(|it| Transaction { marker_offset: end_offset, ..*it }));
            chunk.replay(&mut |record| note_commit(&mut commits, topic, record));
            let entry = shard.folder.known_chunk(&shard.manifest, offset);
            offset = entry.map_or(end_offset, |it| it.0.end_offset);
        }
    }
    Ok(commits)
}

fn note_commit(commits: &mut Commits, topic: &TopicImage, record: &JournalRecord) {
    let key = record.key.as_deref().unwrap_or_default();
    let decoded = GroupRecord::decode(key, record.value.as_deref());
    let Ok(GroupRecord::OffsetCommit(key, value)) = decoded else { return };
    if key.topic != topic.name {
        return;
    }
    let place = (key.group.to_string(), key.partition);
    match value {
        Some(it) => commits.insert(
            place,
            Commit { position: it.offset.into(), metadata: it.metadata.to_string() },
        ),
        None => commits.remove(&place),
    };
}
