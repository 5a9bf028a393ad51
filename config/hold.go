package config

import (
	"cmp"
	"math"
	"strconv"
	"strings"
	"time"
)

// RestoreHold is the topic setting with which a restore protects its records until the operator resumes the topic.
const RestoreHold = "balsa.restore.hold"

// QueuePaused is the topic setting that suspends the deliveries of a queue.
const QueuePaused = "balsa.queue.paused"

// IsPaused reports whether the overrides of a topic pause its queue.
func IsPaused(overrides map[string]string) bool {
	return strings.EqualFold(strings.TrimSpace(overrides[QueuePaused]), "true")
}

// The kinds of holds. The value of RestoreHold is KIND or KIND:TIME.
const (
	HoldNone   = "none"
	HoldExpiry = "expiry" // the restored records do not expire
	HoldAll    = "all"    // also, nothing is compacted, dropped, dead-lettered or forwarded
)

// HoldOf returns the kind of the hold in a topic's overrides. The setting has no broker default. A queue's messages
// count as restored if they were stored up to the returned time in Unix ms, which is math.MaxInt64 by default.
func HoldOf(overrides map[string]string) (kind string, restored int64) {
	kind, at, timed := strings.Cut(strings.TrimSpace(overrides[RestoreHold]), ":")
	restored = math.MaxInt64
	if timed {
		restored, _ = strconv.ParseInt(at, 10, 64) // checked when it was set
	}
	return cmp.Or(kind, HoldNone), restored
}

func checkHold(v string) error {
	kind, at, timed := strings.Cut(v, ":")
	if _, err := strconv.ParseUint(at, 10, 63); timed && (err != nil || kind == HoldNone) {
		return kafkaError("Only expiry and all can be followed by a time, which is in Unix milliseconds")
	}
	check, _ := oneOf(HoldNone, HoldExpiry, HoldAll)
	return check(kind)
}

// suspendCleanup keeps the records that today's clock or a size limit would remove. Local retention continues, because
// it deletes only copies.
func (t *Topic) suspendCleanup(kind string) {
	const never = 100 * 365 * 24 * time.Hour
	t.RetentionTime, t.RetentionBytes, t.DeleteRetention = -1, -1, never
	if kind == HoldAll || t.MinCompactionLag > 0 {
		t.MinCompactionLag, t.MaxCompactionLag = never, 0
	}
}
