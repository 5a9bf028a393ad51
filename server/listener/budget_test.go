package listener

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const mib = 1 << 20

func budgetOf(limit int64) *budget {
	return newBudget(memory.NewPool(limit), func() int64 { return limit })
}

// holder is an account that remembers its eviction.
type holder struct {
	*Account
	evicted atomic.Bool
}

func hold(t *testing.T, b *budget, bytes int) *holder {
	t.Helper()
	h := &holder{Account: b.open("", func() {})}
	h.OnEvict(func() { h.evicted.Store(true) })
	if err := h.Take(t.Context(), bytes); err != nil {
		t.Fatal(err)
	}
	return h
}

func TestStalledInputIsEvictedForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := budgetOf(64 * mib)
		small := hold(t, b, 100<<10) // an ordinary open transaction
		var stalled []*holder
		for range 64 {
			stalled = append(stalled, hold(t, b, mib))
		}
		stalled = append(stalled, hold(t, b, 60*mib)) // in the overflow
		began := time.Now()
		other := hold(t, b, 0)
		for range 16 {
			if err := other.Take(t.Context(), mib); err != nil {
				t.Fatal(err)
			}
		}
		if waited := time.Since(began); waited >= time.Second {
			t.Errorf("a client waited %v", waited)
		}
		synctest.Wait()
		oldest := stalled[0]
		if !oldest.evicted.Load() || small.evicted.Load() || b.evictions.Load() > 18 {
			t.Errorf("evicted: the oldest %v, the small one %v, %d in all", oldest.evicted.Load(), small.evicted.Load(), b.evictions.Load())
		}
		if err := oldest.Take(t.Context(), mib); !errors.Is(err, ErrEvicted) {
			t.Errorf("after the eviction: %v", err)
		}
	})
}

func TestNothingIsEvictedWhileThereIsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := budgetOf(64 * mib)
		slow := hold(t, b, 60*mib)
		time.Sleep(time.Hour)
		hold(t, b, 3*mib)
		if slow.evicted.Load() {
			t.Error("a slow client was evicted")
		}
		if err := slow.Take(t.Context(), 5*mib); !errors.Is(err, ErrOverBudget) {
			t.Errorf("one connection takes more than the whole budget: %v", err)
		}
	})
}

// Many clients that send steadily, and together need far more than the budget, all finish. The memory stays below twice the limit.
func TestOverloadOnlySlowsClientsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := budgetOf(8 * mib)
		var clients sync.WaitGroup
		for range 100 {
			a := hold(t, b, 0)
			clients.Go(func() {
				for range 8 {
					if err := a.Take(t.Context(), mib/8); err != nil {
						t.Error(err)
						return
					}
					if used := b.inUse(); used > 16*mib {
						t.Errorf("%d bytes are in use", used)
					}
					time.Sleep(20 * time.Millisecond)
				}
				a.Release(mib)
			})
		}
		clients.Wait()
		if b.inUse() != 0 || b.holders.Len() != 0 || len(b.byHost) != 0 || b.overflow != nil {
			t.Errorf("%d bytes of %d accounts are left", b.inUse(), b.holders.Len())
		}
	})
}

// Clients that send quickly, stop before the end and then reconnect delay nobody by a second, whether they are few and large or many and small.
func TestRepeatedPartialInputDelaysNobody(t *testing.T) {
	for _, load := range []struct{ clients, size int }{{10, 100 * mib}, {100, 12 * mib}, {400, mib / 2}} {
		synctest.Test(t, func(t *testing.T) {
			b := budgetOf(64 * mib)
			ctx, cancel := context.WithCancel(t.Context())
			send := func(ctx context.Context, a *Account, size int) (err error) {
				for sent := 0; sent < size && err == nil; sent += mib / 8 {
					err = cmp.Or(ctx.Err(), a.Take(ctx, mib/8))
					time.Sleep(5 * time.Millisecond)
				}
				return err
			}
			var clients sync.WaitGroup
			defer clients.Wait()
			defer cancel()
			for i := range load.clients {
				clients.Go(func() {
					time.Sleep(time.Duration(i) * time.Second / time.Duration(load.clients))
					for ctx.Err() == nil {
						connected, disconnect := context.WithCancel(ctx)
						a := b.open("", func() {})
						a.OnEvict(disconnect)
						if send(connected, a, load.size) == nil {
							<-connected.Done()
						}
						disconnect()
						a.Close()
						time.Sleep(time.Second)
					}
				})
			}
			other := hold(t, b, 0)
			for range 100 {
				began := time.Now()
				if err := send(ctx, other.Account, mib); err != nil || time.Since(began) >= time.Second {
					t.Fatalf("beside %+v, a message took %v: %v", load, time.Since(began), err)
				}
				other.Release(mib)
				time.Sleep(200 * time.Millisecond)
			}
		})
	}
}

// A flood that replaces the whole budget faster than a message arrives does not evict that message, if it comes from
// another address or on a connection that has completed large messages before.
func TestFloodDoesNotEvictOtherClients(t *testing.T) {
	for _, host := range []string{"flood", "other"} {
		synctest.Test(t, func(t *testing.T) {
			b := budgetOf(16 * mib)
			client := b.open(host, func() {})
			client.OnEvict(func() {})
			if host == "flood" {
				testkit.Must(t, client.Take(t.Context(), mib))
				client.Release(mib)
			}
			ctx, cancel := context.WithCancel(t.Context())
			var flood sync.WaitGroup
			defer flood.Wait()
			defer cancel()
			for i := range 300 {
				flood.Go(func() {
					for ctx.Err() == nil {
						time.Sleep(time.Duration(50+i) * time.Millisecond)
						connected, disconnect := context.WithCancel(ctx)
						a := b.open("flood", func() {})
						a.OnEvict(disconnect)
						if a.Take(connected, []int{mib / 8, mib / 2, 2 * mib}[i%3]) == nil {
							<-connected.Done()
						}
						disconnect()
						a.Close()
					}
				})
			}
			time.Sleep(2 * time.Second)
			for range 10 {
				began := time.Now()
				for range 8 {
					if err := client.Take(t.Context(), mib/8); err != nil {
						t.Fatalf("from the address %q: %v", host, err)
					}
					time.Sleep(40 * time.Millisecond)
				}
				if took := time.Since(began); took >= time.Second {
					t.Fatalf("from the address %q, a message took %v", host, took)
				}
				client.Release(mib)
			}
		})
	}
}

// Neither a trickle of bytes nor other, complete messages count as progress.
func TestFeignedProgressDoesNotKeepMemory(t *testing.T) {
	for name, feign := range map[string]func(context.Context, *Account){
		"a trickle": func(_ context.Context, a *Account) { a.Received(100) },
		"complete messages": func(ctx context.Context, a *Account) {
			if a.Take(ctx, mib/2) == nil {
				a.Release(mib / 2)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := budgetOf(4 * mib)
				ctx, cancel := context.WithCancel(t.Context())
				var feigning sync.WaitGroup
				defer feigning.Wait()
				defer cancel()
				for range 2 {
					a := hold(t, b, 3*mib)
					feigning.Go(func() {
						for ctx.Err() == nil {
							feign(ctx, a.Account)
							time.Sleep(10 * time.Millisecond)
						}
					})
				}
				began := time.Now()
				hold(t, b, 2*mib)
				if waited := time.Since(began); waited >= time.Second {
					t.Errorf("a client waited %v", waited)
				}
			})
		})
	}
}

// Input that the broker itself keeps waiting is not evicted, and a wait for it ends with its context.
func TestPausedInputIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := budgetOf(2 * mib)
		for range 2 {
			hold(t, b, 2*mib).Pause(true)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		before := b.inUse()
		if err := hold(t, b, 0).Take(ctx, mib); !errors.Is(err, context.DeadlineExceeded) || b.inUse() != before || b.evictions.Load() != 0 {
			t.Errorf("%v, with %d bytes in use and %d evictions", err, b.inUse(), b.evictions.Load())
		}
		hold(t, b, allowance) // a small message never waits
	})
}
