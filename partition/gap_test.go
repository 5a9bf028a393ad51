package partition

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment"
)

// leaderFrames are the frames of a compacted leader: a configuration, a batch of two records, a gap of the entries
// 3..900 and the offsets 2..5000 over three terms, and a batch.
func leaderFrames() (before, gap, after []byte, g segment.GapInfo) {
	conf := segment.NewEntry{Index: 1, Term: 2, Type: segment.Configuration, Data: testConfiguration()}
	before = segment.AppendFrame(nil, conf, 0)
	before = segment.AppendFrame(before, segment.NewEntry{Index: 2, Term: 2, Type: segment.Batch, Data: batch(2, -1, -1, -1, "a")}, 0)
	g = segment.GapInfo{First: 3, Last: 900, BaseOffset: 2, NextOffset: 5000, Terms: []segment.TermStart{
		{Term: 2, Index: 3, Offset: 2}, {Term: 4, Index: 100, Offset: 700}, {Term: 5, Index: 600, Offset: 4000},
	}}
	gap = segment.AppendFrame(nil, g.Entry(), 2)
	after = segment.AppendFrame(nil, segment.NewEntry{Index: 901, Term: 5, Type: segment.Batch, Data: batch(1, -1, -1, -1, "z")}, 5000)
	return before, gap, after, g
}

// feed is what the transport and Raft do with a leader's frames.
func feed(t *testing.T, p *Partition, first uint64, count int, frames ...[]byte) []*raft.Log {
	t.Helper()
	var payload []byte
	for _, b := range frames {
		payload = append(payload, b...)
	}
	logs, err := p.Group().DecodeEntries(first, count, payload)
	testkit.Must(t, err)
	if len(logs) != count {
		t.Fatalf("%d logs of %d entries", len(logs), count)
	}
	for i, l := range logs {
		if l.Index != first+uint64(i) {
			t.Fatalf("log %d has index %d", i, l.Index)
		}
	}
	return logs
}

// A follower stores the leader's whole gap at the first request that covers it, without the entries that it already
// has, and accepts the entries after it.
func TestGapStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before, gap, after, g := leaderFrames()
		for _, ownUpTo := range []uint64{2, 3, 4} { // what the follower has of the leader's entries before they were compacted
			c := newTestCluster(t, 1)
			c.members[0].boot = false
			p := c.start(c.members[0])
			store := &p.store
			testkit.Must(t, store.StoreLogs(feed(t, p, 1, 2, before)))
			offset := int64(2)
			for i := uint64(3); i <= ownUpTo; i++ {
				own := segment.AppendFrame(nil, segment.NewEntry{Index: i, Term: 2, Type: segment.Batch, Data: batch(3, -1, -1, -1, "b")}, offset)
				testkit.Must(t, store.StoreLogs(feed(t, p, i, 1, own)))
				offset += 3
			}
			logs := feed(t, p, ownUpTo+1, 200, gap)
			for _, l := range logs {
				if l.Term != g.TermAt(l.Index) {
					t.Fatalf("entry %d has term %d", l.Index, l.Term)
				}
			}
			testkit.Must(t, store.StoreLogs(logs))
			if p.log.LastIndex() != 900 || p.log.NextOffset() != 5000 {
				t.Fatalf("the log ends at entry %d, offset %d", p.log.LastIndex(), p.log.NextOffset())
			}
			for i := ownUpTo + 201; i < 880; i += 200 { // Raft goes on through the gap
				testkit.Must(t, store.StoreLogs(feed(t, p, i, int(min(200, 880-i)), gap)))
			}
			testkit.Must(t, store.StoreLogs(feed(t, p, 880, 22, gap, after)))
			if p.log.LastIndex() != 901 || p.log.NextOffset() != 5001 {
				t.Fatalf("the log ends at entry %d, offset %d", p.log.LastIndex(), p.log.NextOffset())
			}
			for i := uint64(3); i <= 901; i++ {
				var l raft.Log
				testkit.Must(t, store.GetLog(i, &l))
				want := uint64(5)
				if i < 901 {
					want = g.TermAt(i)
				}
				if l.Term != want || l.Type == raft.LogConfiguration {
					t.Fatalf("entry %d: %+v", i, l)
				}
				if commands := i <= ownUpTo || i >= 900; (l.Type == raft.LogCommand) != commands {
					t.Fatalf("entry %d is of Raft's type %v", i, l.Type)
				}
			}
			c.stopAll()
		}
	})
}

// A new leader with an uncompacted log sends entries that the follower has as a gap. They count as already stored.
func TestGapFromAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before, gap, _, _ := leaderFrames()
		c := newTestCluster(t, 1)
		c.members[0].boot = false
		p := c.start(c.members[0])
		store := &p.store
		testkit.Must(t, store.StoreLogs(feed(t, p, 1, 2, before)))
		testkit.Must(t, store.StoreLogs(feed(t, p, 3, 5, gap)))
		noop := segment.AppendFrame(nil, segment.NewEntry{Index: 8, Term: 2, Type: segment.Noop}, 10)
		testkit.Must(t, store.StoreLogs(feed(t, p, 8, 1, noop)))
		if p.log.LastIndex() != 900 {
			t.Fatalf("the log ends at entry %d", p.log.LastIndex())
		}
		wrong := segment.AppendFrame(nil, segment.NewEntry{Index: 9, Term: 7, Type: segment.Noop}, 10)
		if err := store.StoreLogs(feed(t, p, 9, 1, wrong)); !errors.Is(err, ErrCorrupt) || p.Err() == nil {
			t.Fatalf("an entry of another term in the midst of a gap: %v", err)
		}
	})
}
