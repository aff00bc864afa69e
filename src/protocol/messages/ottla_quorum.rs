//! OttlaQuorum, the private API in which controllers exchange the messages of their quorum. Only
//! the `quorum` crate understands their content, and negotiates its version.

use crate::dsl::messages;

messages! {
    struct OttlaQuorumRequest "0" flexible "0+" {
        message: bytes, "0+";
    }

    struct OttlaQuorumResponse "0" flexible "0+" {
        error_code: int16, "0+";
        message: bytes, "0+";
    }
}
