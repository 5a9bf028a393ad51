package config

const (
	maxLong = "9223372036854775807"
	dayMs   = "86400000"

	// minSegment is half of Kafka's minimum, because the internal topics use segments of this size.
	minSegment = 512 << 10
)

// with attaches a validator and its description to a row.
func (s Setting) with(check func(string) error, words string) *Setting {
	s.check, s.valid = check, words
	return &s
}

// exclusive names a list element that cannot be combined with others.
func (s *Setting) exclusive(element string) *Setting {
	s.alone = element
	return s
}

// orEmpty lets a list be empty although it has a default.
func (s *Setting) orEmpty() *Setting {
	s.mayBeEmpty = true
	return s
}

func topicRow(name string, t Type, def, doc string, syn ...synonym) Setting {
	return Setting{Name: name, Type: t, Scope: ScopeTopic, Mode: Dynamic, Default: def, Doc: doc, synonyms: syn}
}

// declared returns the row of a read-only setting that marks a topic as a queue or a stream.
func declared(name, doc string) *Setting {
	return &Setting{Name: name, Type: String, Scope: ScopeTopic, Mode: ReadOnly, Null: true, Doc: doc}
}

// ignored marks a setting that is accepted and described as read-only, but has no effect.
func (s Setting) ignored(why string) Setting {
	s.inert, s.Why = true, why
	return s
}

// only marks a setting that accepts only its default.
func (s Setting) only(why string) *Setting {
	s.Why, s.fixed, s.valid = why, true, "["+s.Default+"]"
	return &s
}

func from(name string) synonym           { return synonym{name: name} }
func times(name string, n int64) synonym { return synonym{name: name, mul: n} }

// topicSettings are Kafka's topic configurations, in Kafka's order (by name), and Balsa's own.
var topicSettings = []*Setting{
	topicRow(KeyIndex, Boolean, "false",
		"Whether each replica indexes the keys and message IDs of its records, so that searches for them do not scan "+
			"the log. If it is not set, the first message with keys from a RocketMQ client sets it to true.").any(),
	declared("balsa.queue", "Marks the topic as an AMQP queue and holds its declaration as JSON: `{\"durable\":true}`. It is set when the topic is created and never changes."),
	topicRow(QueuePaused, Boolean, "false",
		"Whether a queue delivers no messages. `balsa queue pause` sets it. Other topics ignore it.").any(),
	topicRow(RocketMQPerm, Int, "6",
		"What RocketMQ clients may do, like RocketMQ's perm: 2 is sending, 4 is receiving, and 6 is both. Other "+
			"protocols ignore it.").with(oneOf("0", "2", "4", "6")),
	topicRow(RocketMQWriteQueues, Int, "0",
		"How many of the first partitions RocketMQ's producers use, like RocketMQ's writeQueueNums. 0 means all.").
		with(atLeast(0)),
	topicRow(RestoreHold, String, HoldNone,
		"Set by a restore, and removed by `balsa backup resume`. With `expiry`, records, tombstones, group offsets and "+
			"an unused queue do not expire. With `all`, nothing is compacted, dropped, dead-lettered or forwarded "+
			"either. For a queue, a colon and the time of the restore in Unix milliseconds follow.").
		with(checkHold, "[none, expiry, all]"),
	topicRow(SchemaRegistry, Boolean, "false",
		"Whether the topic is reserved for the built-in schema registry. Clients cannot write to such a topic, truncate "+
			"it or delete it. It has one partition, cleanup.policy=compact and flush.policy=fsync.").any(),
	declared("balsa.stream", "Like balsa.queue, for a topic that an AMQP client declared with `x-queue-type=stream`."),
	topicRow(ZeroMQEndpoints, List, "",
		"The ports that brokers open for ZeroMQ sockets, and the peers to which they connect. `balsa zeromq` "+
			"maintains it. Changing it needs Alter on the cluster.").
		with(func(v string) error { _, err := ParseEndpoint(v); return err },
			"`PORT` or `tcp://HOST:PORT`, optionally with `?cleartext=true&confirm=true&pull=false&user=NAME`"),
	topicRow("cleanup.policy", List, "delete",
		"`delete` removes old segments by age and size. `compact` keeps the latest record for each key. The two can be combined. If the list is empty, all records are kept.",
		from("log.cleanup.policy")).with(oneOf("compact", "delete")).orEmpty(),
	topicRow("compression.gzip.level", Int, "-1", "The compression level if compression.type is gzip. -1 selects the codec's default.",
		from("compression.gzip.level")).with(func(v string) error {
		if v == "-1" {
			return nil
		}
		return gzipLevel(v)
	}, "[1,...,9] or -1"),
	topicRow("compression.lz4.level", Int, "9", "The compression level if compression.type is lz4.",
		from("compression.lz4.level")).with(between(1, 17)),
	topicRow("compression.type", String, "producer",
		"The codec of stored batches. `producer` keeps the producer's codec. With any other value, the leader recompresses batches that use a different codec.",
		from("compression.type")).with(oneOf("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer")),
	topicRow("compression.zstd.level", Int, "3", "The compression level if compression.type is zstd.",
		from("compression.zstd.level")).with(between(-131072, 22)),
	validationRow(KeyValidation, "key"),
	strategyRow(KeyStrategy, "key"),
	validationRow(ValueValidation, "value"),
	strategyRow(ValueStrategy, "value"),
	topicRow("delete.retention.ms", Long, dayMs, "How long tombstones of a compacted topic are kept.",
		from("log.cleaner.delete.retention.ms")).with(atLeast(0)),
	topicRow("errors.deadletterqueue.group.enable", Boolean, "false", "Whether share groups may use this topic as their dead-letter topic.").any(),
	topicRow("file.delete.delay.ms", Long, "60000", "How long the file of a deleted segment stays on disk, so that reads in progress can finish.",
		from("log.segment.delete.delay.ms")).with(atLeast(0)),
	topicRow("flush.messages", Long, maxLong, "In Kafka, the number of records between forced syncs.",
		from("log.flush.interval.messages")).ignored("flush.policy determines when data is made durable.").with(atLeast(1)),
	topicRow("flush.ms", Long, maxLong, "In Kafka, the time between forced syncs.",
		from("log.flush.interval.ms")).ignored("flush.policy determines when data is made durable.").with(atLeast(0)),
	topicRow("flush.policy", String, "fsync",
		"When a write is committed. With `fsync`, a majority of the replicas must have it on disk. With "+
			"`replicated`, a majority must have it in the page cache, and it is flushed in the background; it can be "+
			"lost if a majority loses power at once.",
		from("balsa.flush.policy")).with(oneOf("fsync", "replicated")),
	topicRow("follower.replication.throttled.replicas", List, "", "The replicas (`partition:broker`, or `*`) to which follower.replication.throttled.rate applies while they are out of sync. A partition's entries are removed when its reassignment ends.").
		with(throttled()).exclusive("*"),
	topicRow("index.interval.bytes", Int, "4096", "The number of log bytes between entries of the sparse index.",
		from("log.index.interval.bytes")).with(atLeast(0)),
	topicRow("leader.replication.throttled.replicas", List, "",
		"The leaders (`partition:broker`, or `*`) to which leader.replication.throttled.rate applies when they "+
			"send to out-of-sync replicas. A partition's entries are removed when its reassignment ends.").
		with(throttled()).exclusive("*"),
	topicRow("local.retention.bytes", Long, "-2",
		"The size of a tiered partition's local log above which uploaded segments are deleted from the brokers' disks. "+
			"-2 selects retention.bytes, and -1 means no limit.",
		from("log.local.retention.bytes")).with(atLeast(-2)),
	topicRow("local.retention.ms", Long, "-2",
		"The age at which uploaded segments of a tiered topic are deleted from the brokers' disks. -2 selects "+
			"retention.ms, and -1 means no limit.",
		from("log.local.retention.ms")).with(atLeast(-2)),
	topicRow("max.compaction.lag.ms", Long, maxLong, "The maximum time that a record in a compacted topic stays uncompacted.",
		from("log.cleaner.max.compaction.lag.ms")).with(atLeast(1)),
	topicRow("max.decompressed.message.bytes", Int, "2147483639", "The maximum size of a record in a compressed batch, after decompression.",
		from("max.decompressed.message.bytes")).with(between(1, 2147483639)),
	topicRow("max.message.bytes", Int, "1048588", "The maximum size of a record batch, after compression.",
		from("message.max.bytes")).with(atLeast(0)),
	topicRow("message.timestamp.after.max.ms", Long, "3600000", "How far a record's timestamp may be ahead of the broker's clock (CreateTime only).",
		from("log.message.timestamp.after.max.ms")).with(atLeast(0)),
	topicRow("message.timestamp.before.max.ms", Long, maxLong, "How far a record's timestamp may be behind the broker's clock (CreateTime only).",
		from("log.message.timestamp.before.max.ms")).with(atLeast(0)),
	topicRow("message.timestamp.type", String, "CreateTime", "Whether record timestamps come from the producer (CreateTime) or from the leader (LogAppendTime).",
		from("log.message.timestamp.type")).with(oneOf("CreateTime", "LogAppendTime")),
	topicRow("min.cleanable.dirty.ratio", Double, "0.5", "The fraction of a log that must be uncompacted before the log is compacted again.",
		from("log.cleaner.min.cleanable.ratio")).with(ratio()),
	topicRow("min.compaction.lag.ms", Long, "0", "The minimum time that a record in a compacted topic stays uncompacted.",
		from("log.cleaner.min.compaction.lag.ms")).with(atLeast(0)),
	topicRow("min.insync.replicas", Int, "1",
		"The number of in-sync replicas that a write with acks=all requires. A write always waits for a "+
			"majority, so only a larger value makes it wait for more.",
		from("min.insync.replicas")).with(atLeast(1)),
	topicRow("preallocate", Boolean, "false", "In Kafka, whether a new segment's full size is reserved on disk.",
		from("log.preallocate")).ignored("Balsa reserves disk space for a segment in steps as the segment grows.").any(),
	topicRow("remote.copy.lag.bytes", Long, "-1",
		"A closed segment of a tiered topic is uploaded when this many bytes follow it, or when remote.copy.lag.ms is "+
			"reached. -1 selects local.retention.bytes.",
		from("log.remote.copy.lag.bytes")).with(atLeast(-1)),
	topicRow("remote.copy.lag.ms", Long, "0",
		"A closed segment of a tiered topic is uploaded when its newest record has this age, or when "+
			"remote.copy.lag.bytes is reached. -1 selects local.retention.ms.",
		from("log.remote.copy.lag.ms")).with(atLeast(-1)),
	topicRow("remote.log.copy.disable", Boolean, "false",
		"Whether a tiered topic stops uploading. The records in the object store stay readable.").any(),
	topicRow(deleteOnDisable, Boolean, "false",
		"Must be true to set remote.storage.enable back to false. The records that are only in the object store are "+
			"then deleted.").any(),
	topicRow(RemoteStorageEnable, Boolean, "false",
		"Whether closed segments are uploaded to the object store (balsa.remote.url), so that the topic can be larger "+
			"than the disks. Compacted topics and queues cannot be tiered.").any(),
	topicRow("retention.bytes", Long, "-1",
		"The size of a partition's log above which its oldest segments are deleted. A negative value means no "+
			"limit. With 0, closed segments are deleted immediately, and the active segment is closed if it holds "+
			"records.",
		from("log.retention.bytes")).any(),
	topicRow("retention.ms", Long, "604800000", "The age at which segments are deleted. -1 means no limit.",
		from("log.retention.ms"), times("log.retention.minutes", 60_000), times("log.retention.hours", 3_600_000)).with(atLeast(-1)),
	topicRow("segment.bytes", Int, "1073741824",
		"The size at which a new segment is started. For a tiered topic, the default is 128 MiB.",
		from("log.segment.bytes")).with(atLeast(minSegment)),
	topicRow("segment.index.bytes", Int, "10485760", "In Kafka, the size of a segment's index.",
		from("log.index.size.max.bytes")).ignored("The sparse index grows with its segment.").with(atLeast(4)),
	topicRow("segment.jitter.ms", Long, "0", "The maximum random time subtracted from segment.ms, so that segments do not all roll at once.",
		from("log.roll.jitter.ms"), times("log.roll.jitter.hours", 3_600_000)).with(atLeast(0)),
	topicRow("segment.ms", Long, "604800000", "The age at which a new segment is started. With a retention.ms of "+
		"less than a week, the default is a quarter of it, and at least a minute.",
		from("log.roll.ms"), times("log.roll.hours", 3_600_000)).with(atLeast(1)),
	topicRow("unclean.leader.election.enable", Boolean, "false", "Whether an out-of-sync replica may become leader.",
		from("unclean.leader.election.enable")).only("A leader always has every acknowledged record."),
}
