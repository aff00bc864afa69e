//! Keys of features that Ottla does not implement yet, such as two-phase commit.

use super::untyped_keys;

untyped_keys! {
    /// There are no plug-ins, no warm-up tasks and no two-phase commit.
    FEATURES, NotImplemented;

    "client.quota.callback.class": Class =
        null, Any, ReadOnly, rejected "Ottla loads no Java classes";
    "group.share.assignors": List = "simple", NotEmptyList, ReadOnly;
    "group.share.dlq.manager.class.name": String =
        "org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager", Any, ReadOnly, internal;
    "group.share.persister.class.name": String =
        "org.apache.kafka.server.share.persister.DefaultStatePersister", Any, ReadOnly, internal;
    "group.streams.assignors": List = "sticky", NotEmptyList, ReadOnly;
    "group.streams.max.warmup.replicas": Int = "20", AtLeast(0), ReadOnly, internal;
    "group.streams.num.warmup.replicas": Int = "2", AtLeast(0), ReadOnly, internal;
    "transaction.two.phase.commit.enable": Boolean = "false", Any, ReadOnly;
}

untyped_keys! {
    /// Nodes have their own timeouts and sizes for the quorum, for connecting and for elections.
    CLUSTER, NotImplemented;

    "controller.quorum.election.backoff.max.ms": Int = "1000", AtLeast(0), ReadOnly;
    "controller.quorum.fetch.max.bytes": Int = "1048576", AtLeast(1), ReadOnly;
    "controller.quorum.fetch.snapshot.max.bytes": Int = "1048576", AtLeast(1), ReadOnly;
    "controller.quorum.retry.backoff.ms": Int = "20", AtLeast(0), ReadOnly;
    "controller.socket.timeout.ms": Int = "30000", Any, ReadOnly;
    "log.dir.failure.timeout.ms": Long = "30000", AtLeast(1), ReadOnly;
    "offsets.commit.timeout.ms": Int = "5000", AtLeast(1), ReadOnly;
    "socket.connection.setup.timeout.max.ms": Long = "30000", Any, ReadOnly;
    "socket.connection.setup.timeout.ms": Long = "10000", Any, ReadOnly;
    "unclean.leader.election.interval.ms": Long = "300000", AtLeast(1), ReadOnly, internal;
}

untyped_keys! {
    /// A policy is a Java class.
    POLICIES, NotImplemented;

    "alter.config.policy.class.name": Class =
        null, Any, ReadOnly, rejected "Ottla loads no Java classes, and configs would be changed against the policy";
    "create.topic.policy.class.name": Class =
        null, Any, ReadOnly, rejected "Ottla loads no Java classes, and topics would be created against the policy";
}
