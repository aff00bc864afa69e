//! Keys that tune parts of Kafka with no counterpart in Ottla: thread pools, Java metrics,
//! purgatories, and the segments of Kafka's metadata log.

use super::untyped_keys;

untyped_keys! {
    /// Tunes a part of Kafka that Ottla does not have.
    TUNING, NoEffect;

    "background.threads": Int = "10", AtLeast(1), ClusterWide;
    "controller.performance.always.log.threshold.ms": Long = "2000", AtLeast(0), ReadOnly, internal;
    "controller.performance.sample.period.ms": Long = "60000", AtLeast(100), ReadOnly, internal;
    "controller.quorum.append.linger.ms": Int = "25", AtLeast(0), ReadOnly;
    "delete.records.purgatory.purge.interval.requests": Int = "1", Any, ReadOnly;
    "early.start.listeners": List = null, Any, ReadOnly;
    "fetch.purgatory.purge.interval.requests": Int = "1000", Any, ReadOnly;
    "group.coordinator.append.linger.ms": Int = "-1", AtLeast(-1), ReadOnly;
    "group.coordinator.background.threads": Int = "2", AtLeast(1), ReadOnly;
    "group.coordinator.cached.buffer.max.bytes": Int = "1048588", AtLeast(524288), ClusterWide;
    "group.coordinator.threads": Int = "4", AtLeast(1), ReadOnly;
    "group.share.assignor.offload.enable": Boolean = "true", Any, ClusterWide, internal;
    "group.share.initialize.retry.interval.ms": Int = "30000", AtLeast(1), ReadOnly, internal;
    "share.coordinator.append.linger.ms": Int = "-1", AtLeast(-1), ReadOnly;
    "share.coordinator.cached.buffer.max.bytes": Int = "1048588", AtLeast(524288), ClusterWide;
    "share.coordinator.load.buffer.size": Int = "5242880", AtLeast(1), ReadOnly;
    "share.coordinator.threads": Int = "1", AtLeast(1), ReadOnly;
    "internal.metadata.delete.delay.millis": Long = "60000", Any, ReadOnly, internal;
    "internal.metadata.log.segment.bytes": Int = null, Any, ReadOnly, internal;
    "internal.metadata.max.batch.size.in.bytes": Int = "8388608", Any, ReadOnly, internal;
    "kafka.metrics.polling.interval.secs": Int = "10", AtLeast(1), ReadOnly;
    "kafka.metrics.reporters": List = "", Any, ReadOnly;
    "metadata.log.segment.bytes": Int = "1073741824", AtLeast(8388608), ReadOnly;
    "metadata.log.segment.ms": Long = "604800000", Any, ReadOnly;
    "metadata.max.idle.interval.ms": Int = "500", AtLeast(0), ReadOnly;
    "metadata.max.retention.bytes": Long = "104857600", Any, ReadOnly;
    "metadata.max.retention.ms": Long = "604800000", Any, ReadOnly;
    "metric.reporters": List = "org.apache.kafka.common.metrics.JmxReporter", Any, ClusterWide;
    "metrics.num.samples": Int = "2", AtLeast(1), ReadOnly;
    "metrics.recording.level": String = "INFO", Any, ReadOnly;
    "metrics.sample.window.ms": Long = "30000", AtLeast(1), ReadOnly;
    "num.io.threads": Int = "8", AtLeast(1), ClusterWide;
    "num.network.threads": Int = "3", AtLeast(1), ClusterWide;
    "offsets.load.buffer.size": Int = "5242880", AtLeast(1), ReadOnly;
    "producer.purgatory.purge.interval.requests": Int = "1000", Any, ReadOnly;
    "queued.max.requests": Int = "500", AtLeast(1), ReadOnly;
    "replication.quota.window.num": Int = "11", AtLeast(1), ReadOnly;
    "replication.quota.window.size.seconds": Int = "1", AtLeast(1), ReadOnly;
    "server.max.startup.time.ms": Long = "9223372036854775807", AtLeast(0), ReadOnly, internal;
    "share.fetch.purgatory.purge.interval.requests": Int = "1000", Any, ReadOnly;
    "num.replica.alter.log.dirs.threads": Int = null, Any, ReadOnly;
    "transaction.state.log.load.buffer.size": Int = "5242880", AtLeast(1), ReadOnly;
    "group.consumer.assignor.offload.enable": Boolean = "true", Any, ClusterWide, internal;
    "group.streams.assignor.offload.enable": Boolean = "true", Any, ClusterWide, internal;
    "unstable.api.versions.enable": Boolean = "false", Any, ReadOnly, internal;
    "unstable.feature.versions.enable": Boolean = "false", Any, ReadOnly, internal;
}

untyped_keys! {
    /// The kernel sizes the buffers of sockets.
    SOCKET_BUFFERS, NoEffect;

    "replica.socket.receive.buffer.bytes": Int = "65536", Any, ReadOnly;
    "socket.receive.buffer.bytes": Int = "102400", Any, ReadOnly;
    "socket.send.buffer.bytes": Int = "102400", Any, ReadOnly;
}

untyped_keys! {
    /// The metadata log is Ottla's own and takes snapshots by its own rule.
    SNAPSHOTS, NoEffect;

    "metadata.log.max.record.bytes.between.snapshots": Long = "20971520", AtLeast(1), ReadOnly;
    "metadata.log.max.snapshot.interval.ms": Long = "3600000", AtLeast(0), ReadOnly;
}

untyped_keys! {
    /// Tiered storage is built in, without plug-ins, thread pools or remote indexes.
    TIERED_STORAGE, NoEffect;

    "remote.log.index.file.cache.total.size.bytes": Long = "1073741824", AtLeast(1), ClusterWide;
    "remote.log.index.file.cache.ttl.ms": Long = "900000", AtLeast(-1), ReadOnly, internal;
    "remote.log.manager.copier.thread.pool.size": Int = "10", AtLeast(1), ClusterWide;
    "remote.log.manager.copy.quota.window.num": Int = "11", AtLeast(1), ReadOnly;
    "remote.log.manager.copy.quota.window.size.seconds": Int = "1", AtLeast(1), ReadOnly;
    "remote.log.manager.expiration.thread.pool.size": Int = "10", AtLeast(1), ClusterWide;
    "remote.log.manager.fetch.quota.window.num": Int = "11", AtLeast(1), ReadOnly;
    "remote.log.manager.fetch.quota.window.size.seconds": Int = "1", AtLeast(1), ReadOnly;
    "remote.log.manager.follower.thread.pool.size": Int = "2", AtLeast(1), ClusterWide;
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
}

untyped_keys! {
    /// Tiered storage is on exactly if `ottla.remote.url` is set.
    TIERED_STORAGE_SWITCH, NoEffect;

    "remote.log.storage.system.enable": Boolean = "false", Any, ReadOnly;
}
