package group

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// RestoredOffset is an offset that a group had committed when a backup was made.
type RestoredOffset struct {
	Partition int32  `json:"p"`
	Offset    int64  `json:"o"`
	Metadata  []byte `json:"m,omitempty"` // not a string, because JSON would replace invalid UTF-8
	Rewind    bool   `json:"r,omitempty"` // it replaces a higher offset
}

// OffsetsOf returns each group's committed offsets for a topic.
func (s *State) OffsetsOf(t *meta.Topic) map[string][]RestoredOffset {
	offsets := map[string][]RestoredOffset{}
	for id, g := range s.groups {
		for p, o := range g.Offsets {
			if p.Topic == t.Name && (o.TopicID == t.ID || o.TopicID == [16]byte{}) {
				offsets[id] = append(offsets[id], RestoredOffset{p.ID, o.Offset, []byte(o.Metadata), false})
			}
		}
	}
	return offsets
}

// OffsetRecords returns the records of the committed offsets for which keep returns true.
func (s *State) OffsetRecords(keep func(group, topic string) bool) (records []Record) {
	for _, id := range slices.Sorted(maps.Keys(s.groups)) {
		offsets := s.groups[id].Offsets
		for _, p := range sortedPartitions(offsets) {
			if keep(id, p.Topic) {
				records = append(records, offsetRecord(id, p, offsets[p]))
			}
		}
	}
	return records
}

// CommitRestored commits a group's offsets for a restored topic, even if the group has members. It replaces an
// offset only to rewind it, so it can be repeated.
func (c *Coordinator) CommitRestored(ctx context.Context, id string, t *meta.Topic, offsets []RestoredOffset) error {
	s, err := c.lead(id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.config().OffsetsCommitTimeout())
	defer cancel()
	return s.decide(ctx, id, func(g *group) (err error) {
		if l, _ := s.describe(g); l.kind == typeShare {
			return nil // the name now belongs to a share group, which has no such offsets
		}
		var records []Record
		s.lead.View(func(st *State) { records, err = c.restoredRecords(st, id, t, offsets) })
		if err != nil {
			return err
		}
		return s.appendAll(records)
	})
}

func (c *Coordinator) restoredRecords(st *State, id string, t *meta.Topic, offsets []RestoredOffset) ([]Record, error) {
	g := st.Group(id)
	if g == nil && st.Len() >= maxGroups {
		return nil, kerr.PolicyViolation
	}
	var records []Record
	now := c.now().UnixMilli()
	for _, o := range offsets {
		p := Partition{Topic: t.Name, ID: o.Partition}
		if g != nil && (g.unstable(p) || (g.Offsets[p].TopicID == t.ID && (!o.Rewind || g.Offsets[p].Offset <= o.Offset))) {
			continue
		}
		records = append(records, offsetRecord(id, p, Offset{
			Offset: o.Offset, LeaderEpoch: -1, Metadata: string(o.Metadata), CommitTime: now, ExpireTime: -1,
			TopicID: t.ID,
		}))
	}
	return records, nil
}
