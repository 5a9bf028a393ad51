package txn

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// staleLog is the log of a deposed coordinator that has not noticed yet.
type staleLog struct {
	Log
	asked int
}

func (l *staleLog) Verify(context.Context) error {
	l.asked++
	return coordinator.ErrNotCoordinator
}

// A deposed coordinator gives no response that is not backed by a new record, because its successor may have decided
// differently (safety rule 16).
func TestRule16StaleCoordinatorIsSilent(t *testing.T) {
	inCalm(t, func(t *testing.T, w *world, c *Coordinator) {
		ctx := context.Background()
		p := TopicPartition{"t", 1}
		begin := func(id string) Identity {
			who, code := c.InitProducerID(ctx, id, 60_000, None)
			if code != 0 || c.Add(ctx, id, who, []TopicPartition{p}, 2) != 0 {
				t.Fatal(code)
			}
			return who
		}
		open, ended := begin("open"), begin("ended")
		if _, code := c.End(ctx, "ended", ended, true, true); code != 0 {
			t.Fatal(code)
		}
		time.Sleep(10 * time.Second)
		all := func(*Txn) bool { return true }
		// Each function returns the code of a response that needs no record.
		answers := []struct {
			what string
			want int16
			f    func() int16
		}{
			{"a partition that was added before", 0, func() int16 { return c.Add(ctx, "open", open, []TopicPartition{p}, 2) }},
			{"an EndTxn that is repeated", 0, func() int16 { _, code := c.End(ctx, "ended", ended, true, true); return code }},
			{"a refusal", protocol.ProducerFenced, func() int16 {
				_, code := c.InitProducerID(ctx, "open", 60_000, Identity{open.ID, open.Epoch + 9})
				return code
			}},
			{"an id that is not known", protocol.InvalidProducerIDMapping, func() int16 {
				_, code := c.End(ctx, "nobody", open, true, true)
				return code
			}},
			{"a verification", 0, func() int16 { return c.Verify(ctx, "open", open, []TopicPartition{p})[p] }},
			{"a description", 0, func() int16 { _, code := c.Describe(ctx, "open"); return code }},
			{"that there is nothing to describe", protocol.TransactionalIDNotFound, func() int16 { _, code := c.Describe(ctx, "nobody"); return code }},
			{"the list", 0, func() int16 {
				list, code := c.List(ctx, all)
				if (len(list) == 2) != (code == 0) {
					t.Errorf("%d ids and %s", len(list), protocol.ErrorName(code))
				}
				return code
			}},
		}
		for _, a := range answers {
			if code := a.f(); code != a.want {
				t.Errorf("%s: %s", a.what, protocol.ErrorName(code))
			}
		}
		w.mu.Lock()
		lead := w.brokers[w.leader].lead
		stale := &staleLog{Log: lead.Log}
		lead.Log = stale
		w.mu.Unlock()
		for _, a := range answers {
			stale.asked = 0
			want := protocol.NotCoordinator
			if a.what == "the list" { // it must be retried
				want = protocol.CoordinatorLoadInProgress
			}
			if code := a.f(); code != want || stale.asked != 1 {
				t.Errorf("%s, by a coordinator of the past: %s, asked %d times", a.what, protocol.ErrorName(code), stale.asked)
			}
		}
		w.mu.Lock()
		lead.Log = stale.Log
		w.mu.Unlock()
	})
}

// A deposed coordinator's marker arrives after its successor has ended the transaction, and the producer has begun the
// next one with the same epoch (before KIP-890). The partition rejects the marker by its coordinator epoch.
func TestRule16MarkersCarryTheCoordinatorsEpoch(t *testing.T) {
	inCalm(t, func(t *testing.T, w *world, c *Coordinator) {
		ctx, p := context.Background(), TopicPartition{"t", 1}
		who, code := c.InitProducerID(ctx, "id", 60_000, None)
		if code != 0 {
			t.Fatal(code)
		}
		write := func(c *Coordinator, tag string) {
			t.Helper()
			if code := c.Add(ctx, "id", who, []TopicPartition{p}, 0); code != 0 {
				t.Fatal(tag, protocol.ErrorName(code))
			}
			if code := w.write(c, "id", who, p, tag, false); code != 0 {
				t.Fatal(tag, protocol.ErrorName(code))
			}
		}
		write(c, "first")
		w.mu.Lock()
		w.held, w.holding = make(chan struct{}), w.leader
		w.mu.Unlock()
		if _, code := c.End(ctx, "id", who, true, false); code != 0 {
			t.Fatal(code)
		}
		time.Sleep(time.Second)
		if s := w.status("id"); s != PrepareCommit {
			t.Fatalf("%s, and its marker is on its way", s)
		}
		w.failover()
		time.Sleep(5 * time.Second)
		if s := w.status("id"); s != CompleteCommit {
			t.Fatalf("%s by the next coordinator", s)
		}
		next := w.brokers[w.leader].c
		write(next, "second")
		close(w.held)
		time.Sleep(time.Second)
		synctest.Wait()
		decided := func(tag string) map[bool]bool {
			w.mu.Lock()
			defer w.mu.Unlock()
			return maps.Clone(w.parts[p].decided[tag])
		}
		if how := decided("second"); how != nil {
			t.Fatalf("the late marker ended the next transaction: %v", how)
		}
		if _, code := next.End(ctx, "id", who, false, false); code != 0 {
			t.Fatal(code)
		}
		time.Sleep(5 * time.Second)
		for tag, commit := range map[string]bool{"first": true, "second": false} {
			if how := decided(tag); !maps.Equal(how, map[bool]bool{commit: true}) {
				t.Errorf("%s: %v", tag, how)
			}
		}
	})
}
