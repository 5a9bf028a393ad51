package config

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The topic's and the broker's settings of the replication throttle (KIP-73).
const (
	LeaderThrottledReplicas   = "leader.replication.throttled.replicas"
	FollowerThrottledReplicas = "follower.replication.throttled.replicas"
	LeaderThrottledRate       = "leader.replication.throttled.rate"
	FollowerThrottledRate     = "follower.replication.throttled.rate"
)

// KeyIndex is the topic setting that enables the index of keys and message IDs.
const KeyIndex = "balsa.key.index"

// Topic is a topic's configuration with every default resolved. Immutable.
type Topic struct {
	SegmentBytes       int64
	SegmentAge         time.Duration
	SegmentJitter      time.Duration // a random amount up to this is subtracted from SegmentAge
	IndexIntervalBytes int
	RetentionTime      time.Duration // negative: no limit
	RetentionBytes     int64         // negative: no limit
	RetentionIsDefault bool          // neither the topic nor the broker sets RetentionTime
	MaxMessageBytes    int
	MaxRecordBytes     int // per record of a compressed batch, after decompression
	MinInsyncReplicas  int
	CompressionType    string // producer, uncompressed, gzip, snappy, lz4, zstd
	CompressionLevel   int    // 0: the codec's default
	LogAppendTime      bool
	TimestampBeforeMax time.Duration
	TimestampAfterMax  time.Duration
	// If neither CleanupDelete nor CleanupCompact is set, only DeleteRecords removes records.
	CleanupDelete, CleanupCompact bool
	DeleteRetention               time.Duration
	MinCompactionLag              time.Duration
	MaxCompactionLag              time.Duration // 0: no limit
	MinCleanableRatio             float64
	FileDeleteDelay               time.Duration
	Fsync                         bool // flush.policy: fsync (default) or replicated
	// The replicas whose replication is throttled on the leader and on the follower side; nil if none.
	LeaderThrottled, FollowerThrottled *Throttled

	Mirror MirrorLink // set by the cluster from the metadata
	Tier   Tier
}

// Throttled is an immutable set of a topic's replicas. nil is the empty set.
type Throttled struct {
	all bool
	of  map[[2]int32]bool
}

func newThrottled(list string) *Throttled {
	elems := SplitList(list)
	if len(elems) == 0 {
		return nil
	}
	t := &Throttled{of: make(map[[2]int32]bool, len(elems))}
	for _, e := range elems {
		if p, b, ok := throttledReplica(e); ok {
			t.of[[2]int32{p, b}] = true
		} else {
			t.all = true // "*"
		}
	}
	return t
}

// Has says whether the replica of a partition on a broker is in the set.
func (t *Throttled) Has(partition, broker int32) bool {
	return t != nil && (t.all || t.of[[2]int32{partition, broker}])
}

// ValidateTopic checks a topic's overrides individually and against the values inherited from the broker. The error is
// an *Error.
func ValidateTopic(overrides map[string]string, b *Broker) error {
	if err := validateEach(ScopeTopic, overrides); err != nil {
		return err
	}
	if err := ValidateRegistry(overrides); err != nil {
		return err
	}
	if err := validateTier(overrides, b); err != nil {
		return err
	}
	const least, most = "min.compaction.lag.ms", "max.compaction.lag.ms"
	if !has(overrides, least) && !has(overrides, most) {
		return nil // both are inherited, and the broker's values are checked elsewhere
	}
	lo, hi := topicByName[least].effectiveLong(overrides, b), topicByName[most].effectiveLong(overrides, b)
	if lo > hi {
		return &Error{Name: least, Scope: ScopeTopic, Msg: fmt.Sprintf("conflict topic config setting %s (%d) > %s (%d)", least, lo, most, hi)}
	}
	return nil
}

// ResolveTopic applies a topic's overrides to the broker's defaults. The result is usable even if there is an error:
// unknown or invalid overrides, which another version may have written, are skipped and named in the error. It takes
// several microseconds, so call it when the metadata changes and not per request.
func ResolveTopic(overrides map[string]string, b *Broker) (Topic, error) {
	var errs []error
	v := values{}
	for _, s := range topicSettings {
		o, ok := overrides[s.Name]
		if ok {
			if err := s.Check(o); err != nil {
				errs, ok = append(errs, err), false
			}
		}
		if ok {
			v[s.Name] = s.canonical(o)
			continue
		}
		v[s.Name], _ = s.inheritedBy(overrides, b)
	}
	for name := range overrides {
		if topicByName[name] == nil {
			errs = append(errs, unknown(ScopeTopic, name))
		}
	}
	t := Topic{
		SegmentBytes:       v.long("segment.bytes"),
		SegmentAge:         millis(v.long("segment.ms")),
		SegmentJitter:      millis(v.long("segment.jitter.ms")),
		IndexIntervalBytes: int(v.long("index.interval.bytes")),
		RetentionTime:      millis(v.long("retention.ms")),
		RetentionBytes:     v.long("retention.bytes"),
		MaxMessageBytes:    int(v.long("max.message.bytes")),
		MaxRecordBytes:     int(v.long("max.decompressed.message.bytes")),
		MinInsyncReplicas:  int(v.long("min.insync.replicas")),
		CompressionType:    v["compression.type"],
		LogAppendTime:      v["message.timestamp.type"] == "LogAppendTime",
		TimestampBeforeMax: millis(v.long("message.timestamp.before.max.ms")),
		TimestampAfterMax:  millis(v.long("message.timestamp.after.max.ms")),
		CleanupDelete:      slices.Contains(SplitList(v["cleanup.policy"]), "delete"),
		CleanupCompact:     slices.Contains(SplitList(v["cleanup.policy"]), "compact"),
		DeleteRetention:    millis(v.long("delete.retention.ms")),
		MinCompactionLag:   millis(min(v.long("min.compaction.lag.ms"), v.long("max.compaction.lag.ms"))), // an inherited limit may have changed since the topic was validated
		MaxCompactionLag:   millis(v.long("max.compaction.lag.ms")),
		MinCleanableRatio:  v.float("min.cleanable.dirty.ratio"),
		FileDeleteDelay:    millis(v.long("file.delete.delay.ms")),
		Fsync:              v["flush.policy"] == "fsync",
		LeaderThrottled:    newThrottled(v[LeaderThrottledReplicas]),
		FollowerThrottled:  newThrottled(v[FollowerThrottledReplicas]),
	}
	t.Tier = resolveTier(v)
	_, retentionSource := topicByName["retention.ms"].inherited(b)
	t.RetentionIsDefault = retentionSource == SourceDefault && !has(overrides, "retention.ms")
	// A queue's retention deletes no message.
	if kind, _ := HoldOf(v); kind != HoldNone && !has(overrides, "balsa.queue") {
		t.suspendCleanup(kind)
	}
	// The broker's default for cleanup.policy may have changed since the topic was validated.
	t.CleanupCompact = t.CleanupCompact && !t.Tier.Enabled
	switch t.CompressionType {
	case "gzip":
		t.CompressionLevel = max(0, int(v.long("compression.gzip.level"))) // -1: the codec's default
	case "lz4", "zstd":
		t.CompressionLevel = int(v.long("compression." + t.CompressionType + ".level"))
	}
	return t, errors.Join(errs...)
}

// Compacts returns Topic.CleanupCompact. Unlike ResolveTopic, it is fast enough to be called for each message.
func Compacts(overrides map[string]string, b *Broker) bool {
	policy, own := overrides["cleanup.policy"]
	if !own {
		policy = b.v["log.cleanup.policy"]
	}
	return strings.Contains(policy, "compact") && !Tiered(overrides)
}

// inherited returns the value of a setting that is not overridden. The value comes from the first of its broker
// settings (s.synonyms) that is set, or else from the default.
func (s *Setting) inherited(b *Broker) (string, Source) {
	for _, y := range s.synonyms {
		if src, ok := b.source[y.name]; ok && src != SourceDefault {
			return y.scale(b.v[y.name]), src
		}
	}
	return s.Default, SourceDefault
}

// defaultSegmentMillis returns segment.ms for a topic for which nobody has set it. Only whole segments are deleted, so
// a week's segment would keep the records of a topic with a shorter retention for much too long.
func defaultSegmentMillis(s *Setting, overrides map[string]string, b *Broker) string {
	const (
		segmentsPerRetention = 4
		leastMillis          = 60_000
	)
	usual, _ := strconv.ParseInt(s.Default, 10, 64)
	retention := topicByName["retention.ms"].effectiveLong(overrides, b)
	policy := cmp.Or(overrides["cleanup.policy"], b.v["log.cleanup.policy"])
	if retention <= 0 || retention >= usual || !slices.Contains(SplitList(policy), "delete") {
		return s.Default
	}
	return strconv.FormatInt(max(retention/segmentsPerRetention, leastMillis), 10)
}

// effectiveLong returns a numeric setting's override, which must be valid, or else its inherited value.
func (s *Setting) effectiveLong(overrides map[string]string, b *Broker) int64 {
	v, ok := overrides[s.Name]
	if !ok {
		v, _ = s.inherited(b)
	}
	n, _ := strconv.ParseInt(strings.TrimSpace(v), 10, 64)
	return n
}

// InheritedByTopic returns the value of a topic setting for topics that do not override it. It returns "" for an
// unknown name.
func InheritedByTopic(name string, b *Broker) string { return InheritedWith(name, nil, b) }

// InheritedWith is InheritedByTopic for a topic whose other overrides may change the default.
func InheritedWith(name string, overrides map[string]string, b *Broker) string {
	s := topicByName[name]
	if s == nil {
		return ""
	}
	v, _ := s.inheritedBy(overrides, b)
	return v
}

// scale converts a broker's value to the topic's unit. Negative values mean "no limit" in every unit.
func (y synonym) scale(v string) string {
	if y.mul == 0 {
		return v
	}
	n, err := strconv.ParseInt(v, 10, 64)
	must(err == nil, y.name)
	switch {
	case n < 0:
		return "-1"
	case n > math.MaxInt64/y.mul:
		return maxLong
	}
	return strconv.FormatInt(n*y.mul, 10)
}
