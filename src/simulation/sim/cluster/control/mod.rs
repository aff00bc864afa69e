//! Reset, snapshot and restore on a cluster under `--test`.
//!
//! `model.rs` says what must be readable after each call, and `actions.rs` has the clients'
//! requests. `calls.rs` makes random calls for the search. `scenarios.rs` has
//! particular cases, `forks.rs` those of `--from`, and `waits.rs` those of the calls that wait.
//! `power_cuts.rs` uses the same requests.

mod actions;
mod calls;
mod forks;
mod model;
mod power_cuts;
mod scenarios;
mod waits;

use std::sync::Arc;

use super::super::{DATA_DIR, node_options};
use super::hosts::SimCluster;
use crate::sim::cluster::invariants::Rewind;
pub use calls::TestCalls;
use ottla_base::env::{Env, Files};
use ottla_node::{NodeError, ResetParams, SnapshotParams, TestControl, TestError};

fn named(name: &str) -> SnapshotParams {
    SnapshotParams { name: name.to_owned() }
}

impl SimCluster {
    /// Starts the nodes as one process would. The snapshots are on the first node's disk, so that
    /// node links their files and the others copy them.
    pub async fn start_under_test(&mut self) {
        let started = self.start_with_control(self.files(1), &[("log.dirs", DATA_DIR)]).await;
        started.expect("prepared");
    }

    async fn start_with_control(
        &mut self,
        files: Files,
        settings: &[(&str, &str)],
    ) -> Result<(), NodeError> {
        let count = self.topology.brokers.len().to_string();
        let own = [("ottla.test", "true"), ("ottla.brokers", &count)];
        let config = node_options(&[&own, settings, &self.topology.settings].concat()).config;
        self.test_control =
            TestControl::open(&config, &mut Vec::new(), &Env { files, ..self.client_env.clone() })?;
        self.start_complete().await;
        self.excuse_rewind(Rewind::Records);
        self.control().prepare().await?;
        self.start_complete().await;
        Ok(())
    }

    fn control(&self) -> Arc<TestControl> {
        self.test_control.clone().expect("a cluster under test")
    }

    async fn reset(&self, keep: &[&str]) -> Result<(), TestError> {
        let image = self.image();
        let emptied =
            image.topics().iter().filter(|it| !it.is_internal() && !keep.contains(&&*it.name));
        let keys = Vec::from_iter(emptied.flat_map(|it| self.observer().records.keys_of(&it.name)));
        let keep = keep.iter().map(ToString::to_string).collect();
        let set_resetting = |is_resetting| {
            for key in &keys {
                self.observer().records[*key].is_resetting = is_resetting;
            }
        };
        set_resetting(true);
        let result = self.control().reset(ResetParams { keep }).await;
        set_resetting(false);
        result
    }

    /// The partitions' invariants begin anew afterwards, so all replicas must agree.
    async fn restore_snapshot(&mut self, name: &str) -> Result<(), TestError> {
        self.excuse_rewind(Rewind::Records);
        self.control().restore(named(name)).await?;
        self.start_complete().await;
        Ok(())
    }
}
