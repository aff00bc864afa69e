//! The messages that change the voters of the quorum: AddRaftVoter (key 80), RemoveRaftVoter (81)
//! and UpdateRaftVoter (82). See KIP-853.

use crate::dsl::messages;

messages! {
    struct AddRaftVoterRequest "0-1" flexible "0+" {
        cluster_id: string, "0+", null "0+";
        timeout_ms: int32, "0+";
        voter_id: int32, "0+";
        voter_directory_id: uuid, "0+";
        listeners: [Listener], "0+";
        ack_when_committed: bool, "1+" = true;
    }

    struct Listener {
        name: string, "0+";
        host: string, "0+";
        port: uint16, "0+";
    }

    struct AddRaftVoterResponse "0-1" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
    }

    struct RemoveRaftVoterRequest "0" flexible "0+" {
        cluster_id: string, "0+", null "0+";
        voter_id: int32, "0+";
        voter_directory_id: uuid, "0+";
    }

    struct RemoveRaftVoterResponse "0" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
    }

    struct UpdateRaftVoterRequest "0" flexible "0+" {
        cluster_id: string, "0+", null "0+";
        current_leader_epoch: int32, "0+";
        voter_id: int32, "0+";
        voter_directory_id: uuid, "0+";
        listeners: [Listener], "0+";
        kraft_version_feature: KRaftVersionFeature, "0+";
    }

    struct KRaftVersionFeature {
        min_supported_version: int16, "0+";
        max_supported_version: int16, "0+";
    }

    struct UpdateRaftVoterResponse "0" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        current_leader: CurrentLeader, "0+", tag 0;
    }

    struct CurrentLeader {
        leader_id: int32, "0+" = -1;
        leader_epoch: int32, "0+" = -1;
        host: string, "0+";
        port: int32, "0+";
    }
}
