package metaclient

import (
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// HasOwnRetention reports whether a mirror excludes a setting of retention. This cluster then decides when the records
// of its copies expire, and does not follow the source's log start.
func HasOwnRetention(m *meta.Mirror) bool {
	excluded, _ := config.CompilePatterns(m.Settings[config.MirrorPropertiesExclude]) // checked when it was set
	return slices.ContainsFunc([]string{"cleanup.policy", "retention.bytes", "retention.ms"}, excluded.Match)
}

// FollowsSourceRetention reports whether only the source's log start deletes the records of a topic (rule M12). The
// segments of a copy end at other offsets, so the same settings would delete records that the source still serves.
// The copy of a queue deletes what its own ledger has settled.
func FollowsSourceRetention(img *meta.Image, t *meta.Topic) bool {
	if !t.Mirrored() || t.HasLedger() {
		return false
	}
	m := img.Mirror(t.Mirror.Name)
	return m == nil || !HasOwnRetention(m)
}

// ExclusionsDiffer reports whether a mirror excludes other topic settings than before.
func ExclusionsDiffer(old, next *meta.Image) bool {
	const key = config.MirrorPropertiesExclude
	return slices.ContainsFunc(next.MirrorNames(), func(name string) bool {
		was := old.Mirror(name)
		return was != nil && was.Settings[key] != next.Mirror(name).Settings[key]
	})
}
