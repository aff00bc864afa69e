//! What has to hold before anything is copied.

use std::collections::BTreeMap;

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;

use super::link::Link;
use super::progress::print_warning;
use super::reader::{Isolation, LAST_FETCH_BY_NAME, LogReader, Side};
use super::settings::Tiering;
use super::target::{self, Copies, is_closed, partitions_of};
use super::{acls, ensure_none, some_of};
use crate::admin::{RequestTarget, Topics};
use crate::options::Options;
use crate::{Output, ToolResult, ensure};
use ottla_base::common::{IntoBTree, TopicPartition};
use ottla_metadata::SCHEMAS_TOPIC;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::ottla_mirror::{
    MirrorOperation, MirroredTopic, SourcePartition, SourceTopic,
};

#[derive(Clone, Copy, PartialEq)]
pub enum Mode {
    Follow,
    CutOver,
    /// Copies up to the ends that the source has now.
    Sample {
        since_ms: Option<i64>,
    },
}

impl Mode {
    pub fn is_sample(self) -> bool {
        matches!(self, Self::Sample { .. })
    }

    pub fn tiering(self, options: &Options) -> Tiering {
        match self {
            _ if options.has("tier") => Tiering::All,
            Self::Sample { .. } => Tiering::None,
            Self::Follow | Self::CutOver => Tiering::AsAtSource,
        }
    }
}

/// Fails without a change, or closes the topics that `--truncate` takes back.
pub fn admit(link: &mut Link, mode: Mode, options: &Options, out: &mut Output) -> ToolResult {
    check_source_version(link)?;
    // In this order, a topic that another tool has just declared does not look open.
    let existing = link.target.list_topics()?;
    let overview = target::overview(&mut link.target)?;
    let copies = overview.topics.iter().map(|it| (it.name.clone(), it.clone())).into_btree_map();
    link.principal = overview.principal.clone();
    if mode.is_sample() && !link.selection.names_schemas() && link.registries.is_none() {
        let is_unfinished =
            copies.get(SCHEMAS_TOPIC).is_some_and(|it| it.is_sample && is_closed(it));
        let is_wanted = is_unfinished || !existing.contains_key(SCHEMAS_TOPIC);
        link.selection.includes_schemas = has_readable_schemas(link)?;
        if link.selection.includes_schemas && !is_wanted {
            print_warning(
                "The target keeps its own _schemas, in which the copied records' ids may mean other schemas.",
            );
            link.selection.includes_schemas = false;
        }
    }
    let topics = link.announce(out)?;
    let mut problems = link.selection.find_missing(&topics);
    if mode == Mode::Follow {
        problems.drain(..).for_each(print_warning);
    }
    if topics.values().any(|topic| topic.topic_id.is_nil()) {
        print_warning(
            "The source has no topic ids, so only --verify is sure to notice a topic that is recreated there.",
        );
    }
    // An earlier wave may have opened some of the topics.
    let has_closed = copies.values().any(|it| {
        is_closed(it) && it.source_cluster_id == link.source_id && topics.contains_key(&*it.name)
    });
    let skips_moved = mode == Mode::CutOver || (mode == Mode::Follow && has_closed);
    let (mut open_topics, mut conflicts) = (Topics::new(), Vec::new());
    for (name, topic) in &topics {
        let Some(ours) = existing.get(name) else { continue };
        let copy = copies.get(&**name);
        let is_same = ours.topic_id == topic.topic_id;
        if is_same && options.has("truncate") && copy.is_none_or(|it| is_partly_open(it, ours)) {
            open_topics.insert(name.clone(), topic.clone());
        } else if skips_moved && copy.is_some_and(|it| is_moved(link, topic, it)) {
            continue;
        } else if let Some(conflict) = find_conflict(link, mode, topic, ours, copy) {
            conflicts.push(format!("{name}: {conflict}"));
        }
    }
    // A service that restarts must go on with the topics that it has.
    if mode == Mode::Follow && has_closed && open_topics.is_empty() {
        conflicts.drain(..).for_each(print_warning);
    }
    problems.extend(conflicts);
    if let Some(registries) = &mut link.registries {
        problems.extend(registries.survey()?.conflicts);
    }
    ensure_none(&problems, "Nothing was changed.")?;
    let adds_topics = mode != Mode::CutOver || topics.keys().any(|it| !existing.contains_key(it));
    let needs_protection = adds_topics && !overview.is_test && !options.has("no-acls");
    if options.has("acls") {
        acls::copy_and_warn(link, &overview)?;
    } else if needs_protection {
        acls::ensure_source_has_none(link)?;
    }
    if needs_protection {
        acls::describe_other_protection(link).into_iter().for_each(print_warning);
    }
    close(link, &open_topics, &copies, out)
}

/// Earlier versions of Fetch do not tell where two logs diverge.
pub fn check_source_version(link: &mut Link) -> ToolResult {
    let version = link.source.version::<FetchRequest>(RequestTarget::Any)?;
    let message = format!(
        "The source is too old: it has Fetch only up to version {version}, and the mirror needs \
         {LAST_FETCH_BY_NAME}, as of Kafka 2.8. Nothing was changed."
    );
    ensure(version >= LAST_FETCH_BY_NAME, message)
}

pub fn is_moved(link: &Link, theirs: &MetadataResponseTopic, copy: &MirroredTopic) -> bool {
    let is_same = copy.topic_id == theirs.topic_id || theirs.topic_id.is_nil();
    is_same && copy.source_cluster_id == link.source_id && !copy.is_sample && !is_closed(copy)
}

fn is_partly_open(copy: &MirroredTopic, ours: &MetadataResponseTopic) -> bool {
    copy.partitions.iter().filter(|it| it.is_closed).count() < ours.partitions.len()
}

fn has_readable_schemas(link: &mut Link) -> ToolResult<bool> {
    let topics = link.source.describe_topics(&[SCHEMAS_TOPIC])?;
    if topics.values().any(|topic| topic.error_code != 0) {
        return Ok(false);
    }
    let mut reader = LogReader::new(
        Side::Source,
        &mut link.source,
        TopicPartition::new(SCHEMAS_TOPIC, 0),
        &topics,
    );
    let result = reader.fetch(0, Isolation::Uncommitted);
    Ok(!result.is_err_and(|it| it.is(ErrorCode::TopicAuthorizationFailed)))
}

pub fn find_conflict(
    link: &Link,
    mode: Mode,
    theirs: &MetadataResponseTopic,
    ours: &MetadataResponseTopic,
    copy: Option<&MirroredTopic>,
) -> Option<String> {
    let is_from_source = copy.is_some_and(|it| it.source_cluster_id == link.source_id);
    let is_same = ours.topic_id == theirs.topic_id;
    let conflict = match copy.filter(|it| is_closed(it)) {
        Some(MirroredTopic { source_cluster_id, .. }) if !is_from_source => &format!(
            "It mirrors another cluster id, {source_cluster_id}. Has an address been turned?"
        ),
        Some(copy) if copy.is_sample == mode.is_sample() => return None,
        Some(copy) if copy.is_sample => {
            "An unfinished --copy has left it. Finish that, or delete the topic on the target."
        }
        Some(_) => "It is a mirror that --follow has made. Open it with --cut-over or --fail-over.",
        None if is_from_source && is_same && mode == Mode::Follow => {
            "It is open for writing on the target, after a move from this source. Leave it out with \
             --exclude. --truncate would set aside all that was written to it since."
        }
        None if is_same && !mode.is_sample() => {
            "It is open for writing on the target. Leave it out with --exclude. Or use --follow \
             --truncate, which closes it and sets aside the records that the source lacks."
        }
        None if theirs.name.as_ref().is_some_and(|it| it.as_str() == SCHEMAS_TOPIC) => {
            "The target already has a topic of this name. Delete it there, leave it out with --exclude, \
             or copy the schemas with --source-registry and --registry."
        }
        None => {
            "The target already has a topic of this name. Delete it there, or leave it out with --exclude."
        }
    };
    Some(conflict.to_owned())
}

fn close(link: &mut Link, topics: &Topics, copies: &Copies, out: &mut Output) -> ToolResult {
    if topics.is_empty() {
        return Ok(());
    }
    // The two sides were last equal when one mirrored the other. A source that is Kafka never did.
    let theirs = target::list(&mut link.source, &link.selection).unwrap_or_default();
    let standbys = theirs.values().filter(|it| is_closed(it) && topics.contains_key(&*it.name));
    let standbys = standbys.map(|it| format!("{}: It is a closed mirror at the source.", it.name));
    ensure_none(
        &Vec::from_iter(standbys),
        "Nothing was closed. Are --source and --bootstrap-server swapped?",
    )?;
    let mut synced = BTreeMap::new();
    for (name, partition) in partitions_of(copies).chain(partitions_of(&theirs)) {
        let latest = synced.entry(name).or_insert(0);
        *latest = partition.synced_ms.max(*latest);
    }
    let synced_ms = |name: &TopicPartition| synced.get(name).copied().unwrap_or(0);
    let declarations = topics.iter().map(|(name, topic)| declaration_of(name, topic, synced_ms));
    let request = MirrorOperation::Close.request().with_source_cluster_id(link.source_id.clone());
    let refusals = target::change(&mut link.target, request, declarations.collect())?;
    ensure_none(&refusals, "These topics stay open, and any others are closed.")?;
    writeln!(out, "Closed on the target: {}.", some_of(topics.keys()))?;
    out.flush()
}

pub fn declaration_of(
    name: &str,
    topic: &MetadataResponseTopic,
    synced_ms: impl Fn(&TopicPartition) -> i64,
) -> SourceTopic {
    let partitions = topic.partitions.iter().map(|it| SourcePartition {
        leader_epoch: it.leader_epoch,
        synced_ms: synced_ms(&TopicPartition::new(name, it.partition_index)),
    });
    let declaration = SourceTopic::default().with_name(name.into()).with_topic_id(topic.topic_id);
    let replica_count = target::replica_count(topic).try_into().unwrap_or(i16::MAX);
    declaration.with_partitions(partitions.collect()).with_source_replica_count(replica_count)
}
