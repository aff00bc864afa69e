//! Keys of features that Ottla does not implement yet, such as two-phase commit and tiered storage.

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
    /// Tiered storage is not built yet.
    TIERED_STORAGE, NotImplemented;

    "follower.fetch.last.tiered.offset.enable": Boolean = "false", Any, ClusterWide;
    "remote.fetch.max.wait.ms": Int = "500", AtLeast(1), ClusterWide;
    "remote.list.offsets.request.timeout.ms": Long = "30000", AtLeast(1), ClusterWide;
    "remote.log.index.file.cache.total.size.bytes": Long = "1073741824", AtLeast(1), ClusterWide;
    "remote.log.index.file.cache.ttl.ms": Long = "900000", AtLeast(-1), ReadOnly, internal;
    "remote.log.manager.copier.thread.pool.size": Int = "10", AtLeast(1), ClusterWide;
    "remote.log.manager.copy.max.bytes.per.second": Long =
        "9223372036854775807", AtLeast(1), ClusterWide;
    "remote.log.manager.copy.quota.window.num": Int = "11", AtLeast(1), ReadOnly;
    "remote.log.manager.copy.quota.window.size.seconds": Int = "1", AtLeast(1), ReadOnly;
    "remote.log.manager.expiration.thread.pool.size": Int = "10", AtLeast(1), ClusterWide;
    "remote.log.manager.fetch.max.bytes.per.second": Long =
        "9223372036854775807", AtLeast(1), ClusterWide;
    "remote.log.manager.fetch.quota.window.num": Int = "11", AtLeast(1), ReadOnly;
    "remote.log.manager.fetch.quota.window.size.seconds": Int = "1", AtLeast(1), ReadOnly;
    "remote.log.manager.follower.thread.pool.size": Int = "2", AtLeast(1), ClusterWide;
    "remote.log.manager.task.interval.ms": Long = "30000", AtLeast(1), ReadOnly;
    "remote.log.manager.task.retry.backoff.max.ms": Long = "30000", AtLeast(1), ReadOnly, internal;
    "remote.log.manager.task.retry.backoff.ms": Long = "500", AtLeast(1), ReadOnly, internal;
    "remote.log.manager.task.retry.jitter": Double =
        "0.2", BetweenDoubles(0.0, 0.5), ReadOnly, internal;
    "remote.log.manager.thread.pool.size": Int = "2", AtLeast(1), ReadOnly;
    "remote.log.metadata.custom.metadata.max.bytes": Int = "128", AtLeast(0), ReadOnly;
    "remote.log.metadata.manager.class.name": String =
        "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager", NotEmpty, ReadOnly;
    "remote.log.metadata.manager.class.path": String = null, Any, ReadOnly;
    "remote.log.metadata.manager.impl.prefix": String = "rlmm.config.", NotEmpty, ReadOnly;
    "remote.log.metadata.manager.listener.name": String = null, NotEmpty, ReadOnly;
    "remote.log.reader.max.pending.tasks": Int = "100", AtLeast(1), ReadOnly;
    "remote.log.reader.threads": Int = "10", AtLeast(1), ClusterWide;
    "remote.log.storage.manager.class.name": String = null, NotEmpty, ReadOnly;
    "remote.log.storage.manager.class.path": String = null, Any, ReadOnly;
    "remote.log.storage.manager.impl.prefix": String = "rsm.config.", NotEmpty, ReadOnly;
    "remote.log.storage.system.enable": Boolean = "false", Any, ReadOnly;
}

untyped_keys! {
    /// Nodes have their own timeouts and sizes for the quorum, for connecting and for elections.
    CLUSTER, NotImplemented;

    "controller.quorum.election.backoff.max.ms": Int = "1000", AtLeast(0), ReadOnly;
    "controller.quorum.election.timeout.ms": Int = "1000", AtLeast(0), ReadOnly;
    "controller.quorum.fetch.max.bytes": Int = "1048576", AtLeast(1), ReadOnly;
    "controller.quorum.fetch.snapshot.max.bytes": Int = "1048576", AtLeast(1), ReadOnly;
    "controller.quorum.fetch.timeout.ms": Int = "2000", AtLeast(0), ReadOnly;
    "controller.quorum.request.timeout.ms": Int = "2000", AtLeast(0), ReadOnly;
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
