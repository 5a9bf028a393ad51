package partition

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
)

// expectRetryAnswer checks that AnswerRetry and an append give the same answer to a batch, with the error want.
func expectRetryAnswer(t *testing.T, p *Partition, name string, b record.Batch, want error) {
	t.Helper()
	w := p.AnswerRetry(b, -1, time.Minute)
	if w == nil {
		t.Errorf("AnswerRetry for %s: got no answer, want one with the error %v", name, want)
		return
	}

	appended := appendAsClient(p, b).Result()
	got := w.Result()
	if !errors.Is(got.Err, want) || !errors.Is(appended.Err, want) ||
		got.BaseOffset != appended.BaseOffset || NotStored(got.Err) != NotStored(appended.Err) {
		t.Errorf("%s: AnswerRetry gave %+v and an append %+v, want the same with the error %v",
			name, got, appended, want)
	}
}

func TestRule27UsedSequenceGetsTheAnswerOfAnAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.net.delay = func() time.Duration { return 50 * time.Millisecond }
		c.startAll()
		defer c.stopAll()
		l := c.leader()

		// The sequence numbers 0 to 13 are applied, in more batches than the partition remembers.
		for i := range int32(7) {
			c.append(l, batch(2, 5, 0, 2*i, "a"))
		}
		expectRetryAnswer(t, l.p, "a remembered batch", batch(2, 5, 0, 12, "a"), nil)
		expectRetryAnswer(t, l.p, "a forgotten batch", batch(2, 5, 0, 0, "a"), ErrDuplicateSequence)
		expectRetryAnswer(t, l.p, "a batch before the wraparound", batch(1, 5, 0, seqMask, "a"), ErrDuplicateSequence)
		expectRetryAnswer(t, l.p, "a part of a batch", batch(1, 5, 0, 13, "a"), ErrDuplicateSequence)
		expectRetryAnswer(t, l.p, "other records", batch(1, 5, 0, 13, "b"), ErrOutOfOrderSequence)
		expectRetryAnswer(t, l.p, "a partly new batch", batch(2, 5, 0, 13, "a"), ErrOutOfOrderSequence)

		appendAsClient(l.p, batch(2, 5, 0, 14, "a"))
		expectRetryAnswer(t, l.p, "a part of a batch in flight", batch(1, 5, 0, 14, "a"), ErrOverloaded)
		expectRetryAnswer(t, l.p, "a batch in flight", batch(2, 5, 0, 14, "a"), nil)

		for name, b := range map[string]record.Batch{
			"the next batch":      batch(1, 5, 0, 16, "a"),
			"a batch after a gap": batch(1, 5, 0, 20, "a"),
			"the next epoch":      batch(1, 5, 1, 0, "a"),
			"an unknown producer": batch(1, 6, 0, 0, "a"),
			"no producer":         batch(1, -1, 0, 0, "a"),
		} {
			if w := l.p.AnswerRetry(b, -1, time.Minute); w != nil {
				t.Errorf("AnswerRetry for %s: got %+v, want no answer", name, w.Result())
			}
		}
		c.converge()
		if got := l.p.HighWatermark(); got != 16 {
			t.Errorf("after the retries the log has %d records, want the 16 original ones", got)
		}
	})
}

// The leadership can end while the caller validates a batch.
func TestRule27FormerLeaderRejectsNoRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.startAll()
		defer c.stopAll()
		l := c.leader()
		c.append(l, batch(2, 5, 0, 0, "a"))

		for _, f := range c.others(l) {
			c.net.setCut(l.p.o.Self, f.p.o.Self, true)
		}
		uncertain := appendAsClient(l.p, batch(2, 5, 0, 2, "a"))
		expectRetryAnswer(t, l.p, "a duplicate at an isolated leader", batch(1, 5, 0, 0, "a"), ErrNotLeader)

		uncertain.Result()
		expectRetryAnswer(t, l.p, "a stored batch", batch(2, 5, 0, 0, "a"), ErrNotLeader)
		expectRetryAnswer(t, l.p, "a batch with an unknown outcome", batch(2, 5, 0, 2, "a"), ErrNotLeader)
	})
}
