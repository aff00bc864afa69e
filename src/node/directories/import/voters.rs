//! What Kafka's files say about the voters of its quorum.

use bytes::Bytes;
use serde::Deserialize;

use ottla_base::common::{BrokerId, format_address};
use ottla_protocol::records::control::{
    self, KRaftVersionRecord, LeaderChangeMessage, Voter, VotersRecord,
};
use ottla_protocol::wire::{DecodeError, MessageCodec};
use ottla_quorum::Contact;

/// The first voters of a cluster, as chosen by the options of `kafka-storage format`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InitialVoters {
    /// The configuration names the voters. `--no-initial-controllers` also looks like this before
    /// Kafka 4.4, where it leaves no trace.
    Unspecified,
    /// `--initial-controllers`, or `--standalone` for a list of one.
    Listed(Vec<Contact>),
    /// `--no-initial-controllers`: the node is to join a cluster that others have founded.
    None,
}

/// The address is that of its first controller listener, or empty if it has none.
fn to_contact(voter: &Voter) -> Contact {
    let address = voter.endpoints.first().map(|it| format_address(&it.host, it.port));
    Contact { node_id: Some(voter.voter_id), address: address.unwrap_or_default() }
}

/// The file `quorum-state`, in which Kafka's node keeps the outcome of the last election.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct QuorumState {
    leader_id: i32,
    /// Only a static quorum lists its voters here.
    #[serde(default)]
    current_voters: Vec<QuorumStateVoter>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct QuorumStateVoter {
    voter_id: i32,
}

/// The state built from the control records replayed so far.
#[derive(Default)]
pub struct KafkaQuorum {
    is_dynamic: bool,
    /// The voters of the latest Voters record, which only a dynamic quorum writes.
    listed: Vec<Contact>,
    /// The latest voters that any source has named.
    voter_ids: Vec<i32>,
    pub has_had_leader: bool,
}

impl KafkaQuorum {
    pub fn apply(&mut self, key: &[u8], mut value: Bytes) -> Result<(), DecodeError> {
        let version = value.first_chunk().map_or(0, |bytes| i16::from_be_bytes(*bytes));
        match control::control_type(key) {
            Some(control::LEADER_CHANGE) => {
                let voters = LeaderChangeMessage::decode(&mut value, version)?.voters;
                self.voter_ids = voters.iter().map(|voter| voter.voter_id).collect();
                self.has_had_leader = true;
            }
            Some(control::KRAFT_VERSION) => {
                let record = KRaftVersionRecord::decode(&mut value, version)?;
                self.is_dynamic = record.k_raft_version > 0;
            }
            Some(control::KRAFT_VOTERS) => {
                let voters = VotersRecord::decode(&mut value, version)?.voters;
                self.voter_ids = voters.iter().map(|voter| voter.voter_id).collect();
                self.listed = voters.iter().map(to_contact).collect();
            }
            _ => {}
        }
        Ok(())
    }

    /// Falls back on the content of `quorum-state` if no record has named the voters. That happens
    /// in a static quorum whose last election is older than its last snapshot.
    pub fn apply_quorum_state(&mut self, content: &[u8]) {
        let Ok(state) = serde_json::from_slice::<QuorumState>(content) else { return };
        if self.voter_ids.is_empty() {
            self.voter_ids = state.current_voters.iter().map(|voter| voter.voter_id).collect();
        }
        self.has_had_leader |= state.leader_id >= 0;
    }

    /// Describes the quorum if it has any voter other than `node_id`.
    pub fn describe_other_voters(&self, node_id: BrokerId) -> Option<String> {
        match self.voter_ids[..] {
            [] => None,
            [id] if id == node_id.0 => None,
            [id] => Some(format!("its only controller is node {id}, this is node {node_id}")),
            _ => Some(format!("its quorum has {} controllers", self.voter_ids.len())),
        }
    }

    pub fn into_initial_voters(self) -> InitialVoters {
        match (self.listed.is_empty(), self.is_dynamic) {
            (false, _) => InitialVoters::Listed(self.listed),
            (true, true) => InitialVoters::None,
            (true, false) => InitialVoters::Unspecified,
        }
    }
}
