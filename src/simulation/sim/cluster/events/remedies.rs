//! The operator after an event, who restarts what exits, waits, and does only what the log says.

use std::path::Path;
use std::time::Duration;

use super::super::super::DATA_DIR;
use super::super::hosts::{NodeStatus, SimCluster};
use super::super::topology::NodeId;
use super::super::{RECOVERY_TIME, operator};
use super::records::Records;

const RESTART_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Remedy {
    /// The node joins the quorum anew, and keeps its partitions.
    MoveMetadataAway(NodeId),
    /// The controller with the newest metadata becomes the only voter.
    RecoverQuorum,
    /// An unclean election in the partitions that have no leader.
    Elect,
}

impl Remedy {
    /// The remedies that the log names and that have something to mend, the most urgent first.
    fn find_all(cluster: &SimCluster) -> Vec<Self> {
        let nodes = cluster.topology.nodes();
        let has_said = |node: &NodeId, words: &str| {
            cluster.warnings.of(*node).iter().any(|line| line.contains(words))
        };
        let stuck = nodes.iter().filter(|node| cluster.status(**node) != NodeStatus::Running);
        let mut remedies = Vec::new();
        remedies.extend(
            stuck
                .filter(|it| has_said(it, "away and start again"))
                .map(|it| Self::MoveMetadataAway(*it)),
        );
        let has_leader = cluster.observer().active_controller().is_some();
        if !has_leader && nodes.iter().any(|node| has_said(node, "recover-quorum")) {
            remedies.push(Self::RecoverQuorum);
        }
        let is_offline =
            cluster.image().topics().partitions().any(|(_, _, it)| it.leader.is_none());
        if is_offline && nodes.iter().any(|node| has_said(node, "leader-election")) {
            remedies.push(Self::Elect);
        }
        remedies
    }

    async fn apply(self, cluster: &mut SimCluster) {
        match self {
            Self::MoveMetadataAway(node) => {
                cluster.kill(&[node]).await;
                let dir = Path::new(DATA_DIR).join(ottla_config::METADATA_DIR_NAME);
                let paths = cluster.back_up(node).files.into_keys();
                for path in paths.filter(|path| path.starts_with(&dir)) {
                    cluster.remove_file(node, &path);
                }
                cluster.observer().forget_disk(node);
            }
            Self::RecoverQuorum => _ = cluster.recover_newest_controller().await,
            Self::Elect => operator::elect_unclean(&mut cluster.client()).await,
        }
    }
}

/// Returns what is wrong with the cluster when its time to return by itself is over.
async fn wait_for_return(cluster: &mut SimCluster) -> Option<String> {
    let deadline = cluster.clock.deadline_in(RECOVERY_TIME + 2 * cluster.topology.session_timeout);
    loop {
        cluster.start_all().await;
        cluster.clock.sleep(RESTART_DELAY).await;
        let defect = cluster.find_defect();
        if defect.is_none() || cluster.clock.now() > deadline {
            return defect;
        }
    }
}

/// Asserts that the cluster becomes complete, and returns how many commands that took. None of them
/// may be needed twice.
pub async fn bring_back(cluster: &mut SimCluster, records: &Records) -> usize {
    let mut applied = Vec::new();
    while let Some(defect) = wait_for_return(cluster).await {
        let Some(remedy) = Remedy::find_all(cluster).into_iter().find(|it| !applied.contains(it))
        else {
            if records.give_up_missing(cluster).await {
                continue;
            }
            let nodes = cluster.topology.nodes().into_iter();
            let last: String = nodes.filter_map(|node| cluster.warnings.of(node).pop()).collect();
            panic!("the log names no command after {applied:?}, and {defect}\n{last}");
        };
        tracing::info!(?remedy, defect);
        remedy.apply(cluster).await;
        applied.push(remedy);
    }
    applied.len()
}
