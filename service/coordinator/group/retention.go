package group

import (
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Committed offsets are deleted with their topic, or offsets.retention.minutes after their group became empty. If the
// group never had members or no longer subscribes to the topic, the retention period starts at the commit. Unless
// that setting is given, an offset also stays for as long as a group could continue from it. An empty
// group is deleted with its last offset. The coordinator logs these deletions as tombstones.

// janitor deletes expired offsets and the offsets of deleted topics, for as long as this broker leads the partition.
func (s *shard) janitor() {
	c := s.c
	look, poll := time.NewTimer(c.config().OffsetsRetentionCheckInterval()), time.NewTicker(c.imagePoll)
	defer look.Stop()
	defer poll.Stop()
	seen := c.image()
	var unknown map[meta.TopicID]struct{}
	for {
		select {
		case <-s.lead.Context().Done():
			return
		case <-poll.C:
			img := c.image()
			if gone := deletedTopics(seen, img); len(gone) > 0 {
				s.forgetTopics(gone)
			}
			seen = img
		case <-look.C:
			if err := c.checkClock(); err != nil {
				c.log.Warn("Expiry of committed offsets is suspended", "err", err)
			} else {
				s.expireOffsets(c.clock())
			}
			unknown = s.unknownTopics(unknown)
			look.Reset(c.config().OffsetsRetentionCheckInterval())
		}
	}
}

// checkClock returns an error if this broker's clock differs so much from the other brokers' clocks that nothing may
// expire (safety rule 19).
func (c *Coordinator) checkClock() error {
	n := c.node.Load()
	if n == nil {
		return nil
	}
	_, err := (*n).Clock()
	return err
}

// deletedTopics returns the topics that are in the older image but not in the newer one. Topic IDs are never reused.
func deletedTopics(older, newer *meta.Image) map[meta.TopicID]struct{} {
	if older == newer {
		return nil
	}
	gone := map[meta.TopicID]struct{}{}
	for _, c := range newer.TopicChanges(older) {
		if c.New == nil {
			gone[c.ID()] = struct{}{}
		}
	}
	return gone
}

// unknownTopics deletes the offsets of topics that are missing from the metadata in two consecutive checks. Such topics
// were deleted while this partition had no leader. It returns the topics that are missing now, for the next check.
//
// One check is not enough, because this broker may not know a new topic yet. The check is skipped while there is no
// controller, because the metadata may be stale.
func (s *shard) unknownTopics(before map[meta.TopicID]struct{}) map[meta.TopicID]struct{} {
	n := s.c.node.Load()
	if n == nil || (*n).Controller() < 0 {
		return nil
	}
	img := s.c.image()
	now, twice := map[meta.TopicID]struct{}{}, map[meta.TopicID]struct{}{}
	note := func(id meta.TopicID) {
		if id == (meta.TopicID{}) || img.TopicByID(id) != nil {
			return
		}
		now[id] = struct{}{}
		if _, ok := before[id]; ok {
			twice[id] = struct{}{}
		}
	}
	s.lead.View(func(st *State) {
		st.Groups(func(g *Group) {
			for _, o := range g.Offsets {
				note(o.TopicID)
			}
			if g.Share != nil {
				for id := range g.Share.Topics {
					note(id)
				}
			}
		})
	})
	if len(twice) > 0 {
		s.forgetTopics(twice)
	}
	return now
}

// forgetTopics deletes the offsets of deleted topics. It skips partitions with a pending transactional offset. That
// offset may belong to a new topic with the same name, and the tombstone would delete it too. After the transaction,
// unknownTopics removes the skipped offsets.
func (s *shard) forgetTopics(gone map[meta.TopicID]struct{}) {
	s.forgetShareTopics(gone)
	of := func(g *Group) (ps []Partition) {
		for p, o := range g.Offsets {
			if _, ok := gone[o.TopicID]; ok && !g.unstable(p) {
				ps = append(ps, p)
			}
		}
		return ps
	}
	var ids []string
	s.lead.View(func(st *State) {
		st.Groups(func(g *Group) {
			if len(of(g)) > 0 {
				ids = append(ids, g.ID)
			}
		})
	})
	for _, id := range ids {
		s.withExclusive(s.group(id), func(*group) {
			records := s.tombstones(id, of)
			if err := s.appendAll(records); err != nil {
				s.c.log.Warn("Cannot delete the offsets of deleted topics", "group", id, "err", err)
			} else {
				s.c.log.Info("Deleted the offsets of deleted topics", "group", id, "offsets", len(records))
			}
		})
	}
}

// tombstones returns a tombstone for each offset that the function `which` selects. It requires the group's exclusive
// lock.
func (s *shard) tombstones(id string, which func(*Group) []Partition) (records []Record) {
	s.lead.View(func(st *State) {
		if r := st.Group(id); r != nil {
			for _, p := range which(r) {
				records = append(records, offsetTombstone(id, p))
			}
		}
	})
	return records
}

// expireOffsets deletes expired offsets, and empty groups that have no offsets left.
func (s *shard) expireOffsets(now time.Time) {
	starts := logStarts{}
	pass := func() {
		for _, id := range slices.Sorted(maps.Keys(s.ids())) {
			if s.lead.Context().Err() != nil {
				return
			}
			s.withExclusive(s.group(id), func(g *group) { s.expireGroup(g, now, starts) })
		}
	}

	// The first pass notes the log starts that it needs. Their leaders may be slow, so they are asked without a lock.
	pass()
	if len(starts) > 0 {
		s.lookUp(starts)
		pass()
	}
}

// logStarts holds the log starts of partitions. A start that is not known is 0, which keeps every offset.
type logStarts map[meta.PartitionKey]int64

// lookUp asks the leaders for the log starts of the partitions in starts.
func (s *shard) lookUp(starts logStarts) {
	n := s.c.node.Load()
	if n == nil {
		return
	}
	for key, offsets := range (*n).Offsets(s.lead.Context(), slices.Collect(maps.Keys(starts))) {
		starts[key] = offsets.Start
	}
}

// usable reports whether an offset is kept because a group could still continue from it. Without the offset, most
// clients would skip the records that they have not read. It adds the partition to starts.
func (s *shard) usable(p Partition, o Offset, starts logStarts) bool {
	t := s.c.image().Topic(p.Topic)
	if !s.c.config().OffsetsLastAsRecordsDo() || o.ExpireTime >= 0 || o.Offset < 0 || t == nil {
		return false
	}
	key := meta.PartitionKey{Topic: t.ID, Partition: p.ID}
	start, noted := starts[key]
	if !noted {
		starts[key] = 0
	}
	return o.Offset >= start
}

func (s *shard) expireGroup(g *group, now time.Time, starts logStarts) {
	left := 0
	records := s.tombstones(g.id, func(r *Group) (old []Partition) {
		for p, o := range r.Offsets {
			if !r.unstable(p) && s.offsetExpired(g, r, p.Topic, o, now) && !s.usable(p, o, starts) {
				old = append(old, p)
			}
		}
		left = len(r.Offsets) + len(r.Pending) - len(old)
		if r.Share != nil { // share group offsets do not expire
			left += len(r.Share.Topics)
		}
		return old
	})
	if err := s.appendAll(records); err != nil {
		s.c.log.Warn("Cannot delete expired offsets", "group", g.id, "err", err)
		return
	}
	if s.c.expired.Add(int64(len(records))); len(records) > 0 {
		s.c.log.Info("Deleted expired offsets", "group", g.id, "offsets", len(records))
	}
	if l, ok := s.describe(g); ok && left == 0 && l.state == phaseEmpty.String() && len(g.classic.pending) == 0 {
		if err := s.deleteGroup(g); err != nil {
			s.c.log.Warn("Cannot delete an empty group", "group", g.id, "err", err)
		}
	}
}

// offsetExpired reports whether an offset's retention period has ended.
//
// In an empty group, the period starts when the group became empty, or at the commit if that was later. If the group
// never had members, it starts at the commit. It also starts at the commit in a stable consumer group or a KIP-848
// group that does not subscribe to the topic. In other groups with members, offsets do not expire.
func (s *shard) offsetExpired(g *group, r *Group, topic string, o Offset, now time.Time) bool {
	if s.c.image().Topic(topic).OnHold() {
		return false
	}
	k := g.classic
	if s.subscribed(g, r, topic) {
		return false
	}
	since := o.CommitTime
	if r.Consumer != nil && k.idle() {
		since = max(since, r.Consumer.Since)
	} else {
		switch {
		case k.protocolType == "": // nobody ever joined
		case k.phase == phaseEmpty:
			since = max(since, k.since)
		case k.phase == phaseStable && k.protocolType == consumerProtocol && k.subscribed != nil:
		default:
			return false
		}
	}
	if o.ExpireTime >= 0 {
		return now.UnixMilli() >= o.ExpireTime
	}
	return now.UnixMilli()-since >= s.c.config().OffsetsRetention().Milliseconds()
}
