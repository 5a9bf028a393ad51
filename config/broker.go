package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Broker is a broker's configuration with all defaults resolved. It is immutable; With returns a new one.
type Broker struct {
	static, cluster, own map[string]string // raw values: static, dynamic cluster-wide, dynamic per-broker
	v                    values
	source               map[string]Source
	ignored              []*Error

	socketRequestMaxBytes int // these fields are parsed in advance, because every request reads them
	fetchMaxBytes         int
	perAddress            map[string]int
	superUsers            []string
	authorizer, dryRun    bool
	doors                 map[string]Door

	closure         Closure
	unnamedListener bool
}

// NewBroker resolves the static configuration that Load returned. Values that only older versions accepted are dropped,
// so that a broker still starts after an upgrade. Ignored lists them.
func NewBroker(static map[string]string) (*Broker, error) {
	static = maps.Clone(static)
	var ignored []*Error
	for _, name := range slices.Sorted(maps.Keys(static)) {
		s := brokerSetting(name)
		if s == nil {
			return nil, unknown(ScopeBroker, name)
		}
		if s.alias != "" {
			return nil, &Error{Name: name, Scope: ScopeBroker, Msg: name + " is another name of " + s.alias + ", which Load resolves"}
		}
		if err := s.Check(static[name]); err != nil {
			e, ok := errors.AsType[*Error](err)
			if !ok || !e.Older {
				return nil, err
			}
			ignored = append(ignored, e)
			if !e.Kept {
				delete(static, name)
			}
		}
	}
	b, more := dropConflicts(func() *Broker { return resolveBroker(static, nil, nil) }, func(name string) bool {
		there := has(static, name)
		delete(static, name)
		return there
	})
	var mistakes []error
	for _, c := range b.conflicts() {
		mistakes = append(mistakes, c.Error)
	}
	if len(mistakes) > 0 {
		return nil, joinMistakes(mistakes)
	}
	b.ignored = append(ignored, more...)
	return b, nil
}

// Ignored lists the static settings whose values only older versions accepted.
func (b *Broker) Ignored() []*Error { return b.ignored }

// Unused lists, sorted by name, the static settings that exist in Kafka but have no effect in Balsa.
func (b *Broker) Unused() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.static)), func(name string) bool { return !brokerSetting(name).unused })
}

// Default returns the default broker configuration.
func Default() *Broker { return resolveBroker(nil, nil, nil) }

// With applies dynamic settings from the metadata on top of the static settings. The argument cluster holds the
// settings for all brokers. The argument own holds the settings for this broker, which take precedence.
//
// The result is usable even if there is an error. Unknown or invalid settings, which another version may have written,
// are skipped and named in the error.
func (b *Broker) With(cluster, own map[string]string) (*Broker, error) {
	next, errs := b.resolve(cluster, own)
	next, left := dropConflicts(func() *Broker { return resolveBroker(b.static, next.cluster, next.own) }, func(name string) bool {
		there := has(next.cluster, name) || has(next.own, name)
		delete(next.cluster, name)
		delete(next.own, name)
		return there
	})
	for _, e := range left {
		errs = append(errs, e)
	}
	next.unnamedListener = b.unnamedListener
	return next.In(b.closure), errors.Join(errs...)
}

// resolve applies dynamic settings on top of the static settings. It validates each setting separately and skips the
// invalid ones.
func (b *Broker) resolve(cluster, own map[string]string) (*Broker, []error) {
	var errs []error
	clean := func(m map[string]string) map[string]string {
		out := map[string]string{}
		for name, v := range m {
			if err := ValidateBroker(name, v); err != nil {
				errs = append(errs, err)
				if e, ok := errors.AsType[*Error](err); !ok || !e.Kept {
					continue
				}
			}
			out[name] = v
		}
		return out
	}
	cluster, own = clean(cluster), clean(own) // appends to errs, so it cannot be part of the return statement
	return resolveBroker(b.static, cluster, own), errs
}

func resolveBroker(static, cluster, own map[string]string) *Broker {
	b := &Broker{static: maps.Clone(static), cluster: cluster, own: own, v: values{}, source: map[string]Source{}}
	for _, s := range slices.Concat(brokerSettings, b.listenerSettings()) {
		switch o, c, f := own[s.Name], cluster[s.Name], static[s.Name]; {
		case has(own, s.Name):
			b.v[s.Name], b.source[s.Name] = s.canonical(o), SourceBroker
		case has(cluster, s.Name):
			b.v[s.Name], b.source[s.Name] = s.canonical(c), SourceClusterDefault
		case has(static, s.Name):
			b.v[s.Name], b.source[s.Name] = s.canonical(f), SourceStatic
		case !s.Null:
			b.v[s.Name], b.source[s.Name] = s.Default, SourceDefault
		}
	}
	for _, s := range brokerSettings {
		if s.alias != "" {
			b.v[s.Name], b.source[s.Name] = b.v[s.alias], b.source[s.alias]
		}
	}
	b.socketRequestMaxBytes = int(b.v.long("socket.request.max.bytes"))
	b.fetchMaxBytes = int(b.v.long("fetch.max.bytes"))
	b.perAddress, _ = perAddress(b.v["max.connections.per.ip.overrides"]) // already validated
	b.deriveAccess()
	return b
}

// listenerSettings returns the per-listener settings that are set, sorted by name.
func (b *Broker) listenerSettings() []*Setting {
	var out []*Setting
	for _, set := range []map[string]string{b.static, b.cluster, b.own} {
		for name := range set {
			if strings.HasPrefix(name, listenerPrefix) && !slices.ContainsFunc(out, func(s *Setting) bool { return s.Name == name }) {
				out = append(out, brokerSetting(name))
			}
		}
	}
	slices.SortFunc(out, func(a, b *Setting) int { return strings.Compare(a.Name, b.Name) })
	return out
}

func has(m map[string]string, k string) bool { _, ok := m[k]; return ok }

// ValidateBroker checks whether a broker setting may be changed dynamically to value.
func ValidateBroker(name, value string) error {
	s := brokerSetting(name)
	switch {
	case s == nil:
		return unknown(ScopeBroker, name)
	case s.Mode == ReadOnly:
		return &Error{Name: name, Scope: ScopeBroker, ReadOnly: true, Msg: fmt.Sprintf("Cannot update these configs dynamically: Set(%s)", name)}
	}
	return s.Check(value)
}

// Get returns a setting's resolved value, or false if the setting is null or unknown.
func (b *Broker) Get(name string) (string, bool) { v, ok := b.v[name]; return v, ok }

func (b *Broker) ms(name string) time.Duration { return millis(b.v.long(name)) }

// Identity and addresses. An empty result means that the setting is not set.

func (b *Broker) NodeID() int32                 { return int32(b.v.long("node.id")) }
func (b *Broker) Rack() string                  { return b.v["broker.rack"] }
func (b *Broker) DataDir() string               { return b.v["log.dirs"] }
func (b *Broker) Listeners() []string           { return SplitList(b.v["listeners"]) }
func (b *Broker) AdvertisedListeners() []string { return SplitList(b.v["advertised.listeners"]) }
func (b *Broker) ClusterListen() string         { return b.v["balsa.cluster.listen"] }
func (b *Broker) ClusterAdvertise() string      { return b.v["balsa.cluster.advertise"] }
func (b *Broker) GossipListen() string          { return b.v["balsa.gossip.listen"] }
func (b *Broker) GossipAdvertise() string       { return b.v["balsa.gossip.advertise"] }
func (b *Broker) HTTPListen() string            { return b.v["balsa.http.listen"] }
func (b *Broker) Pprof() bool                   { return b.v.bool("balsa.http.pprof.enable") }
func (b *Broker) Join() []string                { return SplitList(b.v["balsa.join"]) }
func (b *Broker) LogLevel() string              { return b.v["balsa.log.level"] }
func (b *Broker) LogFormat() string             { return b.v["balsa.log.format"] }

// BootstrapExpect defaults to 1, or to 0 if balsa.join is set (safety rule 3).
func (b *Broker) BootstrapExpect() int {
	if has(b.v, "balsa.bootstrap.expect") {
		return int(b.v.long("balsa.bootstrap.expect"))
	}
	if len(b.Join()) > 0 {
		return 0
	}
	return 1
}

// Topics.

func (b *Broker) AutoCreateTopics() bool { return b.v.bool("auto.create.topics.enable") }
func (b *Broker) DeleteTopics() bool     { return b.v.bool("delete.topic.enable") }
func (b *Broker) NumPartitions() int32   { return int32(b.v.long("num.partitions")) }
func (b *Broker) MaxTopics() int         { return int(b.v.long("balsa.max.topics")) }
func (b *Broker) MaxPartitions() int     { return int(b.v.long("balsa.max.partitions")) }
func (b *Broker) MaxPartitionsPerTopic() int {
	return int(b.v.long("balsa.max.partitions.per.topic"))
}
func (b *Broker) MinInsyncReplicas() int { return int(b.v.long("min.insync.replicas")) }

// DefaultReplicationFactor is -1 if not set. The controller then derives it from the cluster size, up to 3.
func (b *Broker) DefaultReplicationFactor() int16 {
	return int16(b.v.long("default.replication.factor"))
}

// Requests and connections.

func (b *Broker) SocketRequestMaxBytes() int { return b.socketRequestMaxBytes }
func (b *Broker) FetchMaxBytes() int         { return b.fetchMaxBytes }
func (b *Broker) FetchSessionSlots() int {
	return int(b.v.long("max.incremental.fetch.session.cache.slots"))
}
func (b *Broker) MaxConnections() int { return int(b.v.long("max.connections")) }

// MaxConnectionsFrom returns the connection limit for ip, which must be in the format of net.IP.String.
func (b *Broker) MaxConnectionsFrom(ip string) int {
	if n, ok := b.perAddress[ip]; ok {
		return n
	}
	return int(b.v.long("max.connections.per.ip"))
}

// QueuedMaxBytes is queued.max.request.bytes. A larger request is accepted when no other one is queued.
func (b *Broker) QueuedMaxBytes() int64 { return b.v.long("queued.max.request.bytes") }

// PartialInputMaxBytes limits the memory for partly received input. It is raised to fit one request or message of the
// maximum size.
func (b *Broker) PartialInputMaxBytes() int64 {
	const frames = 1 << 20 // an AMQP connection's buffers besides the message body
	return max(b.v.long("balsa.partial.input.max.bytes"), int64(b.socketRequestMaxBytes), int64(b.AMQPMaxMessageBytes())+frames)
}

func (b *Broker) ConnectionInflightRequests() int {
	return int(b.v.long("balsa.connection.max.inflight.requests"))
}

func (b *Broker) RequestPartitionLimit() int {
	return int(b.v.long("max.request.partition.size.limit"))
}

// ConnectionsMaxIdle is negative if idle connections are never closed.
func (b *Broker) ConnectionsMaxIdle() time.Duration { return b.ms("connections.max.idle.ms") }

// Logs and replicas.

func (b *Broker) RetentionCheckInterval() time.Duration {
	return b.ms("log.retention.check.interval.ms")
}

// CleanerEnabled reports whether this broker compacts logs.
func (b *Broker) CleanerEnabled() bool          { return b.v.bool("log.cleaner.enable") }
func (b *Broker) CleanerThreads() int           { return int(b.v.long("log.cleaner.threads")) }
func (b *Broker) CleanerBackoff() time.Duration { return b.ms("log.cleaner.backoff.ms") }

// CleanerBufferBytes is the total size of all cleaner threads' key maps, and CleanerLoad is their maximum load factor.
func (b *Broker) CleanerBufferBytes() int64 { return b.v.long("log.cleaner.dedupe.buffer.size") }

func (b *Broker) CleanerLoad() float64 { return b.v.float("log.cleaner.io.buffer.load.factor") }

// CleanerBytesPerSecond limits the I/O of compaction.
func (b *Broker) CleanerBytesPerSecond() float64 {
	return b.v.float("log.cleaner.io.max.bytes.per.second")
}

// ReplicaSleep is how long a partition must be idle before it sleeps. 0 means that no partition sleeps.
func (b *Broker) ReplicaSleep() time.Duration { return b.ms("balsa.replica.sleep.ms") }

// ScrubBytesPerSecond limits the read rate of the log scrubber; 0 disables it.
func (b *Broker) ScrubBytesPerSecond() int64          { return b.v.long("balsa.scrub.bytes.per.second") }
func (b *Broker) ScrubInterval() time.Duration        { return b.ms("balsa.scrub.interval.ms") }
func (b *Broker) ReplicaLagTimeMax() time.Duration    { return b.ms("replica.lag.time.max.ms") }
func (b *Broker) ProducerIDExpiration() time.Duration { return b.ms("producer.id.expiration.ms") }

// LeaderThrottledRate and FollowerThrottledRate are in bytes per second. math.MaxInt64 means no limit.
func (b *Broker) LeaderThrottledRate() int64   { return b.v.long(LeaderThrottledRate) }
func (b *Broker) FollowerThrottledRate() int64 { return b.v.long(FollowerThrottledRate) }

// RaiseReplicationFactor reports whether topics with the default replication factor gain replicas when brokers join.
func (b *Broker) RaiseReplicationFactor() bool {
	return b.v.bool("balsa.replication.factor.raise.enable")
}

// AutoRebalance reports whether the controller balances replicas across brokers automatically.
func (b *Broker) AutoRebalance() bool { return b.v.bool("balsa.rebalance.enable") }

// ReadFromFollowers says whether consumers are sent to a replica in their rack (KIP-392).
func (b *Broker) ReadFromFollowers() bool { return b.v["replica.selector.class"] == RackAwareSelector }

func (b *Broker) AutoLeaderRebalance() bool { return b.v.bool("auto.leader.rebalance.enable") }

func (b *Broker) LeaderImbalanceCheckInterval() time.Duration {
	return 1000 * b.ms("leader.imbalance.check.interval.seconds")
}

// JournalBytes is the size of each of the journal's two files; 0 disables the journal.
func (b *Broker) JournalBytes() int64 { return b.v.long("balsa.journal.bytes") }

// JournalMayGrow reports whether the journal's files may exceed JournalBytes, which is the case unless it is set.
func (b *Broker) JournalMayGrow() bool {
	_, set := b.static["balsa.journal.bytes"]
	return !set
}

// ClockMaxOffset is the clock skew beyond which time-based retention is suspended (safety rule 19); 0 means no limit.
func (b *Broker) ClockMaxOffset() time.Duration { return b.ms("balsa.clock.max.offset.ms") }

// DiskMinFree returns the free space below which writes are rejected, for a disk of the given size (safety rule 14).
func (b *Broker) DiskMinFree(diskBytes int64) int64 {
	if n := b.v.long("balsa.disk.min.free.bytes"); n >= 0 {
		return n
	}
	return min(1<<30, diskBytes/20)
}

// The controller and decommissioning.

func (b *Broker) ControllerVoters() int { return int(b.v.long("balsa.controller.voters")) }

func (b *Broker) ControllerVoterTimeout() time.Duration {
	return b.ms("balsa.controller.voter.timeout.ms")
}
func (b *Broker) DecommissionMoves() int { return int(b.v.long("balsa.decommission.moves")) }

// HealDelay is negative if the replicas of a broker that stays down are never rebuilt.
func (b *Broker) HealDelay() time.Duration  { return b.ms("balsa.heal.delay.ms") }
func (b *Broker) HealBytesPerSecond() int64 { return b.v.long("balsa.heal.bytes.per.second") }

// Raft timing of partitions.

func (b *Broker) RaftHeartbeat() time.Duration   { return b.ms("balsa.raft.heartbeat.timeout.ms") }
func (b *Broker) RaftElection() time.Duration    { return b.ms("balsa.raft.election.timeout.ms") }
func (b *Broker) RaftLeaderLease() time.Duration { return b.ms("balsa.raft.leader.lease.ms") }
func (b *Broker) RaftCommit() time.Duration      { return b.ms("balsa.raft.commit.timeout.ms") }
