//! A fixture's bucket without its disks, which format 10 brought.

use super::snapshot::{self, Snapshot};
use super::{security, settings_for, tiering};
use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::context::RunContext;
use crate::suites::from_kafka::compare_snapshots;
use crate::support::client::Client;
use std::path::Path;
use std::time::{Duration, Instant};

/// Ends the name of a fixture that was itself restored, and so has the second generation.
pub const RESTORED_SUFFIX: &str = "restored";
const GENERATION_KEY: &str = "ottla.remote.restore.generation";
/// The ends of the names in a snapshot that need the state of producers, or a closed mirror's records.
const NOT_IN_BUCKET: [&str; 3] = ["a retry", "producers", "mirror-closed, batches"];
const NOT_OPENED: [&str; 4] =
    [super::snapshot::BROKER_CONFIGS_KEY, security::ACLS_KEY, "SCRAM users", "quotas"];
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(60);

pub enum Access {
    Open,
    Restore { generation: u8 },
}

pub fn exists(data: &Path) -> bool {
    data.with_file_name(tiering::BUCKET_DIR).join("metadata").exists()
}

/// Starts a single node with an empty disk on the bucket beside `data`, and compares it with `before`.
pub fn check(
    context: &RunContext,
    name: &str,
    data: &Path,
    before: &Snapshot,
    access: Access,
) -> Result<Broker, String> {
    let own_data = context.scratch_dir(&format!("{name}-ottla/data"))?;
    std::fs::remove_dir_all(&own_data).map_err(|e| format!("{own_data:?}: {e}"))?;
    let (key, value, ignored) = match access {
        Access::Open => ("ottla.remote.read.only", "true".into(), &NOT_OPENED[..]),
        Access::Restore { generation } => (GENERATION_KEY, generation.to_string(), &[][..]),
    };
    let mut settings = settings_for(context, &data.with_file_name("empty"), true)?;
    settings.properties.insert(key.into(), value);
    // A fixture's tombstones have expired by now, so a cleaner could be quicker than the comparison.
    settings.properties.insert("log.cleaner.enable".into(), "false".into());
    let broker = Broker::start(BrokerKind::Ottla, context, name, &settings)?;
    let mut before = before.clone();
    before.retain(|name, _| !NOT_IN_BUCKET.iter().chain(ignored).any(|end| name.ends_with(end)));
    let after = snapshot::capture(&mut Client::open(context, &broker.bootstrap())?)?;
    compare_snapshots(&before, &after).map(|()| broker)
}

/// Stops `broker` once its bucket has all that clients see, and returns that.
pub fn stop_after_uploads(
    context: &RunContext,
    broker: &mut Broker,
    signal: StopSignal,
) -> Result<Snapshot, String> {
    let snapshot = snapshot::capture(&mut Client::open(context, &broker.bootstrap())?)?;
    let deadline = Instant::now() + UPLOAD_TIMEOUT;
    while let Err(reason) = check(context, "opened", &broker.data_dir(), &snapshot, Access::Open) {
        if Instant::now() > deadline {
            return Err(format!("the bucket is incomplete: {reason}"));
        }
    }
    broker.stop(signal).map(|_| snapshot)
}
