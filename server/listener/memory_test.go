package listener

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
)

// Large messages fill the budget while they wait for a full pool. They lose their memory only when that pool is stuck,
// and only to input for another pool.
func TestInputThatWaitsForTheBrokerIsEvictedOnlyWhenStuck(t *testing.T) {
	for _, samePool := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			b, full := budgetOf(16*mib), memory.NewPool(1)
			full.Add(1)
			for range 2 {
				h := hold(t, b, 16*mib)
				h.Feeds(full)
				go func() { _ = h.Acquire(t.Context(), full.NewOwner(), 16*mib) }()
			}
			other, served := hold(t, b, 0), make(chan error, 1)
			if samePool {
				other.Feeds(full)
			}
			go func() { served <- other.Take(t.Context(), mib) }()
			time.Sleep(memory.StuckAfter - time.Second)
			if n := b.evictions.Load(); n > 0 {
				t.Errorf("%d clients of a slow broker were evicted", n)
			}
			time.Sleep(2 * time.Second)
			if n := int(b.evictions.Load()); n != len(served) || (n == 0) != samePool {
				t.Errorf("same pool: %v, evicted: %d, served: %d", samePool, n, len(served))
			}
		})
	}
}

// The input of a stalled queue's publishers fills the budget, although their pool has room for other queues.
func TestInputForAStalledOwnerGivesWayToOtherInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, publishes := budgetOf(16*mib), memory.NewPool(64*mib)
		stalled := publishes.NewOwner()
		stalled.Add(32 * mib)
		for range 2 {
			h := hold(t, b, 16*mib)
			h.Feeds(publishes)
			go func() { _ = h.Acquire(t.Context(), stalled, 16*mib) }()
		}

		other, began := hold(t, b, 0), time.Now()
		other.Feeds(publishes)
		testkit.Must(t, other.Take(t.Context(), mib))
		if waited := time.Since(began); waited.Truncate(time.Second) != memory.StuckAfter || b.evictions.Load() != 1 {
			t.Errorf("served after %v and %d evictions, want %v and 1", waited, b.evictions.Load(), memory.StuckAfter)
		}
	})
}

func TestConnectionsFitTheMemoryLimit(t *testing.T) {
	s := New(Options{Guard: auth.Open(), Memory: memory.NewBudget(32 * mib)})
	for s.clients.add("", &s.o) == "" {
	}
	if n := s.Connections(); n != s.Memory().Connections() {
		t.Errorf("%d clients are connected", n)
	}
}

func TestSmallBudgetEvictsOnlyAfterALongStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, began := newBudget(memory.NewPool(8*mib), func() int64 { return 100 * mib }), time.Now()
		for _, size := range []int{8 * mib, 60 * mib, mib} {
			hold(t, b, size)
		}
		if waited := time.Since(began); waited.Truncate(time.Second) != congestedTimeout {
			t.Errorf("the first eviction came after %v", waited)
		}
	})
}

// The pool stays full, and larger input keeps arriving for the overflow.
func TestMediumInputDoesNotStarve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(memory.NewPool(8*mib), func() int64 { return 100 * mib })
		hold(t, b, 8*mib).Pause(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for range 3 {
			go func() {
				for large := b.open("", nil); ctx.Err() == nil && large.Take(ctx, 2*mib) == nil; {
					_ = retry.Sleep(ctx, 100*time.Millisecond)
					large.Release(2 * mib)
				}
			}()
		}
		synctest.Wait()
		testkit.Must(t, b.open("", nil).Take(ctx, mib))
		testkit.Must(t, ctx.Err()) // the load has not ended yet
	})
}

// A message takes its memory in several steps. If each began at the end of the line, the waits would add up.
func TestInputKeepsItsPlaceInTheLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(memory.NewPool(8*mib), func() int64 { return 100 * mib })
		pooled, overflow := hold(t, b, 8*mib), hold(t, b, 8*mib)
		pooled.Pause(true)
		overflow.Pause(true)
		served := make(chan string, 2)
		send := func(name string, steps ...int) {
			a := b.open("", nil)
			for _, step := range steps {
				if a.Take(t.Context(), step) != nil {
					return
				}
			}
			a.Pause(true)
			served <- name
		}

		// The older input gets room for its first step while the newer one waits.
		go send("the older input", mib, 2*mib)
		time.Sleep(time.Second)
		go send("the newer input", 2*mib)
		time.Sleep(congestedTimeout)
		pooled.Release(mib)
		synctest.Wait()

		overflow.Close()
		if first := <-served; first != "the older input" {
			t.Errorf("%s was served first, want the older input", first)
		}
	})
}

// The limit follows the measured memory, so a full pool is often slightly above it.
func TestInputPassesAnotherProtocolsInAPoolThatHasShrunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(memory.NewPool(8*mib), func() int64 { return 100 * mib })
		hold(t, b, 8*mib).Pause(true)
		hold(t, b, 8*mib).Pause(true)
		b.pool.SetCeiling(7 * mib)

		producer := hold(t, b, 0)
		producer.Feeds(memory.NewPool(mib))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		testkit.Must(t, producer.Take(ctx, mib))
	})
}

// Publishers fill the budget and the overflow, and wait for a slow pool. Kafka requests need not wait for that pool.
func TestInputDoesNotWaitForAnotherProtocolsPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, publishes := newBudget(memory.NewPool(8*mib), func() int64 { return 100 * mib }), memory.NewPool(1)
		publishes.Add(1)
		for range 30 {
			publisher := hold(t, b, 0)
			publisher.Feeds(publishes)
			go func() {
				if publisher.Take(t.Context(), mib) == nil {
					_ = publisher.Acquire(t.Context(), publishes.NewOwner(), mib)
				}
			}()
			synctest.Wait()
		}
		producer := hold(t, b, 0)
		producer.Feeds(memory.NewPool(mib))
		ctx, cancel := context.WithTimeout(t.Context(), memory.StuckAfter/2)
		defer cancel()
		for range 100 {
			testkit.Must(t, producer.Take(ctx, 4*mib))
			producer.Release(4 * mib)
			time.Sleep(arbitrationInterval)
		}
		if used, evicted := b.inUse(), b.evictions.Load(); used > 9*mib || evicted > 0 {
			t.Errorf("publishers hold %d bytes, and %d were evicted", used, evicted)
		}
	})
}

func TestWaitingCallsShareTheMemoryForConnections(t *testing.T) {
	s := newServer(nil, 0)
	s.o.Memory = memory.NewBudget(64 << 20)
	c, connections := &Conn{s: s}, s.o.Memory.Connections()
	for c.BeginWait(1) {
		if s.WaitingCalls() > 2*connections {
			t.Fatal("the calls have no limit")
		}
	}

	for s.clients.add("host", &s.o) == "" {
	}
	if got := s.Connections(); got == 0 || got > connections/16 {
		t.Errorf("%d of %d connections fit beside the calls", got, connections)
	}
	for s.WaitingCalls() > 0 {
		c.EndWait(1)
	}
	if limit := s.clients.add("host", &s.o); limit != "" {
		t.Errorf("without calls, a connection exceeds %s", limit)
	}
}
