//! A topic's limits for remote storage, and the rules between them. The messages are Kafka's.

use super::broker::RemoteKeys;
use super::moment::Moment;
use super::topic::TopicConfig;
use crate::error::ConfigError;

pub(crate) const URL_KEY: &str = "ottla.remote.url";
/// Kafka's switch, which the URL implies.
pub(crate) const SWITCH_KEY: &str = "remote.log.storage.system.enable";

const SAME_AS_RETENTION: i64 = -2;
const SAME_AS_LOCAL_RETENTION: i64 = -1;

/// What the bucket does for a topic besides tiering it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BucketUse {
    TieringOnly,
    Backup,
    ReadOnly,
}

/// What a topic's settings and its broker's make of the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BucketMode {
    Off,
    /// The bucket gets a copy of records that all stay on the disks.
    Backup,
    Tiered,
    /// The topic is tiered, but nothing is uploaded or evicted.
    Paused,
    /// The topic is no longer tiered, and its objects are to be deleted (KIP-950).
    Leaving,
    /// The node only reads another cluster's bucket.
    ReadOnly,
}

impl BucketMode {
    /// Whether records may be in the bucket alone.
    pub fn is_tiered(self) -> bool {
        matches!(self, Self::Tiered | Self::Paused | Self::ReadOnly)
    }

    /// Whether the bucket has records of the topic, and wins over a log that lacks them.
    pub fn has_copy(self) -> bool {
        self.is_tiered() || self == Self::Backup
    }
}

impl RemoteKeys {
    /// Whether the metadata is to come from the bucket.
    pub fn starts_from_bucket(&self) -> bool {
        self.read_only || self.restore_generation.is_some()
    }

    /// `ottla.remote.restore.point`
    pub fn moment(&self) -> Option<Moment> {
        self.restore_point.as_ref()?.parse().ok()
    }

    fn check_moment(&self) -> Result<(), ConfigError> {
        const KEY: &str = "ottla.remote.restore.point";
        let Some(text) = &self.restore_point else { return Ok(()) };
        text.parse::<Moment>().map_err(|reason| ConfigError::invalid_value(KEY, text, reason))?;
        match self.starts_from_bucket() {
            true => Ok(()),
            false => Err(ConfigError::rule(format!(
                "`{KEY}` needs `--open` or `ottla.remote.restore.generation`"
            ))),
        }
    }

    /// A number that was meant as days or hours would delete all points at once.
    fn check_points_retention(&self) -> Result<(), ConfigError> {
        let interval_ms = self.upload_interval.as_millis() as i64;
        let Some(ms) = self.points_retention_ms.filter(|it| (1..interval_ms).contains(it)) else {
            return Ok(());
        };
        let reason =
            "It is in milliseconds, and must be 0 or at least ottla.remote.upload.interval.ms";
        Err(ConfigError::invalid_value("ottla.remote.points.retention.ms", &ms.to_string(), reason))
    }

    pub(crate) fn bucket_use(&self) -> Result<BucketUse, ConfigError> {
        self.check_moment()?;
        self.check_points_retention()?;
        let is_restore = self.restore_generation.is_some();
        let switches = [
            ("backup", self.backup),
            ("restore.generation", is_restore),
            ("replace.generation", self.replace_generation.is_some()),
            ("read.only", self.read_only),
        ];
        if let Some((name, _)) = switches.iter().find(|(_, is_on)| *is_on && self.url.is_none()) {
            return Err(ConfigError::rule(format!("`ottla.remote.{name}` needs `{URL_KEY}`")));
        }
        match (self.read_only, self.backup) {
            (true, _) if is_restore => Err(ConfigError::rule(
                "`--open` and `ottla.remote.restore.generation` exclude each other",
            )),
            (true, _) => Ok(BucketUse::ReadOnly),
            (false, true) => Ok(BucketUse::Backup),
            (false, false) => Ok(BucketUse::TieringOnly),
        }
    }
}

/// The effective limits in one unit. The checks take the `prefix` of the keys' names.
pub(crate) struct TieringLimits {
    unit: &'static str,
    total: i64,
    local: i64,
    lag: i64,
}

impl TieringLimits {
    fn new(unit: &'static str, total: i64, local: i64, lag: i64) -> Self {
        let local = if local == SAME_AS_RETENTION { total } else { local };
        Self { unit, total, local, lag: if lag == SAME_AS_LOCAL_RETENTION { local } else { lag } }
    }

    pub(crate) fn check_retention(&self, prefix: &str) -> Result<(), ConfigError> {
        let Self { unit, total, local, .. } = *self;
        if total < 0 || (0..=total).contains(&local) {
            return Ok(());
        }
        let total_key = format!("{prefix}retention.{unit}");
        let reason = match local {
            -1 => format!("Value must not be -1 as {total_key} value is set as {total}."),
            _ => format!("Value must not be more than {total_key} property value: {total}"),
        };
        let key = format!("{prefix}local.retention.{unit}");
        Err(ConfigError::invalid_value(&key, &local.to_string(), reason))
    }

    pub(crate) fn check_lag(&self, prefix: &str) -> Result<(), ConfigError> {
        let Self { unit, local, lag, .. } = *self;
        if local < 0 || lag <= local {
            return Ok(());
        }
        let local_key = format!("{prefix}local.retention.{unit}");
        let reason = format!("Value must not exceed {local_key} (effective value: {local})");
        let key = format!("{prefix}remote.copy.lag.{unit}");
        Err(ConfigError::invalid_value(&key, &lag.to_string(), reason))
    }
}

impl TopicConfig {
    pub fn bucket_mode(&self) -> BucketMode {
        let is_copied = !self.remote_log_copy_disable;
        match (self.bucket_use, self.remote_storage_enable) {
            (BucketUse::ReadOnly, true) => BucketMode::ReadOnly,
            (BucketUse::ReadOnly, false) => BucketMode::Off,
            (_, true) if is_copied => BucketMode::Tiered,
            (_, true) => BucketMode::Paused,
            (BucketUse::Backup, false) if is_copied => BucketMode::Backup,
            _ if self.remote_log_delete_on_disable => BucketMode::Leaving,
            _ => BucketMode::Off,
        }
    }

    /// Only this pair of settings gives up the evicted records, also while a backup goes on (KIP-950).
    pub fn gives_up_evicted_records(&self) -> bool {
        !self.remote_storage_enable && self.remote_log_delete_on_disable
    }

    /// A negative value means no limit.
    pub fn effective_local_retention_ms(&self) -> i64 {
        self.time_limits().local
    }

    /// A negative value means no limit.
    pub fn effective_local_retention_bytes(&self) -> i64 {
        self.size_limits().local
    }

    /// The age at which a segment may be uploaded. If it is negative, no age is enough.
    pub fn effective_copy_lag_ms(&self) -> i64 {
        self.time_limits().lag
    }

    /// The newer bytes behind which a segment may be uploaded. If it is negative, none are enough.
    pub fn effective_copy_lag_bytes(&self) -> i64 {
        self.size_limits().lag
    }

    pub(crate) fn time_limits(&self) -> TieringLimits {
        let lag = self.remote_copy_lag_ms;
        TieringLimits::new("ms", self.retention_ms, self.local_retention_ms, lag)
    }

    pub(crate) fn size_limits(&self) -> TieringLimits {
        let lag = self.remote_copy_lag_bytes;
        TieringLimits::new("bytes", self.retention_bytes, self.local_retention_bytes, lag)
    }

    /// Checks the new settings of a topic that has been tiered so far (KIP-950).
    ///
    /// # Errors
    /// They turn tiering off without consent to delete the remote records.
    pub fn check_after_tiering(&self) -> Result<(), ConfigError> {
        if self.remote_storage_enable || self.remote_log_delete_on_disable {
            return Ok(());
        }
        Err(ConfigError::rule(
            "It is invalid to disable remote storage without deleting remote data. If you want to \
             keep the remote data and turn to read only, please set \
             `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable \
             remote storage and delete all remote data, please set \
             `remote.storage.enable=false,remote.log.delete.on.disable=true`.",
        ))
    }

    pub(super) fn check_tiering(&self) -> Result<(), ConfigError> {
        if !self.has_remote_store {
            return Err(ConfigError::rule(
                "Tiered Storage functionality is disabled in the broker. Topic cannot be \
                 configured with remote log storage.",
            ));
        }
        if self.cleanup_policy.compact {
            return Err(ConfigError::rule(
                "Remote log storage only supports topics with cleanup.policy=delete or \
                 cleanup.policy being an empty list.",
            ));
        }
        let limits = [self.size_limits(), self.time_limits()];
        limits.iter().try_for_each(|it| it.check_retention(""))?;
        limits.iter().try_for_each(|it| it.check_lag(""))?;
        match limits.iter().find(|it| self.remote_log_copy_disable && it.local != it.total) {
            Some(TieringLimits { unit, .. }) => Err(ConfigError::rule(format!(
                "When `remote.log.copy.disable` is set to true, the `local.retention.{unit}` and \
                 `retention.{unit}` must be set to the identical value because there will be no \
                 more logs copied to the remote storage."
            ))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BrokerConfig, ConfigWarnings, StartupSources, load};

    const URL: &str = "ottla.remote.url=file:///store";
    const TIERED: (&str, &str) = ("remote.storage.enable", "true");

    fn start(lines: &[&str]) -> (BrokerConfig, ConfigWarnings) {
        let file = Some(("server.properties".to_owned(), lines.join("\n").as_str().into()));
        load(&StartupSources { file, ..StartupSources::default() }).unwrap()
    }

    #[test]
    fn the_url_implies_kafkas_switch_which_alone_only_warns() {
        let switch = "remote.log.storage.system.enable=true";
        let (config, warnings) = start(&[switch]);
        assert!(warnings.no_effect.keys().any(|reason| reason.contains(URL_KEY)));
        assert!(config.topic_defaults.with_overrides([TIERED]).is_err());
        assert!(start(&[URL, switch]).1.no_effect.is_empty());
        assert_eq!(start(&[URL]).0.raw_value(SWITCH_KEY), Some("true"));
    }

    #[test]
    fn the_limits_of_a_tiered_topic_must_fit_together() {
        let limits = [TIERED, ("retention.bytes", "9"), ("local.retention.ms", "5")];
        let topic = start(&[URL]).0.topic_defaults.with_overrides(limits).unwrap();
        assert_eq!((topic.effective_local_retention_ms(), topic.effective_copy_lag_ms()), (5, 0));
        assert_eq!(topic.effective_copy_lag_bytes(), 9);
        for (name, value, reason) in [
            ("cleanup.policy", "delete,compact", "only supports topics with cleanup.policy=delete"),
            ("local.retention.bytes", "-1", "not be -1 as retention.bytes value is set as 9."),
            ("retention.ms", "4", "not be more than retention.ms property value: 4"),
            ("remote.copy.lag.bytes", "10", "exceed local.retention.bytes (effective value: 9)"),
            ("remote.log.copy.disable", "true", "`retention.ms` must be set to the identical"),
        ] {
            let error = topic.with_overrides([(name, value)]).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }

    #[test]
    fn settings_of_restore_points_that_cannot_be_meant_stop_the_start() {
        for (line, reason) in [
            ("ottla.remote.points.retention.ms=3", "in milliseconds"),
            ("ottla.remote.restore.point=yesterday", "with its zone"),
            ("ottla.remote.restore.point=generation-1", "needs `--open` or"),
        ] {
            let file = Some(("server.properties".to_owned(), format!("{URL}\n{line}").into()));
            let error = load(&StartupSources { file, ..StartupSources::default() }).unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
        }
    }

    #[test]
    fn a_later_default_does_not_compact_a_tiered_topic() {
        let defaults = start(&[URL, "log.cleanup.policy=compact"]).0.topic_defaults;
        let topic = defaults.with_stored([TIERED]);
        assert!(topic.remote_storage_enable && !topic.cleanup_policy.compact);
    }
}
