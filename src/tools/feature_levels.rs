//! `version-mapping` and `feature-dependencies`, for both `kafka-storage` and `kafka-features`.

use super::{Output, ToolError, ToolResult, ensure, java};
pub use ottla_protocol::feature_levels::{
    FEATURES, Feature, KRAFT_VERSION, METADATA_VERSION, MetadataVersion,
};

/// Reads a level up to `newest` by its name or release.
pub fn parse_metadata_version(text: &str, newest: MetadataVersion) -> ToolResult<MetadataVersion> {
    MetadataVersion::parse(text, newest).ok_or_else(|| {
        ToolError::message(format!(
            "Unknown metadata.version '{text}'. Supported metadata.version are: {}",
            java::join(newest.and_older(), ", ")
        ))
    })
}

/// Reads the value of `--feature`.
pub fn parse_name_and_level(text: &str) -> ToolResult<(&str, i16)> {
    let parse_error = |reason: &str| {
        ToolError::runtime(format!("Can't parse feature=level string {text}: {reason}."))
    };
    let (name, level) = text.split_once('=').ok_or_else(|| parse_error("equals sign not found"))?;
    let level = level.trim();
    let level =
        level.parse().map_err(|_| parse_error(&format!("unable to parse {level} as a short")))?;
    Ok((name.trim(), level))
}

pub fn print_version_mapping(release: Option<&str>, out: &mut Output) -> ToolResult {
    let release = release.unwrap_or(MetadataVersion::LATEST_PRODUCTION.name());
    let version = parse_metadata_version(release, MetadataVersion::LATEST_TESTING)?;
    writeln!(out, "{METADATA_VERSION}={} ({release})", version.level())?;
    FEATURES.iter().try_for_each(|it| writeln!(out, "{}={}", it.name, it.default_level(version)))
}

pub fn print_dependencies(name: &str, level: i16, out: &mut Output) -> ToolResult {
    if name == METADATA_VERSION {
        let version = MetadataVersion::from_level(level)
            .ok_or_else(|| ToolError::message(format!("Unknown {name} {level}")))?;
        return writeln!(out, "{name}={level} ({version}) has no dependencies.");
    }
    let feature = Feature::from_name(name)
        .ok_or_else(|| ToolError::message(format!("Unknown feature: {name}")))?;
    let message = format!("Feature level {level} is not supported for feature {name}");
    ensure(feature.has_level(level), message)?;
    match feature.dependency(level) {
        None => writeln!(out, "{name}={level} has no dependencies."),
        Some(version) => {
            writeln!(out, "{name}={level} requires:")?;
            writeln!(out, "    {METADATA_VERSION}={} ({version})", version.level())
        }
    }
}
