package partition

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/segment"
)

// retainAll calls Retain on every replica, as the cluster does.
func (c *testCluster) retainAll() {
	c.t.Helper()
	for _, m := range c.members {
		if m.p != nil {
			if _, err := m.p.Retain(c.t.Context()); err != nil && !errors.Is(err, ErrNotLeader) {
				c.t.Fatal(err)
			}
		}
	}
}

// Rule Q13: the log start passes only settled records, whether age, size, DeleteRecords or an outdated decision moves
// it.
func TestRuleQ13UnsettledRecordsStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic.SegmentBytes, c.topic.RetentionTime, c.topic.RetentionBytes = 500, time.Hour, 0
		l := c.startWithLedgers()
		c.fill(l, 1, 0, 40) // timestamps from 1970
		c.retainAll()
		if at := l.p.LogStart(); at != 0 {
			t.Errorf("the log begins at %d, and nothing is settled", at)
		}
		c.settle(l, 20)
		c.until("settled segments to go", func() bool {
			c.retainAll()
			return l.p.LogStart() > 10 && l.p.Group().FirstIndex() > 10
		})
		before := l.p.LogStart()
		for _, offset := range []int64{21, 40, -1} {
			if at, err := l.p.DeleteRecords(t.Context(), offset); !errors.Is(err, ErrUnsettled) || l.p.LogStart() != before {
				t.Errorf("delete records below %d: %d, %v; the log begins at %d", offset, at, err, l.p.LogStart())
			}
		}
		if at, err := l.p.DeleteRecords(t.Context(), 20); err != nil || at != 20 {
			t.Errorf("delete settled records: %d, %v", at, err)
		}
		// A record is requeued after the leader has decided to delete it.
		c.settle(l, 35)
		c.settle(l, 25)
		if _, err := l.p.propose(t.Context(), encodeLogStart(35)); err != nil {
			t.Fatal(err)
		}
		c.converge()
		for _, m := range c.members {
			if at := m.p.LogStart(); at != 25 {
				t.Errorf("%s: the log begins at %d, the record at 25 is ready", m.r, at)
			}
		}
		c.sameState()
		c.stopAll()
	})
}

// retention.bytes counts only settled records.
func TestRetentionCountsSettledBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.topic.SegmentBytes, c.topic.RetentionBytes = 500, 1500
		l := c.startWithLedgers()
		c.fill(l, 1, 0, 100)
		c.settle(l, 5)
		if c.retainAll(); l.p.LogStart() != 0 {
			t.Errorf("the log begins at %d: only 5 records are settled", l.p.LogStart())
		}
		c.settle(l, 50)
		c.retainAll()
		settled := int64(0)
		for _, s := range l.p.log.Segments() {
			if s.BaseOffset >= l.p.LogStart() && s.NextOffset <= 50 {
				settled += s.Size
			}
		}
		if l.p.LogStart() == 0 || settled < 1500 || settled > 2500 {
			t.Errorf("the log begins at %d, and %d settled bytes are left", l.p.LogStart(), settled)
		}
		c.stopAll()
	})
}

// With retention.ms=0, a segment is deleted soon after its last record is settled, even with an untrusted clock. It
// waits for in-sync followers that do not have it yet, even if their brokers have announced a stop.
func TestSettledSegmentsGoAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic.SegmentBytes, c.topic.RetentionTime = 500, 0
		asked := make(chan *Partition, 1)
		behind := Replica{}
		c.mod = func(o *Options) {
			o.Machine, o.ClockTrusted = &tally{}, func(time.Time) error { return errors.New("far from the others") }
			o.OnSettled = func() {
				select {
				case asked <- c.leading():
				default:
				}
			}
			o.StopEnd = func(node int32) time.Time {
				if node == behind.Node {
					return time.Now().Add(time.Hour)
				}
				return time.Time{}
			}
			lag := o.ReplicaLag
			o.ReplicaLag = func(r Replica) (time.Duration, uint64, bool) {
				d, match, ok := lag(r)
				if r == behind {
					match = min(match, 2)
				}
				return d, match, ok
			}
		}
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 30)
		time.Sleep(time.Minute)
		select {
		case <-asked:
			t.Error("asked for retention with nothing settled")
		default:
		}
		behind = c.members[0].r
		if behind == l.r {
			behind = c.members[1].r
		}
		c.settle(l, 20)
		(<-asked).Retain(t.Context())
		if at := l.p.LogStart(); at != 0 {
			t.Errorf("the log begins at %d, a follower has nothing yet", at)
		}
		behind = Replica{}
		settled := time.Now()
		for l.p.LogStart() < 15 {
			if _, err := (<-asked).Retain(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if d := time.Since(settled); d > 2*reconcileEvery {
			t.Errorf("it took %v", d)
		}
		c.stopAll()
	})
}

// Under any order of leader changes, restarts, retention and rewinds, the log start never passes a needed record, every
// replica has those records, and the states are equal.
func TestLedgerKeepsWhatItNeeds(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rnd := rand.New(rand.NewPCG(seed, 13))
				c := newTestCluster(t, 3)
				c.withLedgers()
				c.topic.SegmentBytes, c.topic.RetentionTime = 400+rnd.Int64N(800), 0
				c.startAll()
				next := 0
				for range 40 {
					l := c.leader()
					start, end := l.p.ledger.Start(), l.p.HighWatermark()
					switch rnd.IntN(8) {
					case 0, 1, 2:
						n := 1 + rnd.IntN(10)
						c.fill(l, 1, next, n)
						next += n
					case 3, 4:
						c.settle(l, start+rnd.Int64N(end-start+1))
					case 5:
						c.settle(l, l.p.LogStart()+rnd.Int64N(start-l.p.LogStart()+1)) // a rewind
					case 6:
						c.retainAll()
					case 7:
						m := c.members[rnd.IntN(3)]
						if rnd.IntN(2) == 0 {
							c.elect(m)
						} else {
							c.stop(m)
							c.start(m)
						}
					}
				}
				c.converge()
				c.sameState()
				for _, m := range c.members {
					needed := m.p.ledger.Start()
					if m.p.LogStart() > needed {
						t.Errorf("%s: the log begins at %d, and %d is needed", m.r, m.p.LogStart(), needed)
					}
					for offset := needed; offset < int64(next); offset++ {
						if b, err := m.p.ReadBatch(offset, int64(next), nil); err != nil || b.BaseOffset() != offset {
							t.Fatalf("%s: the record at %d: %v", m.r, offset, err)
						}
					}
				}
				if !slices.ContainsFunc(c.members, func(m *member) bool { return m.p.Group().FirstIndex() > 1 }) {
					t.Log("nothing was deleted")
				}
				c.stopAll()
			})
		})
	}
}

// Rule Q15: a replica that starts from a checkpoint has the matching ledger before it applies later entries. When it
// leads, no settled record is ready again.
func TestRuleQ15LedgerTravelsWithTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic.SegmentBytes, c.topic.RetentionTime = 500, 0
		l := c.startWithLedgers()
		away := c.members[0]
		if away == l {
			away = c.members[1]
		}
		c.fill(l, 1, 0, 5)
		c.converge()
		c.stop(away)
		for _, m := range c.members { // or it counts as in sync
			c.net.setCut(away.r, m.r, true)
		}
		c.fill(l, 1, 5, 35)
		c.settle(l, 30)
		c.until("the log to begin later", func() bool {
			c.retainAll()
			return l.p.Group().FirstIndex() > 20
		})
		for _, m := range c.members {
			c.net.setCut(away.r, m.r, false)
		}
		c.start(away)
		c.converge()
		if away.p.Group().FirstIndex() != l.p.Group().FirstIndex() {
			t.Fatalf("no checkpoint was sent: the logs begin at %d and %d", away.p.Group().FirstIndex(), l.p.Group().FirstIndex())
		}
		c.sameState()
		if got, want := string(away.p.ledger.Snapshot()), string(l.p.ledger.Snapshot()); got != want {
			t.Errorf("the ledger is %s, the leader's %s", got, want)
		}
		c.elect(away)
		if start := away.p.ledger.Start(); start != 30 {
			t.Errorf("settled to %d, not 30", start)
		}
		c.settle(away, 40)
		c.converge()
		c.sameState()
		c.stopAll()
	})
}

// Power is lost at random sync points, on one replica at a time and then on all, while records are appended, settled
// and deleted. No acknowledged settlement is undone, no unsettled record is lost, and no replica is corrupt.
func TestLedgerPowerLoss(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rnd := rand.New(rand.NewPCG(seed, 15))
				c := newTestCluster(t, 3)
				c.topic.SegmentBytes, c.topic.RetentionTime = 700, 0
				boots := 0
				c.mod = func(o *Options) {
					boots++
					o.Machine, o.BootID = &tally{}, fmt.Sprint("boot ", boots)
				}
				disks := c.disks()
				c.startAll()
				crash := func(ms ...*member) {
					for _, m := range ms {
						m.dead = true
						disks[m] = disks[m].Crash()
					}
					for _, m := range ms {
						c.stop(m)
						m.dead = false
					}
					for _, m := range ms {
						c.start(m)
					}
				}
				appended, settled := int64(0), int64(0) // as answered
				for range 12 {
					c.leader()
					m := c.members[rnd.IntN(3)]
					disks[m].CrashAt(1 + rnd.IntN(30))
					for step := 0; step < 40 && !disks[m].Crashed(); step++ {
						p := c.leading()
						if p == nil {
							continue
						}
						epoch, _ := p.Leading()
						switch end := p.HighWatermark(); rnd.IntN(5) {
						case 0, 1, 2:
							if r := p.Append(batch(1, -1, 0, 0, strings.Repeat("x", 50)), -1, time.Minute).Result(); r.Err == nil {
								appended = max(appended, r.BaseOffset+1)
							}
						case 3:
							// An unanswered settlement may have been committed, and its records deleted. A lower
							// offset would rewind the tally to those records.
							logStart, from := p.LogStart(), p.ledger.Start()
							if from < settled || from < logStart {
								t.Fatalf("settled to %d, but %d was answered, and the log starts at %d", from, settled, logStart)
							}
							to := from + rnd.Int64N(max(end-from, 0)+1)
							if r := p.ProposeIn(epoch, settleTo(to), time.Minute).Result(); r.Err == nil {
								settled = max(settled, to)
							}
						case 4:
							_, _ = p.Retain(t.Context())
						}
					}
					if rnd.IntN(4) == 0 {
						crash(c.members...)
					} else {
						crash(m)
					}
				}
				c.converge()
				c.sameState()
				for _, m := range c.members {
					start, end := m.p.ledger.Start(), m.p.HighWatermark()
					if start < settled || end < appended {
						t.Errorf("%s: settled to %d of %d; answered were %d and %d", m.r, start, end, settled, appended)
					}
					for offset := start; offset < end; offset++ {
						if b, err := m.p.ReadBatch(offset, end, nil); err != nil || b.BaseOffset() != offset {
							t.Fatalf("%s: the record at %d: %v", m.r, offset, err)
						}
					}
				}
				t.Logf("settled to %d of %d, entries %d..%d", settled, appended, c.members[0].p.Group().FirstIndex(), c.members[0].p.Group().LastIndex())
				c.stopAll()
			})
		})
	}
}

// Rule Q12: all replicas lose power under flush.policy=replicated, and one continues alone, despite a crash at any
// operation of its recovery. Its ledger gets the recovery command once, before any other entry, and so do those of the
// rejoining replicas.
func TestRuleQ12LedgerLearnsOfARecovery(t *testing.T) {
	for seed := range uint64(6) {
		synctest.Test(t, func(t *testing.T) {
			c := newPowered(t, 3, seed, false)
			mod := c.mod
			c.mod = func(o *Options) {
				if mod != nil {
					mod(o)
				}
				o.Machine = &tally{}
			}
			c.startAll()
			l := c.leader()
			for i := range 20 {
				c.fill(l, 1, i, 1)
				c.settle(l, int64(i/2))
			}
			c.lose(false, c.members...)
			var best *member
			var top LogPosition
			term := uint64(0)
			for _, m := range c.members {
				s := c.rests(m)
				term = max(term, s.Term)
				if best == nil || s.LastTerm > top.LastTerm || s.LastTerm == top.LastTerm && s.LastIndex > top.LastIndex {
					best, top = m, s
				}
			}
			if seed%2 == 1 { // a crash left the configuration without the command
				o := c.options(best)
				o.Machine = nil
				if err := Recover(o, term+1, top.LastTerm, top.LastIndex); err != nil {
					t.Fatal(err)
				}
			}
			c.recoverKilled(best, term+1, top)
			c.start(best)
			c.leader(best)
			if got := best.p.ledger.(*tally); got.recovered != 1 {
				t.Errorf("seed %d: the ledger was told %d times", seed, got.recovered)
			}
			if e, err := best.p.log.Entry(top.LastIndex + 2); err != nil || e.Type != segment.Command {
				t.Errorf("seed %d: entry %d is a %v (%v)", seed, top.LastIndex+2, e.Type, err)
			}
			c.stopAll()
		})
	}
}

// A queue that was purged, or is consumed as fast as it is filled, deletes its segments promptly instead of one step
// per clock check.
func TestManySettledSegmentsGoSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.topic.SegmentBytes, c.topic.RetentionTime = 300, 0
		asked := make(chan struct{}, 1)
		c.mod = func(o *Options) {
			o.Machine, o.OnSettled = &tally{}, func() {
				select {
				case asked <- struct{}{}:
				default:
				}
			}
		}
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 3*retainStep)
		begun, steps := time.Now(), 0
		c.settle(l, 3*retainStep)
		for l.p.LogStart() < 3*retainStep-3 {
			<-asked
			if more, err := l.p.Retain(t.Context()); err != nil || more {
				t.Fatalf("more %v, %v", more, err)
			}
			steps++
		}
		if d := time.Since(begun); steps < 3 || d > time.Duration(steps+1)*stuckAfter {
			t.Errorf("%d steps in %v", steps, d)
		}
		c.stopAll()
	})
}
