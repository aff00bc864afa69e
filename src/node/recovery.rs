//! The work of `ottla tools storage recover-quorum`. It is here because it has to reach the other
//! controllers with this node's certificates and logins.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::directories::exists;
use crate::directories::{dirs, membership};
use crate::security::NodeSecurity;
use crate::{NodeError, NodeFuture};
use ottla_base::common::BrokerId;
use ottla_base::env::Env;
use ottla_cluster::RaftTransport;
use ottla_config::{BrokerConfig, METADATA_DIR_NAME};
use ottla_controller::{encode_metadata_batch, recovery_records};
use ottla_metadata::{Image, Publisher};
use ottla_quorum::{PeerFinding, RecoveryRefusal, StoredLog};

const BATCH_RECORDS_MAX: usize = 5_000;

/// What a recovery has found.
#[derive(Debug)]
pub struct RecoveryReport {
    /// All the metadata that the cluster goes on with.
    pub image: Arc<Image>,
    /// The epoch of the log's last entry. It counts before the offset when logs are compared.
    pub epoch: i32,
    pub voter_ids: Vec<i32>,
    /// The other controllers, by address.
    pub findings: BTreeMap<String, PeerFinding>,
    /// With a refusal, nothing has been changed.
    pub refusal: Option<RecoveryRefusal>,
}

/// Checks whether the stopped node of `config` may become the only voter of its cluster, and makes
/// it that if `executes` is set.
///
/// # Errors
/// The node runs, or has no readable metadata log. Nothing has been changed.
pub fn recover_quorum(
    config: BrokerConfig,
    env: Env,
    executes: bool,
) -> NodeFuture<RecoveryReport> {
    Box::pin(async move {
        let dir = dirs::metadata_parent(&config).join(METADATA_DIR_NAME);
        let publisher = Arc::new(Publisher::new());
        let read = || StoredLog::read(&env.files, &dir, publisher.clone());
        let log = exists(&env.files, &dir)?.then(read).transpose()?.flatten();
        let Some((position, log)) = log.and_then(|log| Some((log.position?, log))) else {
            return Err(NodeError::NothingToRecover { dir: dir.display().to_string() });
        };
        if let Some(error) = publisher.failure().borrow().clone() {
            return Err(error.into());
        }
        let security = NodeSecurity::load(&config, &env)?;
        security.follow(&publisher);
        let transport = Arc::new(RaftTransport::new(&security.to_controllers));
        let findings = log.survey(membership::voter_source(&config, None), transport, &env).await;
        let refusal = log.check_recovery(&findings).err();
        let voter_ids = log.voters.iter().map(|voter| voter.node_id).collect();
        let image = publisher.image();
        if executes && refusal.is_none() {
            let records =
                recovery_records(&image, BrokerId(log.owner.node_id), env.clock.wall_ms());
            let encode = |chunk| encode_metadata_batch(chunk, env.clock.wall_ms());
            let batches: Vec<_> = records.chunks(BATCH_RECORDS_MAX).map(encode).collect();
            log.recover(&env, &dir, &batches)?;
        }
        Ok(RecoveryReport { image, epoch: position.epoch(), voter_ids, findings, refusal })
    })
}
