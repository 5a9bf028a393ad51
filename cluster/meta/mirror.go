package meta

import (
	"iter"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/config"
)

// Limits of mirrors.
const (
	MaxMirrors      = 64
	MaxMirrorName   = 64
	MaxMirrorTopics = 50_000 // of one mirror, so that one command can promote all of them
	MaxMirrorOwned  = 500_000
)

// Mirror is the copy of another cluster, the source. It is immutable. docs/design/mirror.md describes mirrors.
type Mirror struct {
	Name            string
	SourceClusterID string
	CreatedAt       int64  // Unix milliseconds, like all times of a mirror
	Revision        uint64 // the image version of the last change to the mirror or to its topics' links
	MirrorState
	// Owned holds the keys of the ACLs and other definitions that the mirror has created. The mirror changes and
	// removes no others (rule M13). Further classes of keys record where other things have come from.
	Owned map[string]struct{}
	Gaps  MirrorGaps
}

// MirrorState is the part of a Mirror that UpdateMirror replaces.
type MirrorState struct {
	Settings map[string]string // see config.ResolveMirror; never contains a secret
	Paused   bool
	// Phase is MirrorCopying, or else the progress of a promotion of the whole mirror: MirrorPromoting or
	// MirrorPromoted. A promoted mirror copies no new topics and no definitions.
	Phase MirrorPhase
	// CompleteAt is when the last finished round began, or 0. It is stored about once a minute.
	CompleteAt int64
	// Reverse is the name of the mirror at the source that is waiting to copy in the other direction, or "".
	Reverse string
}

// MirrorPhase is declared in package config, because partitions need it too.
type MirrorPhase = config.MirrorPhase

const (
	MirrorCopying   = config.MirrorCopying
	MirrorPromoting = config.MirrorPromoting
	MirrorOpening   = config.MirrorOpening
	MirrorPromoted  = config.MirrorPromoted
	MirrorClosed    = config.MirrorClosed
)

// TopicMirror links a topic to its source topic, which has the same name. It is immutable. The link outlives the
// promotion and even the mirror, because a partition whose log is still closed opens itself by it.
type TopicMirror struct {
	Name     string  // of the mirror; empty once the mirror is deleted
	SourceID TopicID // zero if the source has no topic IDs, as before Kafka 2.8
	// Generation is the image version at which the link was made. A reversal links a topic again, so partitions log the
	// generation when they are closed and opened. A broker with an older link must not act on it (rule M2).
	Generation uint64
	Since      int64 // when the link was made; 0 for an adopted topic that may have missed records (rule M6)
	Phase      MirrorPhase
	// Synced is the number of partitions, counted from the first, that have taken part in a finished round. The others
	// are in their first copy.
	Synced int32
	// Stopped says why no partition of the topic may be copied, or is empty.
	Stopped string
	// Adopted is set if the topic existed before the link, because the link was made by a reversal.
	Adopted bool
	// Forced is set if the promotion was requested despite rule M6. FailedOver is set if it did not wait for the source.
	Forced, FailedOver bool
	// Reversed is set if the source's topic has become a mirror of this one.
	Reversed bool
	// PromotedAt and Ends are set in MirrorPromoted. Ends has the first offset of each partition that was not copied.
	// While an adopted topic copies, Ends has the source's log starts at the reversal instead (rule M17).
	PromotedAt int64
	Ends       []int64
}

// Mirrored reports whether the metadata closes the topic for clients' writes.
func (t *Topic) Mirrored() bool { return t.Mirror != nil && !t.Mirror.Phase.Opens() }

// KeepsBelow reports whether a former primary's partition ignores the given log start of its source. It follows only
// the deletions since the reversal, and none during a hold (rule M17).
func (t *Topic) KeepsBelow(partition int32, start int64) bool {
	return (t.Mirror.Adopted && t.OnHold()) || (int(partition) < len(t.Mirror.Ends) && start <= t.Mirror.Ends[partition])
}

// InFirstCopy reports whether a partition is mirrored and has not received its groups' offsets yet (rule M10).
func (t *Topic) InFirstCopy(partition int32) bool {
	return t.Mirrored() && t.Mirror.Phase != MirrorClosed && !t.Mirror.Adopted && partition >= t.Mirror.Synced
}

// Mirror returns the mirror with a name, or nil.
func (i *Image) Mirror(name string) *Mirror { return i.mirrors[name] }

// MirrorClosedQueue precedes the topic ID in the key by which a mirror closes a queue for publishers.
const MirrorClosedQueue = "c"

// QueueClosedBy returns the mirror that has closed a queue for publishers, because the other cluster has failed over.
// It returns nil for an open queue. Promoting or deleting the mirror opens its queues.
func (i *Image) QueueClosedBy(t *Topic) *Mirror {
	if len(i.mirrors) == 0 || !t.HasLedger() {
		return nil
	}
	for _, m := range i.mirrors {
		if _, closed := m.Owned[MirrorClosedQueue+string(t.ID[:])]; closed && m.Phase.Copies() {
			return m
		}
	}
	return nil
}

// TopicOrCopy is like TopicByID, but also finds the copy of another cluster's topic with that ID. It is for the IDs in
// messages, which a mirror copies as they are. It may visit all topics.
func (i *Image) TopicOrCopy(id TopicID) *Topic {
	if t := i.TopicByID(id); t != nil || len(i.mirrors) == 0 || id == (TopicID{}) {
		return t
	}
	for t := range i.Topics() {
		if t.Mirror != nil && t.Mirror.SourceID == id {
			return t
		}
	}
	return nil
}

// MirrorNames returns the sorted names of all mirrors.
func (i *Image) MirrorNames() []string { return slices.Sorted(maps.Keys(i.mirrors)) }

// MirrorTopics yields the topics that are linked to a mirror, in the order of their names. It visits all topics.
func (i *Image) MirrorTopics(name string) iter.Seq[*Topic] {
	return func(yield func(*Topic) bool) {
		for t := range i.Topics() {
			if t.Mirror != nil && t.Mirror.Name == name && !yield(t) {
				return
			}
		}
	}
}

// MirrorLink returns a topic's link to its mirror in the form that partitions use.
func (t *Topic) MirrorLink() config.MirrorLink {
	if t.Mirror == nil {
		return config.MirrorLink{}
	}
	link := config.MirrorLink{Name: t.Mirror.Name, Generation: t.Mirror.Generation, Phase: t.Mirror.Phase}
	if link.Phase.Opens() {
		link.Phase = MirrorPromoted
		link.FailedOver = t.Mirror.FailedOver && !t.Mirror.Reversed // a cancelled reversal has copied nothing
	}
	return link
}
