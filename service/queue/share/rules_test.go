package share

import (
	"context"
	"errors"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/segment"
)

// Rule S1: a data directory gets format 4 with its first frame, and not before. Settlements and delivery counts survive
// kills.
func TestRuleS1LedgerSurvivesKills(t *testing.T) {
	testbed.Simulate(t, testRuleS1LedgerSurvivesKills)
}

func testRuleS1LedgerSurvivesKills(t *testing.T) {
	w := newWorld(t, 3, nil)
	formats := func(want int) {
		t.Helper()
		for _, dir := range w.dirs {
			if id, err := datadir.Read(vfs.OS(), dir); err != nil || id.Format != want {
				t.Fatalf("format %d, want %d: %v", id.Format, want, err)
			}
		}
	}
	w.produce(numbers(10)...)
	w.set("share.delivery.count.limit", "2")
	w.stands("g", -1, -1)
	formats(datadir.FormatVersion)
	c := w.session("g")
	w.gets(c, upTo(6), Acquired{0, 5, 1})
	testkit.Must(t, w.ack(c, Ack{0, 1, Accept}, Ack{3, 3, Accept}))
	w.agree()
	formats(datadir.SharesFormat)

	for delivery := int16(2); delivery <= 4; delivery++ { // beyond the limit: none of them has failed
		dead := w.index(w.leader())
		w.kill(dead)
		w.gets(w.session("g"), upTo(3), Acquired{2, 2, delivery}, Acquired{4, 5, delivery})
		w.start(dead)
		w.agree()
	}
	w.stands("g", 2, 7)
}

// Rule S2: a leader without a majority sends no record, and confirms no acknowledgement.
func TestRuleS2NothingCountsBeforeItsCommit(t *testing.T) {
	testbed.Simulate(t, testRuleS2NothingCountsBeforeItsCommit)
}

func testRuleS2NothingCountsBeforeItsCommit(t *testing.T) {
	w := newWorld(t, 3, nil)
	w.produce(numbers(4)...)
	c, l := w.session("g"), w.leader()
	w.gets(c, upTo(2), Acquired{0, 1, 1})
	for i := range w.brokers {
		if i != w.index(l) {
			w.kill(i)
		}
	}
	ctx, cancel := context.WithTimeout(w.ctx, 500*time.Millisecond)
	defer cancel()
	d, err := c.Acquire(w.key, upTo(2))
	defer d.Release()
	for range 2 { // the second one changes nothing, and depends on the first
		if wait, err := c.Acknowledge(w.key, []Ack{{0, 1, Accept}}); err == nil && wait(ctx) == nil {
			t.Error("an acknowledgement is confirmed")
		}
	}
	if err == nil && d.Wait(ctx) == nil {
		t.Errorf("%v may be sent", d.Acquired)
	}
}

// Rule S2: the changes of a failed frame are discarded, and the leader continues.
func TestRuleS2BooksAreMadeAnew(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.produce(numbers(4)...)
	c, l := w.session("g"), w.leader()
	w.gets(c, upTo(4), Acquired{0, 3, 1})
	b := l.sharePartition("g")
	b.mu.Lock()
	b.ledger.write(span{first: 0, last: 1})
	failing := l.submit(func(c *commit) { c.frame = append(c.frame, make([]byte, 2<<20)...) }) // too large for the log
	b.mu.Unlock()
	if failing.wait(w.ctx) == nil {
		t.Fatal("the frame was logged")
	}
	w.gets(w.session("g"), upTo(4), Acquired{0, 3, 2})
}

// Rule S3: a session cannot acknowledge another session's records, and one invalid range fails the whole request.
func TestRuleS3OnlyTheHolderAcknowledges(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.produce(numbers(8)...)
	c, d := w.session("g"), w.session("g")
	w.gets(c, upTo(3), Acquired{0, 2, 1})
	w.gets(d, upTo(3), Acquired{3, 5, 1})
	for _, acks := range [][]Ack{{{3, 3, Release}}, {{2, 3, Accept}}, {{0, 0, Accept}, {6, 6, Accept}}, {{0, 1<<63 - 1, Accept}}} {
		if err := w.ack(c, acks...); !errors.Is(err, ErrNotHeld) {
			t.Errorf("%v: %v", acks, err)
		}
	}
	w.stands("g", 0, 8)
	testkit.Must(t, w.ack(c, Ack{0, 0, Accept}, Ack{2, 2, Accept}))
	testkit.Must(t, w.ack(d, Ack{0, 0, Release})) // below the start offset
	if err := w.ack(c, Ack{2, 2, Accept}); !errors.Is(err, ErrNotHeld) {
		t.Errorf("twice, above the start offset: %v", err)
	}
	w.stands("g", 1, 6)
}

// Rule S4: a leader that was not notified of a change learns of it with the next session, or from its periodic check.
func TestRuleS4LedgerFollowsTheGrant(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.produce(numbers(10)...)
	old := w.session("g")
	w.gets(old, upTo(5), Acquired{0, 4, 1})
	testkit.Must(t, w.ack(old, Ack{0, 3, Accept}))
	w.grant("g", Grant{ID: 2, Start: 2})
	w.gets(w.session("g"), upTo(2), Acquired{2, 3, 1})
	if err := w.ack(old, Ack{4, 4, Accept}); !errors.Is(err, ErrNotHeld) {
		t.Errorf("a record of the old ledger: %v", err)
	}
	w.gets(old, upTo(1), Acquired{4, 4, 1})

	w.grant("g", Grant{})
	testkit.Until(t, "the ledger is dropped", func() bool { return len(w.leader().m.Snapshot()) == 0 })
	if _, err := old.Acquire(w.key, upTo(1)); !errors.Is(err, ErrNotOpen) {
		t.Errorf("Acquire: %v", err)
	}
	if err := old.Open(w.ctx, w.key); !errors.Is(err, ErrNotGranted) || len(w.leader().sharePartitions()) > 0 {
		t.Errorf("Open: %v, %d books", err, len(w.leader().sharePartitions()))
	}
}

// Rule S5: compaction removes frames. A replica that was offline meanwhile and an empty one both get the same ledgers.
func TestRuleS5CompactionTakesOutFrames(t *testing.T) {
	testbed.Simulate(t, testRuleS5CompactionTakesOutFrames)
}

func testRuleS5CompactionTakesOutFrames(t *testing.T) {
	w := newWorld(t, 3, map[string]string{"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.01"})
	w.grant("gone", Grant{ID: 9, Start: 0})
	w.produce("first")
	w.stands("gone", 0, 1)
	w.agree()
	l := w.leader()
	away := (w.index(l) + 1) % 3
	w.kill(away)
	w.grant("gone", Grant{})
	w.stands("gone", -1, -1)
	dropped := l.log.Applied()

	c := w.session("g")
	w.gets(c, upTo(1), Acquired{0, 0, 1}) // and never acknowledged
	next := int64(1)
	testkit.Until(t, "the frame that dropped a ledger is compacted away", func() bool {
		w.produce("k" + strconv.FormatInt(next%3, 10))
		w.gets(c, upTo(1), Acquired{next, next, 1})
		testkit.Must(t, w.ack(c, Ack{next, next, Accept}))
		next++
		frame, err := l.log.Group().Frame(dropped)
		testkit.Must(t, err)
		e, _, err := segment.ParseFrame(frame)
		testkit.Must(t, err)
		return e.Type == segment.Gap
	})
	w.start(away)
	w.agree()
	w.kill(away)
	testkit.Must(t, os.RemoveAll(w.dirs[away]))
	w.start(away)
	w.agree()
	w.stands("g", 0, 1)

	// A new group gets what compaction has left, and settles the offsets between.
	w.grant("late", Grant{ID: 10, Start: 0})
	late, got := w.session("late"), int64(0)
	for _, a := range w.acquire(late, upTo(next)) {
		got += a.Last - a.First + 1
		testkit.Must(t, w.ack(late, Ack{a.First, a.Last, Accept}))
	}
	if got < 4 || got >= next {
		t.Errorf("a new group gets %d of %d records", got, next)
	}
	w.stands("late", next, 0)
}

// Rule S6: a rejected record stays in the ledger until it is dead-lettered, and the next leader completes that.
func TestRuleS6RecordWaitsForItsLetter(t *testing.T) {
	testbed.Simulate(t, testRuleS6RecordWaitsForItsLetter)
}

func testRuleS6RecordWaitsForItsLetter(t *testing.T) {
	w := newWorld(t, 3, nil)
	w.createTopic("dlq.t", map[string]string{takesLetters: "true"})
	w.set("errors.deadletterqueue.topic.name", "dlq.t", "errors.deadletterqueue.copy.record.enable", "true")
	w.produce(numbers(3)...)
	c, l := w.session("g"), w.leader()
	w.gets(c, upTo(3), Acquired{0, 2, 1})
	w.refuseLetters(errors.New("no room"))
	wait, err := c.Acknowledge(w.key, []Ack{{0, 0, Accept}, {1, 2, Reject}})
	testkit.Must(t, err)
	testkit.Until(t, "two attempts have failed", func() bool { return l.s.counts[failedLetters].Load() >= 2 })
	testkit.Must(t, wait(w.ctx))
	w.stands("g", 1, 2)
	w.gets(c, upTo(3))

	w.kill(w.index(l))
	w.refuseLetters(nil)
	testkit.Until(t, "the letters", func() bool { return w.written() == "1:v1 2:v2" })
	testkit.Until(t, "their records are settled", func() bool { return w.leader().offsets(w.ctx, "g").Start == 3 })
}
