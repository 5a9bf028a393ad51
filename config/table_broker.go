package config

func brokerRow(name string, t Type, m Mode, def, doc string) Setting {
	return Setting{Name: name, Type: t, Scope: ScopeBroker, Mode: m, Default: def, Doc: doc}
}

func nullRow(name string, t Type, m Mode, doc string) Setting {
	return Setting{Name: name, Type: t, Scope: ScopeBroker, Mode: m, Null: true, Doc: doc}
}

// differs notes Kafka's default and why Balsa's is another.
func (s Setting) differs(kafka, why string) Setting {
	s.Kafka, s.Why = kafka, why
	return s
}

func (s Setting) any() *Setting { return &s }

// otherName is a second name that Kafka has for a setting.
func otherName(name, of string, t Type, doc string) *Setting {
	return &Setting{Name: name, Type: t, Scope: ScopeBroker, Mode: ReadOnly, Null: true, alias: of, Doc: doc}
}

// tookBefore lists values that older versions took and the check refuses.
func (s *Setting) tookBefore(values ...string) *Setting {
	s.took = values
	return s
}

const maxInt = "2147483647"

// brokerSettings by theme; init adds the coordinators'. Those that give topics their defaults have the checks of the
// topic's setting (see init).
var brokerSettings = []*Setting{
	// Who the broker is and where it listens.
	brokerRow("node.id", Int, ReadOnly, "1", "The broker's id, unique in the cluster, for ever the same.").
		differs("-1", "A single broker starts without any setting.").with(between(0, 1<<31-1)),
	otherName("broker.id", "node.id", Int, "An older name of node.id."),
	nullRow("broker.rack", String, ReadOnly, "The rack (or zone); replicas of a partition are spread over racks.").any(),
	brokerRow("log.dirs", String, ReadOnly, "./balsa-data", "The data directory; one.").
		differs("/tmp/kafka-logs", "Data belongs beside the program, not in /tmp; one directory.").with(oneDirectory()),
	otherName("log.dir", "log.dirs", String, "Another name of log.dirs."),
	brokerRow("listeners", List, ReadOnly, "PLAINTEXT://127.0.0.1:9092", "Kafka listeners, `NAME://host:port`.").
		differs("PLAINTEXT://:9092", "Listens on this machine only until told otherwise.").with(listener()),
	nullRow("advertised.listeners", List, ReadOnly, "Addresses that clients are told, one per listener by name; default: the listeners.").with(listener()),
	brokerRow("listener.security.protocol.map", String, ReadOnly, "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
		"The protocol of each listener by its name, `NAME:PROTOCOL,...`: PLAINTEXT, SSL (encrypted), SASL_PLAINTEXT (with login) or SASL_SSL (both). A name that is not listed is PLAINTEXT.").
		with(protocolMap()),
	brokerRow("balsa.cluster.listen", String, ReadOnly, "127.0.0.1:9192", "Address for the traffic between brokers.").with(hostPort()),
	nullRow("balsa.cluster.advertise", String, ReadOnly, "The address of it that other brokers use.").with(hostPort()),
	brokerRow("balsa.gossip.listen", String, ReadOnly, "127.0.0.1:9193", "Address for membership gossip (TCP and UDP).").with(hostPort()),
	nullRow("balsa.gossip.advertise", String, ReadOnly, "The address of it that other brokers use.").with(hostPort()),
	brokerRow("balsa.amqp.listen", String, ReadOnly, "127.0.0.1:5672",
		"Addresses for AMQP 0-9-1 clients, `host:port` or `NAME://host:port,...` with a protocol as for Kafka listeners; empty: none. The Kafka listeners accept AMQP clients, too. If the default is taken the broker starts without it.").any(),
	brokerRow("balsa.amqp.consumer.timeout.ms", Long, ClusterWide, "1800000",
		"How long an AMQP consumer may leave a message unacknowledged, unless its queue or a policy sets another limit; 0: no limit.").with(between(0, 315_360_000_000)),
	brokerRow("balsa.amqp.message.max.bytes", Int, ClusterWide, "16777216",
		"The largest message that AMQP clients may publish to queues and declared streams. Its properties count, and 66 KiB are reserved for dead-letter headers.").with(between(16<<20, 96<<20)),
	brokerRow("balsa.amqp.default.queue.type", String, ClusterWide, "classic",
		"The type of a durable queue that is declared without x-queue-type, unless its virtual host has a default of its own.").with(oneOf("classic", "quorum", "stream")),
	brokerRow("balsa.http.listen", String, ReadOnly, "127.0.0.1:9644", "Address for health, metrics and status; empty: none.").any(),
	brokerRow("balsa.http.pprof.enable", Boolean, ReadOnly, "false", "Serve Go's profiles under /debug/pprof/ on the HTTP address.").any(),
	brokerRow("balsa.console.anonymous.access", String, ReadOnly, "loopback",
		"From where visitors of the console who have not logged in may see records and change things: loopback (only if a Kafka listener asks for no login either), everywhere or nowhere. "+
			"It also applies to /api and /v1, where loopback admits every client that could use Kafka or AMQP without a login.").
		with(oneOf(ConsoleLoopback, ConsoleEverywhere, ConsoleNowhere)),
	brokerRow("balsa.console.hosts", List, ReadOnly, "",
		"Further host names under which browsers reach the console, such as that of a proxy. Under other names than the broker's own it changes nothing.").any(),
	brokerRow("balsa.console.session.ms", Long, ClusterWide, "28800000", "How long a login to the console lasts.").with(atLeast(1000)),
	brokerRow("balsa.consumer.stuck.ms", Long, ClusterWide, "60000",
		"The diagnosis names a group or a queue whose consumers make no progress for longer than this while records wait.").with(atLeast(1000)),
	brokerRow("balsa.join", List, ReadOnly, "", "Gossip addresses of brokers to join; retried for ever.").with(hostPort()),
	nullRow("balsa.bootstrap.expect", Int, ReadOnly,
		"The number of brokers that found a new cluster together. Default: 1, and 0 when balsa.join is set: such a broker never founds a cluster.").with(between(0, 1000)),
	brokerRow("balsa.log.level", String, ReadOnly, "info", "The least level that is logged. While the broker runs, each part of it has a level that can be changed (resource type BROKER_LOGGER).").with(oneOf("debug", "info", "warn", "error")),
	brokerRow("balsa.log.format", String, ReadOnly, "text", "Format of the log on standard error.").with(oneOf("text", "json")),

	// Topics.
	brokerRow("auto.create.topics.enable", Boolean, ReadOnly, "true", "Create a topic when a client that allows it asks for its metadata.").any(),
	brokerRow("delete.topic.enable", Boolean, ReadOnly, "true", "Whether topics may be deleted.").any(),
	brokerRow("num.partitions", Int, ReadOnly, "1", "Partitions of a topic that is created without a number.").with(atLeast(1)),
	brokerRow("default.replication.factor", Int, ReadOnly, "-1",
		"Replicas of a topic that is created without a number, and of internal topics; -1: the smaller of 3 and the number of brokers, or balsa.bootstrap.expect.").
		differs("1", "A cluster replicates unless told otherwise.").with(replicationFactor()),
	brokerRow("balsa.max.topics", Int, ClusterWide, "10000", "Topics in the cluster; CreateTopics refuses more.").with(between(1, 200_000)),
	brokerRow("balsa.max.partitions", Int, ClusterWide, "100000", "Partitions in the cluster; CreateTopics and CreatePartitions refuse more.").with(between(1, 1_000_000)),
	brokerRow("balsa.max.partitions.per.topic", Int, ClusterWide, "10000", "Partitions of one topic.").with(between(1, 100_000)),

	// Defaults of topics.
	brokerRow("compression.gzip.level", Int, ClusterWide, "-1", "Default of the topics' compression.gzip.level.").any(),
	brokerRow("compression.lz4.level", Int, ClusterWide, "9", "Default of the topics' compression.lz4.level.").any(),
	brokerRow("compression.type", String, ClusterWide, "producer", "Default of the topics' compression.type.").any(),
	brokerRow("compression.zstd.level", Int, ClusterWide, "3", "Default of the topics' compression.zstd.level.").any(),
	brokerRow("log.cleaner.backoff.ms", Long, ClusterWide, "15000", "How long a compaction goroutine waits when no log is to be compacted.").with(atLeast(0)),
	brokerRow("log.cleaner.dedupe.buffer.size", Long, ClusterWide, "134217728", "Memory for the keys of the logs that are being compacted, of all goroutines together; a log with more keys takes several passes.").with(atLeast(1 << 20)),
	brokerRow("log.cleaner.delete.retention.ms", Long, ClusterWide, dayMs, "Default of the topics' delete.retention.ms.").any(),
	brokerRow("log.cleaner.enable", Boolean, ReadOnly, "true", "Whether logs of topics with `cleanup.policy` compact are compacted.").any(),
	brokerRow("log.cleaner.io.buffer.load.factor", Double, ClusterWide, "0.9", "How full the map of keys may get. The fuller, the more keys in a pass, and the longer each takes.").with(ratio()),
	brokerRow("log.cleaner.io.max.bytes.per.second", Double, ClusterWide, "1.7976931348623157E308", "Bytes that compaction reads and writes in a second at most, all goroutines together.").with(positive()),
	brokerRow("log.cleaner.max.compaction.lag.ms", Long, ClusterWide, maxLong, "Default of the topics' max.compaction.lag.ms.").any(),
	brokerRow("log.cleaner.min.cleanable.ratio", Double, ClusterWide, "0.5", "Default of the topics' min.cleanable.dirty.ratio.").any(),
	brokerRow("log.cleaner.min.compaction.lag.ms", Long, ClusterWide, "0", "Default of the topics' min.compaction.lag.ms.").any(),
	brokerRow("log.cleaner.threads", Int, ClusterWide, "1", "Logs that are compacted at the same time.").with(between(1, 64)),
	brokerRow("log.cleanup.policy", List, ClusterWide, "delete", "Default of the topics' cleanup.policy.").any(),
	brokerRow("log.flush.interval.messages", Long, ClusterWide, maxLong, "Default of the topics' flush.messages.").any(),
	nullRow("log.flush.interval.ms", Long, ClusterWide, "Default of the topics' flush.ms.").any(),
	brokerRow("balsa.flush.policy", String, ClusterWide, "fsync", "Default of the topics' flush.policy.").any(),
	brokerRow("log.index.interval.bytes", Int, ClusterWide, "4096", "Default of the topics' index.interval.bytes.").any(),
	brokerRow("log.index.size.max.bytes", Int, ClusterWide, "10485760", "Default of the topics' segment.index.bytes.").any(),
	brokerRow("log.local.retention.bytes", Long, ClusterWide, "-2", "Default of the topics' local.retention.bytes.").any(),
	brokerRow("log.local.retention.ms", Long, ClusterWide, "-2", "Default of the topics' local.retention.ms.").any(),
	brokerRow("log.message.timestamp.after.max.ms", Long, ClusterWide, "3600000", "Default of the topics' message.timestamp.after.max.ms.").any(),
	brokerRow("log.message.timestamp.before.max.ms", Long, ClusterWide, maxLong, "Default of the topics' message.timestamp.before.max.ms.").any(),
	brokerRow("log.message.timestamp.type", String, ClusterWide, "CreateTime", "Default of the topics' message.timestamp.type.").any(),
	brokerRow("log.preallocate", Boolean, ClusterWide, "false", "Default of the topics' preallocate.").any(),
	brokerRow("log.retention.bytes", Long, ClusterWide, "-1", "Default of the topics' retention.bytes.").any(),
	brokerRow("log.retention.hours", Int, ReadOnly, "168", "Default of the topics' retention.ms, in hours; log.retention.minutes and .ms come first.").with(orForever()).tookBefore("0"),
	nullRow("log.retention.minutes", Int, ReadOnly, "Default of the topics' retention.ms, in minutes; log.retention.ms comes first.").with(orForever()).tookBefore("0"),
	nullRow("log.retention.ms", Long, ClusterWide, "Default of the topics' retention.ms.").with(orForever()).tookBefore("0"),
	brokerRow("log.roll.hours", Int, ReadOnly, "168", "Default of the topics' segment.ms, in hours; log.roll.ms comes first.").any(),
	brokerRow("log.roll.jitter.hours", Int, ReadOnly, "0", "Default of the topics' segment.jitter.ms, in hours; log.roll.jitter.ms comes first.").any(),
	nullRow("log.roll.jitter.ms", Long, ClusterWide, "Default of the topics' segment.jitter.ms.").any(),
	nullRow("log.roll.ms", Long, ClusterWide, "Default of the topics' segment.ms.").any(),
	brokerRow("log.segment.bytes", Int, ClusterWide, "1073741824", "Default of the topics' segment.bytes.").any(),
	brokerRow("log.segment.delete.delay.ms", Long, ClusterWide, "60000", "Default of the topics' file.delete.delay.ms.").any(),
	brokerRow("max.decompressed.message.bytes", Int, ClusterWide, "2147483639", "Default of the topics' max.decompressed.message.bytes.").any(),
	brokerRow("message.max.bytes", Int, ClusterWide, "1048588", "Default of the topics' max.message.bytes.").any(),
	brokerRow("min.insync.replicas", Int, ClusterWide, "1", "Default of the topics' min.insync.replicas.").any(),
	brokerRow("unclean.leader.election.enable", Boolean, ClusterWide, "false", "Whether a replica outside the in-sync set may lead.").
		only("A leader always has every acknowledged record."),

	// Connections and requests.
	brokerRow("connections.max.idle.ms", Long, ReadOnly, "600000", "Idle connections are closed after this time; -1: never.").with(orForever()).tookBefore("0"),
	brokerRow("max.connections", Int, ClusterWide, "10000", "Connections of Kafka and AMQP clients to a broker, counted together. HTTP requests are counted separately against the same limit.").
		differs(maxInt, "A limit on everything.").with(atLeast(1)).tookBefore("0"),
	brokerRow("max.connections.per.ip", Int, ClusterWide, maxInt, "Client connections of a broker from one address; 0 only beside max.connections.per.ip.overrides.").with(atLeast(0)),
	brokerRow("max.connections.per.ip.overrides", String, ClusterWide, "", "Other limits than max.connections.per.ip for some addresses, `127.0.0.1:200,...`.").with(addresses()),
	brokerRow("queued.max.requests", Int, ReadOnly, "500", "Requests that wait for a thread, in Kafka.").
		kept("Kept and described; requests are bounded by their bytes (queued.max.request.bytes) and per connection.").with(atLeast(1)),
	brokerRow("queued.max.request.bytes", Long, ReadOnly, "268435456", "Bytes of complete Kafka requests that are not answered yet. Produce requests have this much, and all others as much again. Further requests wait unread.").
		differs("-1", "A limit on everything.").with(atLeast(1)),
	brokerRow("balsa.partial.input.max.bytes", Long, ReadOnly, "134217728",
		"Memory for what clients of all protocols have partly sent: requests, messages, HTTP bodies and open AMQP transactions. When it is used up, "+
			"the broker closes the connections with the oldest unfinished input. It is raised to fit the largest request or message.").with(atLeast(1 << 20)),
	brokerRow("balsa.connection.max.inflight.requests", Int, ReadOnly, "100", "Requests of one connection that are read and not yet answered.").with(between(1, 10000)),
	brokerRow("socket.request.max.bytes", Int, ReadOnly, "104857600", "The largest request.").with(atLeast(1)),
	brokerRow("fetch.max.bytes", Int, ReadOnly, "57671680", "The most that a fetch answers, whatever the client asks for (but for one larger batch).").with(atLeast(1024)),
	nullRow("replica.selector.class", String, ReadOnly, "Which replica a consumer reads from: `"+RackAwareSelector+"`, one that is in sync in the consumer's rack (its client.rack against broker.rack); not set: the leader.").
		with(oneOf(LeaderSelector, RackAwareSelector)),
	brokerRow("max.incremental.fetch.session.cache.slots", Int, ReadOnly, "1000", "Incremental fetch sessions that a broker keeps.").with(atLeast(0)),
	brokerRow("max.request.partition.size.limit", Int, ReadOnly, "2000", "Partitions in one answer of DescribeTopicPartitions.").with(atLeast(1)),

	// Logs and replicas.
	brokerRow("log.retention.check.interval.ms", Long, ReadOnly, "300000", "Time between two looks for segments to delete.").with(atLeast(1)),
	brokerRow("replica.lag.time.max.ms", Long, ReadOnly, "30000", "A follower that has not reached the end of the leader's log for this long is not in sync.").with(atLeast(1)),
	brokerRow("producer.id.expiration.ms", Int, ClusterWide, dayMs, "An idle idempotent producer is forgotten after this time, where a partition knows more than 100.").with(atLeast(1)),
	brokerRow("auto.leader.rebalance.enable", Boolean, ReadOnly, "true", "Hand leadership back to the preferred (first) replica when it is in sync.").any(),
	brokerRow("balsa.replication.factor.raise.enable", Boolean, ClusterWide, "true",
		"Give topics that were created without a number of replicas more of them when the cluster has grown, up to default.replication.factor (-1: 3), and short of it only to odd numbers.").any(),
	brokerRow("balsa.rebalance.enable", Boolean, ClusterWide, "false",
		"Move replicas, a few at a time, when brokers hold numbers of them that are further apart than a fifth of the mean, as after a broker has come. Bytes are not looked at: `balsa cluster rebalance` does.").any(),
	brokerRow("leader.imbalance.check.interval.seconds", Long, ReadOnly, "300", "Time between two looks for partitions that their preferred replica does not lead.").with(atLeast(1)),
	brokerRow("leader.replication.throttled.rate", Long, PerBroker, maxLong, "Bytes per second that this broker, as a leader, sends to replicas that are not in sync, as far as leader.replication.throttled.replicas names it; 0: none.").with(atLeast(0)),
	brokerRow("follower.replication.throttled.rate", Long, PerBroker, maxLong, "Bytes per second that this broker's replicas get while they are not in sync, as far as follower.replication.throttled.replicas names them; 0: none.").with(atLeast(0)),
	brokerRow("replica.alter.log.dirs.io.max.bytes.per.second", Long, PerBroker, maxLong, "Bytes per second of moves between the directories of a broker.").
		kept("Kept and described; a broker has one directory.").with(atLeast(0)),
	brokerRow("balsa.scrub.bytes.per.second", Long, PerBroker, "10485760",
		"How much the background check of logs reads, at most; 0: it rests.").with(atLeast(0)),
	brokerRow("balsa.scrub.interval.ms", Long, PerBroker, "604800000",
		"Time from the beginning of one pass of the background check over all logs to the beginning of the next.").with(atLeast(1000)),
	brokerRow("balsa.journal.bytes", Long, ReadOnly, "33554432",
		"Size of each of the two files of the journal, which makes the small appends of many partitions durable together; they are made when first needed. 0: every partition syncs its own file.").
		with(between(0, 1<<30)),
	brokerRow("balsa.clock.max.offset.ms", Long, ClusterWide, "300000",
		"Retention by time is suspended on a broker whose wall clock is further than this from those of a majority of the living brokers; 0: never.").with(atLeast(0)),
	brokerRow("balsa.disk.min.free.bytes", Long, PerBroker, "-1",
		"Produce is refused while the data disk has less room than this; -1: the smaller of 1 GiB and a twentieth of the disk; 0: never.").with(atLeast(-1)),

	// Client quotas.
	brokerRow("quota.window.num", Int, ReadOnly, "11", "Samples that a client quota is measured over.").with(between(1, 1000)),
	brokerRow("quota.window.size.seconds", Int, ReadOnly, "1", "Length of such a sample.").with(between(1, 3600)),
	brokerRow("controller.quota.window.num", Int, ReadOnly, "11", "Samples that the burst of a controller_mutation_rate quota is measured over.").with(between(1, 1000)),
	brokerRow("controller.quota.window.size.seconds", Int, ReadOnly, "1", "Length of such a sample.").with(between(1, 3600)),

	brokerRow("balsa.controller.voters", Int, ClusterWide, "3", "Voters of the controller group once there are brokers enough, on different racks where there are: 1, 3 or 5.").with(oneOf("1", "3", "5")),
	brokerRow("balsa.controller.voter.timeout.ms", Long, ClusterWide, "60000", "How long the broker of a voter of the controller group may be away before another broker gets its vote.").with(between(1000, 86_400_000)),
	brokerRow("balsa.decommission.moves", Int, ClusterWide, "8", "How many partitions move away from a broker that is being decommissioned at a time.").with(between(1, 1000)),

	// Raft, per partition; docs/design/timing.md adds them up.
	brokerRow("balsa.raft.heartbeat.timeout.ms", Long, ReadOnly, "10000", "Silence after which a follower looks for another leader (dead brokers are noticed much sooner, by gossip and connections).").with(between(100, 600_000)),
	brokerRow("balsa.raft.election.timeout.ms", Long, ReadOnly, "10000", "How long a candidate waits for votes.").with(between(100, 600_000)),
	brokerRow("balsa.raft.leader.lease.ms", Long, ReadOnly, "5000", "A leader that has not heard from a majority for this long steps down; at most half of the heartbeat timeout.").with(between(50, 300_000)),
	brokerRow("balsa.raft.commit.timeout.ms", Long, ReadOnly, "2000", "Idle time after which a leader tells its followers the commit index.").with(between(10, 600_000)),
}

// Values of replica.selector.class, the names of Kafka's classes (KIP-392).
const (
	LeaderSelector    = "org.apache.kafka.common.replica.LeaderSelector"
	RackAwareSelector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
)
