package group

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// ErrMoved means that a group is in use in this cluster, so a mirror must not commit its offsets (rule M9).
var ErrMoved = errors.New("the group has moved to this cluster")

// errOutdated means that a later round of the mirror has already committed an offset.
var errOutdated = errors.New("a later round has committed the group's offsets")

// clockTolerance is how far the time of a copied offset may be ahead of the coordinator's clock and still keep earlier
// rounds out. Without a limit, one round of a controller with a wrong clock would block the group.
const clockTolerance = time.Minute

// MirroredOffset is an offset that a group has committed in a mirror's source. Brokers exchange it as JSON.
type MirroredOffset struct {
	Topic     []byte `json:"t"` // the ID
	Partition int32  `json:"p"`
	Offset    int64  `json:"o"`
	Metadata  []byte `json:"m,omitempty"`
}

// CommitMirrored commits the offsets that a mirror read from its source at the time readAt, in Unix milliseconds. It
// logs only those that have changed or would soon expire. It returns ErrMoved if the group has members or a client has
// committed one of the offsets, and then commits only those for which OffsetFetch is waiting. Without offsets, it only
// checks for members.
func (c *Coordinator) CommitMirrored(ctx context.Context, id string, offsets []MirroredOffset, readAt int64) error {
	s, err := c.lead(id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.config().OffsetsCommitTimeout())
	defer cancel()
	return s.decide(ctx, id, func(g *group) (err error) {
		l, _ := s.describe(g)
		if l.kind == typeShare {
			return ErrMoved
		}
		var records []Record
		var moved bool
		s.lead.View(func(st *State) {
			records, err = c.mirroredRecords(st, id, offsets, readAt)
			if moved = l.members > 0 || errors.Is(err, ErrMoved); moved {
				records, err = c.mirroredRecords(st, id, awaitedOffsets(c.image(), st.Group(id), offsets), readAt)
			}
		})
		if err != nil {
			return err
		}
		if err := s.appendAll(records); err != nil || !moved {
			return err
		}
		return ErrMoved
	})
}

// awaitedOffsets returns the offsets of the partitions that are in their first copy and for which the group, which may
// be nil, has no offset. No consumer can have been told a position for them (rule M10). It keeps the offsets of unknown
// topics, so that a coordinator with outdated metadata fails the round.
func awaitedOffsets(img *meta.Image, g *Group, offsets []MirroredOffset) []MirroredOffset {
	return slices.DeleteFunc(slices.Clone(offsets), func(o MirroredOffset) bool {
		t := img.TopicByID(meta.TopicIDOf(o.Topic))
		if t == nil {
			return false
		}
		p := Partition{Topic: t.Name, ID: o.Partition}
		return !t.InFirstCopy(o.Partition) || (g != nil && (g.unstable(p) || g.answer(img, p, false).Offset >= 0))
	})
}

func (c *Coordinator) mirroredRecords(st *State, id string, offsets []MirroredOffset, readAt int64) ([]Record, error) {
	g := st.Group(id)
	if g == nil && checkNewGroup(st.census(id), nil) != nil {
		return nil, kerr.PolicyViolation
	}
	if g == nil {
		g = &Group{}
	}
	img, now := c.image(), c.now()
	renewBefore := now.Add(-c.config().OffsetsRetention() / 4).UnixMilli()
	hasCopies := false
	for _, have := range g.Offsets {
		hasCopies = hasCopies || have.Mirrored
	}
	var records []Record
	for _, o := range offsets {
		t := img.TopicByID(meta.TopicIDOf(o.Topic))
		if t == nil || t.Mirror == nil {
			return nil, kerr.UnknownTopicID
		}
		p := Partition{Topic: t.Name, ID: o.Partition}
		have, ok := g.Offsets[p]
		switch {
		case g.unstable(p):
			return nil, ErrMoved
		case !ok && t.Mirror.Reversed && !hasCopies:
			// The source is now the standby. It must not bring back a group that was deleted here.
			return nil, ErrMoved
		case !ok || (have.TopicID != t.ID && have.TopicID != [16]byte{}):
		case !have.Mirrored && !(t.Mirror.Adopted && t.Mirrored()):
			return nil, ErrMoved
		case !have.Mirrored:
			// Before a reversal, the group ran in this cluster. Its old offsets may be advanced, but not set back.
			if o.Offset < have.Offset {
				return nil, ErrMoved
			}
		case have.Offset == o.Offset && have.Metadata == string(o.Metadata) && have.CommitTime > renewBefore:
			continue
		case have.CommitTime > readAt && have.CommitTime < now.Add(clockTolerance).UnixMilli():
			return nil, errOutdated
		}
		// The source's leader epochs mean nothing in this cluster (rule M8).
		r, err := c.commitRecord(id, t, o.Partition, new(string(o.Metadata)), Offset{
			Offset: o.Offset, LeaderEpoch: -1, CommitTime: readAt, ExpireTime: -1, Mirrored: true,
		})
		if err != nil {
			return nil, err
		}
		records = append(records, r)
	}
	return records, nil
}

// awaitsMirror reports whether a mirror may still bring the group's offset for a partition. A consumer that was told
// that there is no offset would reset its position (rule M10).
func awaitsMirror(img *meta.Image, p Partition) bool {
	t := img.Topic(p.Topic)
	return hasPartition(t, p.ID) && t.InFirstCopy(p.ID)
}

// LocalOffsets returns the offset that a group has in this cluster for each of the given partitions, or -1.
func (c *Coordinator) LocalOffsets(id string, partitions []MirroredOffset) ([]int64, error) {
	s, err := c.lead(id)
	if err != nil {
		return nil, err
	}
	img, local := c.image(), slices.Repeat([]int64{-1}, len(partitions))
	s.lead.View(func(st *State) {
		g := st.Group(id)
		for i, p := range partitions {
			if t := img.TopicByID(meta.TopicIDOf(p.Topic)); t != nil && g != nil {
				local[i] = g.answer(img, Partition{Topic: t.Name, ID: p.Partition}, false).Offset
			}
		}
	})
	return local, nil
}

// MirroredTopics returns, for the groups that this broker coordinates, the topics of a mirror for which they have
// offsets that follow the source.
func (c *Coordinator) MirroredTopics(mirror string) (map[string][]string, error) {
	return c.topicsByGroup(func(t *meta.Topic, o Offset) bool {
		return t.Mirror != nil && t.Mirror.Name == mirror && followsSource(o, t.Mirror)
	})
}

// OwnTopics is like MirroredTopics for the offsets that clients have committed here. The topics must be sorted.
func (c *Coordinator) OwnTopics(topics []string) (map[string][]string, error) {
	return c.topicsByGroup(func(t *meta.Topic, o Offset) bool {
		_, selected := slices.BinarySearch(topics, t.Name)
		return selected && !o.Mirrored
	})
}

func (c *Coordinator) topicsByGroup(counts func(*meta.Topic, Offset) bool) (map[string][]string, error) {
	shards, complete := c.leads()
	if !complete {
		return nil, kerr.CoordinatorLoadInProgress
	}
	img, topics := c.image(), map[string][]string{}
	for _, s := range shards {
		s.lead.View(func(st *State) {
			st.Groups(func(g *Group) {
				for _, o := range g.Offsets {
					if t := img.TopicByID(o.TopicID); t != nil && counts(t, o) {
						topics[g.ID] = append(topics[g.ID], t.Name)
					}
				}
				for _, id := range cmp.Or(g.Share, &ShareGroup{}).mirroredTopics() {
					if t := img.TopicByID(id); t != nil && counts(t, Offset{Mirrored: true}) {
						topics[g.ID] = append(topics[g.ID], t.Name)
					}
				}
			})
		})
	}
	for id, names := range topics {
		slices.Sort(names)
		topics[id] = slices.Compact(names)
	}
	return topics, nil
}

// followsSource reports whether an offset was copied, or is left from the time when this cluster was the primary.
func followsSource(o Offset, link *meta.TopicMirror) bool {
	return o.Mirrored || (link.Adopted && (link.PromotedAt == 0 || o.CommitTime < link.PromotedAt))
}
