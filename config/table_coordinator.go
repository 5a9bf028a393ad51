package config

// internalReplicas explains why the internal topics' replication factors are not Kafka's.
const internalReplicas = "As every other topic: default.replication.factor, so that a single broker works."

// coordinatorSettings are those of groups and transactions; part of brokerSettings.
var coordinatorSettings = []*Setting{
	// Groups of the classic protocol.
	brokerRow("group.min.session.timeout.ms", Int, ReadOnly, "6000", "The shortest session timeout that a member of a classic group may ask for.").with(atLeast(0)),
	brokerRow("group.max.session.timeout.ms", Int, ReadOnly, "1800000", "The longest session timeout that a member of a classic group may ask for.").with(atLeast(0)),
	brokerRow("group.initial.rebalance.delay.ms", Int, ReadOnly, "3000", "How long an empty classic group waits for more members before its first rebalance.").with(atLeast(0)),
	brokerRow("group.max.size", Int, ReadOnly, "10000", "Members of a classic group.").
		differs(maxInt, "A limit on everything.").with(atLeast(1)),

	// Groups of KIP-848.
	brokerRow("group.coordinator.rebalance.protocols", List, ReadOnly, "classic,consumer", "The group protocols that are served.").
		differs("classic,consumer,streams", "Streams groups (KIP-1071) are not there.").with(oneOf("classic", "consumer")),
	brokerRow("group.consumer.session.timeout.ms", Int, ReadOnly, "45000", "Default of the groups' consumer.session.timeout.ms.").with(atLeast(1)),
	brokerRow("group.consumer.min.session.timeout.ms", Int, ReadOnly, "45000", "The least consumer.session.timeout.ms of a group.").with(atLeast(1)),
	brokerRow("group.consumer.max.session.timeout.ms", Int, ReadOnly, "60000", "The largest consumer.session.timeout.ms of a group.").with(atLeast(1)),
	brokerRow("group.consumer.heartbeat.interval.ms", Int, ReadOnly, "5000", "Default of the groups' consumer.heartbeat.interval.ms.").with(atLeast(1)),
	brokerRow("group.consumer.min.heartbeat.interval.ms", Int, ReadOnly, "5000", "The least consumer.heartbeat.interval.ms of a group.").with(atLeast(1)),
	brokerRow("group.consumer.max.heartbeat.interval.ms", Int, ReadOnly, "15000", "The largest consumer.heartbeat.interval.ms of a group.").with(atLeast(1)),
	brokerRow("group.consumer.max.size", Int, ReadOnly, "10000", "Members of a consumer group (KIP-848).").
		differs(maxInt, "A limit on everything.").with(atLeast(1)),
	brokerRow("group.consumer.assignors", List, ReadOnly, "uniform,range", "The assignors of the broker; the first is the default.").with(oneOf("uniform", "range")),
	brokerRow("group.consumer.migration.policy", String, ReadOnly, "bidirectional",
		"Whether groups with members turn from the classic protocol to KIP-848 (`upgrade`), back (`downgrade`), both, or neither.").
		with(inAnyCase(oneOf("disabled", "upgrade", "downgrade", "bidirectional"))),
	brokerRow("group.consumer.regex.refresh.interval.ms", Int, ReadOnly, "600000", "Time after which the topics of a group's regular expressions are looked up again.").
		kept("Kept and described; they are looked up as soon as the topics change.").with(atLeast(10_000)),

	// Share groups (KIP-932).
	brokerRow("group.share.session.timeout.ms", Int, ReadOnly, "45000", "Default of the groups' share.session.timeout.ms.").with(atLeast(1)),
	brokerRow("group.share.min.session.timeout.ms", Int, ReadOnly, "45000", "The least share.session.timeout.ms that a group may set.").with(atLeast(1)),
	brokerRow("group.share.max.session.timeout.ms", Int, ReadOnly, "60000", "The largest share.session.timeout.ms that a group may set.").with(atLeast(1)),
	brokerRow("group.share.heartbeat.interval.ms", Int, ReadOnly, "5000", "Default of the groups' share.heartbeat.interval.ms.").with(atLeast(1)),
	brokerRow("group.share.min.heartbeat.interval.ms", Int, ReadOnly, "5000", "The least share.heartbeat.interval.ms that a group may set.").with(atLeast(1)),
	brokerRow("group.share.max.heartbeat.interval.ms", Int, ReadOnly, "15000", "The largest share.heartbeat.interval.ms that a group may set.").with(atLeast(1)),
	brokerRow("group.share.record.lock.duration.ms", Int, ReadOnly, "30000", "Default of the groups' share.record.lock.duration.ms.").with(between(1000, 3_600_000)),
	brokerRow("group.share.min.record.lock.duration.ms", Int, ReadOnly, "15000", "The least share.record.lock.duration.ms that a group may set.").with(between(1000, 3_600_000)),
	brokerRow("group.share.max.record.lock.duration.ms", Int, ReadOnly, "60000", "The largest share.record.lock.duration.ms that a group may set.").with(between(1000, 3_600_000)),
	brokerRow("group.share.delivery.count.limit", Int, ReadOnly, "5", "Default of the groups' share.delivery.count.limit.").with(between(2, 25)),
	brokerRow("group.share.min.delivery.count.limit", Int, ReadOnly, "2", "The least share.delivery.count.limit that a group may set.").with(between(2, 25)),
	brokerRow("group.share.max.delivery.count.limit", Int, ReadOnly, "10", "The largest share.delivery.count.limit that a group may set.").with(between(2, 25)),
	brokerRow("group.share.partition.max.record.locks", Int, ReadOnly, "2000", "Default of the groups' share.partition.max.record.locks.").with(between(100, 10_000)),
	brokerRow("group.share.min.partition.max.record.locks", Int, ReadOnly, "100", "The least share.partition.max.record.locks that a group may set.").with(between(100, 10_000)),
	brokerRow("group.share.max.partition.max.record.locks", Int, ReadOnly, "4000", "The largest share.partition.max.record.locks that a group may set.").with(between(100, 10_000)),
	brokerRow("group.share.max.size", Int, ReadOnly, "200", "Members of a share group.").with(between(1, 1000)),
	brokerRow("group.share.max.share.sessions", Int, ReadOnly, "2000", "Share sessions of a broker. A consumer has one with each broker that it reads from.").with(atLeast(1)),
	brokerRow("errors.deadletterqueue.topic.name.prefix", String, ClusterWide, "dlq.", "The names of the share groups' dead-letter topics must begin with this.").any(),
	brokerRow("errors.deadletterqueue.auto.create.topics.enable", Boolean, ClusterWide, "false", "Whether a share group's dead-letter topic is created with its first letter.").any(),

	// Committed offsets.
	brokerRow("offsets.topic.num.partitions", Int, ReadOnly, "50", "Partitions of `__consumer_offsets` when it is created; must not change afterwards.").with(between(1, 1000)),
	brokerRow("offsets.topic.replication.factor", Short, ReadOnly, "-1", "Replicas of `__consumer_offsets`; -1: default.replication.factor.").
		differs("3", internalReplicas).with(replicationFactor()),
	brokerRow("offsets.topic.segment.bytes", Int, ReadOnly, "524288", "segment.bytes of `__consumer_offsets`.").
		differs("104857600", "Only closed segments are compacted: committed offsets of 50 partitions take some 30 MiB, not 5 GiB.").with(atLeast(minSegment)),
	brokerRow("offsets.retention.minutes", Int, ReadOnly, "10080",
		"Committed offsets of a group go this long after its last member went (after the commit when it never had members).").with(atLeast(1)),
	brokerRow("offsets.retention.check.interval.ms", Long, ReadOnly, "600000", "Time between two looks for such offsets.").with(atLeast(1)),
	brokerRow("offset.metadata.max.bytes", Int, ReadOnly, "4096", "The longest metadata string of a committed offset.").with(atLeast(0)),
	brokerRow("offsets.commit.timeout.ms", Int, ReadOnly, "5000", "How long a commit of offsets waits for its replicas.").with(atLeast(1)),

	// Transactions.
	brokerRow("transaction.max.timeout.ms", Int, ReadOnly, "900000", "The longest transaction.timeout.ms that a producer may ask for.").with(atLeast(1)),
	brokerRow("transactional.id.expiration.ms", Int, ReadOnly, "604800000", "A transactional id without a transaction is forgotten after this time.").with(atLeast(1)),
	brokerRow("transaction.state.log.num.partitions", Int, ReadOnly, "50", "Partitions of `__transaction_state` when it is created; must not change afterwards.").with(between(1, 1000)),
	brokerRow("transaction.state.log.replication.factor", Short, ReadOnly, "-1", "Replicas of `__transaction_state`; -1: default.replication.factor.").
		differs("3", internalReplicas).with(replicationFactor()),
	brokerRow("transaction.state.log.segment.bytes", Int, ReadOnly, "524288", "segment.bytes of `__transaction_state`.").
		differs("104857600", "Only closed segments are compacted: what 50 partitions keep takes some 30 MiB, not 5 GiB.").with(atLeast(minSegment)),
	brokerRow("transaction.state.log.min.isr", Int, ReadOnly, "1", "min.insync.replicas of `__transaction_state`; a majority is always waited for.").
		differs("2", "A write always waits for a majority, and a single broker works.").with(atLeast(1)),
	brokerRow("transaction.abort.timed.out.transaction.cleanup.interval.ms", Int, ReadOnly, "10000", "Time between two looks for transactions that timed out.").with(atLeast(1)),
	brokerRow("transaction.remove.expired.transaction.cleanup.interval.ms", Int, ReadOnly, "3600000", "Time between two looks for transactional ids that expired.").with(atLeast(1)),
	brokerRow("transaction.partition.verification.enable", Boolean, ClusterWide, "true",
		"Ask the coordinator whether a partition is part of the transaction before the first record of it is appended (KIP-890).").any(),
	brokerRow("add.partitions.to.txn.retry.backoff.ms", Int, ReadOnly, "20",
		"Pause before a coordinator is asked again to add a partition to a transaction, because the one before is being ended.").with(atLeast(1)),
	brokerRow("add.partitions.to.txn.retry.backoff.max.ms", Int, ReadOnly, "100", "How long it is asked again; then the producer hears CONCURRENT_TRANSACTIONS.").with(atLeast(0)),
}
