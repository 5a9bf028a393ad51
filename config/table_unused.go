package config

// unusedSet holds Kafka broker settings that Balsa accepts but ignores for one common reason.
type unusedSet struct {
	doc  string // their purpose in Kafka, and why Balsa ignores them
	rows []*Setting
}

// unusedRow is a setting with Kafka's type, mode and default. Its value is checked by type only.
func unusedRow(name string, t Type, m Mode, def string) *Setting {
	return &Setting{Name: name, Type: t, Scope: ScopeBroker, Mode: m, Default: def, inert: true, unused: true}
}

// unsetRow is an unusedRow whose default is null. A password is never stored or shown.
func unsetRow(name string, t Type, m Mode) *Setting {
	return &Setting{Name: name, Type: t, Scope: ScopeBroker, Mode: m, Null: true, Sensitive: t == Password, inert: true, unused: true}
}

// defaultOnly marks a setting that accepts only its default, because another value would promise a missing feature.
func (s *Setting) defaultOnly() *Setting {
	s.fixed = true
	return s
}

// instead adds advice to the error for a rejected value.
func (s *Setting) instead(advice string) *Setting {
	s.advice = advice
	return s
}

// unusedSettings are the remaining broker settings of Apache Kafka 4.4. They are accepted because tools set them
// routinely.
var unusedSettings = []unusedSet{
	{"Balsa uses goroutines instead of thread pools.", []*Setting{
		unusedRow("background.threads", Int, ClusterWide, "10"),
		unusedRow("group.coordinator.background.threads", Int, ReadOnly, "2"),
		unusedRow("group.coordinator.threads", Int, ReadOnly, "4"),
		unusedRow("num.io.threads", Int, ClusterWide, "8"),
		unusedRow("num.network.threads", Int, ClusterWide, "3"),
		unusedRow("num.recovery.threads.per.data.dir", Int, ClusterWide, "2"),
		unusedRow("num.replica.fetchers", Int, ClusterWide, "1"),
		unsetRow("num.replica.alter.log.dirs.threads", Int, ReadOnly),
	}},
	{"Buffers, queues and checkpoints inside a Kafka broker. Balsa sizes its own.", []*Setting{
		unusedRow("delete.records.purgatory.purge.interval.requests", Int, ReadOnly, "1"),
		unusedRow("fetch.purgatory.purge.interval.requests", Int, ReadOnly, "1000"),
		unusedRow("group.coordinator.append.linger.ms", Int, ReadOnly, "-1"),
		unusedRow("group.coordinator.cached.buffer.max.bytes", Int, ClusterWide, "1048588"),
		unusedRow("log.cleaner.io.buffer.size", Int, ClusterWide, "524288"),
		unusedRow("log.dir.failure.timeout.ms", Long, ReadOnly, "30000"),
		unusedRow("log.flush.offset.checkpoint.interval.ms", Int, ReadOnly, "60000"),
		unusedRow("log.flush.scheduler.interval.ms", Long, ReadOnly, maxLong),
		unusedRow("log.flush.start.offset.checkpoint.interval.ms", Int, ReadOnly, "60000"),
		unusedRow("offsets.load.buffer.size", Int, ReadOnly, "5242880"),
		unusedRow("offsets.topic.compression.codec", Int, ReadOnly, "0"),
		unusedRow("producer.purgatory.purge.interval.requests", Int, ReadOnly, "1000"),
		unusedRow("replica.high.watermark.checkpoint.interval.ms", Long, ReadOnly, "5000"),
		unusedRow("transaction.state.log.load.buffer.size", Int, ReadOnly, "5242880"),
	}},
	{"Kafka's socket and connection tuning. Balsa uses the operating system's defaults and its own limits.", []*Setting{
		unusedRow("max.connection.creation.rate", Int, ClusterWide, maxInt),
		unusedRow("request.timeout.ms", Int, ReadOnly, "30000"),
		unusedRow("socket.connection.setup.timeout.max.ms", Long, ReadOnly, "30000"),
		unusedRow("socket.connection.setup.timeout.ms", Long, ReadOnly, "10000"),
		unusedRow("socket.listen.backlog.size", Int, ReadOnly, "50"),
		unusedRow("socket.receive.buffer.bytes", Int, ReadOnly, "102400"),
		unusedRow("socket.send.buffer.bytes", Int, ReadOnly, "102400"),
	}},
	{"Balsa replicates with Raft, not Kafka's protocol.", []*Setting{
		unusedRow("controlled.shutdown.enable", Boolean, ReadOnly, "true"),
		unusedRow("controller.socket.timeout.ms", Int, ReadOnly, "30000"),
		unsetRow("inter.broker.listener.name", String, ReadOnly),
		unusedRow("replica.fetch.backoff.ms", Int, ReadOnly, "1000"),
		unusedRow("replica.fetch.max.bytes", Int, ReadOnly, "1048576"),
		unusedRow("replica.fetch.min.bytes", Int, ReadOnly, "1"),
		unusedRow("replica.fetch.response.max.bytes", Int, ReadOnly, "10485760"),
		unusedRow("replica.fetch.wait.max.ms", Int, ReadOnly, "500"),
		unusedRow("replica.socket.receive.buffer.bytes", Int, ReadOnly, "65536"),
		unusedRow("replica.socket.timeout.ms", Int, ReadOnly, "30000"),
		unusedRow("replication.quota.window.num", Int, ReadOnly, "11"),
		unusedRow("replication.quota.window.size.seconds", Int, ReadOnly, "1"),
	}},
	{"A broker has only one data directory.", []*Setting{
		unusedRow("alter.log.dirs.replication.quota.window.num", Int, ReadOnly, "11"),
		unusedRow("alter.log.dirs.replication.quota.window.size.seconds", Int, ReadOnly, "1"),
		unusedRow("cordoned.log.dirs", List, PerBroker, ""),
	}},
	{"Kafka's controller quorum (KRaft). Balsa's brokers find each other through balsa.join and run the controller themselves.", []*Setting{
		unusedRow("broker.heartbeat.interval.ms", Int, ReadOnly, "2000"),
		unusedRow("broker.session.timeout.ms", Int, ReadOnly, "9000"),
		unusedRow("controller.listener.names", List, ReadOnly, ""),
		unusedRow("controller.quorum.append.linger.ms", Int, ReadOnly, "25"),
		unusedRow("controller.quorum.auto.join.enable", Boolean, ReadOnly, "false"),
		unusedRow("controller.quorum.bootstrap.servers", List, ReadOnly, ""),
		unusedRow("controller.quorum.election.backoff.max.ms", Int, ReadOnly, "1000"),
		unusedRow("controller.quorum.election.timeout.ms", Int, ReadOnly, "1000"),
		unusedRow("controller.quorum.fetch.max.bytes", Int, ReadOnly, "1048576"),
		unusedRow("controller.quorum.fetch.snapshot.max.bytes", Int, ReadOnly, "1048576"),
		unusedRow("controller.quorum.fetch.timeout.ms", Int, ReadOnly, "2000"),
		unusedRow("controller.quorum.request.timeout.ms", Int, ReadOnly, "2000"),
		unusedRow("controller.quorum.retry.backoff.ms", Int, ReadOnly, "20"),
		unusedRow("controller.quorum.voters", List, ReadOnly, ""),
		unsetRow("early.start.listeners", List, ReadOnly),
		unusedRow("initial.broker.registration.timeout.ms", Int, ReadOnly, "60000"),
		unsetRow("metadata.log.dir", String, ReadOnly),
		unusedRow("metadata.log.max.record.bytes.between.snapshots", Long, ReadOnly, "20971520"),
		unusedRow("metadata.log.max.snapshot.interval.ms", Long, ReadOnly, "3600000"),
		unusedRow("metadata.log.segment.bytes", Int, ReadOnly, "1073741824"),
		unusedRow("metadata.log.segment.ms", Long, ReadOnly, "604800000"),
		unusedRow("metadata.max.idle.interval.ms", Int, ReadOnly, "500"),
		unusedRow("metadata.max.retention.bytes", Long, ReadOnly, "104857600"),
		unusedRow("metadata.max.retention.ms", Long, ReadOnly, "604800000"),
		unusedRow("process.roles", List, ReadOnly, "broker,controller"),
	}},
	{"Balsa cannot load Java classes.", []*Setting{
		unsetRow("alter.config.policy.class.name", Class, ReadOnly).defaultOnly(),
		unsetRow("client.quota.callback.class", Class, ReadOnly).defaultOnly(),
		unusedRow("config.providers", List, ClusterWide, ""),
		unsetRow("create.topic.policy.class.name", Class, ReadOnly).defaultOnly(),
		unusedRow("kafka.metrics.polling.interval.secs", Int, ReadOnly, "10"),
		unusedRow("kafka.metrics.reporters", List, ReadOnly, ""),
		unusedRow("metric.reporters", List, ClusterWide, "org.apache.kafka.common.metrics.JmxReporter"),
		unsetRow("security.providers", String, ReadOnly),
	}},
	{"Kafka's metrics and client telemetry. Balsa serves metrics at balsa.http.listen and collects none from clients.", []*Setting{
		unusedRow("metrics.num.samples", Int, ReadOnly, "2"),
		unusedRow("metrics.recording.level", String, ReadOnly, "INFO"),
		unusedRow("metrics.sample.window.ms", Long, ReadOnly, "30000"),
		unusedRow("telemetry.max.bytes", Int, ReadOnly, "1048576"),
	}},
	{"Balsa has no two-phase commit with an external coordinator (KIP-939).", []*Setting{
		unusedRow("transaction.two.phase.commit.enable", Boolean, ReadOnly, "false").defaultOnly(),
	}},
}
