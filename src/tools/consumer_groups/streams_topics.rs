//! Finds the input and internal topics of a streams group, and deletes the internal ones.

use std::collections::BTreeSet;

use super::print_error;
use crate::admin::{Admin, single_result};
use crate::options::Options;
use crate::{Exception, Output, ToolResult, java};
use ottla_base::common::TopicPartition;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::streams_group_describe::{
    DescribedGroup, StreamsGroupDescribeRequest, Subtopology,
};

pub fn describe(
    admin: &mut Admin,
    id: &str,
    includes_processors: bool,
) -> Result<DescribedGroup, Exception> {
    let request = StreamsGroupDescribeRequest::default()
        .with_group_ids(vec![id.into()])
        .with_include_topology_description(includes_processors);
    let response =
        admin.ask_coordinator(id, &request, |it| it.groups.first().map(|it| it.error_code))?;
    let group = single_result(response.groups)?;
    Exception::check(group.error_code, group.error_message.as_deref()).map(|()| group)
}

pub fn subtopologies(group: &DescribedGroup) -> impl Iterator<Item = &Subtopology> {
    group.topology.iter().flat_map(|topology| &topology.subtopologies).flatten()
}

fn input_topics(group: &DescribedGroup) -> BTreeSet<&str> {
    subtopologies(group).flat_map(|it| &it.source_topics).map(|name| &**name).collect()
}

/// The partitions of the input topics for which the group has an offset.
pub fn fetch_input_partitions(
    admin: &mut Admin,
    id: &str,
) -> Result<Vec<TopicPartition>, Exception> {
    let group = describe(admin, id, false)?;
    let inputs = input_topics(&group);
    Ok(admin.fetch_commits(id)?.into_keys().filter(|it| inputs.contains(&*it.topic)).collect())
}

/// A topology may call any topic internal, so only those that Kafka Streams has named are deleted.
pub fn has_generated_name(topic: &str, group: &str) -> bool {
    let is_join_topic = topic.strip_suffix("-topic").is_some_and(|stem| {
        let unnumbered = stem.trim_end_matches(|it: char| it.is_ascii_digit());
        ["registration", "response"].iter().any(|role| {
            let numbered = format!("-KTABLE-FK-JOIN-SUBSCRIPTION-{}-", role.to_uppercase());
            stem.ends_with(&format!("-subscription-{role}"))
                || unnumbered != stem && unnumbered.ends_with(&numbered)
        })
    });
    topic.starts_with(&format!("{group}-"))
        && (topic.ends_with("-changelog") || topic.ends_with("-repartition") || is_join_topic)
}

/// The internal topics of one group that the command line asks to delete.
pub struct InternalTopics<'a> {
    id: &'a str,
    names: BTreeSet<String>,
}

impl<'a> InternalTopics<'a> {
    pub fn select(
        admin: &mut Admin,
        id: &'a str,
        options: &Options,
        out: &mut Output,
    ) -> ToolResult<Self> {
        if !options.has("delete-all-internal-topics") {
            let names = options.values("delete-internal-topic").into_iter().map(str::to_owned);
            return Ok(Self { id, names: names.collect() });
        }
        let group = describe(admin, id, false).map_err(Exception::into_execution_exception)?;
        let inputs = input_topics(&group);
        let topics = subtopologies(&group)
            .flat_map(|it| it.repartition_source_topics.iter().chain(&it.state_changelog_topics));
        let mut names = BTreeSet::new();
        for name in topics.map(|topic| &*topic.name).filter(|name| !inputs.contains(name)) {
            if has_generated_name(name, id) {
                names.insert(name.to_owned());
            } else {
                let reason = format!("The internal topic '{name}' is not inferred as internal");
                print_error(
                    format!("{reason} and thus will not be deleted with the group '{id}'."),
                    out,
                )?;
            }
        }
        Ok(Self { id, names })
    }

    pub fn delete_after_reset(&self, admin: &mut Admin, out: &mut Output) -> ToolResult {
        let reason = match admin.delete_topics(&self.names) {
            Ok(()) => return Ok(()),
            Err(cause) if cause.is(ErrorCode::UnknownTopicOrPartition) => {
                "because the topics do not exist.".to_owned()
            }
            Err(cause) => format!("due to {cause}"),
        };
        print_error(
            format!("Deleting internal topics for group '{}' failed {reason}", self.id),
            out,
        )
    }
}

pub fn delete_after_groups(
    admin: &mut Admin,
    mut groups: Vec<InternalTopics<'_>>,
    out: &mut Output,
) -> ToolResult {
    groups.retain(|group| !group.names.is_empty());
    let failures = groups.iter().filter_map(|InternalTopics { id, names }| {
        let cause = admin.delete_topics(names).err()?;
        let subject = format!("Internal topics of the streams group '{id}'");
        Some(format!("* {subject} could not be deleted due to: {cause}"))
    });
    let failures = java::join(failures, "\n");
    if !failures.is_empty() {
        writeln!(out, "Deletion of some associated internal topics failed:\n{failures}")?;
    } else if !groups.is_empty() {
        let ids = java::join(groups.iter().map(|group| group.id), "', '");
        let subject = "Deletion of associated internal topics of the streams groups";
        writeln!(out, "{subject} ('{ids}') was successful.")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_topics_that_streams_has_named_for_the_group_are_internal() {
        for (topic, is_internal) in [
            ("app-counts-changelog", true),
            ("app-j-subscription-response-topic", true),
            ("app-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-007-topic", true),
            ("app-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION--topic", false),
            ("apple-counts-changelog", false),
            ("app-orders-topic", false),
        ] {
            assert_eq!(has_generated_name(topic, "app"), is_internal, "{topic}");
        }
    }
}
