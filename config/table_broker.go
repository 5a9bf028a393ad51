package config

func brokerRow(name string, t Type, m Mode, def, doc string) Setting {
	return Setting{Name: name, Type: t, Scope: ScopeBroker, Mode: m, Default: def, Doc: doc}
}

func nullRow(name string, t Type, m Mode, doc string) Setting {
	return Setting{Name: name, Type: t, Scope: ScopeBroker, Mode: m, Null: true, Doc: doc}
}

// differs records Kafka's default and why Balsa's is different.
func (s Setting) differs(kafka, why string) Setting {
	s.Kafka, s.Why = kafka, why
	return s
}

func (s Setting) any() *Setting { return &s }

// aliasRow is an alternative name that Kafka has for a setting.
func aliasRow(name, of string, t Type, doc string) *Setting {
	return &Setting{Name: name, Type: t, Scope: ScopeBroker, Mode: ReadOnly, Null: true, alias: of, Doc: doc}
}

// onceAccepted lists invalid values that older versions accepted.
func (s *Setting) onceAccepted(values ...string) *Setting {
	s.accepted = values
	return s
}

const maxInt = "2147483647"

// brokerSettings lists the broker settings by subject; init appends the other tables. Settings that supply a topic
// default get the validator of the topic setting.
var brokerSettings = []*Setting{
	// Identity and addresses.
	brokerRow("node.id", Int, ReadOnly, "1", "The broker's id. It must be unique in the cluster and must never change.").
		differs("-1", "A single broker needs no configuration.").with(between(0, 1<<31-1)),
	aliasRow("broker.id", "node.id", Int, "An alias for node.id."),
	nullRow("broker.rack", String, ReadOnly, "The broker's rack or availability zone. The replicas of a partition are spread across racks.").any(),
	brokerRow("log.dirs", String, ReadOnly, "./balsa-data", "The data directory. Only one is supported.").
		differs("/tmp/kafka-logs", "/tmp is not a safe place for data.").with(oneDirectory()),
	aliasRow("log.dir", "log.dirs", String, "An alias for log.dirs."),
	brokerRow("listeners", List, ReadOnly, "PLAINTEXT://127.0.0.1:9092", "The Kafka listeners, each as `NAME://host:port`.").
		differs("PLAINTEXT://:9092", "By default, only local clients can connect.").with(listener()),
	nullRow("advertised.listeners", List, ReadOnly, "The addresses that clients are given, one for each listener name. Defaults to the listeners' own addresses.").with(listener()),
	brokerRow("balsa.advertise.mode", String, ReadOnly, AdvertiseFixed,
		"What Kafka and RocketMQ clients receive for the advertised host 127.0.0.1. With `pod`, a client receives the "+
			"IP address to which it connected. With `container`, only other containers on the same network do, and "+
			"other clients receive balsa.published.ports. The container image sets this when it opens its default ports.").
		with(oneOf(AdvertiseFixed, AdvertiseContainer, AdvertisePod)),
	brokerRow("balsa.published.ports", List, PerBroker, "",
		"Where the container's Kafka and RocketMQ gateway ports are published, if not at the same port of 127.0.0.1. "+
			"It applies only if balsa.advertise.mode is `container`.").with(publishedPorts()),
	brokerRow("listener.security.protocol.map", String, ReadOnly, "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
		"The security protocol of each listener, as `NAME:PROTOCOL,...`: PLAINTEXT, SSL (TLS), SASL_PLAINTEXT "+
			"(authentication) or SASL_SSL (both). If this setting or a key store is configured, every listener must "+
			"be listed here or be named after its protocol. Otherwise an unlisted listener is PLAINTEXT.").
		with(protocolMap()),
	brokerRow("balsa.cluster.listen", String, ReadOnly, "127.0.0.1:9192", "The listen address for inter-broker traffic.").with(hostPort()),
	nullRow("balsa.cluster.advertise", String, ReadOnly, "The address at which other brokers reach balsa.cluster.listen.").with(hostPort()),
	brokerRow("balsa.gossip.listen", String, ReadOnly, "127.0.0.1:9193", "The listen address for membership gossip (TCP and UDP).").with(hostPort()),
	nullRow("balsa.gossip.advertise", String, ReadOnly, "The address at which other brokers reach balsa.gossip.listen.").with(hostPort()),
	brokerRow("balsa.amqp.listen", String, ReadOnly, "127.0.0.1:5672",
		"The listen addresses for AMQP clients: `host:port`, or `NAME://host:port,...` to select a security "+
			"protocol as for Kafka listeners. Empty disables them. Kafka listeners also accept AMQP clients. If this "+
			"setting is absent and the default port is in use, the broker starts without an AMQP listener.").any(),
	brokerRow("balsa.amqp.consumer.timeout.ms", Long, ClusterWide, "1800000",
		"How long an AMQP consumer may leave a message unacknowledged, unless its queue or a policy sets another limit. 0 means no limit.").with(between(0, 315_360_000_000)),
	brokerRow("balsa.amqp.message.max.bytes", Int, ClusterWide, "16777216",
		"The largest message that AMQP clients may publish to queues and declared streams. The size includes the message's properties and 66 KiB reserved for dead-letter headers.").with(between(16<<20, 96<<20)),
	brokerRow("balsa.amqp.default.queue.type", String, ClusterWide, "classic",
		"The type of a durable queue that is declared without x-queue-type, unless its virtual host has a default of its own.").with(oneOf("classic", "quorum", "stream")),
	brokerRow(rocketMQListen, String, ReadOnly, "127.0.0.1:9876",
		"The name server addresses for RocketMQ clients, in the format of balsa.amqp.listen. "+
			"Empty disables them. If this setting is absent, the listener has the "+
			"name and the security of the first Kafka listener. An address without a name gets those of the first "+
			"Kafka listener that requires authentication, or else of the first one, unless "+
			"listener.security.protocol.map lists ROCKETMQ. If all RocketMQ settings are absent and a default port "+
			"is in use, the broker starts without the listener.").with(optionallyNamedListeners()),
	brokerRow(rocketMQGateway, String, ReadOnly, "10911",
		"The port at which RocketMQ clients send and pull, one for each listener in balsa.rocketmq.listen and on the "+
			"same host. The broker also opens the port two below it, for Java clients before 4.5.1.").with(portList()),
	brokerRow(RocketMQGRPC, String, ReadOnly, "8081",
		"The port for RocketMQ 5's gRPC clients, one for each listener in balsa.rocketmq.listen and on the same host. "+
			"Empty means none. The default applies only beside the name server port 9876, and only if it is free.").
		with(portList()),
	brokerRow(rocketMQAdvertise, String, ReadOnly, "",
		"The address of the gateway port that RocketMQ clients are given, one for each listener in "+
			"balsa.rocketmq.listen. Defaults to the listener's host, or to the advertised Kafka host if the listener "+
			"has a wildcard address.").with(advertisedHosts()),
	brokerRow(rocketMQBrokerName, String, ReadOnly, "balsa",
		"The broker name of all queues for RocketMQ's consumers, like RocketMQ's brokerName. Offsets that clients "+
			"store themselves depend on it. Use the same value on all brokers.").with(brokerName()),
	brokerRow(RocketMQDelayLevels, String, ReadOnly, "1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h",
		"The delays of the levels that RocketMQ clients use for delayed messages and retries, like RocketMQ's "+
			"messageDelayLevel. Use the same value on all brokers.").with(delayLevels()),
	brokerRow(rocketMQPullMessages, Int, ReadOnly, "32",
		"The most messages that a RocketMQ client receives with one pull, like RocketMQ's "+
			"maxTransferCountOnMessageInMemory.").with(atLeast(1)),
	brokerRow(RocketMQUnsignedRoutes, Boolean, ReadOnly, "false",
		"Whether RocketMQ clients may ask for routes and for the list of topics without a signature, as on "+
			"RocketMQ's name server. Anyone who can connect then sees the names of topics, their numbers of "+
			"queues and the brokers' addresses. The pull consumer and the admin of the Go client 2.1.2 need it.").any(),
	brokerRow("balsa.http.listen", String, ReadOnly, "127.0.0.1:9644", "The listen address for the console, the HTTP APIs, metrics and health checks. Empty disables HTTP.").any(),
	brokerRow("balsa.http.pprof.enable", Boolean, ReadOnly, "false", "Whether to serve Go profiles at /debug/pprof/ on the HTTP port.").any(),
	brokerRow("balsa.console.anonymous.access", String, ReadOnly, "loopback",
		"Where unauthenticated console users must connect from to read records and make changes: loopback (the "+
			"broker's machine), everywhere or nowhere. With loopback, the console admits no such user if every Kafka "+
			"listener requires authentication. On /api and /v1, loopback admits any client, even a remote one, "+
			"that could also connect to a Kafka or AMQP listener without authentication.").
		with(oneOf(ConsoleLoopback, ConsoleEverywhere, ConsoleNowhere)),
	brokerRow("balsa.console.hosts", List, ReadOnly, "",
		"Additional host names that browsers use to reach the console, such as the name of a proxy. The console refuses changes unless the URL has one of these names or one of the broker's own names.").any(),
	brokerRow("balsa.console.session.ms", Long, ClusterWide, "28800000", "How long a console login lasts.").with(atLeast(1000)),
	brokerRow("balsa.consumer.stuck.ms", Long, ClusterWide, "60000",
		"The cluster diagnosis reports a group or queue as stuck if records are waiting and its consumers make no progress for this long.").with(atLeast(1000)),
	brokerRow("balsa.join", List, ReadOnly, "", "The gossip addresses of brokers in the cluster to join. The broker retries until it has joined.").with(hostPort()),
	nullRow("balsa.bootstrap.expect", Int, ReadOnly,
		"The number of brokers that bootstrap a new cluster together. The default is 1, or 0 if balsa.join is set. With 0, the broker only joins an existing cluster.").with(between(0, 1000)),
	brokerRow("balsa.log.level", String, ReadOnly, "info", "The initial log level. The level of each component can be changed at run time (resource type BROKER_LOGGER).").with(oneOf("debug", "info", "warn", "error")),
	brokerRow("balsa.log.format", String, ReadOnly, "text", "The format of the log, which is written to standard error.").with(oneOf("text", "json")),

	// Topics.
	brokerRow("auto.create.topics.enable", Boolean, ReadOnly, "true", "Whether a missing topic is created when a client requests its metadata and allows automatic creation.").any(),
	brokerRow("delete.topic.enable", Boolean, ReadOnly, "true",
		"Whether topics and streams may be deleted.").any(),
	brokerRow("num.partitions", Int, ReadOnly, "1", "The default number of partitions of a new topic.").with(atLeast(1)),
	brokerRow("default.replication.factor", Int, ReadOnly, "-1",
		"The default replication factor of new topics. -1 means 3 if there are at least three brokers (or "+
			"balsa.bootstrap.expect says so), and otherwise 1.").
		differs("1", "A cluster replicates its topics by default.").with(replicationFactor()),
	brokerRow("balsa.max.topics", Int, ClusterWide, "110000", "The maximum number of topics and queues in the cluster.").with(between(1, 200_000)),
	brokerRow("balsa.max.partitions", Int, ClusterWide, "110000", "The maximum number of partitions in the cluster.").with(between(1, 1_000_000)),
	brokerRow("balsa.max.partitions.per.topic", Int, ClusterWide, "10000", "The maximum number of partitions in one topic.").with(between(1, 100_000)),

	// Topic defaults and the log cleaner.
	brokerRow("compression.gzip.level", Int, ClusterWide, "-1", "Default for the topic setting compression.gzip.level.").any(),
	brokerRow("compression.lz4.level", Int, ClusterWide, "9", "Default for the topic setting compression.lz4.level.").any(),
	brokerRow("compression.type", String, ClusterWide, "producer", "Default for the topic setting compression.type.").any(),
	brokerRow("compression.zstd.level", Int, ClusterWide, "3", "Default for the topic setting compression.zstd.level.").any(),
	brokerRow("log.cleaner.backoff.ms", Long, ClusterWide, "15000", "How long a cleaner thread sleeps when no log needs compaction.").with(atLeast(0)),
	brokerRow("log.cleaner.dedupe.buffer.size", Long, ClusterWide, "134217728", "The most memory that all cleaner threads use for their key maps. A log with more keys than fit is compacted in several passes.").with(atLeast(1 << 20)),
	brokerRow("log.cleaner.delete.retention.ms", Long, ClusterWide, dayMs, "Default for the topic setting delete.retention.ms.").any(),
	brokerRow("log.cleaner.enable", Boolean, ReadOnly, "true", "Whether topics with `cleanup.policy=compact` are compacted.").any(),
	brokerRow("log.cleaner.io.buffer.load.factor", Double, ClusterWide, "0.9", "The maximum load factor of a cleaner's key map. A higher value fits more keys into one pass but makes each lookup slower.").with(ratio()),
	brokerRow("log.cleaner.io.max.bytes.per.second", Double, ClusterWide, "1.7976931348623157E308", "The limit on the combined read and write rate of all cleaner threads.").with(positive()),
	brokerRow("log.cleaner.max.compaction.lag.ms", Long, ClusterWide, maxLong, "Default for the topic setting max.compaction.lag.ms.").any(),
	brokerRow("log.cleaner.min.cleanable.ratio", Double, ClusterWide, "0.5", "Default for the topic setting min.cleanable.dirty.ratio.").any(),
	brokerRow("log.cleaner.min.compaction.lag.ms", Long, ClusterWide, "0", "Default for the topic setting min.compaction.lag.ms.").any(),
	brokerRow("log.cleaner.threads", Int, ClusterWide, "1", "The number of logs that are compacted concurrently.").with(between(1, 64)),
	brokerRow("log.cleanup.policy", List, ClusterWide, "delete", "Default for the topic setting cleanup.policy.").any(),
	brokerRow("log.flush.interval.messages", Long, ClusterWide, maxLong, "Default for the topic setting flush.messages.").any(),
	nullRow("log.flush.interval.ms", Long, ClusterWide, "Default for the topic setting flush.ms.").any(),
	brokerRow("balsa.flush.policy", String, ClusterWide, "fsync", "Default for the topic setting flush.policy.").any(),
	brokerRow("log.index.interval.bytes", Int, ClusterWide, "4096", "Default for the topic setting index.interval.bytes.").any(),
	brokerRow("log.index.size.max.bytes", Int, ClusterWide, "10485760", "Default for the topic setting segment.index.bytes.").any(),
	brokerRow("log.local.retention.bytes", Long, ClusterWide, "-2", "Default for the topic setting local.retention.bytes.").any(),
	brokerRow("log.local.retention.ms", Long, ClusterWide, "-2", "Default for the topic setting local.retention.ms.").any(),
	brokerRow("log.message.timestamp.after.max.ms", Long, ClusterWide, "3600000", "Default for the topic setting message.timestamp.after.max.ms.").any(),
	brokerRow("log.message.timestamp.before.max.ms", Long, ClusterWide, maxLong, "Default for the topic setting message.timestamp.before.max.ms.").any(),
	brokerRow("log.message.timestamp.type", String, ClusterWide, "CreateTime", "Default for the topic setting message.timestamp.type.").any(),
	brokerRow("log.preallocate", Boolean, ClusterWide, "false", "Default for the topic setting preallocate.").any(),
	brokerRow("log.retention.bytes", Long, ClusterWide, "-1", "Default for the topic setting retention.bytes.").any(),
	brokerRow("log.retention.hours", Int, ReadOnly, "168", "Default for the topic setting retention.ms, in hours. log.retention.minutes and log.retention.ms take precedence.").with(orForever()).onceAccepted("0"),
	nullRow("log.retention.minutes", Int, ReadOnly, "Default for the topic setting retention.ms, in minutes. log.retention.ms takes precedence.").with(orForever()).onceAccepted("0"),
	nullRow("log.retention.ms", Long, ClusterWide, "Default for the topic setting retention.ms.").with(orForever()).onceAccepted("0"),
	brokerRow("log.roll.hours", Int, ReadOnly, "168", "Default for the topic setting segment.ms, in hours. log.roll.ms takes precedence.").any(),
	brokerRow("log.roll.jitter.hours", Int, ReadOnly, "0", "Default for the topic setting segment.jitter.ms, in hours. log.roll.jitter.ms takes precedence.").any(),
	nullRow("log.roll.jitter.ms", Long, ClusterWide, "Default for the topic setting segment.jitter.ms.").any(),
	nullRow("log.roll.ms", Long, ClusterWide, "Default for the topic setting segment.ms.").any(),
	brokerRow("log.segment.bytes", Int, ClusterWide, "1073741824", "Default for the topic setting segment.bytes.").any(),
	brokerRow("log.segment.delete.delay.ms", Long, ClusterWide, "60000", "Default for the topic setting file.delete.delay.ms.").any(),
	brokerRow("max.decompressed.message.bytes", Int, ClusterWide, "2147483639", "Default for the topic setting max.decompressed.message.bytes.").any(),
	brokerRow("message.max.bytes", Int, ClusterWide, "1048588", "Default for the topic setting max.message.bytes.").any(),
	brokerRow("min.insync.replicas", Int, ClusterWide, "1", "Default for the topic setting min.insync.replicas.").any(),
	brokerRow("unclean.leader.election.enable", Boolean, ClusterWide, "false", "Whether an out-of-sync replica may become leader.").
		only("A leader always has every acknowledged record."),

	// Connections and requests.
	brokerRow("connections.max.idle.ms", Long, ReadOnly, "600000", "Idle connections are closed after this time. -1 keeps them open.").with(orForever()).onceAccepted("0"),
	brokerRow("max.connections", Int, ClusterWide, "12000", "The maximum number of Kafka, AMQP, RocketMQ and ZeroMQ connections to a broker, combined. HTTP requests are counted separately against the same limit.").
		differs(maxInt, "Balsa gives every resource a finite limit.").with(atLeast(1)).onceAccepted("0"),
	brokerRow("max.connections.per.ip", Int, ClusterWide, maxInt, "The maximum number of client connections to a broker from one IP address. 0 is allowed only if max.connections.per.ip.overrides is set.").with(atLeast(0)),
	brokerRow("max.connections.per.ip.overrides", String, ClusterWide, "", "Per-address overrides of max.connections.per.ip, such as `127.0.0.1:200,...`.").with(addresses()),
	brokerRow("queued.max.requests", Int, ReadOnly, "500", "In Kafka, the number of requests that may wait for a thread.").
		ignored("Requests are limited by their total size (queued.max.request.bytes) and per connection.").with(atLeast(1)),
	brokerRow("queued.max.request.bytes", Long, ReadOnly, "268435456", "The most memory for Kafka requests that are fully received but not yet answered. Produce requests and all other requests each get this much, or less if the memory limit is low. At the limit, the broker stops reading requests.").
		differs("-1", "Balsa gives every resource a finite limit.").with(atLeast(1)),
	brokerRow("balsa.partial.input.max.bytes", Long, ReadOnly, "134217728",
		"The most memory for partly received input in all protocols: requests, messages, HTTP bodies and open AMQP "+
			"transactions. At the limit, the broker closes the connections with the oldest incomplete input. The "+
			"value is raised if needed to fit the largest request or message.").with(atLeast(1 << 20)),
	brokerRow("balsa.connection.max.inflight.requests", Int, ReadOnly, "100", "The maximum number of unanswered requests that the broker reads from one connection.").with(between(1, 10000)),
	brokerRow("socket.request.max.bytes", Int, ReadOnly, "104857600", "The maximum size of a request.").with(atLeast(1)),
	brokerRow("fetch.max.bytes", Int, ReadOnly, "57671680", "The maximum size of a fetch response, whatever the client requests. A single larger batch is still returned.").with(atLeast(1024)),
	nullRow("replica.selector.class", String, ReadOnly,
		"With the rack-aware selector, a consumer reads from an in-sync replica whose broker.rack equals its "+
			"client.rack. By default it reads from the leader.").
		with(oneOf(LeaderSelector, RackAwareSelector)),
	brokerRow("max.incremental.fetch.session.cache.slots", Int, ReadOnly, "1000", "The maximum number of incremental fetch sessions on a broker.").with(atLeast(0)),
	brokerRow("max.request.partition.size.limit", Int, ReadOnly, "2000", "The maximum number of partitions in one DescribeTopicPartitions response.").with(atLeast(1)),

	// Logs and replicas.
	brokerRow("log.retention.check.interval.ms", Long, ReadOnly, "300000", "How often the broker checks for segments to delete.").with(atLeast(1)),
	brokerRow("replica.lag.time.max.ms", Long, ReadOnly, "30000", "A follower is out of sync if it has not caught up with the leader's log end for this long.").with(atLeast(1)),
	brokerRow("producer.id.expiration.ms", Int, ClusterWide, dayMs, "How long a partition keeps the state of an idle idempotent producer. State expires only if the partition tracks more than 100 producers.").with(atLeast(1)),
	brokerRow("auto.leader.rebalance.enable", Boolean, ReadOnly, "true", "Whether leadership moves back to the preferred (first) replica when that replica is in sync.").any(),
	brokerRow("balsa.replication.factor.raise.enable", Boolean, ClusterWide, "true",
		"Whether topics created with the default replication factor gain replicas as the cluster grows, up to "+
			"default.replication.factor (3 if that is -1). On the way to that value, even replication factors are "+
			"skipped.").any(),
	brokerRow("balsa.rebalance.enable", Boolean, ClusterWide, "false",
		"Whether the controller moves replicas, a few at a time, when the brokers' replica counts differ by more "+
			"than 20 % of the mean, for example after a broker joins. It ignores partition sizes; `balsa cluster "+
			"rebalance` considers them.").any(),
	brokerRow("leader.imbalance.check.interval.seconds", Long, ReadOnly, "300", "How often to check for partitions that are not led by their preferred replica.").with(atLeast(1)),
	brokerRow("leader.replication.throttled.rate", Long, PerBroker, maxLong, "The maximum bytes per second that this broker sends to out-of-sync replicas, for the partitions in leader.replication.throttled.replicas. 0 pauses that replication.").with(atLeast(0)),
	brokerRow("follower.replication.throttled.rate", Long, PerBroker, maxLong, "The maximum bytes per second that this broker's out-of-sync replicas receive, for the replicas in follower.replication.throttled.replicas. 0 pauses that replication.").with(atLeast(0)),
	brokerRow("replica.alter.log.dirs.io.max.bytes.per.second", Long, PerBroker, maxLong, "In Kafka, the rate limit for moving replicas between a broker's directories.").
		ignored("A broker has only one data directory.").with(atLeast(0)),
	brokerRow("balsa.replica.sleep.ms", Long, ClusterWide, "30000",
		"A partition that has had no write for this long sleeps: its replicas stop Raft and close their files until the next write. "+
			"New partitions sleep from their creation. 0 keeps all partitions awake.").with(atLeast(0)),
	brokerRow("balsa.scrub.bytes.per.second", Long, PerBroker, "10485760",
		"The maximum read rate of the scrubber, which checks logs for corruption in the background. 0 pauses it.").with(atLeast(0)),
	brokerRow("balsa.scrub.interval.ms", Long, PerBroker, "604800000",
		"The time from the start of one scrubber pass over all logs to the start of the next.").with(atLeast(1000)),
	brokerRow("balsa.journal.bytes", Long, ReadOnly, "33554432",
		"The size of each of the two journal files, which are created on first use. The journal makes small "+
			"appends to many partitions durable with one fsync. With 0, every partition syncs its own file. If it "+
			"is not set, each file grows up to fourfold while many partitions are busy and the disk has room.").
		with(between(0, 1<<30)),
	brokerRow("balsa.clock.max.offset.ms", Long, ClusterWide, "300000",
		"A broker suspends time-based retention while its clock differs by more than this from the clocks of a majority of live brokers. 0 disables the check.").with(atLeast(0)),
	brokerRow("balsa.disk.min.free.bytes", Long, PerBroker, "-1",
		"Produce requests are rejected while the data disk has less free space than this. -1 means 1 GiB or 5 % of the disk, whichever is smaller. 0 disables the check.").with(atLeast(-1)),

	// Client quotas.
	brokerRow("quota.window.num", Int, ReadOnly, "11", "The number of samples over which client quotas are measured.").with(between(1, 1000)),
	brokerRow("quota.window.size.seconds", Int, ReadOnly, "1", "The length of one sample for client quotas.").with(between(1, 3600)),
	brokerRow("controller.quota.window.num", Int, ReadOnly, "11", "The number of samples that determines the burst size of a controller_mutation_rate quota.").with(between(1, 1000)),
	brokerRow("controller.quota.window.size.seconds", Int, ReadOnly, "1", "The length of one sample for controller_mutation_rate quotas.").with(between(1, 3600)),

	brokerRow("balsa.controller.voters", Int, ClusterWide, "3", "The number of voters in the controller quorum, once the cluster has enough brokers. Voters are placed on different racks if possible.").with(oneOf("1", "3", "5")),
	brokerRow("balsa.controller.voter.timeout.ms", Long, ClusterWide, "60000", "How long a controller voter may be down before another broker replaces it.").with(between(1000, 86_400_000)),
	brokerRow("balsa.mirror.dir", String, ReadOnly, "/etc/balsa/mirrors",
		"The directory with the credentials of each mirror, in NAME.properties. They are sent only to that "+
			"file's bootstrap.servers.").any(),
	brokerRow("balsa.decommission.moves", Int, ClusterWide, "8",
		"How many partitions move concurrently off a broker that is being decommissioned or stays down. "+
			"For sleeping partitions of up to 1 MiB, the limit is 128 times as high.").with(between(1, 1000)),
	brokerRow("balsa.heal.delay.ms", Long, ClusterWide, "900000",
		"How long a broker may be down before its replicas are rebuilt on other brokers. -1 means never.").
		with(between(-1, 365*86_400_000)),
	brokerRow("balsa.heal.bytes.per.second", Long, ClusterWide, "67108864",
		"How fast each broker sends the replicas that replace those of a broker that is down.").
		with(between(1024, 1<<40)),

	// Raft timing of partitions; see docs/design/liveness.md.
	brokerRow("balsa.raft.heartbeat.timeout.ms", Long, ReadOnly, "10000", "How long a follower waits without contact from its leader before it starts an election. A dead broker is detected much sooner, through gossip and closed connections.").with(between(100, 600_000)),
	brokerRow("balsa.raft.election.timeout.ms", Long, ReadOnly, "10000", "How long a candidate waits for votes.").with(between(100, 600_000)),
	brokerRow("balsa.raft.leader.lease.ms", Long, ReadOnly, "5000", "A leader steps down if it has had no contact with a majority for this long. It must be at most half of the heartbeat timeout.").with(between(50, 300_000)),
	brokerRow("balsa.raft.commit.timeout.ms", Long, ReadOnly, "2000", "How long an idle leader waits before it sends the commit index to its followers.").with(between(10, 600_000)),
}

// Values of replica.selector.class, the names of Kafka's classes (KIP-392).
const (
	LeaderSelector    = "org.apache.kafka.common.replica.LeaderSelector"
	RackAwareSelector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
)
