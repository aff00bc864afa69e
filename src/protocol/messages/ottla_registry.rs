//! OttlaRegistry, the private API in which a broker passes a request for the schema registry to the
//! leader of `_schemas`, and in which that asks a group coordinator whether it may write.

use crate::dsl::messages;

messages! {
    struct OttlaRegistryRequest "0" flexible "0+" {
        is_group_check: bool, "0+";
        method: string, "0+";
        target: string, "0+";
        body: bytes, "0+";
    }

    struct OttlaRegistryResponse "0" flexible "0+" {
        error_code: int16, "0+";
        registry_code: int32, "0+";
        body: bytes, "0+";
    }
}
