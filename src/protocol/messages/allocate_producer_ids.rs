//! AllocateProducerIds (key 67), with which a broker obtains a block of producer ids (KIP-730).

use crate::dsl::messages;

messages! {
    struct AllocateProducerIdsRequest "0" flexible "0+" {
        broker_id: int32, "0+";
        broker_epoch: int64, "0+" = -1;
    }

    struct AllocateProducerIdsResponse "0" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        producer_id_start: int64, "0+";
        producer_id_len: int32, "0+";
    }
}
