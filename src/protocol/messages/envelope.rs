//! Envelope (key 58), in which a broker forwards a client's request to the active controller
//! (KIP-590).

use crate::dsl::messages;

messages! {
    /// `request_data` is the client's frame with its header but without its size.
    struct EnvelopeRequest "0" flexible "0+" {
        request_data: bytes, "0+";
        request_principal: bytes, "0+", null "0+";
        client_host_address: bytes, "0+";
    }

    /// `metadata_offset` is Ottla's own field: the end offset of the metadata that the response
    /// tells of, which the broker applies before it answers its client (decision D2). Its tag is
    /// far above those that Kafka assigns.
    struct EnvelopeResponse "0" flexible "0+" {
        response_data: bytes, "0+", null "0+" = None;
        error_code: int16, "0+";
        metadata_offset: int64, "0+", tag 20000 = -1;
    }

    /// The content of `request_principal`, after its version as an `int16`.
    struct DefaultPrincipalData "0" flexible "0+" {
        principal_type: string, "0+";
        name: string, "0+";
        token_authenticated: bool, "0+";
    }
}
