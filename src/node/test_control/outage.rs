//! `pause` and `resume`: a node keeps its connections and does nothing, as after `docker pause`.

use serde::Deserialize;

use super::{TestControl, TestError};
use ottla_base::common::{BrokerId, lock};
use ottla_base::env::PauseSwitch;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PauseParams {
    /// `None` is all nodes that run.
    pub node: Option<i32>,
}

impl TestControl {
    /// # Errors
    /// The node is unknown, or does not run.
    pub async fn pause(&self, params: PauseParams) -> Result<(), TestError> {
        self.check_node(params.node)?;
        let _turn = self.take_turn().await;
        let switches = self.pause_switches(params.node);
        if switches.is_empty() {
            return Err(TestError::Conflict("only a node that runs can be paused".to_owned()));
        }
        for switch in switches {
            switch.pause().await;
        }
        Ok(())
    }

    /// It takes no turn, since the start of another node may be waiting for this one.
    ///
    /// # Errors
    /// The node is unknown.
    pub fn resume(&self, params: PauseParams) -> Result<(), TestError> {
        self.check_node(params.node)?;
        self.pause_switches(params.node).iter().for_each(PauseSwitch::resume);
        Ok(())
    }

    pub(crate) fn is_paused(&self, node: i32) -> bool {
        self.pause_switches(Some(node)).iter().any(PauseSwitch::is_paused)
    }

    fn pause_switches(&self, node: Option<i32>) -> Vec<PauseSwitch> {
        let brokers = lock(&self.brokers);
        let chosen = brokers.values().filter(|it| node.is_none_or(|id| BrokerId(id) == it.id));
        chosen.filter_map(|it| it.env.tasks.pause_switch().cloned()).collect()
    }
}
