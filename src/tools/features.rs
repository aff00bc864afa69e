//! `kafka-features`: shows and changes the levels of a cluster's features.

use std::collections::BTreeMap;

use clap::{Args, Parser, Subcommand};
use kafka_protocol::messages::UpdateFeaturesRequest;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;

use super::admin::{Admin, RequestTarget, str_bytes};
use super::argparse::{self, ConnectionArgs};
use super::feature_levels::{
    self, FEATURES, METADATA_VERSION, MetadataVersion, parse_metadata_version, parse_name_and_level,
};
use super::{Exception, Output, ToolError, ToolResult, ensure, java};
use ottla_base::common::CompactSort;

/// Shows and changes the levels of a cluster's features.
#[derive(Parser)]
#[command(name = "kafka-features")]
struct CommandLine {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Print the supported and the finalized levels of every feature.
    Describe {
        /// The node to ask.
        #[arg(long)]
        node_id: Option<i32>,
    },
    /// Raise the levels of features.
    Upgrade(LevelArgs),
    /// Lower the levels of features.
    Downgrade {
        #[command(flatten)]
        levels: LevelArgs,
        /// Go ahead even if metadata is lost.
        #[arg(long = "unsafe")]
        is_unsafe: bool,
    },
    /// Lower the levels of features to 0.
    Disable {
        /// The name of a feature. May be repeated.
        #[arg(long)]
        feature: Vec<String>,
        /// Go ahead even if metadata is lost.
        #[arg(long = "unsafe")]
        is_unsafe: bool,
        /// Only check whether the change is possible.
        #[arg(long)]
        dry_run: bool,
    },
    /// Print the levels that belong to a release. Needs no broker.
    VersionMapping {
        /// A release, such as 4.0 or 3.9-IV0; the newest by default.
        #[arg(long)]
        release_version: Option<String>,
    },
    /// Print what a level of a feature requires. Needs no broker.
    FeatureDependencies {
        /// A feature and its level. May be repeated.
        #[arg(long, required = true, value_name = "NAME=LEVEL")]
        feature: Vec<String>,
    },
}

#[derive(Args)]
struct LevelArgs {
    /// Set all features to the levels of this release, such as 4.0.
    #[arg(long)]
    release_version: Option<String>,
    /// A feature and its new level. May be repeated.
    #[arg(long, value_name = "NAME=LEVEL")]
    feature: Vec<String>,
    /// Set metadata.version to this release. Deprecated.
    #[arg(long)]
    metadata: Option<String>,
    /// Only check whether the change is possible.
    #[arg(long)]
    dry_run: bool,
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let CommandLine { connection, command } = argparse::parse(arguments, out)?;
    let update = match command {
        Command::Describe { node_id } => return describe(&mut connection.admin()?, node_id, out),
        Command::VersionMapping { release_version } => {
            return feature_levels::print_version_mapping(release_version.as_deref(), out);
        }
        Command::FeatureDependencies { feature } => {
            return feature.iter().try_for_each(|feature| {
                let (name, level) = parse_name_and_level(feature)?;
                feature_levels::print_dependencies(name, level, out)
            });
        }
        Command::Upgrade(levels) => levels.to_update(UpdateAction::Upgrade, out)?,
        Command::Downgrade { levels, is_unsafe } => {
            UpdatePlan { is_unsafe, ..levels.to_update(UpdateAction::Downgrade, out)? }
        }
        Command::Disable { feature, is_unsafe, dry_run } => {
            let mut update =
                UpdatePlan { is_unsafe, ..UpdatePlan::new(UpdateAction::Disable, dry_run) };
            feature.iter().try_for_each(|name| update.add(name, 0))?;
            update
        }
    };
    update.run(&mut connection.admin()?, out)
}

fn describe(admin: &mut Admin, node_id: Option<i32>, out: &mut Output) -> ToolResult {
    if let Some(id @ ..0) = node_id {
        return Err(ToolError::message(format!("Invalid node id {id}: must be non-negative.")));
    }
    let mut response =
        admin.api_versions(node_id.map_or(RequestTarget::Any, RequestTarget::Node))?;
    response.supported_features.compact_sort_by(|a, b| a.name.cmp(&b.name));
    let epoch = response.finalized_features_epoch;
    let epoch = if epoch < 0 { "-".to_owned() } else { epoch.to_string() };
    for feature in &response.supported_features {
        let name = feature.name.as_str();
        let finalized = response.finalized_features.iter().find(|it| it.name == feature.name);
        let finalized = finalized.map_or(0, |it| it.max_version_level);
        let [min, max, finalized] =
            [feature.min_version, feature.max_version, finalized].map(|it| level_name(name, it));
        writeln!(
            out,
            "Feature: {name:40}  SupportedMinVersion: {min:15}  SupportedMaxVersion: {max:15}  \
             FinalizedVersionLevel: {finalized:15}  Epoch: {epoch}"
        )?;
    }
    Ok(())
}

fn level_name(feature: &str, level: i16) -> String {
    if feature != METADATA_VERSION {
        return level.to_string();
    }
    MetadataVersion::from_level(level)
        .map_or_else(|| format!("UNKNOWN {level}"), |it| it.to_string())
}

impl LevelArgs {
    fn to_update(&self, action: UpdateAction, out: &mut Output) -> ToolResult<UpdatePlan> {
        let version = |release| parse_metadata_version(release, MetadataVersion::LATEST_TESTING);
        let mut update = UpdatePlan::new(action, self.dry_run);
        if let Some(release) = &self.release_version {
            if self.metadata.is_some() || !self.feature.is_empty() {
                let message = "Can not specify `release-version` with other feature flags.";
                return Err(ToolError::message(message));
            }
            let version = version(release)?;
            update.add(METADATA_VERSION, version.level())?;
            for feature in FEATURES {
                let level = feature.default_level(version);
                if level > 0 || action != UpdateAction::Upgrade {
                    update.add(feature.name, level)?;
                }
            }
        }
        if let Some(release) = &self.metadata {
            writeln!(
                out,
                " `metadata` flag is deprecated and may be removed in a future release."
            )?;
            update.add(METADATA_VERSION, version(release)?.level())?;
        }
        for feature in &self.feature {
            let (name, level) = parse_name_and_level(feature)?;
            update.add(name, level)?;
        }
        Ok(update)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum UpdateAction {
    Upgrade,
    Downgrade,
    Disable,
}

struct UpdatePlan {
    action: UpdateAction,
    levels: BTreeMap<String, i16>,
    is_unsafe: bool,
    is_dry_run: bool,
}

impl UpdatePlan {
    fn new(action: UpdateAction, is_dry_run: bool) -> Self {
        Self { action, levels: BTreeMap::new(), is_unsafe: false, is_dry_run }
    }

    fn add(&mut self, name: &str, level: i16) -> ToolResult {
        Err(ToolError::Message(if level == 0 && self.action == UpdateAction::Upgrade {
            "The upgradeType flag should be set to SAFE_DOWNGRADE or UNSAFE_DOWNGRADE when the \
             provided maxVersionLevel:0 is < 1."
                .into()
        } else if level < 0 {
            "Cannot specify a negative version level.".into()
        } else if name.trim().is_empty() {
            "Provided feature can not be empty.".into()
        } else if self.levels.insert(name.to_owned(), level).is_some() {
            format!("Feature {name} was specified more than once.")
        } else {
            return Ok(());
        }))
    }

    fn run(&self, admin: &mut Admin, out: &mut Output) -> ToolResult {
        let verb = match self.action {
            UpdateAction::Upgrade => "upgrade",
            UpdateAction::Downgrade => "downgrade",
            UpdateAction::Disable => "disable",
        };
        let message = format!("You must specify at least one feature to {verb}");
        ensure(!self.levels.is_empty(), message)?;
        let request = self.request().with_timeout_ms(admin.timeout_ms());
        let response =
            admin.call_with_retries(RequestTarget::Controller, &request, |it| [it.error_code]);
        let result_for = |name: &str| {
            let response = response.as_ref().map_err(Exception::clone)?;
            Exception::check(response.error_code, response.error_message.as_deref())?;
            // Brokers before Kafka 4.0 return a separate result for each feature.
            let mut results = response.results.iter().filter(|it| it.feature.as_str() == name);
            results.try_for_each(|it| Exception::check(it.error_code, it.error_message.as_deref()))
        };
        let (was, could) = if self.is_dry_run { ("can be", "Can") } else { ("was", "Could") };
        let mut failures = 0;
        for (name, level) in &self.levels {
            let goal = if self.action == UpdateAction::Disable {
                String::new()
            } else {
                format!(" to {level}")
            };
            match result_for(name) {
                Ok(()) => writeln!(out, "{name} {was} {verb}d{goal}.")?,
                Err(Exception { message, .. }) => {
                    failures += 1;
                    writeln!(out, "{could} not {verb} {name}{goal}. {message}")?;
                }
            }
        }
        let message = format!("{failures} out of {} operation(s) failed.", self.levels.len());
        ensure(failures == 0, message)?;
        Ok(())
    }

    fn request(&self) -> UpdateFeaturesRequest {
        const UPGRADE: i8 = 1;
        const SAFE_DOWNGRADE: i8 = 2;
        const UNSAFE_DOWNGRADE: i8 = 3;
        let key = FeatureUpdateKey::default().with_upgrade_type(match self.action {
            UpdateAction::Upgrade => UPGRADE,
            _ if self.is_unsafe => UNSAFE_DOWNGRADE,
            _ => SAFE_DOWNGRADE,
        });
        let mut keys = Vec::from_iter(self.levels.iter().map(|(name, level)| {
            key.clone().with_feature(str_bytes(name)).with_max_version_level(*level)
        }));
        // The error names the first feature that fails, so the order affects the output.
        java::sort_in_hash_order(&mut keys, |key| java::string_hash(&key.feature));
        UpdateFeaturesRequest::default()
            .with_feature_updates(keys)
            .with_validate_only(self.is_dry_run)
    }
}
