//! What `benches/`, `compat-tests/` and the fuzzer use of the private modules, under the same paths.
//! None of it is stable.

pub use crate::env::generated_docs;

pub mod broker {
    pub use crate::broker::Dispatcher;
}

pub mod cli {
    pub use crate::cli::{Command, ProcessContext, parse};
}

pub mod common {
    pub use crate::common::{
        BrokerId, LeaderEpoch, ProducerEpoch, ProducerId, TopicId, TopicPartition,
        VerificationGuard,
    };
}

pub mod env {
    pub use crate::env::{Clock, Env, Files, Instant, Net, OpenMode, Random, Stream, Tasks};
}

pub mod fuzz {
    pub use crate::fuzz::TARGETS;
}

pub mod net {
    pub use crate::net::{IncomingRequest, ListenerInfo, Reply, RequestProgress, Service};
}

pub mod node {
    pub use crate::node::Node;
}

pub mod protocol {
    pub use crate::protocol::{StrBytes, api, batch, error, guard, header, messages, schema, wire};
}

pub mod security {
    pub use crate::security::{
        AclOperation, Authorizer, ClientIdentity, Principal, Resource, Session, acl,
    };
}

pub mod storage {
    pub use crate::storage::{Log, LogConfig, LogDir, LogDirOptions, LogDirOwner};
}
