//! openraft's transport. The quorum has a single voter for now, so every RPC fails as unreachable.

use openraft::error::{InstallSnapshotError, RPCError, RaftError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{BasicNode, RaftNetwork, RaftNetworkFactory};

use super::types::{ReplicaKey, TypeConfig};

/// The error that every RPC returns.
#[derive(Debug, thiserror::Error)]
#[error("{0} is not reachable: this version of Ottla supports only one voter")]
struct SingleVoterError(ReplicaKey);

pub(super) struct QuorumNetwork;

pub(super) struct PeerClient(ReplicaKey);

impl PeerClient {
    fn unreachable_error<E: std::error::Error>(&self) -> RPCError<ReplicaKey, BasicNode, E> {
        RPCError::Unreachable(Unreachable::new(&SingleVoterError(self.0)))
    }
}

impl RaftNetworkFactory<TypeConfig> for QuorumNetwork {
    type Network = PeerClient;

    async fn new_client(&mut self, target: ReplicaKey, _: &BasicNode) -> PeerClient {
        PeerClient(target)
    }
}

impl RaftNetwork<TypeConfig> for PeerClient {
    async fn append_entries(
        &mut self,
        _: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<
        AppendEntriesResponse<ReplicaKey>,
        RPCError<ReplicaKey, BasicNode, RaftError<ReplicaKey>>,
    > {
        Err(self.unreachable_error())
    }

    async fn install_snapshot(
        &mut self,
        _: InstallSnapshotRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<
        InstallSnapshotResponse<ReplicaKey>,
        RPCError<ReplicaKey, BasicNode, RaftError<ReplicaKey, InstallSnapshotError>>,
    > {
        Err(self.unreachable_error())
    }

    async fn vote(
        &mut self,
        _: VoteRequest<ReplicaKey>,
        _: RPCOption,
    ) -> Result<VoteResponse<ReplicaKey>, RPCError<ReplicaKey, BasicNode, RaftError<ReplicaKey>>>
    {
        Err(self.unreachable_error())
    }
}
