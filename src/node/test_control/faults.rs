//! The calls for faults and the journal. They take no turn, so a test may wait for requests while
//! it stops a node, and they work while no node runs.

use serde::{Deserialize, Serialize};

use super::{TestControl, TestError};
use ottla_broker::{Eviction, Fault, InvalidParams, JournalQuery, JournalResult};

/// Names a rule that was injected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct InjectedFault {
    pub id: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClearFaultsParams {
    /// `None` clears all rules.
    pub id: Option<u64>,
}

impl From<InvalidParams> for TestError {
    fn from(InvalidParams(cause): InvalidParams) -> Self {
        Self::Invalid(cause)
    }
}

impl TestControl {
    /// Adds a rule, which every later request on every node may meet.
    pub fn inject(&self, fault: &Fault) -> Result<InjectedFault, TestError> {
        self.check_node(fault.matching.node)?;
        Ok(InjectedFault { id: self.hooks.inject(fault)? })
    }

    /// Adds a rule that removes a member from its group at its next commit.
    pub fn evict(&self, eviction: Eviction) -> Result<InjectedFault, TestError> {
        Ok(InjectedFault { id: self.hooks.evict(eviction)? })
    }

    pub fn clear_faults(&self, params: ClearFaultsParams) -> Result<(), TestError> {
        Ok(self.hooks.clear_faults(params.id)?)
    }

    /// Searches the journal. Unlike other calls, this one may be dropped at any time.
    pub async fn requests(&self, query: &JournalQuery) -> Result<JournalResult, TestError> {
        self.check_node(query.matching.node)?;
        Ok(self.hooks.requests(query, &self.env.clock).await?)
    }

    pub(super) fn check_node(&self, node: Option<i32>) -> Result<(), TestError> {
        let ids = self.config.process_node_ids();
        match node.filter(|id| !ids.contains(id)) {
            Some(id) => Err(TestError::Invalid(format!(
                "there is no node {id}; the ids are {:?}",
                Vec::from_iter(ids)
            ))),
            None => Ok(()),
        }
    }
}
