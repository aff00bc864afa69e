//! Why a node calls another, and the client id by which the other can tell.

/// Makes the enum and both lookups from one table, so that no purpose can be missing from either.
macro_rules! purposes {
    (
        to_brokers { $($broker:ident $broker_id:literal,)+ }
        to_controllers { $($controller:ident $controller_id:literal,)+ }
    ) => {
        /// What the connections of a [`crate::PeerPool`] are for.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum PeerPurpose {
            $($broker,)+
            $($controller,)+
            /// A test's client, which is no node.
            #[cfg(any(test, feature = "testing"))]
            Test,
        }

        impl PeerPurpose {
            pub const fn client_id(self) -> &'static str {
                match self {
                    $(Self::$broker => $broker_id,)+
                    $(Self::$controller => $controller_id,)+
                    #[cfg(any(test, feature = "testing"))]
                    Self::Test => "test",
                }
            }

            /// The purpose for which nodes call a broker with exactly this client id.
            pub fn of_broker_call(client_id: &str) -> Option<Self> {
                match client_id {
                    $($broker_id => Some(Self::$broker),)+
                    _ => None,
                }
            }
        }
    };
}

purposes! {
    to_brokers {
        Console        "ottla-console",
        Enrollment     "ottla-enrollment",
        Markers        "ottla-markers",
        Registry       "ottla-registry",
        ReplicaFetcher "ottla-replica-fetcher",
        ReplicaRepair  "ottla-replica-repair",
        ShareState     "ottla-share-state",
        Watch          "ottla-watch",
    }
    to_controllers {
        // The requests that a node sends because a client has asked it something.
        Forwarding     "ottla-forwarding",
        // A node's own requests, such as heartbeats.
        Node           "ottla-node",
        Observer       "ottla-observer",
        Quorum         "ottla-quorum",
    }
}
