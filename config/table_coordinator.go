package config

// internalReplicas explains why the internal topics' replication factors are not Kafka's.
const internalReplicas = "The default depends on the size of the cluster, so that a single broker works."

// internalFactor explains the default of the internal topics' replication factors.
const internalFactor = " -1 means default.replication.factor, but at least 3 if the cluster has three or more " +
	"brokers when the topic is created."

// coordinatorSettings are the broker settings for groups and transactions.
var coordinatorSettings = []*Setting{
	// Groups of the classic protocol.
	brokerRow("group.min.session.timeout.ms", Int, ReadOnly, "6000", "The shortest session timeout that a member of a classic group may request.").with(atLeast(0)),
	brokerRow("group.max.session.timeout.ms", Int, ReadOnly, "1800000", "The longest session timeout that a member of a classic group may request.").with(atLeast(0)),
	brokerRow("group.initial.rebalance.delay.ms", Int, ReadOnly, "3000", "How long an empty classic group waits for more members before its first rebalance.").with(atLeast(0)),
	brokerRow("group.max.size", Int, ReadOnly, "10000", "The maximum number of members in a classic group.").
		differs(maxInt, "Balsa gives every resource a finite limit.").with(atLeast(1)),

	// Groups of KIP-848.
	brokerRow("group.coordinator.rebalance.protocols", List, ReadOnly, "classic,consumer,streams",
		"The enabled rebalance protocols.").with(oneOf("classic", "consumer", "streams")),
	brokerRow("group.consumer.session.timeout.ms", Int, ReadOnly, "45000", "Default for the group setting consumer.session.timeout.ms.").with(atLeast(1)),
	brokerRow("group.consumer.min.session.timeout.ms", Int, ReadOnly, "45000", "The smallest consumer.session.timeout.ms that a group may set.").with(atLeast(1)),
	brokerRow("group.consumer.max.session.timeout.ms", Int, ReadOnly, "60000", "The largest consumer.session.timeout.ms that a group may set.").with(atLeast(1)),
	brokerRow("group.consumer.heartbeat.interval.ms", Int, ReadOnly, "5000", "Default for the group setting consumer.heartbeat.interval.ms.").with(atLeast(1)),
	brokerRow("group.consumer.min.heartbeat.interval.ms", Int, ReadOnly, "5000", "The smallest consumer.heartbeat.interval.ms that a group may set.").with(atLeast(1)),
	brokerRow("group.consumer.max.heartbeat.interval.ms", Int, ReadOnly, "15000", "The largest consumer.heartbeat.interval.ms that a group may set.").with(atLeast(1)),
	brokerRow("group.consumer.max.size", Int, ReadOnly, "10000", "The maximum number of members in a consumer group (KIP-848).").
		differs(maxInt, "Balsa gives every resource a finite limit.").with(atLeast(1)),
	brokerRow("group.consumer.assignors", List, ReadOnly, "uniform,range", "The enabled server-side assignors. The first is the default.").with(oneOf("uniform", "range")),
	brokerRow("group.consumer.migration.policy", String, ReadOnly, "bidirectional",
		"Whether a non-empty group may be converted from the classic protocol to KIP-848 (`upgrade`), back (`downgrade`), in both directions, or not at all.").
		with(inAnyCase(oneOf("disabled", "upgrade", "downgrade", "bidirectional"))),
	brokerRow("group.consumer.regex.refresh.interval.ms", Int, ReadOnly, "600000", "In Kafka, how often a group's regular expressions are matched against the topics.").
		ignored("Balsa matches regular expressions as soon as the topics change.").with(atLeast(10_000)),

	// Streams groups (KIP-1071).
	brokerRow("group.streams.session.timeout.ms", Int, ReadOnly, "45000",
		"Default for the group setting streams.session.timeout.ms.").with(atLeast(1)),
	brokerRow("group.streams.min.session.timeout.ms", Int, ReadOnly, "45000",
		"The smallest streams.session.timeout.ms that a group may set.").with(atLeast(1)),
	brokerRow("group.streams.max.session.timeout.ms", Int, ReadOnly, "60000",
		"The largest streams.session.timeout.ms that a group may set.").with(atLeast(1)),
	brokerRow("group.streams.heartbeat.interval.ms", Int, ReadOnly, "5000",
		"Default for the group setting streams.heartbeat.interval.ms.").with(atLeast(1)),
	brokerRow("group.streams.min.heartbeat.interval.ms", Int, ReadOnly, "5000",
		"The smallest streams.heartbeat.interval.ms that a group may set.").with(atLeast(1)),
	brokerRow("group.streams.max.heartbeat.interval.ms", Int, ReadOnly, "15000",
		"The largest streams.heartbeat.interval.ms that a group may set.").with(atLeast(1)),
	brokerRow("group.streams.initial.rebalance.delay.ms", Int, ReadOnly, "3000",
		"Default for the group setting streams.initial.rebalance.delay.ms.").with(atLeast(0)),
	brokerRow("group.streams.num.standby.replicas", Int, ReadOnly, "0",
		"Default for the group setting streams.num.standby.replicas.").with(atLeast(0)),
	brokerRow("group.streams.max.standby.replicas", Int, ReadOnly, "2",
		"The largest streams.num.standby.replicas that a group may set.").with(atLeast(0)),
	brokerRow("group.streams.rack.aware.assignment.tags", List, ReadOnly, "",
		"Default for the group setting streams.rack.aware.assignment.tags.").any(),
	brokerRow("group.streams.max.size", Int, ReadOnly, "10000",
		"The maximum number of members in a streams group.").
		differs(maxInt, "Balsa gives every resource a finite limit.").with(atLeast(1)),

	// Share groups (KIP-932).
	brokerRow("group.share.session.timeout.ms", Int, ReadOnly, "45000", "Default for the group setting share.session.timeout.ms.").with(atLeast(1)),
	brokerRow("group.share.min.session.timeout.ms", Int, ReadOnly, "45000", "The smallest share.session.timeout.ms that a group may set.").with(atLeast(1)),
	brokerRow("group.share.max.session.timeout.ms", Int, ReadOnly, "60000", "The largest share.session.timeout.ms that a group may set.").with(atLeast(1)),
	brokerRow("group.share.heartbeat.interval.ms", Int, ReadOnly, "5000", "Default for the group setting share.heartbeat.interval.ms.").with(atLeast(1)),
	brokerRow("group.share.min.heartbeat.interval.ms", Int, ReadOnly, "5000", "The smallest share.heartbeat.interval.ms that a group may set.").with(atLeast(1)),
	brokerRow("group.share.max.heartbeat.interval.ms", Int, ReadOnly, "15000", "The largest share.heartbeat.interval.ms that a group may set.").with(atLeast(1)),
	brokerRow("group.share.record.lock.duration.ms", Int, ReadOnly, "30000", "Default for the group setting share.record.lock.duration.ms.").with(between(1000, 3_600_000)),
	brokerRow("group.share.min.record.lock.duration.ms", Int, ReadOnly, "15000", "The smallest share.record.lock.duration.ms that a group may set.").with(between(1000, 3_600_000)),
	brokerRow("group.share.max.record.lock.duration.ms", Int, ReadOnly, "60000", "The largest share.record.lock.duration.ms that a group may set.").with(between(1000, 3_600_000)),
	brokerRow("group.share.delivery.count.limit", Int, ReadOnly, "5", "Default for the group setting share.delivery.count.limit.").with(between(2, 25)),
	brokerRow("group.share.min.delivery.count.limit", Int, ReadOnly, "2", "The smallest share.delivery.count.limit that a group may set.").with(between(2, 25)),
	brokerRow("group.share.max.delivery.count.limit", Int, ReadOnly, "10", "The largest share.delivery.count.limit that a group may set.").with(between(2, 25)),
	brokerRow("group.share.partition.max.record.locks", Int, ReadOnly, "2000", "Default for the group setting share.partition.max.record.locks.").with(between(100, 10_000)),
	brokerRow("group.share.min.partition.max.record.locks", Int, ReadOnly, "100", "The smallest share.partition.max.record.locks that a group may set.").with(between(100, 10_000)),
	brokerRow("group.share.max.partition.max.record.locks", Int, ReadOnly, "4000", "The largest share.partition.max.record.locks that a group may set.").with(between(100, 10_000)),
	brokerRow("group.share.max.size", Int, ReadOnly, "200", "The maximum number of members in a share group.").with(between(1, 1000)),
	brokerRow("group.share.max.share.sessions", Int, ReadOnly, "2000", "The maximum number of share sessions on a broker. A consumer has one session with each broker that it reads from.").with(atLeast(1)),
	brokerRow("errors.deadletterqueue.topic.name.prefix", String, ClusterWide, "dlq.", "The required prefix for the names of share groups' dead-letter topics.").any(),
	brokerRow("errors.deadletterqueue.auto.create.topics.enable", Boolean, ClusterWide, "false", "Whether a share group's dead-letter topic is created when the first record is dead-lettered.").any(),

	// Committed offsets.
	brokerRow("offsets.topic.num.partitions", Int, ReadOnly, "50", "The number of partitions with which `__consumer_offsets` is created. Do not change it afterwards.").with(between(1, 1000)),
	brokerRow("offsets.topic.replication.factor", Short, ReadOnly, "-1",
		"The replication factor of `__consumer_offsets` and `__queue_locks`."+internalFactor).
		differs("3", internalReplicas).with(replicationFactor()),
	brokerRow("offsets.topic.segment.bytes", Int, ReadOnly, "524288", "The segment size of `__consumer_offsets`.").
		differs("104857600", "The active segment is never compacted. Small segments keep 50 partitions at about 30 MiB instead of 5 GiB.").with(atLeast(minSegment)),
	brokerRow("offsets.retention.minutes", Int, ReadOnly, "10080",
		"How long a group's offsets are kept after its last member leaves, or after the commit if it never had "+
			"members. Unless this is set, an offset is also kept until the record at that offset has been deleted.").
		with(atLeast(1)),
	brokerRow("offsets.retention.check.interval.ms", Long, ReadOnly, "600000", "How often the coordinator checks for expired offsets.").with(atLeast(1)),
	brokerRow("offset.metadata.max.bytes", Int, ReadOnly, "4096", "The maximum size of the metadata string of a committed offset.").with(atLeast(0)),
	brokerRow("offsets.commit.timeout.ms", Int, ReadOnly, "5000", "How long an offset commit waits for replication.").with(atLeast(1)),

	// Transactions.
	brokerRow("transaction.max.timeout.ms", Int, ReadOnly, "900000", "The largest transaction.timeout.ms that a producer may request.").with(atLeast(1)),
	brokerRow("transactional.id.expiration.ms", Int, ReadOnly, "604800000", "A transactional id expires after this time without a transaction.").with(atLeast(1)),
	brokerRow("transaction.state.log.num.partitions", Int, ReadOnly, "50", "The number of partitions with which `__transaction_state` is created. Do not change it afterwards.").with(between(1, 1000)),
	brokerRow("transaction.state.log.replication.factor", Short, ReadOnly, "-1",
		"The replication factor of `__transaction_state`."+internalFactor).
		differs("3", internalReplicas).with(replicationFactor()),
	brokerRow("transaction.state.log.segment.bytes", Int, ReadOnly, "524288", "The segment size of `__transaction_state`.").
		differs("104857600", "The active segment is never compacted. Small segments keep 50 partitions at about 30 MiB instead of 5 GiB.").with(atLeast(minSegment)),
	brokerRow("transaction.state.log.min.isr", Int, ReadOnly, "1", "The min.insync.replicas of `__transaction_state`. Writes always wait for a majority as well.").
		differs("2", "Writes always wait for a majority. A value of 2 would not work with a single broker.").with(atLeast(1)),
	brokerRow("transaction.abort.timed.out.transaction.cleanup.interval.ms", Int, ReadOnly, "10000", "How often the coordinator checks for timed-out transactions.").with(atLeast(1)),
	brokerRow("transaction.remove.expired.transaction.cleanup.interval.ms", Int, ReadOnly, "3600000", "How often the coordinator checks for expired transactional ids.").with(atLeast(1)),
	brokerRow("transaction.partition.verification.enable", Boolean, ClusterWide, "true",
		"Whether a leader verifies with the coordinator that a partition belongs to a transaction before it appends the transaction's first record (KIP-890).").any(),
	brokerRow("add.partitions.to.txn.retry.backoff.ms", Int, ReadOnly, "20",
		"The pause between attempts to add a partition to a transaction while "+
			"the previous one completes.").with(atLeast(1)),
	brokerRow("add.partitions.to.txn.retry.backoff.max.ms", Int, ReadOnly, "100", "How long the broker retries adding a partition to a transaction before it returns CONCURRENT_TRANSACTIONS to the producer.").with(atLeast(0)),
}
