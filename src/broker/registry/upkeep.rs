//! What the leader of `_schemas` does unasked: it loads the schemas, tells if it cannot, and saves
//! their highest ids in the metadata log, where no mistake with the topic can reach them.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::{CONTROLLER_WAIT_MAX, TIMEOUT};
use crate::Broker;
use ottla_base::common::{IntoBTree, Offset, lock};
use ottla_controller::RaiseSchemaIdsParams;
use ottla_registry::{ApiError, Code};

/// A backup that is being restored makes many commits, which share a report.
const ROUND_PAUSE: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// So many of the longest names fit one batch of the metadata log.
const CONTEXTS_PER_REPORT: usize = 100;

/// What the leader of `_schemas` has to do.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Upkeep {
    /// A standby's registry may be turned on only after the fail-over, whose gap begins at the saved ids.
    SaveIds,
    All,
}

impl Broker {
    fn registry_upkeep(&self) -> Option<Upkeep> {
        if self.config.load().ottla.registry {
            Some(Upkeep::All)
        } else {
            self.are_schemas_mirrored().then_some(Upkeep::SaveIds)
        }
    }

    /// Runs until the broker stops.
    pub async fn maintain_registry(self: Arc<Self>) {
        let mut applied = self.applied_metadata.applied_offset();
        while !self.stopping.is_cancelled() {
            applied.mark_unchanged();
            let Some(upkeep) = self.registry_upkeep() else {
                lock(&self.registry.store).take();
                // The sender lives in `self`, so waiting cannot fail.
                let _ = applied.changed().await;
                continue;
            };
            let Ok(commits) = self.run_registry_round(upkeep).await else {
                self.env.clock.sleep(RETRY_PAUSE).await;
                continue;
            };
            let commit = async {
                match commits {
                    Some(mut commits) => commits.changed().await,
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                _ = applied.changed() => {}
                _ = commit => {}
            }
            self.env.clock.sleep(ROUND_PAUSE).await;
        }
    }

    /// On the leader, this returns what tells of the next commit.
    async fn run_registry_round(
        &self,
        upkeep: Upkeep,
    ) -> Result<Option<watch::Receiver<Offset>>, ApiError> {
        let _pass = self.pass_test_gate().await;
        if self.schemas_leadership().and_then(|(leader, _)| leader) != Some(self.id) {
            self.set_registry_failure(None);
            return Ok(None);
        }
        let store = self.schema_store()?;
        let commits = store.commits();
        if upkeep == Upkeep::SaveIds {
            self.save_highest_schema_ids().await?;
            return Ok(Some(commits));
        }
        let clock = &self.env.clock;
        let Some(needs_repair) =
            clock.timeout_at(clock.deadline_in(TIMEOUT), store.needs_repair()).await
        else {
            let error =
                Code::Store.with("Reading _schemas does not end; the log tells if it is damaged");
            self.set_registry_failure(Some(&error));
            return Err(error);
        };
        let partitions = self.check_other_partitions().await;
        let mut errors = needs_repair.as_ref().err().into_iter().chain(partitions.as_ref().err());
        self.set_registry_failure(
            errors.find(|it| matches!(it.code, Code::Store | Code::NotPermitted)),
        );
        self.save_highest_schema_ids().await?;
        if needs_repair? && !self.are_schemas_mirrored() && !self.image().is_read_only() {
            partitions?;
            self.check_registry_group().await?;
            store.repair().await?;
        }
        Ok(Some(commits))
    }

    /// Why this broker leads `_schemas` and cannot serve it.
    pub fn registry_failure(&self) -> Option<String> {
        lock(&self.registry.failure).clone()
    }

    fn set_registry_failure(&self, error: Option<&ApiError>) {
        let failure = error.map(|it| format!("The schema registry cannot load. {}", it.message));
        let mut known = lock(&self.registry.failure);
        if let Some(failure) = failure.as_ref().filter(|_| known.is_none()) {
            tracing::error!("{failure}");
        }
        *known = failure;
    }

    /// The upkeep may be behind, as after a restore. A load that hangs must not keep the topic.
    pub(crate) async fn save_schema_ids_before_deletion(&self) {
        let clock = &self.env.clock;
        let _ = clock
            .timeout_at(clock.deadline_in(CONTROLLER_WAIT_MAX), self.save_highest_schema_ids())
            .await;
    }

    /// Returns once the metadata log has the highest ids of the topic, which this broker must lead.
    pub async fn save_highest_schema_ids(&self) -> Result<(), ApiError> {
        let ids = self.schema_store()?.unsaved_highest_ids().await?;
        let broker_epoch = self.image().broker(self.id).map_or(-1, |it| it.epoch);
        let deadline = self.env.clock.deadline_in(CONTROLLER_WAIT_MAX);
        for ids in Vec::from_iter(ids).chunks(CONTEXTS_PER_REPORT) {
            let ids = ids.iter().cloned().into_btree_map();
            let report = RaiseSchemaIdsParams { broker: self.id, broker_epoch, ids };
            let result = self.controller.submit(report, deadline).await;
            result.map_err(|error| {
                Code::NoLeader.with(format!("No controller saves the highest id: {error}"))
            })?;
        }
        Ok(())
    }
}
