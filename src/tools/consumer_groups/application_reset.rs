//! `kafka-streams-application-reset`: rewinds the input topics of a stopped Streams application, and
//! deletes its internal topics.

use std::collections::BTreeSet;

use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{LeaveGroupRequest, ListGroupsRequest};

use super::GroupKind;
use super::group::{self, MemberDetails};
use super::partitions::{Offsets, fetch_leaders, offsets_at};
use super::reset::ResetScenario;
use super::streams_topics::{self, has_generated_name};
use crate::admin::{Admin, Bootstrap, EARLIEST, LATEST, RequestTarget, str_bytes};
use crate::options::{COMMAND_CONFIG, OptionSpec, Options, flag, value};
use crate::{Exception, Output, ToolError, ToolResult, groups, java};
use ottla_base::common::{IntoBTree, NO_OFFSET, Offset, TopicPartition};
use ottla_protocol::error::ErrorCode;

const ABOUT: &str = "Resets a stopped Streams application, so that it processes its input from scratch. It rewinds \
    the input topics and deletes the internal ones, which cannot be undone, so try --dry-run first. Output \
    topics stay. Remove each instance's local state too, as KafkaStreams#cleanUp() does.";

#[rustfmt::skip]
const OPTIONS: &[OptionSpec] = &[
    value("application-id", "ID", "The application.id. It is required."),
    value("bootstrap-server", "HOST:PORT,...", "The brokers to connect to. The default is localhost:9092."),
    COMMAND_CONFIG,
    value("config-file", "FILE", "Deprecated: the same as --command-config."),
    value("input-topics", "TOPIC,...", "The topics to rewind, by default to their earliest offsets."),
    value("intermediate-topics", "TOPIC,...", "Deprecated: the topics in which to skip to the end."),
    value("internal-topics", "TOPIC,...", "Delete only these of the internal topics."),
    value("to-offset", "OFFSET", "Go to this offset."),
    value("to-datetime", "YYYY-MM-DDThh:mm:ss.sss", "Go to this time."),
    value("by-duration", "PnDTnHnMnS", "Go to this long ago."),
    flag("to-earliest", "Go to the earliest offsets."),
    flag("to-latest", "Go to the latest offsets."),
    value("from-file", "FILE", "Go to the offsets in a CSV file of topic,partition,offset."),
    value("shift-by", "N", "Move the committed offsets by this many, which may be negative."),
    flag("force", "Remove the group's members, if stopped instances still count as such."),
    flag("dry-run", "Only show what would be done."),
];

const SCENARIOS: [&str; 7] = [
    "to-offset",
    "to-datetime",
    "by-duration",
    "to-earliest",
    "to-latest",
    "from-file",
    "shift-by",
];

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse(ABOUT, OPTIONS, arguments, out)?;
    let id = options.required("application-id")?;
    for (index, name) in SCENARIOS.iter().enumerate() {
        options.exclude(name, &SCENARIOS[index + 1..])?;
    }
    options.exclude("config-file", &["command-config"])?;
    if options.has("config-file") {
        let notice =
            "Option --config-file has been deprecated and will be removed in a future version.";
        writeln!(out, "{notice} Use --command-config instead.")?;
    }
    let scenario = match options.count(&SCENARIOS) {
        0 => ResetScenario::Earliest,
        _ => ResetScenario::parse(&options, &[id.to_owned()], Some(id))?,
    };
    let servers = options.value("bootstrap-server")?.unwrap_or("localhost:9092");
    let config = options.value("config-file")?.or(options.value("command-config")?);
    let admin = Admin::from_config_file(Bootstrap::Brokers(servers), config)?;
    ApplicationReset { admin, id, options: &options, out }.run(&scenario)
}

struct ApplicationReset<'a> {
    admin: Admin,
    id: &'a str,
    options: &'a Options,
    out: &'a mut Output,
}

impl<'a> ApplicationReset<'a> {
    fn run(&mut self, scenario: &ResetScenario) -> ToolResult {
        self.remove_members()?;
        let mut topics = self.admin.topic_names()?;
        java::sort_in_hash_order(&mut topics, |name| java::string_hash(name));
        if self.options.has("dry-run") {
            let text = "Dry run displays the actions which will be performed when running Streams Reset Tool";
            writeln!(self.out, "----{text}----")?;
        }
        let has_all_topics = self.reset_offsets(scenario, &topics)?;
        self.delete_internal_topics(topics)?;
        if has_all_topics { Ok(()) } else { Err(ToolError::Exit(1)) }
    }

    fn list(&self, name: &str) -> Vec<&'a str> {
        let names = self.options.values(name).into_iter().flat_map(|list| list.split(','));
        names.filter(|name| !name.is_empty()).collect()
    }

    fn remove_members(&mut self) -> ToolResult {
        let id = self.id;
        let members = match group::describe(&mut self.admin, id) {
            Err(cause) if cause.is(ErrorCode::GroupIdNotFound) => {
                return self.check_streams_group();
            }
            described => described?.members,
        };
        if members.is_empty() {
            return Ok(());
        }
        if !self.options.has("force") {
            let ids = java::join(members.iter().map(|member| &member.id), ", ");
            return Err(still_active(format!(
                "Consumer group '{id}' is still active and has following members: [{ids}]. Make sure to \
                 stop all running application instances before running the reset tool. You can use \
                 option '--force' to remove active members from the group."
            )));
        }
        writeln!(self.out, "Force deleting all active members in the group: {id}")?;
        // A dry run must not disturb a running application.
        if self.options.has("dry-run") {
            return Ok(());
        }
        let request = LeaveGroupRequest::default()
            .with_group_id(str_bytes(id).into())
            .with_members(members.iter().map(identity).collect());
        let target = RequestTarget::GroupCoordinator(id);
        let response = self.admin.call_with_retries(target, &request, |it| Some(it.error_code))?;
        let codes = response.members.iter().map(|member| member.error_code);
        // Such a member has left by itself.
        let codes = codes.filter(|code| *code != ErrorCode::UnknownMemberId as i16);
        Ok(codes.chain([response.error_code]).try_for_each(|code| Exception::check(code, None))?)
    }

    /// Kafka's tool does not see such a group, and would delete the topics of a running application.
    fn check_streams_group(&mut self) -> ToolResult {
        let members = match streams_topics::describe(&mut self.admin, self.id, false) {
            Err(cause)
                if cause.is(ErrorCode::GroupIdNotFound)
                    || cause.is(ErrorCode::UnsupportedVersion) =>
            {
                return Ok(());
            }
            described => described?.members,
        };
        if !members.is_empty() {
            return Err(still_active(format!(
                "Streams group '{}' is still active. Stop all running application instances, and wait \
                 until their sessions have expired.",
                self.id
            )));
        }
        Ok(())
    }

    /// Returns whether all topics that are named exist.
    fn reset_offsets(&mut self, scenario: &ResetScenario, topics: &[String]) -> ToolResult<bool> {
        let (inputs, intermediates) = (self.list("input-topics"), self.list("intermediate-topics"));
        let has_all_topics = self.announce(&inputs, &intermediates, topics)?;
        let existing = topics.iter().map(String::as_str);
        let named =
            Vec::from_iter(existing.filter(|it| inputs.contains(it) || intermediates.contains(it)));
        if named.is_empty() {
            return Ok(has_all_topics);
        }
        let (mut rewound, mut skipped): (Vec<_>, Vec<_>) = fetch_leaders(&mut self.admin, named)?
            .into_keys()
            .partition(|it| inputs.contains(&&*it.topic));
        java::sort_in_hash_order(&mut rewound, java::partition_hash);
        java::sort_in_hash_order(&mut skipped, java::partition_hash);
        let group = format!("(for consumer group {})", self.id);
        let mut offsets = offsets_at(&mut self.admin, &skipped, LATEST)?;
        if !rewound.is_empty() {
            writeln!(self.out, "Following input topics offsets will be reset to {group}")?;
            offsets.extend(self.new_offsets(scenario, &rewound)?);
        }
        for it @ TopicPartition { topic, partition } in &rewound {
            writeln!(self.out, "Topic: {topic} Partition: {partition} Offset: {}", offsets[it])?;
        }
        if !skipped.is_empty() {
            writeln!(
                self.out,
                "Following intermediate topics offsets will be reset to end {group}"
            )?;
        }
        skipped.iter().try_for_each(|it| writeln!(self.out, "Topic: {}", it.topic))?;
        if !self.options.has("dry-run") {
            GroupKind::Consumer.commit(&mut self.admin, self.id, &offsets)?;
        }
        writeln!(self.out, "Done.")?;
        Ok(has_all_topics)
    }

    fn announce(
        &mut self,
        inputs: &[&str],
        intermediates: &[&str],
        topics: &[String],
    ) -> ToolResult<bool> {
        if self.options.has("intermediate-topics") {
            let notice = "is deprecated and will be removed in a future release";
            writeln!(self.out, "WARN: `--intermediate-topics` {notice}")?;
        }
        if inputs.is_empty() && intermediates.is_empty() {
            writeln!(self.out, "No input or intermediate topics specified. Skipping seek.")?;
        }
        let kinds = [
            ("input", inputs, "Reset-offsets", " "),
            ("intermediate", intermediates, "Seek-to-end", ""),
        ];
        for (kind, names, action, _) in kinds.iter().filter(|it| !it.1.is_empty()) {
            writeln!(self.out, "{action} for {kind} topics [{}]", names.join(", "))?;
        }
        let mut has_all_topics = true;
        for (kind, names, _, blank) in kinds {
            let missing =
                Vec::from_iter(names.iter().filter(|name| !topics.iter().any(|it| it == *name)));
            if !missing.is_empty() {
                writeln!(self.out, "Following {kind} topics are not found, skipping them")?;
                has_all_topics = false;
            }
            missing.iter().try_for_each(|name| writeln!(self.out, "Topic:{blank}{name}"))?;
        }
        Ok(has_all_topics)
    }

    fn new_offsets(
        &mut self,
        scenario: &ResetScenario,
        partitions: &[TopicPartition],
    ) -> ToolResult<Offsets> {
        let starts = offsets_at(&mut self.admin, partitions, EARLIEST)?;
        let ends = offsets_at(&mut self.admin, partitions, LATEST)?;
        let targets: Offsets = match scenario {
            ResetScenario::Earliest => return Ok(starts),
            ResetScenario::Latest | ResetScenario::Current => return Ok(ends),
            ResetScenario::Time(timestamp) => {
                return self.offsets_at_time(partitions, *timestamp, &ends);
            }
            ResetScenario::Offset(offset) => {
                partitions.iter().map(|it| (it.clone(), *offset)).into_btree_map()
            }
            ResetScenario::Shift(distance) => {
                let current = GroupKind::Consumer.fetch_offsets(&mut self.admin, self.id)?;
                let shift = |it| current.get(it).unwrap_or(&ends[it]).saturating_add(*distance);
                partitions.iter().map(|it| (it.clone(), shift(it))).into_btree_map()
            }
            ResetScenario::Plan(rows) => {
                rows.iter().map(|row| (row.partition.clone(), row.offset)).into_btree_map()
            }
        };
        if let Some(it) = targets.keys().find(|it| !ends.contains_key(it)) {
            return Err(ToolError::message(format!(
                "The file names {it}, which is not of --input-topics."
            )));
        }
        let mut offsets = Offsets::new();
        for partition in partitions {
            let unplanned =
                || ToolError::message(format!("The file has no offset for {partition}."));
            let target = *targets.get(partition).ok_or_else(unplanned)?;
            offsets
                .insert(partition.clone(), self.clamp(target, starts[partition], ends[partition])?);
        }
        Ok(offsets)
    }

    /// As in Kafka, an offset at either bound is reported too.
    fn clamp(&mut self, offset: Offset, start: Offset, end: Offset) -> ToolResult<Offset> {
        let (bound, relation) = match offset {
            _ if offset >= end => (end, "higher than latest"),
            _ if offset <= start => (start, "lower than earliest"),
            _ => return Ok(offset),
        };
        writeln!(
            self.out,
            "New offset ({offset}) is {relation} offset. Value will be set to {bound}"
        )?;
        Ok(bound)
    }

    fn offsets_at_time(
        &mut self,
        partitions: &[TopicPartition],
        timestamp: i64,
        ends: &Offsets,
    ) -> ToolResult<Offsets> {
        // Negative timestamps have special meanings, and every record is later than 1970.
        let mut offsets = offsets_at(&mut self.admin, partitions, timestamp.max(0))?;
        for it @ TopicPartition { topic, partition } in partitions {
            if offsets[it] == NO_OFFSET {
                offsets.insert(it.clone(), ends[it]);
                writeln!(
                    self.out,
                    "Partition {partition} from topic {topic} is empty, without a committed record. \
                     Falling back to latest known offset."
                )?;
            }
        }
        Ok(offsets)
    }

    fn delete_internal_topics(&mut self, mut topics: Vec<String>) -> ToolResult {
        let spared = [self.list("input-topics"), self.list("intermediate-topics")].concat();
        topics.retain(|name| has_generated_name(name, self.id) && !spared.contains(&&**name));
        let specified = self.list("internal-topics");
        if !specified.iter().all(|name| topics.iter().any(|it| it == name)) {
            return Err(ToolError::illegal_argument(
                "Invalid topic specified in the --internal-topics option. Ensure that the topics specified \
                 are all internal topics. Do a dry run without the --internal-topics option to see the list \
                 of all internal topics that can be deleted.",
            ));
        }
        let count = if specified.is_empty() { topics.len() } else { specified.len() };
        let (kind, topics) = match specified.is_empty() {
            true => ("inferred", self.without_other_applications(topics)),
            false => ("specified", specified.into_iter().map(str::to_owned).collect()),
        };
        let has_all = topics.len() == count;
        writeln!(self.out, "Deleting {kind} internal topics [{}]", topics.join(", "))?;
        if !self.options.has("dry-run") {
            self.admin.delete_topics(&BTreeSet::from_iter(topics))?;
        }
        writeln!(self.out, "Done.")?;
        // If a changelog of this application has stayed, its next run would count twice.
        if has_all { Ok(()) } else { Err(ToolError::Exit(1)) }
    }

    /// The topics of the application `shop-v2` also look like those of `shop`.
    fn without_other_applications(&mut self, mut topics: Vec<String>) -> Vec<String> {
        let others = groups::list(&mut self.admin, &ListGroupsRequest::default(), |group| {
            group.group_id.strip_prefix(self.id).is_some_and(|rest| rest.starts_with('-'))
        });
        // A user who may not list the groups gets what Kafka's tool does.
        for other in others.unwrap_or_default() {
            for name in topics.extract_if(.., |name| has_generated_name(name, &other.group_id)) {
                self.out.warn(format!(
                    "Warning: {name} stays, because it may belong to the group {:?}. --internal-topics deletes it.",
                    &**other.group_id
                ));
            }
        }
        topics
    }
}

fn still_active(message: String) -> ToolError {
    ToolError::exception("java.lang.IllegalStateException", message)
}

fn identity(member: &MemberDetails) -> MemberIdentity {
    let instance_id = Some(&member.instance_id).filter(|id| !id.is_empty());
    MemberIdentity::default()
        .with_member_id(str_bytes(&member.id))
        .with_group_instance_id(instance_id.map(|id| str_bytes(id)))
}
