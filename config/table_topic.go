package config

const (
	maxLong = "9223372036854775807"
	dayMs   = "86400000"

	// minSegment is half of what Apache Kafka allows: the internal topics' segments are that small.
	minSegment = 512 << 10
)

// with attaches a check and its words to a row.
func (s Setting) with(check func(string) error, words string) *Setting {
	s.check, s.valid = check, words
	return &s
}

// exclusive marks an element that stands in its list alone.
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

// declared makes the row of a setting that says what a topic is.
func declared(name, doc string) *Setting {
	return &Setting{Name: name, Type: String, Scope: ScopeTopic, Mode: ReadOnly, Null: true, Doc: doc}
}

// kept marks a setting that is accepted and described (as read-only), and on which Balsa does not act.
func (s Setting) kept(why string) Setting {
	s.inert, s.Why = true, why
	return s
}

// only marks a setting of which the default alone is accepted.
func (s Setting) only(why string) *Setting {
	s.Why, s.fixed, s.valid = why, true, "["+s.Default+"]"
	return &s
}

func from(name string) synonym           { return synonym{name: name} }
func times(name string, n int64) synonym { return synonym{name: name, mul: n} }

// topicSettings are Kafka's topic configurations, in Kafka's order (by name), and Balsa's own.
var topicSettings = []*Setting{
	declared("balsa.queue", "What the topic's queue was declared with, as JSON: `{\"durable\":true}`. It is set when the topic is created, and never changes."),
	declared("balsa.stream", "The same for a topic that an AMQP client declared with `x-queue-type=stream`."),
	topicRow("cleanup.policy", List, "delete",
		"What happens to old segments: `delete` drops them by age and size, `compact` keeps the newest record of each key; both may be given. Empty: everything is kept for ever.",
		from("log.cleanup.policy")).with(oneOf("compact", "delete")).orEmpty(),
	topicRow("compression.gzip.level", Int, "-1", "Level when this topic's compression.type is gzip; -1 is the codec's default.",
		from("compression.gzip.level")).with(func(v string) error {
		if v == "-1" {
			return nil
		}
		return gzipLevel(v)
	}, "[1,...,9] or -1"),
	topicRow("compression.lz4.level", Int, "9", "Level when this topic's compression.type is lz4.",
		from("compression.lz4.level")).with(between(1, 17)),
	topicRow("compression.type", String, "producer",
		"The codec of stored batches. `producer` keeps what the producer chose; with any other value batches that differ are rewritten by the leader.",
		from("compression.type")).with(oneOf("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer")),
	topicRow("compression.zstd.level", Int, "3", "Level when this topic's compression.type is zstd.",
		from("compression.zstd.level")).with(between(-131072, 22)),
	topicRow("delete.retention.ms", Long, dayMs, "How long tombstones of a compacted topic are kept.",
		from("log.cleaner.delete.retention.ms")).with(atLeast(0)),
	topicRow("errors.deadletterqueue.group.enable", Boolean, "false", "Whether share groups may put records that they cannot deliver into this topic.").any(),
	topicRow("file.delete.delay.ms", Long, "60000", "How long the file of a deleted segment stays on disk, for reads that are under way.",
		from("log.segment.delete.delay.ms")).with(atLeast(0)),
	topicRow("flush.messages", Long, maxLong, "Records between two forced syncs.",
		from("log.flush.interval.messages")).kept("Kept and described; flush.policy decides when bytes are made durable.").with(atLeast(1)),
	topicRow("flush.ms", Long, maxLong, "Milliseconds between two forced syncs.",
		from("log.flush.interval.ms")).kept("Kept and described; flush.policy decides when bytes are made durable.").with(atLeast(0)),
	topicRow("flush.policy", String, "fsync",
		"When an append counts: `fsync`, on disk at a majority of the replicas; `replicated`, in the page cache of a majority and flushed in the background (losable when a majority loses power at once).",
		from("balsa.flush.policy")).with(oneOf("fsync", "replicated")),
	topicRow("follower.replication.throttled.replicas", List, "", "Replicas (`partition:broker`, or `*`) that are copied, while they are not in sync, at their broker's follower.replication.throttled.rate. What names a partition goes when its reassignment ends.").
		with(throttled()).exclusive("*"),
	topicRow("index.interval.bytes", Int, "4096", "Bytes of log between two entries of the sparse index.",
		from("log.index.interval.bytes")).with(atLeast(0)),
	topicRow("leader.replication.throttled.replicas", List, "", "Leaders (`partition:broker`, or `*`) that send to replicas which are not in sync at their broker's leader.replication.throttled.rate. What names a partition goes when its reassignment ends.").
		with(throttled()).exclusive("*"),
	topicRow("local.retention.bytes", Long, "-2", "Size of the local part of a tiered log; -2 means retention.bytes.",
		from("log.local.retention.bytes")).kept("Kept and described; there is no tiered storage.").with(atLeast(-2)),
	topicRow("local.retention.ms", Long, "-2", "Age of the local part of a tiered log; -2 means retention.ms.",
		from("log.local.retention.ms")).kept("Kept and described; there is no tiered storage.").with(atLeast(-2)),
	topicRow("max.compaction.lag.ms", Long, maxLong, "The longest that a record of a compacted topic stays uncompacted.",
		from("log.cleaner.max.compaction.lag.ms")).with(atLeast(1)),
	topicRow("max.decompressed.message.bytes", Int, "2147483639", "The largest record of a compressed batch, after decompression.",
		from("max.decompressed.message.bytes")).with(between(1, 2147483639)),
	topicRow("max.message.bytes", Int, "1048588", "The largest record batch, after compression.",
		from("message.max.bytes")).with(atLeast(0)),
	topicRow("message.timestamp.after.max.ms", Long, "3600000", "How far a record's timestamp may lie ahead of the broker's clock (CreateTime only).",
		from("log.message.timestamp.after.max.ms")).with(atLeast(0)),
	topicRow("message.timestamp.before.max.ms", Long, maxLong, "How far a record's timestamp may lie behind the broker's clock (CreateTime only).",
		from("log.message.timestamp.before.max.ms")).with(atLeast(0)),
	topicRow("message.timestamp.type", String, "CreateTime", "Whose clock stamps records: the producer's (CreateTime) or the leader's (LogAppendTime).",
		from("log.message.timestamp.type")).with(oneOf("CreateTime", "LogAppendTime")),
	topicRow("min.cleanable.dirty.ratio", Double, "0.5", "The part of a compacted log that is uncompacted before it is compacted again.",
		from("log.cleaner.min.cleanable.ratio")).with(ratio()),
	topicRow("min.compaction.lag.ms", Long, "0", "The shortest that a record of a compacted topic stays uncompacted.",
		from("log.cleaner.min.compaction.lag.ms")).with(atLeast(0)),
	topicRow("min.insync.replicas", Int, "1",
		"In-sync replicas that acks=all needs. An append always waits for a majority; a larger number here waits for that many.",
		from("min.insync.replicas")).with(atLeast(1)),
	topicRow("preallocate", Boolean, "false", "Reserve a whole segment's space when it is made.",
		from("log.preallocate")).kept("Segments are preallocated in growing chunks, never whole.").any(),
	topicRow("remote.copy.lag.bytes", Long, "-1", "Bytes after which a segment may be copied to the remote part of a tiered log; -1 means local.retention.bytes.",
		from("log.remote.copy.lag.bytes")).kept("Kept and described; there is no tiered storage.").with(atLeast(-1)),
	topicRow("remote.copy.lag.ms", Long, "0", "Time after which a segment may be copied to the remote part of a tiered log; -1 means local.retention.ms.",
		from("log.remote.copy.lag.ms")).kept("Kept and described; there is no tiered storage.").with(atLeast(-1)),
	topicRow("remote.log.copy.disable", Boolean, "false", "Copy nothing more to the remote part of a tiered log.").
		kept("Kept and described; there is no tiered storage.").any(),
	topicRow("remote.log.delete.on.disable", Boolean, "false", "Delete the remote part of a log when its topic's remote.storage.enable ends.").
		kept("Kept and described; there is no tiered storage.").any(),
	topicRow("remote.storage.enable", Boolean, "false", "Tiered storage for this topic.").only("There is no tiered storage."),
	topicRow("retention.bytes", Long, "-1", "Size of a partition's log above which the oldest segments are deleted; negative: no limit; 0: closed segments go at once, and the active one is closed when it holds records.",
		from("log.retention.bytes")).any(),
	topicRow("retention.ms", Long, "604800000", "Age at which segments are deleted; -1 keeps them for ever.",
		from("log.retention.ms"), times("log.retention.minutes", 60_000), times("log.retention.hours", 3_600_000)).with(atLeast(-1)),
	topicRow("segment.bytes", Int, "1073741824", "Size at which a new segment is begun.",
		from("log.segment.bytes")).with(atLeast(minSegment)),
	topicRow("segment.index.bytes", Int, "10485760", "Size of a segment's index.",
		from("log.index.size.max.bytes")).kept("Kept and described; the sparse index grows with its segment.").with(atLeast(4)),
	topicRow("segment.jitter.ms", Long, "0", "Random time taken off segment.ms so that segments do not all roll at once.",
		from("log.roll.jitter.ms"), times("log.roll.jitter.hours", 3_600_000)).with(atLeast(0)),
	topicRow("segment.ms", Long, "604800000", "Age at which a new segment is begun.",
		from("log.roll.ms"), times("log.roll.hours", 3_600_000)).with(atLeast(1)),
	topicRow("unclean.leader.election.enable", Boolean, "false", "Whether a replica outside the in-sync set may lead.",
		from("unclean.leader.election.enable")).only("A leader always has every acknowledged record."),
}
