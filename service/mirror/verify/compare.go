package verify

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"math"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/protocol/record"
)

// defaultMaxSuspects limits the keys that the comparison of one compacted partition keeps in memory.
const defaultMaxSuspects = 500_000

// comparison compares the offsets [from, until) of one partition. It is used by one goroutine.
//
// In a partition that is not compacted, both sides must have the same records. In a compacted partition, each side
// removes records on its own schedule, so a record may exist on one side only. Its key is then a suspect, until both
// sides have a later record with that key. For the suspects that remain, a second pass finds each side's last record:
// both sides must have the same one, or the key must be deleted on both.
type comparison struct {
	source, mirror log
	from, until    int64
	compacted      bool
	maxSuspects    int
	report         func(api.Verification) // receives the counts since its last call
	differs        func(offset int64, kind api.DifferenceKind)

	unreported api.Verification
	// suspects holds the suspects whose hash is in [lowKey, highKey]. If there are too many, the range is halved, and
	// the partition is read again for the other keys.
	suspects        map[uint64]struct{}
	lowKey, highKey uint64
}

func (c *comparison) run(ctx context.Context) error {
	defer c.flush()
	for {
		c.suspects, c.highKey = map[uint64]struct{}{}, math.MaxUint64
		if err := c.merge(ctx); err != nil {
			return err
		}
		if err := c.checkSuspects(ctx); err != nil || c.highKey == math.MaxUint64 {
			return err
		}
		c.lowKey = c.highKey + 1
	}
}

func (c *comparison) flush() {
	c.report(c.unreported)
	c.unreported = api.Verification{}
}

func (c *comparison) open(l log) *cursor {
	return &cursor{log: l, next: c.from, read: func(n int) {
		c.unreported.Bytes += int64(n)
		c.flush()
	}}
}

// merge reads both sides in the order of their offsets. Only its first run counts records and reports differences.
func (c *comparison) merge(ctx context.Context) error {
	source, mirror := c.open(c.source), c.open(c.mirror)
	first, position := c.lowKey == 0, c.from
	// advance records that all offsets below to have been handled.
	advance := func(to, records int64) {
		to = min(to, c.until)
		if first && to > position {
			c.unreported.Deleted += max(0, min(max(source.start, mirror.start), to)-position)
			c.unreported.Compared += to - position
			c.unreported.Records += records
			position = to
		}
	}
	for {
		if err := cmp.Or(source.fill(ctx, c.until), mirror.fill(ctx, c.until)); err != nil {
			return err
		}
		if b := source.batch; c.sameBatch(source, mirror) {
			if source.aborted || b.Control() {
				advance(b.NextOffset(), 0)
			} else {
				advance(b.NextOffset(), int64(b.Count()))
			}
			source.batch, mirror.batch = nil, nil
			continue
		}

		s, inSource, sourceErr := source.peek(ctx, c.until)
		m, inMirror, mirrorErr := mirror.peek(ctx, c.until)
		deletedBelow := max(source.start, mirror.start)
		switch {
		case sourceErr != nil || mirrorErr != nil:
			return cmp.Or(sourceErr, mirrorErr)
		case !inSource && !inMirror:
			advance(c.until, 0)
			return nil
		case inSource && inMirror && s.offset == m.offset:
			advance(s.offset+1, c.onBothSides(s, m, first))
			source.pop()
			mirror.pop()
		case !inMirror || (inSource && s.offset < m.offset):
			c.onOneSide(s, api.RecordMissing, deletedBelow)
			advance(s.offset+1, 0)
			source.pop()
		default:
			c.onOneSide(m, api.RecordExtra, deletedBelow)
			advance(m.offset+1, 0)
			mirror.pop()
		}
	}
}

// sameBatch reports whether both cursors are at the same whole batch, whose records need not be decoded. Two copies of
// a batch differ only in the leader epoch.
func (c *comparison) sameBatch(source, mirror *cursor) bool {
	const afterEpoch = record.Overhead + 4
	s, m := source.batch, mirror.batch
	if s == nil || m == nil || len(c.suspects) > 0 {
		return false
	}
	whole := s.BaseOffset() >= max(source.from, mirror.from) && s.NextOffset() <= c.until
	return whole && s.BaseOffset() == m.BaseOffset() && source.aborted == mirror.aborted &&
		bytes.Equal(s[afterEpoch:], m[afterEpoch:])
}

// onBothSides compares two records with the same offset. It returns 1 if a consumer receives the same record from both.
func (c *comparison) onBothSides(s, m entry, first bool) int64 {
	if s.visible() && s.hasKey {
		delete(c.suspects, s.key)
	}
	switch {
	case !first: // The first run has counted and reported the record.
	case s.digest != m.digest:
		c.differs(s.offset, api.RecordChanged)
	case s.aborted != m.aborted:
		c.differs(s.offset, api.OutcomeChanged)
	case s.visible():
		return 1
	}
	return 0
}

func (c *comparison) onOneSide(e entry, kind api.DifferenceKind, deletedBelow int64) {
	switch {
	case e.offset < deletedBelow:
	case !c.compacted:
		c.differs(e.offset, kind)
	case e.visible() && e.hasKey && e.key >= c.lowKey && e.key <= c.highKey:
		// Compaction may remove any marker, aborted record or record without a key.
		c.suspects[e.key] = struct{}{}
		for len(c.suspects) > c.maxSuspects {
			c.highKey = c.lowKey + (c.highKey-c.lowKey)/2
			maps.DeleteFunc(c.suspects, func(key uint64, _ struct{}) bool { return key > c.highKey })
		}
	}
}

// lastRecord is the last record with some key on one side.
type lastRecord struct {
	offset int64
	live   bool // the record exists, and is not a tombstone
}

// checkSuspects reports the suspects whose last record differs.
func (c *comparison) checkSuspects(ctx context.Context) error {
	if len(c.suspects) == 0 {
		return nil
	}
	inMirror, mirrorStart, err := c.lastRecords(ctx, c.mirror)
	if err != nil {
		return err
	}
	inSource, sourceStart, err := c.lastRecords(ctx, c.source)
	if err != nil {
		return err
	}
	found := map[int64]api.DifferenceKind{}
	for key := range c.suspects {
		s, inS := inSource[key]
		m, inM := inMirror[key]
		last := max(s.offset, m.offset)
		switch {
		case !s.live && !m.live, inS && inM && s.offset == m.offset:
		case last >= c.until: // A record after the compared range has replaced the suspect.
		case last < max(sourceStart, mirrorStart): // Retention has deleted the record on one side.
		case inS && s.offset == last:
			found[last] = api.RecordMissing
		default:
			found[last] = api.RecordExtra
		}
	}
	for _, offset := range slices.Sorted(maps.Keys(found)) {
		c.differs(offset, found[offset])
	}
	return nil
}

// lastRecords returns the last record of each suspect, and the log start offset. It reads beyond c.until to the current
// end of the log, because compaction also removes a record in favor of one that arrived later.
func (c *comparison) lastRecords(ctx context.Context, l log) (map[uint64]lastRecord, int64, error) {
	found := map[uint64]lastRecord{}
	for reader := c.open(l); ; reader.pop() {
		e, ok, err := reader.peek(ctx, math.MaxInt64)
		if !ok {
			return found, reader.start, err
		}
		if _, suspect := c.suspects[e.key]; suspect && e.visible() && e.hasKey {
			found[e.key] = lastRecord{e.offset, !e.tombstone}
		}
		if e.offset+1 >= reader.page.stable { // A busy partition never returns an empty page.
			return found, reader.start, nil
		}
	}
}
