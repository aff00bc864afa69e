//! The control records of Kafka's metadata log and its snapshots. A key is a version and the
//! record's type, two bytes each; a value begins with its version.

use crate::dsl::messages;
#[cfg(any(test, feature = "testing"))]
use crate::schema::{HasMessageSchema, MessageSchema};

pub const LEADER_CHANGE: i16 = 2;
pub const SNAPSHOT_HEADER: i16 = 3;
pub const SNAPSHOT_FOOTER: i16 = 4;
pub const KRAFT_VERSION: i16 = 5;
pub const KRAFT_VOTERS: i16 = 6;

/// Encodes the key of a control record of type `kind`.
pub fn control_key(kind: i16) -> [u8; 4] {
    let [high, low] = kind.to_be_bytes();
    [0, 0, high, low]
}

/// Extracts the type from a control record's key. Returns `None` if the key is too short.
pub fn control_type(key: &[u8]) -> Option<i16> {
    key.first_chunk().map(|[_, _, high, low]| i16::from_be_bytes([*high, *low]))
}

/// The schemas of the records below.
#[cfg(any(test, feature = "testing"))]
pub(crate) const MESSAGES: &[&MessageSchema] = &[
    &LeaderChangeMessage::MESSAGE,
    &SnapshotHeaderRecord::MESSAGE,
    &SnapshotFooterRecord::MESSAGE,
    &KRaftVersionRecord::MESSAGE,
    &VotersRecord::MESSAGE,
];

messages! {
    /// The first record of each epoch.
    struct LeaderChangeMessage "0-1" flexible "0+" {
        version: int16, "0+";
        leader_id: int32, "0+";
        voters: [VoterKey], "0+";
        granting_voters: [VoterKey], "0+";
    }

    struct VoterKey {
        voter_id: int32, "0+";
        voter_directory_id: uuid, "1+";
    }

    struct SnapshotHeaderRecord "0" flexible "0+" {
        version: int16, "0+";
        last_contained_log_timestamp: int64, "0+";
    }

    struct SnapshotFooterRecord "0" flexible "0+" {
        version: int16, "0+";
    }

    /// From `kraft.version` 1 on, the voters come from the log, not the configuration (KIP-853).
    struct KRaftVersionRecord "0" flexible "0+" {
        version: int16, "0+";
        k_raft_version: int16, "0+";
    }

    struct VotersRecord "0" flexible "0+" {
        version: int16, "0+";
        voters: [Voter], "0+";
    }

    struct Voter {
        voter_id: int32, "0+";
        voter_directory_id: uuid, "0+";
        endpoints: [Endpoint], "0+";
        k_raft_version_feature: KRaftVersionFeature, "0+";
    }

    struct Endpoint {
        name: text, "0+";
        host: text, "0+";
        port: uint16, "0+";
    }

    struct KRaftVersionFeature {
        min_supported_version: int16, "0+";
        max_supported_version: int16, "0+";
    }
}
