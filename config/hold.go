package config

import (
	"cmp"
	"strings"
	"time"
)

// RestoreHold is the topic setting with which a restore protects its records until the operator resumes the topic.
const RestoreHold = "balsa.restore.hold"

// The values of RestoreHold.
const (
	HoldNone   = "none"
	HoldExpiry = "expiry" // nothing expires or is deleted automatically
	HoldAll    = "all"    // a queue also drops, dead-letters and forwards nothing
)

// HoldOf returns the value of RestoreHold in a topic's overrides. The setting has no broker default.
func HoldOf(overrides map[string]string) string {
	return cmp.Or(strings.TrimSpace(overrides[RestoreHold]), HoldNone)
}

// suspendCleanup keeps retention and compaction from removing records. Local retention continues, because it deletes
// only copies.
func (t *Topic) suspendCleanup() {
	const never = 100 * 365 * 24 * time.Hour
	t.RetentionTime, t.RetentionBytes = -1, -1
	t.MinCompactionLag, t.MaxCompactionLag, t.DeleteRetention = never, 0, never
}
