//! OttlaConsole, the private API in which a page of the console asks another broker in its user's
//! name. Only the `console` crate understands the messages. An empty one is no answer.

use crate::dsl::messages;

messages! {
    struct OttlaConsoleRequest "0" flexible "0+" {
        message: bytes, "0+";
    }

    struct OttlaConsoleResponse "0" flexible "0+" {
        error_code: int16, "0+";
        message: bytes, "0+";
    }
}
