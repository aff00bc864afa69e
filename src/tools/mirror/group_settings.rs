//! Compares and copies the settings of groups, which Kafka has had since 4.0.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;

use super::groups::Survey;
use super::link::{about, is_transient};
use crate::Exception;
use crate::admin::{Admin, RequestTarget, ResourceType, delete_config, set_config};
use crate::configs::names_with_settings;
use ottla_base::common::{IntoBTree, quoted};
use ottla_protocol::error::ErrorCode;

/// DescribeConfigs' source of a value that was set for the group.
const GROUP_OVERRIDE: i8 = 8;

type Overrides = BTreeMap<String, String>;

/// A setting that the two sides have differently. `None` is the default.
pub struct Difference {
    pub group: String,
    key: String,
    theirs: Option<String>,
    ours: Option<String>,
}

#[derive(Default)]
pub struct Comparison {
    pub differences: Vec<Difference>,
    /// A line for each group that could not be compared.
    pub problems: Vec<String>,
}

impl Difference {
    pub fn describe(&self) -> String {
        let [theirs, ours] =
            [&self.theirs, &self.ours].map(|it| it.as_deref().map_or("unset".to_owned(), quoted));
        let (id, key) = (quoted(&self.group), &self.key);
        format!("The group {id}: {key} is {theirs} at the source, and {ours} on the target.")
    }
}

pub fn compare(
    source: &mut Admin,
    target: &mut Admin,
    survey: &Survey,
) -> Result<Comparison, Exception> {
    let mut comparison = Comparison::default();
    if !has_group_settings(source)? {
        return Ok(comparison);
    }
    let names = list_names(source, target, survey)?;
    let names = Vec::from_iter(names.iter().map(String::as_str).filter(|it| survey.is_moving(it)));
    let theirs = read(source, &names).map_err(about("The settings of the source's groups"))?;
    let ours = match has_group_settings(target)? {
        true => read(target, &names).map_err(about("The settings of the target's groups"))?,
        false => vec![Ok(Overrides::new()); names.len()],
    };
    for (name, sides) in names.iter().zip(theirs.into_iter().zip(ours)) {
        match sides {
            (Ok(theirs), Ok(ours)) => {
                let keys = theirs.keys().chain(ours.keys()).into_btree_set();
                let keys = keys.into_iter().filter(|key| theirs.get(*key) != ours.get(*key));
                comparison.differences.extend(keys.map(|key| Difference {
                    group: (*name).to_owned(),
                    key: key.clone(),
                    theirs: theirs.get(key).cloned(),
                    ours: ours.get(key).cloned(),
                }));
            }
            (Err(cause), _) | (_, Err(cause)) => comparison.problems.push(format!(
                "The group {}: Its settings cannot be read, which needs DESCRIBE_CONFIGS. {}",
                quoted(name),
                cause.message
            )),
        }
    }
    Ok(comparison)
}

/// Returns a line for each setting that stays different, or is unknown.
pub fn copy(
    source: &mut Admin,
    target: &mut Admin,
    survey: &Survey,
) -> Result<Vec<String>, Exception> {
    let Comparison { differences, mut problems } = compare(source, target, survey)?;
    for group in differences.chunk_by(|a, b| a.group == b.group) {
        // One setting that the target refuses must not block the others.
        if alter(target, group).is_ok() {
            continue;
        }
        for difference in group.chunks(1) {
            match alter(target, difference) {
                Ok(()) => {}
                Err(cause) if is_transient(&cause) => return Err(cause),
                Err(cause) => {
                    let text = difference[0].describe();
                    problems.push(format!("{text} The target refuses it: {}", cause.message));
                }
            }
        }
    }
    Ok(problems)
}

/// The `differences` are those of one group.
fn alter(target: &mut Admin, differences: &[Difference]) -> Result<(), Exception> {
    if !has_group_settings(target)? {
        let message = "Groups have settings only as of Kafka 4.0.";
        return Err(Exception::from_code(ErrorCode::UnsupportedVersion, Some(message)));
    }
    let changes = Vec::from_iter(differences.iter().map(|it| match &it.theirs {
        Some(value) => set_config(&it.key, value),
        None => delete_config(&it.key),
    }));
    target.alter_configs(RequestTarget::Any, ResourceType::Group, &differences[0].group, &changes)
}

fn has_group_settings(admin: &mut Admin) -> Result<bool, Exception> {
    match admin.version::<ConsumerGroupHeartbeatRequest>(RequestTarget::Any) {
        Err(cause) if cause.is(ErrorCode::UnsupportedVersion) => Ok(false),
        version => Ok(version? > 0),
    }
}

/// The groups that may have settings. One that the source does not know keeps those of the target.
fn list_names(
    source: &mut Admin,
    target: &mut Admin,
    survey: &Survey,
) -> Result<BTreeSet<String>, Exception> {
    let paired = survey.pairs.iter().map(|it| it.group.group_id.to_string()).into_btree_set();
    // The listing needs Kafka 4.1, and a right on the cluster.
    let list = |admin: &mut Admin| match names_with_settings(admin, ResourceType::Group) {
        Ok(names) => Ok(names.into_iter().into_btree_set()),
        Err(cause) if is_transient(&cause) => Err(cause),
        Err(_) => Ok(paired.clone()),
    };
    Ok(&list(source)? | &(&list(target)? & &paired))
}

fn read(admin: &mut Admin, names: &[&str]) -> Result<Vec<Result<Overrides, Exception>>, Exception> {
    let results = admin.describe_configs(ResourceType::Group, names)?.into_iter();
    Ok(Vec::from_iter(results.map(|entries| {
        let overrides = entries?.into_iter().filter(|it| it.config_source == GROUP_OVERRIDE);
        Ok(overrides
            .filter_map(|it| Some((it.name.to_string(), it.value?.to_string())))
            .into_btree_map())
    })))
}
