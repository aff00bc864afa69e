//! The clients of both clusters, and the topics that the command line selects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_protocol::messages::ListGroupsRequest;

use super::progress::print_warning;
use super::schemas::{self, Registries};
use super::{arguments, count_of};
use crate::admin::{Admin, OffsetResults, Topics, check_topic_name, partition_of};
use crate::options::Options;
use crate::topic_filter::TopicFilter;
use crate::{Exception, Output, ToolResult, ensure};
use ottla_base::common::{Offset, TopicPartition, lock};
use ottla_metadata::{SCHEMAS_TOPIC, is_internal_topic};

/// A call that takes longer is repeated in the next round, so that other work goes on.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
const NOTICES_MAX: usize = 100_000;

pub struct Selection {
    filter: Option<TopicFilter>,
    exclusion: Option<TopicFilter>,
    /// The alternatives of the expression, if it has nothing but names.
    names: Vec<String>,
    pub includes_schemas: bool,
}

impl Selection {
    pub fn new(options: &Options) -> ToolResult<Self> {
        let filter_of = |name| {
            let filter = options.value(name)?.map(|it| TopicFilter::new(Some(it))).transpose();
            filter.map_err(|error| arguments::explain(name, error))
        };
        let (filter, exclusion) = (filter_of("topics")?, filter_of("exclude")?);
        let is_excluded = |name: &str| exclusion.as_ref().is_some_and(|it| it.matches(name));
        let expression = options.value("topics")?;
        let alternatives = expression.iter().flat_map(|it| it.split(['|', ',']));
        let mut names = Vec::from_iter(alternatives.map(|it| it.trim().replace("\\.", ".")));
        let has_groups = expression.is_some_and(|it| it.contains(['(', '[', '{']));
        names.retain(|name| !has_groups && check_topic_name(name).is_ok() && !is_excluded(name));
        let includes_schemas = !schemas::is_over_http(options)
            && filter.as_ref().is_none_or(|it| it.matches(SCHEMAS_TOPIC));
        Ok(Self { filter, exclusion, names, includes_schemas })
    }

    pub fn of_topic(name: &str) -> ToolResult<Self> {
        let filter = Some(TopicFilter::new(Some(&regex::escape(name)))?);
        let includes_schemas = name == SCHEMAS_TOPIC;
        Ok(Self { filter, exclusion: None, names: vec![name.to_owned()], includes_schemas })
    }

    pub fn excludes(&self, topic: &str) -> bool {
        self.exclusion.as_ref().is_some_and(|it| it.matches(topic))
    }

    pub fn matches(&self, topic: &str) -> bool {
        match &self.filter {
            _ if self.excludes(topic) => false,
            _ if topic == SCHEMAS_TOPIC => self.includes_schemas,
            Some(filter) => filter.matches(topic) && !is_internal_topic(topic),
            None => !topic.starts_with("__"),
        }
    }

    pub fn names_schemas(&self) -> bool {
        self.names.iter().any(|name| name == SCHEMAS_TOPIC)
    }

    /// A listing omits without an error what the user may not see, so only the expression can show
    /// that something is missing.
    pub fn find_missing(&self, topics: &Topics) -> Vec<String> {
        let is_missing = |name: &&String| {
            TopicFilter::new(Some(name))
                .is_ok_and(|it| !topics.keys().any(|topic| it.matches(topic)))
        };
        let describe = |name| {
            format!("{name}: The source has no such topic to copy, or this user may not see it.")
        };
        let mut problems = Vec::from_iter(self.names.iter().filter(is_missing).map(describe));
        if problems.is_empty() && topics.is_empty() {
            problems.push("The source shows this user no topic that matches.".to_owned());
        }
        problems
    }
}

/// Warnings that every round would repeat.
#[derive(Clone, Default)]
pub struct Notices(Arc<Mutex<BTreeSet<String>>>);

impl Notices {
    pub fn warn_once(&self, text: String) {
        let mut known = lock(&self.0);
        if known.len() >= NOTICES_MAX {
            known.clear();
        }
        if !known.contains(&text) {
            print_warning(&text);
            known.insert(text);
        }
    }
}

pub struct Link {
    pub source: Admin,
    pub target: Admin,
    pub source_id: Arc<str>,
    pub source_needs_login: bool,
    /// The user of this tool on an Ottla that is the target.
    pub principal: Arc<str>,
    pub selection: Selection,
    pub notices: Notices,
    /// With these, schemas are copied over HTTP instead of in their topic.
    pub registries: Option<Registries>,
}

impl Link {
    pub fn connect(options: &Options, mut target: Admin, selection: Selection) -> ToolResult<Self> {
        let mut source = arguments::client(options, "source", "source-config")?;
        let source_id = source.bind_to_cluster().map_err(about("Cannot reach the source"))?;
        let target_id = target.bind_to_cluster().map_err(about("Cannot reach the target"))?;
        let message = format!(
            "The source and the target have the same cluster id, {source_id}. Has an address been \
             turned? Two clusters need different ids."
        );
        ensure(source_id != target_id, message)?;
        source.set_timeout(CALL_TIMEOUT);
        target.set_timeout(CALL_TIMEOUT);
        Ok(Self {
            registries: Registries::from_options(options, &mut target)?,
            source,
            target,
            source_id: source_id.into(),
            source_needs_login: arguments::has_login(options, "source-config")?,
            principal: Arc::default(),
            selection,
            notices: Notices::default(),
        })
    }

    pub fn forget_outages(&mut self) {
        self.source.forget_outages();
        self.target.forget_outages();
    }

    pub fn source_topics(&mut self) -> Result<Topics, Exception> {
        let mut topics =
            self.source.list_topics().map_err(about("Cannot list the source's topics"))?;
        topics.retain(|name, _| self.selection.matches(name));
        Ok(topics)
    }

    /// Returns the source's topics. The counts let an operator notice that rights are missing.
    pub fn announce(&mut self, out: &mut Output) -> ToolResult<Topics> {
        let topics = self.source_topics()?;
        let partition_count = topics.values().map(|it| it.partitions.len()).sum();
        let groups = crate::groups::list(&mut self.source, &ListGroupsRequest::default(), |_| true);
        writeln!(
            out,
            "The source, cluster {}, shows {} with {}, and {}.",
            self.source_id,
            count_of(topics.len(), "topic"),
            count_of(partition_count, "partition"),
            groups
                .map_or("cannot list its groups now".to_owned(), |it| count_of(it.len(), "group")),
        )?;
        out.flush().map(|()| topics)
    }
}

/// With two clusters, an exception alone does not say where it happened.
pub fn about(subject: &str) -> impl Fn(Exception) -> Exception {
    move |cause| Exception { message: format!("{subject}: {}", cause.message), ..cause }
}

pub fn is_transient(exception: &Exception) -> bool {
    exception.code.is_some_and(|code| code.is_retriable())
}

pub type Offsets = BTreeMap<TopicPartition, Offset>;

/// Leaves out the partitions without a leader.
pub fn by_leader<'a>(
    topics: &Topics,
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> BTreeMap<i32, Vec<&'a TopicPartition>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for name in partitions {
        if let Ok(partition) = partition_of(topics, name) {
            groups.entry(partition.leader_id.0).or_default().push(name);
        }
    }
    groups
}

/// Fails unless every partition has answered.
pub fn list_offsets(
    admin: &mut Admin,
    partitions: &[TopicPartition],
    timestamp: i64,
) -> Result<Offsets, Exception> {
    all_answered(admin.list_offsets(partitions, timestamp))
}

/// With `acks=1`, records above the high watermark have been acknowledged too.
pub fn list_log_ends(
    admin: &mut Admin,
    partitions: &[TopicPartition],
) -> Result<Offsets, Exception> {
    all_answered(admin.list_log_ends(partitions))
}

fn all_answered(results: OffsetResults) -> Result<Offsets, Exception> {
    let mut offsets = Offsets::new();
    for (partition, result) in results {
        let offset = result.map_err(|cause| about(&partition.to_string())(cause))?;
        offsets.insert(partition, offset);
    }
    Ok(offsets)
}
