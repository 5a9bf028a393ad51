package txn

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
)

// inCalm runs f with a fault-free world and a fake clock.
func inCalm(t *testing.T, f func(t *testing.T, w *world, c *Coordinator)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(1, 0)
		f(t, w, w.brokers[w.leader].c)
		for _, b := range w.brokers {
			if b.log != nil {
				b.log.cancel()
			}
			b.c.Close()
		}
	})
}

func (w *world) status(id string) Status {
	w.mu.Lock()
	defer w.mu.Unlock()
	if t := w.brokers[w.leader].log.state.Get(id); t != nil {
		return t.Status
	}
	return Dead
}

// A transaction that exceeds its timeout is aborted with the next epoch. The producer may continue with that epoch, and
// no other commit or abort of the transaction has any effect.
func TestTimeout(t *testing.T) {
	inCalm(t, func(t *testing.T, w *world, c *Coordinator) {
		ctx := context.Background()
		for _, bump := range []bool{true, false} {
			id := map[bool]string{true: "new", false: "old"}[bump]
			who, code := c.InitProducerID(ctx, id, 10_000, None)
			if code != 0 {
				t.Fatal(code)
			}
			if code := w.write(c, id, who, TopicPartition{"t", 1}, id, true); code != 0 {
				t.Fatal(code)
			}
			time.Sleep(9 * time.Second)
			if s := w.status(id); s != Ongoing {
				t.Fatalf("%s after 9 s", s)
			}
			time.Sleep(4 * time.Second)
			if s := w.status(id); s != CompleteAbort {
				t.Fatalf("%s after 13 s", s)
			}
			w.mu.Lock()
			how := maps.Clone(w.parts[TopicPartition{"t", 1}].decided[id])
			w.mu.Unlock()
			if !maps.Equal(how, map[bool]bool{false: true}) {
				t.Fatalf("decided %v", how)
			}
			if code := w.write(c, id, who, TopicPartition{"t", 1}, id, true); code != protocol.ProducerFenced {
				t.Errorf("a late write: %s", protocol.ErrorName(code))
			}
			if _, code := c.End(ctx, id, who, true, bump); code == 0 {
				t.Error("the commit succeeds")
			}
			next, code := c.InitProducerID(ctx, id, 10_000, who)
			if code != 0 || next != (Identity{who.ID, who.Epoch + 1}) {
				t.Errorf("the producer goes on with %v, %d", next, code)
			}
		}
	})
}

// begin opens a transaction that may take ten seconds.
func begin(t *testing.T, c *Coordinator) {
	t.Helper()
	who, code := c.InitProducerID(t.Context(), "id", 10_000, None)
	if code == 0 {
		code = c.Add(t.Context(), "id", who, []TopicPartition{{"t", 1}}, 2)
	}
	if code != 0 {
		t.Fatal(protocol.ErrorName(code))
	}
}

// Clock steps neither shorten nor extend a transaction's timeout. That holds for the coordinator's clock and for the
// cluster's median, which can jump when a broker stops.
func TestTimeoutByASteppedClock(t *testing.T) {
	for _, step := range []struct{ own, median time.Duration }{
		{own: 30 * time.Second}, {own: -30 * time.Second}, {median: 30 * time.Second}, {median: -30 * time.Second},
	} {
		inCalm(t, func(t *testing.T, w *world, c *Coordinator) {
			begin(t, c)
			time.Sleep(time.Second)
			w.setClock(step.own, nil)
			w.setMedian(step.median)
			timesOut(t, w, 9*time.Second, fmt.Sprintf("%+v", step))
		})
	}
}

// timesOut checks that a transaction is open one second before its timeout, and aborted three seconds after it.
func timesOut(t *testing.T, w *world, left time.Duration, what string) {
	t.Helper()
	time.Sleep(left - time.Second)
	if s := w.status("id"); s != Ongoing {
		t.Errorf("%s: %s before its time", what, s)
	}
	time.Sleep(4 * time.Second)
	if s := w.status("id"); s != CompleteAbort {
		t.Errorf("%s: %s after its time", what, s)
	}
}

// A new coordinator counts the time that elapsed before the failover. If the start time is in the future, the timeout
// restarts.
func TestTimeoutAfterFailover(t *testing.T) {
	for ahead, left := range map[time.Duration]time.Duration{0: 5 * time.Second, 48 * time.Hour: 10 * time.Second} {
		inCalm(t, func(t *testing.T, w *world, c *Coordinator) {
			w.setMedian(ahead)
			begin(t, c)
			time.Sleep(5 * time.Second)
			w.setMedian(0)
			w.failover()
			w.setMedian(30 * time.Second)
			timesOut(t, w, left, fmt.Sprintf("begun %v ahead", ahead))
		})
	}
}

// An unused id expires after transactional.id.expiration.ms, unless its transaction is open or the clock is not
// trusted.
func TestExpiration(t *testing.T) {
	inCalm(t, func(t *testing.T, w *world, c *Coordinator) {
		ctx := context.Background()
		if _, code := c.InitProducerID(ctx, "idle", 60_000, None); code != 0 {
			t.Fatal(code)
		}
		time.Sleep(50 * time.Minute)
		if s := w.status("idle"); s != Empty {
			t.Fatalf("%s before its time", s)
		}
		if _, code := c.InitProducerID(ctx, "young", 60_000, None); code != 0 {
			t.Fatal(code)
		}
		w.setClock(0, errors.New("the clock is off"))
		time.Sleep(20 * time.Minute)
		if s := w.status("idle"); s != Empty {
			t.Fatalf("%s by a clock that is off", s)
		}
		w.setClock(0, nil)
		time.Sleep(2 * time.Minute)
		if s := w.status("idle"); s != Dead {
			t.Fatalf("%s after its time", s)
		}
		if s := w.status("young"); s != Empty {
			t.Fatalf("the other is %s", s)
		}
		if _, code := c.Describe(ctx, "idle"); code != protocol.TransactionalIDNotFound {
			t.Errorf("described: %d", code)
		}
	})
}

// An id that was used while the coordinator's clock was behind still gets its full expiration time.
func TestExpirationAfterASlowClock(t *testing.T) {
	inCalm(t, func(t *testing.T, w *world, c *Coordinator) {
		w.setClock(-2*time.Hour, errors.New("the clock is off"))
		if _, code := c.InitProducerID(context.Background(), "id", 60_000, None); code != 0 {
			t.Fatal(code)
		}
		w.setClock(0, nil)
		time.Sleep(50 * time.Minute)
		if s := w.status("id"); s != Empty {
			t.Fatalf("%s before its time", s)
		}
		time.Sleep(12 * time.Minute)
		if s := w.status("id"); s != Dead {
			t.Fatalf("%s after its time", s)
		}
	})
}

// A deleted topic needs no marker, but a topic that is not yet in the coordinator's metadata does.
func TestDeletedTopic(t *testing.T) {
	inCalm(t, func(t *testing.T, w *world, c *Coordinator) {
		ctx := context.Background()
		who, code := c.InitProducerID(ctx, "id", 60_000, None)
		if code != 0 {
			t.Fatal(code)
		}
		for p := range int32(2) {
			if code := w.write(c, "id", who, TopicPartition{"t", p}, "tag", true); code != 0 {
				t.Fatal(code)
			}
		}
		w.mu.Lock()
		there := w.image
		w.image = &meta.Image{Version: there.Version - 1} // from before the topic was created
		w.mu.Unlock()
		if _, code := c.End(ctx, "id", who, true, true); code != 0 {
			t.Fatal(code)
		}
		time.Sleep(time.Minute)
		all, late := c.Pending()
		if s := w.status("id"); s != PrepareCommit || all != 2 || late != 2 {
			t.Fatalf("%s, %d markers to write, %d late, by old metadata", s, all, late)
		}
		w.mu.Lock()
		w.image = &meta.Image{Version: there.Version + 1}
		w.mu.Unlock()
		time.Sleep(time.Minute)
		all, late = c.Pending()
		if s := w.status("id"); s != CompleteCommit || all != 0 || late != 0 {
			t.Fatalf("%s, %d markers to write, %d late, after the topic was deleted", s, all, late)
		}
	})
}

// A topic is recreated between AddPartitionsToTxn and the first batch, which is only verified for clients before
// KIP-890. The new partition needs a marker, so stale metadata must neither verify it nor later treat it as deleted.
func TestVerifyOfTopicMadeAgain(t *testing.T) {
	inCalm(t, func(t *testing.T, w *world, c *Coordinator) {
		ctx, p := context.Background(), TopicPartition{"t", 1}
		who, code := c.InitProducerID(ctx, "id", 60_000, None)
		if code == 0 {
			code = c.Add(ctx, "id", who, []TopicPartition{p}, 0)
		}
		if code != 0 {
			t.Fatal(protocol.ErrorName(code))
		}
		was := w.image
		gone, again := &meta.Image{Version: was.Version + 1}, *was
		again.Version = was.Version + 2
		verify := func(img *meta.Image, want int16, records int) {
			t.Helper()
			w.mu.Lock()
			w.image, records = img, records+len(w.log)
			w.mu.Unlock()
			if code := w.write(c, "id", who, p, "tag", false); code != want {
				t.Errorf("%s by version %d", protocol.ErrorName(code), img.Version)
			}
			if len(w.log) != records {
				t.Errorf("%d records, not %d, by version %d", len(w.log), records, img.Version)
			}
		}
		verify(was, 0, 0)
		verify(gone, protocol.UnknownTopicOrPartition, 0)
		verify(&again, 0, 1)
		verify(&again, 0, 0)
		w.mu.Lock()
		w.image = gone // of the next coordinator, which is behind
		w.mu.Unlock()
		if _, code := c.End(ctx, "id", who, true, false); code != 0 {
			t.Fatal(protocol.ErrorName(code))
		}
		time.Sleep(time.Minute)
		if s := w.status("id"); s != PrepareCommit {
			t.Errorf("%s without a marker", s)
		}
		w.mu.Lock()
		w.image = &again
		w.mu.Unlock()
		time.Sleep(time.Minute)
		w.mu.Lock()
		how := maps.Clone(w.parts[p].decided["tag"])
		w.mu.Unlock()
		if !maps.Equal(how, map[bool]bool{true: true}) {
			t.Errorf("decided %v", how)
		}
	})
}

// A transaction with the maximum number of partitions can still end, although its final record is longer.
func TestLargestTransactionEnds(t *testing.T) {
	inCalm(t, func(t *testing.T, w *world, c *Coordinator) {
		ctx := context.Background()
		who, code := c.InitProducerID(ctx, "id", 60_000, None)
		if code != 0 {
			t.Fatal(code)
		}
		x := Txn{Status: Ongoing, LastEpoch: -1, PrevProducerID: who.ID, NextProducerID: -1, Version: 2, Seen: 5}
		image := &meta.Image{Version: 5}
		add := func(nameLength int) {
			p := TopicPartition{fmt.Sprintf("%0*d", nameLength, len(x.Partitions)), 0}
			x.Partitions = append(x.Partitions, p)
			w.parts[p] = &modelPartition{
				epochs: map[int64]int16{}, pending: map[int64][]string{}, coord: map[int64]int32{}, decided: map[string]map[bool]bool{},
			}
			id := meta.TopicID{byte(len(x.Partitions)), byte(len(x.Partitions) >> 8), byte(len(x.Partitions) >> 16)}
			*image = *image.WithTopics(&meta.Topic{ID: id, Name: p.Topic, Partitions: make([]meta.Partition, 1)})
		}
		add(200)
		one := len(x.encode())
		add(200)
		one = len(x.encode()) - one
		for range (maxTxnBytes-len(x.encode()))/one - 1 {
			add(200)
		}
		add(200 + maxTxnBytes - len(x.encode()) - one)
		if n := len(x.encode()); n != maxTxnBytes {
			t.Fatalf("%d bytes", n)
		}
		w.mu.Lock()
		w.image = image
		w.mu.Unlock()
		if code := c.Add(ctx, "id", who, x.Partitions, 2); code != 0 {
			t.Fatal(protocol.ErrorName(code))
		}
		if code := c.Add(ctx, "id", who, []TopicPartition{{"t", 0}}, 2); code == 0 {
			t.Fatal("there is room for more")
		}
		if _, code := c.End(ctx, "id", who, false, true); code != 0 {
			t.Fatal(protocol.ErrorName(code))
		}
		time.Sleep(time.Minute)
		if s := w.status("id"); s != CompleteAbort {
			t.Errorf("%s in the end", s)
		}
	})
}

// A decision that hangs on its partition's disk affects only that id. Its clients retry, and other transactions still
// time out.
func TestOneDecisionHangs(t *testing.T) {
	inCalm(t, func(t *testing.T, w *world, c *Coordinator) {
		begin := func(id string) {
			t.Helper()
			who, code := c.InitProducerID(t.Context(), id, 10_000, None)
			if code == 0 {
				code = c.Add(t.Context(), id, who, []TopicPartition{{"t", 1}}, 2)
			}
			if code != 0 {
				t.Fatal(protocol.ErrorName(code))
			}
		}
		begin("hangs")
		release, lead := make(chan struct{}), w.brokers[w.leader].lead
		go func() {
			_ = lead.Decide(context.Background(), "hangs", func() error { <-release; return nil })
		}()
		time.Sleep(time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, code := c.InitProducerID(ctx, "hangs", 10_000, None); code != protocol.CoordinatorNotAvailable {
			t.Errorf("its client is told %s", protocol.ErrorName(code))
		}
		begin("goes on")
		time.Sleep(time.Minute)
		if s := w.status("goes on"); s != CompleteAbort {
			t.Errorf("the other is %s", s)
		}
		close(release)
		time.Sleep(time.Minute)
		if s := w.status("hangs"); s != CompleteAbort {
			t.Errorf("%s in the end", s)
		}
	})
}
