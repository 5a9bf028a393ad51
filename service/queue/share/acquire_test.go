package share

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
)

func TestLimitsOfAnAcquisition(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.set("share.partition.max.record.locks", "100")
	for range 5 {
		w.produce(numbers(30)...)
	}
	c := w.session("g")
	w.gets(c, Limits{Records: 10, Bytes: 100})                                        // no batch fits
	w.gets(c, Limits{Records: 99, Bytes: 100, MinOne: true}, Acquired{0, 29, 1})      // the first one comes all the same
	w.gets(c, upTo(5), Acquired{30, 34, 1})                                           // in the middle of a batch
	w.gets(c, Limits{Records: 30, Bytes: 1 << 20, MinOne: true}, Acquired{35, 89, 1}) // to the end of one
	w.gets(c, upTo(50), Acquired{90, 99, 1})                                          // no more locks
	d, err := c.Acquire(w.key, upTo(50))
	testkit.Must(t, err)
	testkit.Must(t, w.ack(c, Ack{10, 12, Accept}, Ack{20, 20, Release}))
	<-d.Changed[1]
	w.gets(c, upTo(50), Acquired{20, 20, 2}, Acquired{100, 102, 1})
}

// With a limit of 5, the fourth delivery brings half of a batch and the fifth one record.
func TestSuspectRecordsComeInSmallerParts(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.set("share.delivery.count.limit", "5")
	w.produce(numbers(16)...)
	c := w.session("g")
	for _, want := range []Acquired{{0, 15, 1}, {0, 15, 2}, {0, 15, 3}, {0, 7, 4}, {0, 0, 5}, {1, 1, 5}} {
		w.gets(c, upTo(100), want)
		testkit.Must(t, w.ack(c, Ack{want.First, want.Last, Release}))
	}
	w.stands("g", 2, 14)
}

// A record that has failed goes to another session first. If none takes it, it comes back to the same one.
func TestOthersGetAFailedRecordFirst(t *testing.T) {
	testbed.Simulate(t, testOthersGetAFailedRecordFirst)
}

func testOthersGetAFailedRecordFirst(t *testing.T) {
	w := newWorld(t, 1, nil)
	w.produce(numbers(2)...)
	c, d := w.session("g"), w.session("g")
	w.gets(c, upTo(2), Acquired{0, 1, 1})
	w.gets(d, upTo(2))
	released := time.Now()
	testkit.Must(t, w.ack(c, Ack{0, 1, Release}))
	w.gets(d, upTo(1), Acquired{0, 0, 2})
	for {
		got, err := c.Acquire(w.key, upTo(2))
		testkit.Must(t, err)
		if got.Release(); got.Records > 0 {
			break
		}
		<-got.Changed[1]
	}
	if kept := time.Since(released); kept < othersFirst {
		t.Errorf("it came back after %v", kept)
	}
}

func TestLocksRunOutUnlessRenewed(t *testing.T) {
	testbed.Simulate(t, testLocksRunOutUnlessRenewed)
}

func testLocksRunOutUnlessRenewed(t *testing.T) {
	w := newWorld(t, 1, nil)
	w.set("share.record.lock.duration.ms", "60000")
	w.produce(numbers(3)...)
	c, d := w.session("g"), w.session("g")
	w.gets(c, upTo(2), Acquired{0, 1, 1})
	w.set("share.record.lock.duration.ms", "1000")
	w.gets(c, upTo(1), Acquired{2, 2, 1})
	testkit.Must(t, w.ack(c, Ack{1, 1, Renew})) // a renewal gives the duration that is set now
	testkit.Until(t, "two locks run out", func() bool { return c.s.counts[expiredLocks].Load() == 2 })
	w.gets(d, upTo(3), Acquired{1, 2, 2})
	if err := w.ack(c, Ack{1, 1, Accept}); !errors.Is(err, ErrNotHeld) {
		t.Errorf("a late acknowledgement: %v", err)
	}
	w.set("share.renew.acknowledge.enable", "false")
	if err := w.ack(c, Ack{0, 0, Renew}); !errors.Is(err, ErrNoRenew) {
		t.Errorf("a renewal: %v", err)
	}
	testkit.Must(t, w.ack(c, Ack{0, 0, Accept}))
}

func TestLogStartPassesALedger(t *testing.T) { testbed.Simulate(t, testLogStartPassesALedger) }

func testLogStartPassesALedger(t *testing.T) {
	w := newWorld(t, 1, nil)
	w.createTopic("dlq.t", map[string]string{takesLetters: "true"})
	w.set("errors.deadletterqueue.topic.name", "dlq.t", "errors.deadletterqueue.copy.record.enable", "true")
	w.produce(numbers(10)...)
	c := w.session("g")
	w.gets(c, upTo(4), Acquired{0, 3, 1})
	w.refuseLetters(errors.New("no room"))
	wait, err := c.Acknowledge(w.key, []Ack{{1, 1, Reject}, {2, 2, Release}})
	testkit.Must(t, err)
	testkit.Until(t, "an attempt has failed", func() bool { return c.s.counts[failedLetters].Load() > 0 })
	_, err = w.leader().log.DeleteRecords(w.ctx, 7)
	testkit.Must(t, err)
	w.gets(c, upTo(10), Acquired{7, 9, 1})
	testkit.Must(t, w.ack(c, Ack{3, 3, Accept}))
	w.refuseLetters(nil)
	testkit.Must(t, wait(w.ctx))
	testkit.Until(t, "the rejected record is settled", func() bool { return w.leader().offsets(w.ctx, "g").Start > 1 })
	if got := w.written(); got != "1:" {
		t.Errorf("letters: %q", got)
	}
	w.stands("g", 7, 3)
}

// Sessions acquire, acknowledge and close at random. No record is held by two of them. Each delivery has the next count
// and includes its batch. No record is delivered after it was accepted or rejected, or has failed three times. In the
// end, each record was accepted or dead-lettered once.
func TestRandomSessions(t *testing.T) { testbed.Simulate(t, testRandomSessions) }

func testRandomSessions(t *testing.T) {
	for seed := range uint64(3) {
		rnd := rand.New(rand.NewPCG(seed, 3))
		w := newWorld(t, 1, nil)
		w.createTopic("dlq.t", map[string]string{takesLetters: "true"})
		w.set("share.delivery.count.limit", "3", "share.partition.max.record.locks", "100", "share.record.lock.duration.ms", "60000",
			"errors.deadletterqueue.topic.name", "dlq.t")
		m := &model{w: w, rnd: rnd, sessions: []*Session{w.session("g"), w.session("g"), w.session("g")}}
		for range 300 {
			if rnd.IntN(5) == 0 {
				n := 1 + rnd.IntN(20)
				w.produce(numbers(n)...)
				m.records = append(m.records, make([]modelRecord, n)...)
			}
			m.step()
		}
		for slices.ContainsFunc(m.records, func(r modelRecord) bool { return !r.over }) && w.ctx.Err() == nil {
			m.step()
		}
		testkit.Until(t, "all letters", func() bool { return w.leader().offsets(w.ctx, "g").Lag == 0 })
		if len(w.letters) != m.dead || len(slices.Compact(slices.Sorted(slices.Values(w.letters)))) != m.dead {
			t.Errorf("seed %d: %d letters for %d dead records", seed, len(w.letters), m.dead)
		}
	}
}

type model struct {
	w        *world
	rnd      *rand.Rand
	sessions []*Session
	records  []modelRecord
	dead     int
}

type modelRecord struct {
	holder     *Session
	deliveries int16
	over       bool
}

func (m *model) step() {
	i := m.rnd.IntN(len(m.sessions))
	c := m.sessions[i]
	switch n := m.rnd.IntN(20); {
	case n < 10:
		m.acquire(c)
	case n < 19:
		var acks []Ack
		for offset := range m.records {
			if r := &m.records[offset]; r.holder == c && m.rnd.IntN(4) > 0 {
				outcome := []Outcome{Accept, Accept, Accept, Release, Release, Reject, Renew}[m.rnd.IntN(7)]
				acks = append(acks, Ack{int64(offset), int64(offset), outcome})
				m.end(r, outcome)
			}
		}
		testkit.Must(m.w.t, m.w.ack(c, acks...))
	default:
		c.Close()
		m.sessions[i] = m.w.session("g")
		for offset := range m.records {
			if r := &m.records[offset]; r.holder == c {
				m.end(r, Release)
			}
		}
	}
}

func (m *model) end(r *modelRecord, outcome Outcome) {
	if outcome == Renew {
		return
	}
	r.holder, r.over = nil, outcome != Release || r.deliveries == 3
	if r.over && outcome != Accept {
		m.dead++
	}
}

func (m *model) acquire(c *Session) {
	t := m.w.t
	limits := Limits{Records: 1 + m.rnd.Int64N(40), Strict: m.rnd.IntN(2) == 0, Bytes: m.rnd.IntN(2000), MinOne: true}
	d, err := c.Acquire(m.w.key, limits)
	testkit.Must(t, err)
	defer d.Release()
	testkit.Must(t, d.Wait(m.w.ctx))
	sent := map[int64]bool{}
	for _, r := range d.Batches {
		data := make([]byte, r.Len)
		_, err := r.File.ReadAt(data, r.Pos)
		testkit.Must(t, err)
		for len(data) > 0 {
			b, err := record.Check(data)
			testkit.Must(t, err)
			for offset := b.BaseOffset(); offset <= b.LastOffset(); offset++ {
				sent[offset] = true
			}
			data = data[len(b):]
		}
	}
	if limits.Strict && d.Records > limits.Records {
		t.Fatalf("%d records with %+v", d.Records, limits)
	}
	for _, a := range d.Acquired {
		for offset := a.First; offset <= a.Last; offset++ {
			r := &m.records[offset]
			if r.holder != nil || r.over || r.deliveries+1 != a.Deliveries || !sent[offset] {
				t.Fatalf("offset %d comes in delivery %d, its batch %v; it was %+v", offset, a.Deliveries, sent[offset], *r)
			}
			r.holder, r.deliveries = c, a.Deliveries
		}
	}
}
