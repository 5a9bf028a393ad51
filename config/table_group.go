package config

// groupSettings are the settings of a group (resource type GROUP). Broker settings with the prefix "group." supply the
// defaults.
var groupSettings = []*Setting{
	groupRow("consumer.assignment.interval.ms", Int, "1000", "In Kafka, the minimum time between two assignments of a consumer group.",
		from("group.consumer.assignment.interval.ms")).ignored("Balsa assigns as soon as a member or a topic changes.").with(atLeast(0)),
	groupRow("consumer.heartbeat.interval.ms", Int, "5000", "The heartbeat interval for members of a consumer group (KIP-848). It must lie between the broker's minimum and maximum.",
		from("group.consumer.heartbeat.interval.ms")).with(atLeast(1)),
	groupRow("consumer.session.timeout.ms", Int, "45000", "A member of a consumer group (KIP-848) is removed after this time without a heartbeat. It must lie between the broker's minimum and maximum.",
		from("group.consumer.session.timeout.ms")).with(atLeast(1)),

	groupRow(FilterSQL, String, "", "A share group receives only the records whose headers match this SQL92 condition. Empty means no filter.").any(),
	groupRow(FilterTags, String, "", "A share group receives only the records whose TAGS header has one of these values. Separate the values with two vertical bars. Empty means no filter.").any(),
	groupRow(GroupQueues, List, "", "The AMQP queues, by topic name, that a share group may consume from. The group competes with the queues' other consumers.").any(),
	groupRow(RocketMQOrdered, Boolean, "false",
		"Whether RocketMQ's gRPC and POP consumers receive the messages of each message group in order, like "+
			"RocketMQ's consumeMessageOrderly.").any(),
	groupRow(RocketMQPopTopics, List, "",
		"The topics that RocketMQ's remoting clients read with POP, if they leave the assignment to the broker.").any(),
	groupRow(RocketMQRetries, Int, "16",
		"How often RocketMQ's gRPC and POP consumers receive a message again before it goes to `%DLQ%GROUP`, like "+
			"RocketMQ's retryMaxTimes.").with(between(0, 10000)),
	groupRow(RocketMQRetryDelays, String, "1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h",
		"The delays before the retries of a gRPC push consumer. The last one repeats.").with(retryDelays()),
	groupRow("errors.deadletterqueue.copy.record.enable", Boolean, "true",
		"Whether a share group's dead-lettered records include the original key and value.").any(),
	groupRow(DeadLetterTopic, String, "",
		"The topic that receives a share group's records that were rejected or reached the delivery limit. If empty, "+
			"those records are skipped, except that the default limit sends them to the queue `%FAILED%TOPIC`.").any(),
	groupRow("share.assignment.interval.ms", Int, "1000", "In Kafka, the minimum time between two assignments of a share group.", from("group.share.assignment.interval.ms")).
		ignored("Balsa assigns as soon as a member or a topic changes.").with(atLeast(0)),
	groupRow("share.auto.offset.reset", String, "latest", "Where a share group starts reading a partition for which it has no state.").with(shareReset()),
	groupRow("share.delivery.count.limit", Int, "5", "The number of failed deliveries after which a record is dead-lettered or dropped.", from("group.share.delivery.count.limit")).with(atLeast(2)),
	groupRow("share.heartbeat.interval.ms", Int, "5000", "The heartbeat interval for members of a share group.", from("group.share.heartbeat.interval.ms")).with(atLeast(1)),
	groupRow("share.isolation.level", String, "read_uncommitted", "Whether a share group receives the records of open and aborted transactions (`read_uncommitted`) or not (`read_committed`).").
		with(oneOf("read_committed", "read_uncommitted")),
	groupRow("share.partition.max.record.locks", Int, "2000", "The maximum number of delivered but unacknowledged records per partition.", from("group.share.partition.max.record.locks")).
		with(atLeast(100)),
	groupRow("share.record.lock.duration.ms", Int, "30000", "How long a delivered record stays locked for its consumer before it can be redelivered.", from("group.share.record.lock.duration.ms")).with(atLeast(1000)),
	groupRow("share.renew.acknowledge.enable", Boolean, "true", "Whether consumers may renew the lock on a record.").any(),
	groupRow("share.session.timeout.ms", Int, "45000", "A member of a share group is removed after this time without a heartbeat.", from("group.share.session.timeout.ms")).with(atLeast(1)),

	groupRow("streams.assignment.interval.ms", Int, "1000",
		"In Kafka, the minimum time between two assignments of a streams group.",
		from("group.streams.assignment.interval.ms")).
		ignored("Balsa assigns at the first heartbeat after a member or a topic changes.").with(atLeast(0)),
	Setting{
		Name: "streams.assignor.name", Type: String, Scope: ScopeGroup, Mode: Dynamic, Default: "sticky",
		Doc: "The task assignor of a streams group. The only one is `sticky`.",
	}.with(oneOf("sticky")),
	groupRow("streams.heartbeat.interval.ms", Int, "5000", "The heartbeat interval for members of a streams group.",
		from("group.streams.heartbeat.interval.ms")).with(atLeast(1)),
	groupRow("streams.initial.rebalance.delay.ms", Int, "3000",
		"How long an empty streams group waits for more members before it assigns tasks.",
		from("group.streams.initial.rebalance.delay.ms")).with(atLeast(0)),
	groupRow("streams.num.standby.replicas", Int, "0", "The number of standby replicas of each stateful task.",
		from("group.streams.num.standby.replicas")).with(atLeast(0)),
	groupRow("streams.rack.aware.assignment.tags", List, "",
		"The client tags that members of a streams group are warned about if they lack them. "+
			"As in Kafka, the `sticky` assignor does not use them.",
		from("group.streams.rack.aware.assignment.tags")).any(),
	groupRow("streams.session.timeout.ms", Int, "45000",
		"A member of a streams group is removed after this time without a heartbeat.",
		from("group.streams.session.timeout.ms")).with(atLeast(1)),
}

func groupRow(name string, t Type, def, doc string, syn ...synonym) Setting {
	return Setting{Name: name, Type: t, Scope: ScopeGroup, Mode: Dynamic, Default: def, Doc: doc, synonyms: syn}
}
