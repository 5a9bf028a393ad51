package config

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// RemoteStorageEnable is the topic setting that makes a topic tiered.
const RemoteStorageEnable = "remote.storage.enable"

const (
	remoteSystemEnable = "remote.log.storage.system.enable"
	deleteOnDisable    = "remote.log.delete.on.disable"
	// tieredSegmentBytes replaces the default of segment.bytes for tiered topics. A new replica copies the active
	// segment, and only closed segments are uploaded.
	tieredSegmentBytes = "134217728"
	// sameAsRetention is the value of local.retention.ms and local.retention.bytes that selects the overall retention.
	sameAsRetention = -2
)

// Tier holds a topic's settings for tiered storage (KIP-405). A negative time or size means no limit.
type Tier struct {
	Enabled         bool
	CopyDisabled    bool
	DeleteOnDisable bool
	LocalTime       time.Duration
	LocalBytes      int64
	// A closed segment is uploaded when it is older than CopyLagTime, or when CopyLagBytes follow it. At least one of
	// the two is not negative.
	CopyLagTime  time.Duration
	CopyLagBytes int64
}

// tierSettings are Kafka's broker settings for tiered storage that Balsa uses.
var tierSettings = []*Setting{
	brokerRow(remoteSystemEnable, Boolean, ReadOnly, "false",
		"Not needed in Balsa: balsa.remote.url enables tiered storage. The value true requires that setting.").any(),
	brokerRow("log.remote.copy.lag.bytes", Long, ClusterWide, "-1",
		"Default for the topic setting remote.copy.lag.bytes.").any(),
	brokerRow("log.remote.copy.lag.ms", Long, ClusterWide, "0",
		"Default for the topic setting remote.copy.lag.ms.").any(),
	brokerRow("follower.fetch.last.tiered.offset.enable", Boolean, ClusterWide, "true",
		"Whether a new replica of a tiered partition receives only the records that are not in the object store yet. "+
			"Otherwise it receives all of the leader's local segments.").
		differs("false", "Moves and repairs take seconds, however long the log is.").any(),
	brokerRow("remote.list.offsets.request.timeout.ms", Long, ClusterWide, "30000",
		"How long a lookup by timestamp waits for the object store, if the request has no timeout.").with(atLeast(1)),
	brokerRow("remote.log.manager.copier.thread.pool.size", Int, ClusterWide, "10",
		"The number of segments that a broker uploads concurrently.").with(atLeast(1)),
	brokerRow("remote.log.manager.copy.max.bytes.per.second", Long, ClusterWide, maxLong,
		"The average rate at which a broker uploads the segments of tiered topics.").with(atLeast(1)),
	brokerRow("remote.log.manager.fetch.max.bytes.per.second", Long, ClusterWide, maxLong,
		"The average rate at which a broker downloads the records of tiered topics.").with(atLeast(1)),
	brokerRow("remote.log.reader.threads", Int, ClusterWide, "10",
		"The number of concurrent downloads with which a broker serves the readers of tiered topics.").with(atLeast(1)),
}

// ShortMoves reports whether new replicas skip the records that are in the object store.
func (b *Broker) ShortMoves() bool { return b.v.bool("follower.fetch.last.tiered.offset.enable") }

// RemoteListOffsetsTimeout limits a ListOffsets request that has no timeout of its own.
func (b *Broker) RemoteListOffsetsTimeout() time.Duration {
	return b.ms("remote.list.offsets.request.timeout.ms")
}

// RemoteUploads limits the concurrent uploads of segments.
func (b *Broker) RemoteUploads() int {
	return int(b.v.long("remote.log.manager.copier.thread.pool.size"))
}

// RemoteDownloads limits the concurrent downloads for readers.
func (b *Broker) RemoteDownloads() int { return int(b.v.long("remote.log.reader.threads")) }

// RemoteUploadRate is in bytes per second. math.MaxInt64 means no limit.
func (b *Broker) RemoteUploadRate() int64 {
	return b.v.long("remote.log.manager.copy.max.bytes.per.second")
}

// RemoteDownloadRate is in bytes per second. math.MaxInt64 means no limit.
func (b *Broker) RemoteDownloadRate() int64 {
	return b.v.long("remote.log.manager.fetch.max.bytes.per.second")
}

// Tiered reports whether a topic's overrides enable tiered storage. The setting has no broker default.
func Tiered(overrides map[string]string) bool { return isTrue(overrides[RemoteStorageEnable]) }

func isTrue(v string) bool { return strings.EqualFold(strings.TrimSpace(v), "true") }

// inheritedBy is inherited for a resource with the given overrides.
func (s *Setting) inheritedBy(overrides map[string]string, b *Broker) (string, Source) {
	if s.Name == "flush.policy" && HoldsRegistry(overrides) {
		return s.Default, SourceDefault
	}
	v, source := s.inherited(b)
	if source == SourceDefault && s.Name == "segment.bytes" && Tiered(overrides) {
		v = tieredSegmentBytes
	}
	if source == SourceDefault && s.Name == "segment.ms" {
		v = defaultSegmentMillis(s, overrides, b)
	}
	return v, source
}

// resolveTier derives a topic's Tier from its resolved settings.
func resolveTier(v values) Tier {
	localMillis, lagMillis := localLimits(v, "ms")
	localBytes, lagBytes := localLimits(v, "bytes")
	if lagMillis < 0 && lagBytes < 0 {
		lagMillis = 0
	}
	return Tier{
		Enabled: v.bool(RemoteStorageEnable), CopyDisabled: v.bool("remote.log.copy.disable"),
		DeleteOnDisable: v.bool(deleteOnDisable), LocalTime: millis(localMillis), LocalBytes: localBytes,
		CopyLagTime: millis(lagMillis), CopyLagBytes: lagBytes,
	}
}

// localLimits returns the local retention and the copy lag in one unit. The lag never exceeds the local retention.
func localLimits(v values, unit string) (local, lag int64) {
	local, lag = v.long("local.retention."+unit), v.long("remote.copy.lag."+unit)
	if local == sameAsRetention {
		local = v.long("retention." + unit)
	}
	if lag < 0 || (local >= 0 && local < lag) {
		lag = local
	}
	return local, lag
}

// validateTier checks the overrides of a tiered topic against each other. Each of them must be valid.
func validateTier(overrides map[string]string, b *Broker) error {
	if !Tiered(overrides) {
		return nil
	}
	refuse := func(name, format string, args ...any) error {
		return &Error{Name: name, Scope: ScopeTopic, Msg: fmt.Sprintf(format, args...)}
	}
	if has(overrides, "balsa.queue") {
		return refuse(RemoteStorageEnable, "A queue cannot use tiered storage. Topics and streams can.")
	}
	policy, ok := overrides["cleanup.policy"]
	if !ok {
		policy = InheritedByTopic("cleanup.policy", b)
	}
	if slices.Contains(SplitList(policy), "compact") {
		return refuse(RemoteStorageEnable, "A compacted topic cannot use tiered storage: cleanup.policy is %s.", policy)
	}
	for _, total := range []string{"retention.ms", "retention.bytes"} {
		name := "local." + total
		limit, local := topicByName[total].effectiveLong(overrides, b), topicByName[name].effectiveLong(overrides, b)
		if limit >= 0 && (local == -1 || local > limit) {
			return refuse(name, "Invalid value %d for configuration %s: it must not be more than %s (%d).",
				local, name, total, limit)
		}
	}
	return nil
}

// ValidateTierChange checks a change of a topic's overrides. As in Kafka, a user who disables tiered storage must
// confirm that the records in the object store are deleted. The error is an *Error.
func ValidateTierChange(was, next map[string]string) error {
	if !Tiered(was) || Tiered(next) || isTrue(next[deleteOnDisable]) {
		return nil
	}
	return &Error{Name: RemoteStorageEnable, Scope: ScopeTopic, Msg: "Disabling tiered storage deletes the records " +
		"that are only in the object store. Set " + deleteOnDisable + "=true to confirm, or set " +
		"remote.log.copy.disable=true instead to keep them readable and stop uploading."}
}
