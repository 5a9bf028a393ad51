package config

// unusedGroups are the broker settings for group features that Balsa lacks or does not need.
var unusedGroups = []unusedSet{
	{"Balsa assigns as soon as a member or a topic changes.", []*Setting{
		unusedRow("group.consumer.assignment.interval.ms", Int, ClusterWide, "1000"),
		unusedRow("group.consumer.max.assignment.interval.ms", Int, ReadOnly, "15000"),
		unusedRow("group.consumer.min.assignment.interval.ms", Int, ReadOnly, "0"),
	}},
	{"Balsa gives each member of a share group all partitions of its topics at once.", []*Setting{
		unusedRow("group.share.assignment.interval.ms", Int, ClusterWide, "1000"),
		unusedRow("group.share.assignors", List, ReadOnly, "simple"),
		unusedRow("group.share.max.assignment.interval.ms", Int, ReadOnly, "15000"),
		unusedRow("group.share.min.assignment.interval.ms", Int, ReadOnly, "0"),
	}},
	{"Balsa has no share coordinator: each partition keeps the state of its share groups.", []*Setting{
		unusedRow("share.coordinator.append.linger.ms", Int, ReadOnly, "-1"),
		unusedRow("share.coordinator.cached.buffer.max.bytes", Int, ClusterWide, "1048588"),
		unusedRow("share.coordinator.load.buffer.size", Int, ReadOnly, "5242880"),
		unusedRow("share.coordinator.snapshot.update.records.per.snapshot", Int, ReadOnly, "500"),
		unusedRow("share.coordinator.state.topic.compression.codec", Int, ReadOnly, "0"),
		unusedRow("share.coordinator.state.topic.min.isr", Short, ReadOnly, "2"),
		unusedRow("share.coordinator.state.topic.num.partitions", Int, ReadOnly, "50"),
		unusedRow("share.coordinator.state.topic.replication.factor", Short, ReadOnly, "3"),
		unusedRow("share.coordinator.state.topic.segment.bytes", Int, ReadOnly, "104857600"),
		unusedRow("share.coordinator.threads", Int, ReadOnly, "1"),
		unusedRow("share.coordinator.write.timeout.ms", Int, ReadOnly, "5000"),
		unusedRow("share.fetch.purgatory.purge.interval.requests", Int, ReadOnly, "1000"),
	}},
	{"Kafka's plugins and intervals for assigning tasks. Balsa has one assignor, and does not wait.", []*Setting{
		unusedRow("group.streams.assignment.interval.ms", Int, ClusterWide, "1000"),
		unusedRow("group.streams.assignors", List, ReadOnly, "sticky"),
		unusedRow("group.streams.max.assignment.interval.ms", Int, ReadOnly, "15000"),
		unusedRow("group.streams.min.assignment.interval.ms", Int, ReadOnly, "0"),
		unsetRow("group.streams.topology.description.plugin.class", Class, ReadOnly),
	}},
}

// unusedRemote are the broker settings of Kafka's tiered storage (KIP-405) that Balsa does not need.
var unusedRemote = []unusedSet{
	{"Balsa's tiered storage is built in, unlike Kafka's (KIP-405).", []*Setting{
		unusedRow("remote.fetch.max.wait.ms", Int, ClusterWide, "500"),
		unusedRow("remote.log.index.file.cache.total.size.bytes", Long, ClusterWide, "1073741824"),
		unusedRow("remote.log.manager.copy.quota.window.num", Int, ReadOnly, "11"),
		unusedRow("remote.log.manager.copy.quota.window.size.seconds", Int, ReadOnly, "1"),
		unusedRow("remote.log.manager.expiration.thread.pool.size", Int, ClusterWide, "10"),
		unusedRow("remote.log.manager.fetch.quota.window.num", Int, ReadOnly, "11"),
		unusedRow("remote.log.manager.fetch.quota.window.size.seconds", Int, ReadOnly, "1"),
		unusedRow("remote.log.manager.follower.thread.pool.size", Int, ClusterWide, "2"),
		unusedRow("remote.log.manager.task.interval.ms", Long, ReadOnly, "30000"),
		unusedRow("remote.log.manager.thread.pool.size", Int, ReadOnly, "2"),
		unusedRow("remote.log.metadata.custom.metadata.max.bytes", Int, ReadOnly, "128"),
		unusedRow("remote.log.metadata.manager.class.name", String, ReadOnly, "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager"),
		unsetRow("remote.log.metadata.manager.class.path", String, ReadOnly),
		unusedRow("remote.log.metadata.manager.impl.prefix", String, ReadOnly, "rlmm.config."),
		unsetRow("remote.log.metadata.manager.listener.name", String, ReadOnly),
		unusedRow("remote.log.reader.max.pending.tasks", Int, ReadOnly, "100"),
		unsetRow("remote.log.storage.manager.class.name", String, ReadOnly),
		unsetRow("remote.log.storage.manager.class.path", String, ReadOnly),
		unusedRow("remote.log.storage.manager.impl.prefix", String, ReadOnly, "rsm.config."),
	}},
}
