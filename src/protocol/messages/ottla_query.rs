//! OttlaQuery, the private API in which one broker asks another. A message is JSON, and only the
//! module that defines a query understands it. An empty one is no answer.

use crate::dsl::messages;

messages! {
    struct OttlaQueryRequest "0" flexible "0+" {
        message: bytes, "0+";
    }

    struct OttlaQueryResponse "0" flexible "0+" {
        error_code: int16, "0+";
        message: bytes, "0+";
    }
}
