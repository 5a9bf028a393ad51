package partition

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// tally is a small ledger. An eight-byte command gives the offset up to which all records are settled. It keeps a
// checksum of all its input, so replicas with different input have different states.
type tally struct {
	mu         sync.Mutex
	start, end int64
	told       uint32
	data       int // bytes of batches
	recovered  int // number of recovery commands
}

var _ Ledger = (*tally)(nil)

func (l *tally) HeadersOnly() bool { return true }

func (l *tally) Recovered() []byte { return settleTo(recoveredMark) }

func (l *tally) Purge(int64) []byte { return nil }

func (l *tally) Purged() int64 { return 0 }

// recoveredMark is what the command Recovered settles to. No log is so long.
const recoveredMark = 1 << 60

func (l *tally) Start() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.start
}

func (l *tally) Apply(e segment.Entry, data []byte) any {
	l.mu.Lock()
	defer l.mu.Unlock()
	line := fmt.Appendf(nil, "%d %d %d %d-%d %d %x", e.Index, e.Term, e.Type, e.BaseOffset, e.NextOffset, e.Size, e.Header)
	if e.Type == segment.Command {
		if bytes.Equal(data, l.Recovered()) {
			l.recovered++
		}
		l.start = min(int64(binary.BigEndian.Uint64(data)), l.end)
		line = append(line, data...)
	} else {
		l.end = e.NextOffset
		l.data += len(data)
	}
	l.told = crc32.Update(l.told, castagnoli, line)
	return l.start
}

func (l *tally) Snapshot() []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return fmt.Appendf(nil, "%d %d %d %d", l.start, l.end, l.told, l.recovered)
}

func (l *tally) Restore(b []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.start, l.end, l.told, l.recovered = 0, 0, 0, 0
	if b == nil {
		return nil
	}
	_, err := fmt.Sscanf(string(b), "%d %d %d %d", &l.start, &l.end, &l.told, &l.recovered)
	return err
}

func settleTo(offset int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(offset)) }

// withLedgers gives each replica a tally.
func (c *testCluster) withLedgers() {
	c.mod = func(o *Options) { o.Machine = &tally{} }
}

// startWithLedgers starts all replicas with tallies, and returns the leader.
func (c *testCluster) startWithLedgers() *member {
	c.t.Helper()
	c.withLedgers()
	c.startAll()
	return c.leader()
}

// settle has the leader settle all records below offset.
func (c *testCluster) settle(m *member, offset int64) {
	c.t.Helper()
	epoch, _ := m.p.Leading()
	if r := m.p.ProposeIn(epoch, settleTo(offset), time.Minute).Result(); r.Err != nil || r.Response != offset {
		c.t.Fatalf("settle to %d: %+v", offset, r)
	}
}

// A ledger gets the same input on the leader, on followers, after a restart and from a checkpoint, and never gets
// records.
func TestLedgerGetsHeadersOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic.SegmentBytes = 1000
		l := c.startWithLedgers()
		for i := range 10 {
			c.fill(l, 1, i, 1)
			c.settle(l, int64(i+1))
		}
		c.converge()
		c.sameState()
		c.stopAll()
		c.startAll()
		l = c.leader()
		c.fill(l, 1, 10, 3)
		c.converge()
		c.sameState()
		for _, m := range c.members {
			if got := m.p.ledger.(*tally); got.start != 10 || got.end != 13 || got.data != 0 {
				t.Errorf("%s: settled to %d of %d, and got %d bytes of records", m.r, got.start, got.end, got.data)
			}
		}
		c.stopAll()
	})
}

// Rule Q6: what a leader decided is not logged under a later leadership, also when the same replica leads again.
func TestRuleQ6CommandsBelongToTheirEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		l := c.startWithLedgers()
		c.fill(l, 1, 0, 3)
		epoch, _ := l.p.Leading()
		other := c.members[0]
		if other == l {
			other = c.members[1]
		}
		c.elect(other)
		c.elect(l)
		if r := l.p.ProposeIn(epoch, settleTo(3), time.Minute).Result(); !errors.Is(r.Err, ErrNotLeader) {
			t.Errorf("a command of epoch %d: %+v", epoch, r)
		}
		if r := l.p.ProposeIn(-1, settleTo(3), time.Minute).Result(); !errors.Is(r.Err, ErrNotLeader) {
			t.Errorf("a command without an epoch: %+v", r)
		}
		if start := l.p.ledger.Start(); start != 0 {
			t.Errorf("settled to %d", start)
		}
		c.settle(l, 3)
		c.stopAll()
	})
}

// Rule Q17: neither a full disk nor in-flight batches block commands, which have a limited number of their own slots.
func TestRuleQ17CommandsHaveRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		full := error(nil)
		c.mod = func(o *Options) {
			o.Machine, o.DiskFull = &tally{}, func() error { return full }
		}
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 3)
		c.converge()
		full = ErrDiskFull
		if r := l.p.Append(batch(1, -1, 0, 0, "x"), -1, time.Second).Result(); !errors.Is(r.Err, ErrDiskFull) {
			t.Errorf("append: %+v", r)
		}
		c.settle(l, 1)
		full = nil

		for _, m := range c.members { // nothing is committed for a while
			if m != l {
				c.net.setCut(l.r, m.r, true)
			}
		}
		epoch, _ := l.p.Leading()
		var under []*Pending
		for range maxInflight {
			under = append(under, l.p.Append(batch(1, -1, 0, 0, "x"), 1, time.Minute))
		}
		if r := l.p.Append(batch(1, -1, 0, 0, "x"), 1, time.Millisecond).Result(); !errors.Is(r.Err, ErrOverloaded) {
			t.Errorf("one batch too many: %+v", r)
		}
		for range commandSlots {
			under = append(under, l.p.ProposeIn(epoch, settleTo(2), time.Minute))
		}
		if r := l.p.ProposeIn(epoch, settleTo(2), time.Millisecond).Result(); !errors.Is(r.Err, ErrOverloaded) {
			t.Errorf("one command too many: %+v", r)
		}
		for _, m := range c.members {
			c.net.setCut(l.r, m.r, false)
		}
		for i, w := range under {
			if r := w.Result(); r.Err != nil {
				t.Fatalf("%d of %d: %v", i, len(under), r.Err)
			}
		}
		if start := l.p.ledger.Start(); start != 2 {
			t.Errorf("settled to %d", start)
		}
		if r := l.p.ProposeIn(epoch, make([]byte, MaxCommand+1), time.Minute).Result(); !errors.Is(r.Err, record.ErrTooLarge) {
			t.Errorf("a command that is too large: %v", r.Err)
		}
		c.stopAll()
	})
}

// Any replica reads a committed batch, by each of its offsets.
func TestReadBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		l := c.startWithLedgers()
		for i := range 5 {
			c.append(l, batch(3, -1, 0, 0, strings.Repeat("x", 10*i)))
			c.settle(l, int64(i))
		}
		c.converge()
		if _, err := l.p.DeleteRecords(context.Background(), 4); err != nil {
			t.Fatal(err)
		}
		c.converge()
		buf := make([]byte, 0, 100)
		for _, m := range c.members {
			for offset := int64(4); offset < 15; offset++ {
				b, err := m.p.ReadBatch(offset, m.p.HighWatermark(), buf)
				if err != nil {
					t.Fatalf("%s: offset %d: %v", m.r, offset, err)
				}
				if b.BaseOffset() != offset/3*3 || b.Size() != len(b) || !b.CRCValid() {
					t.Errorf("%s: offset %d: a batch at %d of %d bytes", m.r, offset, b.BaseOffset(), len(b))
				}
			}
			for _, offset := range []int64{-1, 3, 15, 16, 1 << 40} {
				if _, err := m.p.ReadBatch(offset, m.p.HighWatermark(), buf); !errors.Is(err, ErrOffsetOutOfRange) {
					t.Errorf("%s: offset %d: %v", m.r, offset, err)
				}
			}
		}
		p := l.p
		c.stopAll()
		if _, err := p.ReadBatch(4, 15, buf); !errors.Is(err, ErrClosed) {
			t.Errorf("after the end: %v", err)
		}
	})
}
