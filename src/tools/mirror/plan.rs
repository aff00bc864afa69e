//! `--plan`: says what a move would bring, and writes to neither side.

use std::collections::{BTreeMap, BTreeSet};

use super::admission::{Mode, check_source_version, find_conflict, is_moved};
use super::groups::Survey;
use super::link::{Link, Offsets, about};
use super::reader::{bytes_of, prefetch};
use super::settings::{Tiering, UNTIERED};
use super::target::{self, Copies};
use super::{acls, count_of, ensure_none, group_settings, settings, some_of, transactions};
use crate::admin::{Admin, EARLIEST, RequestTarget, ResourceType, Topics, partitions_in};
use crate::options::Options;
use crate::{Exception, Output, ToolResult};
use ottla_base::common::{IntoBTree, TopicPartition, quoted};
use ottla_metadata::{SCHEMAS_TOPIC, is_internal_topic};
use ottla_protocol::batch::LegacyMessage;
use ottla_protocol::error::ErrorCode;

/// With so many partitions in a prefetch, each gets only its first bytes.
const PROBES_PER_REQUEST: usize = 2_000;

struct Plan {
    link: Link,
    /// The topics that will come.
    topics: Topics,
    tiering: Tiering,
    /// Those of them whose records need not stay on the target's disks.
    tiered: BTreeSet<String>,
    coming: Vec<String>,
    staying: Vec<String>,
    /// What would make a later step fail.
    obstacles: Vec<String>,
}

type Step = fn(&mut Plan) -> Result<(), Exception>;

pub fn run(mut link: Link, options: &Options, out: &mut Output) -> ToolResult {
    check_source_version(&mut link)?;
    let topics = link.announce(out)?;
    let obstacles = link.selection.find_missing(&topics);
    let (tiering, (tiered, coming, staying)) = (Mode::Follow.tiering(options), Default::default());
    let mut plan = Plan { link, topics, tiering, tiered, coming, staying, obstacles };
    plan.check_names()?;
    plan.check_records();
    let steps: [(&str, Step); 4] = [
        ("topics' settings", Plan::list_topics),
        ("groups", Plan::list_groups),
        ("transactional ids", Plan::list_transactional_ids),
        ("schemas", Plan::list_schemas),
    ];
    for (subject, step) in steps {
        if let Err(cause) = step(&mut plan) {
            plan.obstacles.push(format!("Cannot read the {subject}. {}", cause.message));
        }
    }
    plan.list_acls(options);
    let room = plan.check_room().unwrap_or_else(|cause| format!("Unknown. {}", cause.message));
    for (heading, lines) in [("Will come:", &plan.coming), ("Will not come:", &plan.staying)] {
        writeln!(out, "{heading}")?;
        lines.iter().try_for_each(|it| writeln!(out, "  {}", it.replace('\n', "\n  ")))?;
    }
    writeln!(out, "Room:\n  {room}")?;
    out.flush()?;
    ensure_none(
        &plan.obstacles,
        "Mend these before the move, or leave their topics out with --exclude.",
    )
}

impl Plan {
    fn leave_out(&mut self, name: &str, reason: &str) {
        if self.topics.remove(name).is_some() {
            self.obstacles.push(format!("{name}: {reason}"));
            self.staying.push(format!("{name}: {reason}"));
        }
    }

    fn check_names(&mut self) -> Result<(), Exception> {
        let existing = self.link.target.list_topics()?;
        let overview = target::overview(&mut self.link.target)?;
        let copies: Copies =
            overview.topics.into_iter().map(|it| (it.name.clone(), it)).into_btree_map();
        self.link.principal = overview.principal;
        let mut moved = Vec::new();
        for (name, ours) in &existing {
            let (Some(theirs), copy) = (self.topics.get(name), copies.get(&**name)) else {
                continue;
            };
            if copy.is_some_and(|it| is_moved(&self.link, theirs, it)) {
                self.topics.remove(name);
                moved.push(name);
            } else if let Some(conflict) =
                find_conflict(&self.link, Mode::Follow, theirs, ours, copy)
            {
                self.leave_out(name, &conflict);
            }
        }
        let (all, selection) = (self.link.source.list_topics()?, &self.link.selection);
        let is_over_http = |name: &str| name == SCHEMAS_TOPIC && self.link.registries.is_some();
        let unselected = all
            .keys()
            .filter(|it| !selection.matches(it) && !is_internal_topic(it) && !is_over_http(it));
        let (excluded, unmatched) = unselected.partition(|it| selection.excludes(it));
        for (names, reason) in [
            (
                moved,
                "They have moved already. --verify says whether the source has got more since.",
            ),
            (excluded, "--exclude matches them."),
            (unmatched, "--topics does not match them."),
        ] {
            self.staying
                .extend((!names.is_empty()).then(|| format!("{}: {reason}", some_of(names))));
        }
        Ok(())
    }

    /// The oldest records are those that may have an earlier format.
    fn check_records(&mut self) {
        let names = Vec::from_iter(partitions_in(&self.topics).map(|it| it.0));
        for names in names.chunks(PROBES_PER_REQUEST) {
            let mut starts = Offsets::new();
            for (name, result) in self.link.source.list_offsets(names, EARLIEST) {
                match result {
                    Ok(offset) => _ = starts.insert(name, offset),
                    Err(cause) => self.leave_out(&name.topic, &cause.message),
                }
            }
            for (name, first) in prefetch(&mut self.link.source, &self.topics, &starts) {
                if first.data.error_code == ErrorCode::TopicAuthorizationFailed as i16 {
                    self.leave_out(&name.topic, "This user needs READ on it at the source.");
                } else if LegacyMessage::is_next(&bytes_of(&first.data)) {
                    let reason =
                        "Its first records have message format 0 or 1, which Ottla cannot store.";
                    self.leave_out(&name.topic, reason);
                }
            }
        }
    }

    fn list_topics(&mut self) -> Result<(), Exception> {
        let names = Vec::from_iter(self.topics.keys().cloned());
        let results =
            settings::read(&mut self.link.source, &Vec::from_iter(names.iter().map(|it| &**it)))?;
        let switch = broker_setting(&mut self.link.target, "remote.log.storage.system.enable")?;
        let (has_bucket, mut notes) = (switch.is_some_and(|it| it == "true"), Vec::new());
        for (name, result) in names.iter().zip(results) {
            match result {
                Ok(it) if !it.wants_tiering(name, self.tiering) => {}
                Ok(_) if has_bucket => _ = self.tiered.insert(name.clone()),
                Ok(_) => notes.push(format!(
                    "{name}: {UNTIERED} The target has no bucket, and the source's is not counted below."
                )),
                Err(_) => {
                    self.leave_out(name, "This user needs DESCRIBE_CONFIGS on it at the source.")
                }
            }
        }
        let topics = count_of(self.topics.len(), "topic");
        self.coming.push(match some_of(self.topics.keys()) {
            names if names.is_empty() => "No topic.".to_owned(),
            names => format!("{topics}, with records and settings: {names}."),
        });
        let tiered = some_of(&self.tiered);
        self.coming
            .extend((!tiered.is_empty()).then(|| format!("These will be tiered: {tiered}.")));
        self.coming.extend(notes);
        self.staying.push("The brokers of the topics' replicas, and their throttles.".to_owned());
        Ok(())
    }

    fn list_groups(&mut self) -> Result<(), Exception> {
        let Link { source, target, .. } = &mut self.link;
        let survey = Survey::take(source, target, &|it| self.topics.contains_key(&*it.topic))?;
        let ids = survey.pairs.iter().map(|it| it.group.group_id.as_str());
        let (active, idle): (Vec<_>, Vec<_>) = ids.partition(|id| survey.active.contains(*id));
        let settings = group_settings::compare(source, target, &survey)?;
        let changed = settings.differences.iter().map(|it| &*it.group).into_btree_set();
        let list = |ids: Vec<&str>| {
            let count = count_of(ids.len(), "group");
            (!ids.is_empty()).then(|| format!("{count}: {}.", some_of(ids.into_iter().map(quoted))))
        };
        self.coming.extend(list(idle).map(|it| format!("The offsets of {it}")));
        self.coming.extend(list(Vec::from_iter(changed)).map(|it| format!("The settings of {it}")));
        let reason = "They have members on the target.";
        self.staying.extend(list(active).map(|it| format!("The offsets of {it} {reason}")));
        let (others, reason) =
            (survey.others.iter().map(|it| &**it), "They read only other topics.");
        self.staying.extend(list(others.collect()).map(|it| format!("{it} {reason}")));
        self.staying.extend(settings.problems);
        survey.check()
    }

    fn list_transactional_ids(&mut self) -> Result<(), Exception> {
        let count = transactions::describe_all(&mut self.link)?.len();
        let ids = count_of(count, "transactional id");
        self.coming.extend((count > 0).then(|| format!("{ids}, at the cut-over.")));
        Ok(())
    }

    fn list_schemas(&mut self) -> Result<(), Exception> {
        if let Some(registries) = &mut self.link.registries {
            let survey = registries.survey()?;
            let versions = count_of(survey.version_count(), "schema version");
            self.coming.push(format!("{versions}, with their ids and compatibility settings."));
            self.staying.extend(survey.describe_rules());
            self.obstacles.extend(survey.conflicts);
        } else if self.topics.contains_key(SCHEMAS_TOPIC) {
            self.coming.push(format!("The schemas in {SCHEMAS_TOPIC}, with their ids."));
        } else {
            self.staying.push(format!(
                "Schemas, unless {SCHEMAS_TOPIC} has moved before. --source-registry copies them over HTTP."
            ));
        }
        Ok(())
    }

    fn list_acls(&mut self, options: &Options) {
        let choice = "Give --acls to copy them, or --no-acls to go without.";
        match acls::compare(&mut self.link) {
            Ok((count, lines)) if options.has("acls") => {
                self.coming
                    .push(format!("{}, which replace the target's.", count_of(count, "ACL")));
                self.coming.extend(lines);
            }
            Ok((0, _)) => {}
            _ if options.has("no-acls") => {
                self.staying.push("ACLs, because of --no-acls.".to_owned())
            }
            Ok((count, _)) => self.staying.push(format!("{}. {choice}", count_of(count, "ACL"))),
            Err(cause) => {
                self.staying.push(format!("ACLs, which cannot be read. {}", cause.message))
            }
        }
        self.staying.extend(acls::describe_other_protection(&mut self.link));
        self.staying.extend(acls::list_what_stays(&mut self.link));
    }

    /// Replicas are spread over all brokers, so only the sum of their free space is looked at.
    fn check_room(&mut self) -> Result<String, Exception> {
        let is_wanted = |name: &TopicPartition| {
            self.topics.contains_key(&*name.topic) && !self.tiered.contains(&*name.topic)
        };
        let theirs =
            DiskUse::read(&mut self.link.source, &is_wanted).map_err(about("At the source"))?;
        let ours =
            DiskUse::read(&mut self.link.target, &is_wanted).map_err(about("On the target"))?;
        let factor = broker_setting(&mut self.link.target, "default.replication.factor")?;
        let factor: i64 = factor.and_then(|it| it.parse().ok()).unwrap_or(1);
        let missing =
            theirs.sizes.iter().map(|(name, size)| size - ours.sizes.get(name).unwrap_or(&0));
        let needed_bytes = missing.map(|it| it.max(0)).sum::<i64>().saturating_mul(factor);
        let [needed, free] =
            [needed_bytes, ours.free_bytes].map(|it| format!("{:.1} GB", it as f64 / 1e9));
        let replicas = count_of(factor as usize, "replica");
        let text = format!(
            "With {replicas}, what is on the source's disks needs {needed} more. The target has {free} free."
        );
        if needed_bytes > ours.free_bytes {
            self.obstacles.push(format!("{text} With a bucket, --tier needs less."));
        }
        Ok(if self.tiered.is_empty() { text } else { text + " Tiered topics are not counted." })
    }
}

#[derive(Default)]
struct DiskUse {
    /// The largest replica of each partition.
    sizes: BTreeMap<TopicPartition, i64>,
    free_bytes: i64,
}

impl DiskUse {
    fn read(
        admin: &mut Admin,
        is_wanted: &dyn Fn(&TopicPartition) -> bool,
    ) -> Result<Self, Exception> {
        let (mut disks, mut volumes) = (Self::default(), BTreeSet::new());
        for node in admin.cluster()?.nodes {
            for dir in admin.log_dirs(node.id)? {
                // Directories of one host and size are most likely on one volume.
                if volumes.insert((node.host.clone(), dir.total_bytes)) {
                    disks.free_bytes += dir.usable_bytes.max(0);
                }
                for topic in dir.topics {
                    for row in topic.partitions {
                        let name = TopicPartition::new(topic.name.as_str(), row.partition_index);
                        if is_wanted(&name) {
                            let size = disks.sizes.entry(name).or_default();
                            *size = row.partition_size.max(*size);
                        }
                    }
                }
            }
        }
        Ok(disks)
    }
}

pub(super) fn broker_setting(admin: &mut Admin, key: &str) -> Result<Option<String>, Exception> {
    let id = admin.node(RequestTarget::Any)?.id.to_string();
    let entries = admin.describe_configs(ResourceType::Broker, &[&id])?.remove(0)?;
    let entry = entries.into_iter().find(|it| it.name.as_str() == key);
    Ok(entry.and_then(|it| it.value).map(|it| it.to_string()))
}
