package partition

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"
)

// bulky is a tally whose snapshot is larger by the given size while records are unsettled.
type bulky struct {
	tally
	bytes int
}

func (b *bulky) Snapshot() []byte {
	state := b.tally.Snapshot()
	if b.start < b.end {
		state = append(state, bytes.Repeat([]byte{' '}, b.bytes)...)
	}
	return state
}

// Segments that are full of commands are closed, checkpointed, and deleted once the earlier records are settled. A
// restart reads only the last one.
func TestCommandsFillSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic.SegmentBytes, c.topic.RetentionTime = 2000, 0
		l := c.startWithLedgers()
		c.fill(l, 1, 0, 3)
		for range 400 {
			c.settle(l, 2)
			time.Sleep(100 * time.Millisecond)
		}
		c.converge()
		for _, m := range c.members {
			if n := len(m.p.log.Segments()); n < 5 {
				t.Errorf("%s has %d segments of %d bytes in all", m.r, n, m.p.log.Size())
			}
			for offset := int64(3); offset < m.p.HighWatermark(); offset++ {
				if b, err := m.p.ReadBatch(offset, offset+1, nil); err != nil || !b.Control() || b.ProducerID() >= 0 {
					t.Errorf("%s: offset %d: %v", m.r, offset, err)
				}
			}
		}
		c.sameState()
		f := c.members[0]
		last := f.p.log.Segments()[len(f.p.log.Segments())-1].FirstIndex
		c.stop(f)
		c.start(f)
		if at := f.p.captured.index; at+1 < last {
			t.Errorf("the start went back to entry %d, the last segment begins at %d", at, last)
		}
		l = c.leader()
		c.settle(l, l.p.HighWatermark())
		c.until("the segments to go", func() bool {
			c.retainAll()
			return l.p.Group().FirstIndex() >= last
		})
		c.stopAll()
	})
}

// A large ledger is checkpointed when the log has grown by four times its size. Once it is small again, every segment
// gets a checkpoint, and the log start advances.
func TestLargeLedgersAreKeptSeldom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.mod = func(o *Options) { o.Machine = &bulky{bytes: 4000} }
		c.topic.SegmentBytes, c.topic.RetentionTime = 500, 0
		c.startAll()
		l := c.leader()
		kept := map[uint64]bool{}
		look := func() {
			synctest.Wait()
			for _, i := range checkpointFiles(t, l.dir) {
				kept[i] = true
			}
		}
		for i := range 300 {
			c.fill(l, 1, i, 1)
			look()
		}
		segments, size := len(l.p.log.Segments()), l.p.log.Size()
		if most := int(size/(4*4000)) + 2; len(kept) > most || len(kept) < 2 {
			t.Errorf("%d checkpoints of 4000 bytes for %d segments of %d bytes in all, at most %d are wanted", len(kept), segments, size, most)
		}
		c.settle(l, 300)
		c.fill(l, 1, 300, 30)
		c.settle(l, 330)
		c.until("the log to begin later", func() bool {
			c.retainAll()
			return l.p.LogStart() > 290 && len(l.p.log.Segments()) < 5
		})
		c.stopAll()
		c.startAll()
		if l = c.leader(); l.p.ledger.Start() != 330 {
			t.Errorf("settled to %d after a restart", l.p.ledger.Start())
		}
		c.stopAll()
	})
}
