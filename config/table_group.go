package config

const noStreamsGroups = "Balsa has no streams groups (KIP-1071)."

// groupSettings are the configurations of a group (resource type GROUP), by name. The broker's settings of the same names give
// the defaults.
var groupSettings = []*Setting{
	groupRow("consumer.assignment.interval.ms", Int, "1000", "The pause between two assignments of a consumer group.",
		from("group.consumer.assignment.interval.ms")).kept("Balsa assigns as soon as a member or a topic changes.").with(atLeast(0)),
	groupRow("consumer.heartbeat.interval.ms", Int, "5000", "Time between two heartbeats of a member of a consumer group (KIP-848); the broker's minimum and maximum bound it.",
		from("group.consumer.heartbeat.interval.ms")).with(atLeast(1)),
	groupRow("consumer.session.timeout.ms", Int, "45000", "A member of a consumer group (KIP-848) that was silent for this long is out; the broker's minimum and maximum bound it.",
		from("group.consumer.session.timeout.ms")).with(atLeast(1)),

	groupRow(FilterSQL, String, "", "A share group gets only the records whose headers meet this SQL92 condition. Empty: all.").any(),
	groupRow(FilterTags, String, "", "A share group gets only the records whose header TAGS has one of these values, which two vertical bars separate. Empty: all.").any(),
	groupRow(GroupQueues, List, "", "The topics of the AMQP queues from which a share group may take messages, as one of their consumers.").any(),
	groupRow("errors.deadletterqueue.copy.record.enable", Boolean, "false", "Whether a dead letter of a share group has the key and the value of its record.").any(),
	groupRow(DeadLetterTopic, String, "", "The topic for the records of a share group that were rejected or delivered too often. Empty: they are dropped.").any(),
	groupRow("share.assignment.interval.ms", Int, "1000", "The pause between two assignments.", from("group.share.assignment.interval.ms")).
		kept("Balsa assigns as soon as a member or a topic changes.").with(atLeast(0)),
	groupRow("share.auto.offset.reset", String, "latest", "Where a share group begins to read a topic.").with(shareReset()),
	groupRow("share.delivery.count.limit", Int, "5", "A record is given up when so many of its deliveries have failed.", from("group.share.delivery.count.limit")).with(atLeast(2)),
	groupRow("share.heartbeat.interval.ms", Int, "5000", "Time between two heartbeats of a member of a share group.", from("group.share.heartbeat.interval.ms")).with(atLeast(1)),
	groupRow("share.isolation.level", String, "read_uncommitted", "Whether a share group gets the records of open and aborted transactions.").
		with(oneOf("read_committed", "read_uncommitted")),
	groupRow("share.partition.max.record.locks", Int, "2000", "Records of a partition that were delivered and are not settled, at most.", from("group.share.partition.max.record.locks")).
		with(atLeast(100)),
	groupRow("share.record.lock.duration.ms", Int, "30000", "How long a consumer has a record for itself.", from("group.share.record.lock.duration.ms")).with(atLeast(1000)),
	groupRow("share.renew.acknowledge.enable", Boolean, "true", "Whether consumers may ask for more time for a record.").any(),
	groupRow("share.session.timeout.ms", Int, "45000", "A member of a share group that was silent for this long is out.", from("group.share.session.timeout.ms")).with(atLeast(1)),

	groupRow("streams.assignment.interval.ms", Int, "1000", "The pause between two assignments.", from("group.streams.assignment.interval.ms")).kept(noStreamsGroups).with(atLeast(0)),
	unsetGroupRow("streams.assignor.name", "Who assigns the tasks."),
	groupRow("streams.heartbeat.interval.ms", Int, "5000", "Time between two heartbeats.", from("group.streams.heartbeat.interval.ms")).kept(noStreamsGroups).with(atLeast(1)),
	groupRow("streams.initial.rebalance.delay.ms", Int, "3000", "How long an empty group waits for more members.", from("group.streams.initial.rebalance.delay.ms")).
		kept(noStreamsGroups).with(atLeast(0)),
	groupRow("streams.num.standby.replicas", Int, "0", "Copies of each task's state.", from("group.streams.num.standby.replicas")).kept(noStreamsGroups).with(atLeast(0)),
	groupRow("streams.rack.aware.assignment.tags", List, "", "Client tags over which these copies are spread.", from("group.streams.rack.aware.assignment.tags")).
		kept(noStreamsGroups).any(),
	groupRow("streams.session.timeout.ms", Int, "45000", "A member that was silent for this long is out.", from("group.streams.session.timeout.ms")).kept(noStreamsGroups).with(atLeast(1)),
}

func groupRow(name string, t Type, def, doc string, syn ...synonym) Setting {
	return Setting{Name: name, Type: t, Scope: ScopeGroup, Mode: Dynamic, Default: def, Doc: doc, synonyms: syn}
}

func unsetGroupRow(name, doc string) *Setting {
	return Setting{Name: name, Type: String, Scope: ScopeGroup, Mode: Dynamic, Null: true, Doc: doc}.kept(noStreamsGroups).any()
}
