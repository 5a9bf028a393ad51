package lock

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/clustertest"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/coordinator"
	"github.com/balsa-broker/balsa/service/coordinator/logtest"
)

// brokers is a cluster whose leases expire by a clock that the test advances.
type brokers struct {
	t       *testing.T
	all     []*Coordinator
	elapsed atomic.Int64
}

func start(t *testing.T, size int) *brokers {
	b := &brokers{t: t}
	var nodes []*cluster.Node
	for i := range size {
		c := New(Options{Now: func() time.Time { return time.Unix(0, b.elapsed.Load()) }})
		n := clustertest.Start(t, cluster.Options{
			NodeID: int32(i + 1), Join: clustertest.Join(nodes...), BootstrapExpect: size,
			Machine: coordinator.Machines(c.Tenant()),
		})
		c.Tenant().Attach(n.WithAdmin())
		c.Start(n)
		nodes, b.all = append(nodes, n), append(b.all, c)
	}
	clustertest.WaitReady(t, nodes...)
	return b
}

func (b *brokers) advance(d time.Duration) { b.elapsed.Add(int64(d)) }

// coordinator waits until the group "g" has a coordinator, and returns its index and its leader.
func (b *brokers) coordinator() (index int, l *leader) {
	testkit.Until(b.t, "the group has a coordinator", func() bool {
		for i, c := range b.all {
			if lead, err := c.runtime.Lead("g"); err == nil {
				index, l = i, lead.Local.(*leader)
				return true
			}
		}
		return false
	})
	return index, l
}

// kill kills a broker and removes it from b.all.
func (b *brokers) kill(index int) {
	b.all[index].node.Kill()
	b.all = slices.Delete(b.all, index, index+1)
}

func of(client string, ids ...int32) Request {
	r := Request{Group: "g", Client: client}
	for _, id := range ids {
		r.Queues = append(r.Queues, Queue{"orders", id})
	}
	return r
}

// want runs a call and checks which queues it grants.
func want(t *testing.T, call Call, ids ...int32) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	granted, err := call.Run(ctx)
	if err != nil || !slices.Equal(granted, of("", ids...).Queues) {
		t.Fatalf("%s is granted %v, want %v: %v", call.q.Client, granted, ids, err)
	}
}

func TestALockHasOneHolderUntilItIsReleasedOrExpires(t *testing.T) {
	testbed.Simulate(t, testALockHasOneHolderUntilItIsReleasedOrExpires)
}

func testALockHasOneHolderUntilItIsReleasedOrExpires(t *testing.T) {
	b := start(t, 1)
	c := b.all[0]
	want(t, c.Lock(of("a", 0, 1, 2)), 0, 1, 2)
	want(t, c.Lock(of("b", 1, 2, 3)), 3)
	other := of("b", 0)
	other.Group = "other"
	want(t, c.Lock(other), 0)

	want(t, c.Unlock(of("b", 0)))
	want(t, c.Unlock(of("a", 1)))
	want(t, c.Lock(of("b", 0, 1, 3)), 1, 3)

	want(t, c.Lock(of("a", 0)), 0)
	_, l := b.coordinator()
	logged := l.lead.Log().HighWatermark()
	b.advance(Duration - time.Second)
	want(t, c.Lock(of("a", 0)), 0)
	want(t, c.Lock(of("c", 0, 1, 2, 3)))
	if now := l.lead.Log().HighWatermark(); now != logged {
		t.Errorf("a renewal and a refusal have logged %d records", now-logged)
	}

	b.advance(time.Second)
	want(t, c.Lock(of("c", 0, 2)), 2)
	want(t, c.Lock(of("a", 0, 2)), 0)
	l.expireAll()
	l.lead.View(func(s *state) {
		for id := range s.locks {
			if id.group == "g" && id.queue.ID%2 != 0 {
				t.Errorf("the expired lock %v is still stored", id)
			}
		}
	})
	want(t, c.Lock(of("b", 0, 1, 2)), 1)

	if _, err := c.Lock(of(strings.Repeat("x", MaxName+1), 0)).Run(t.Context()); !errors.Is(err, ErrLimit) {
		t.Errorf("a long client ID: %v", err)
	}
	if _, err := c.Lock(of("a", make([]int32, MaxQueues+1)...)).Run(t.Context()); !errors.Is(err, ErrLimit) {
		t.Errorf("too many queues: %v", err)
	}
}

func TestRuleR7LockOutlivesItsCoordinator(t *testing.T) {
	testbed.Simulate(t, testRuleR7LockOutlivesItsCoordinator)
}

func testRuleR7LockOutlivesItsCoordinator(t *testing.T) {
	b := start(t, 3)
	want(t, b.all[0].Lock(of("a", 0)), 0)
	b.advance(Duration - time.Second)
	want(t, b.all[0].Lock(of("a", 0)), 0)
	index, _ := b.coordinator()
	b.kill(index)

	want(t, b.all[0].Lock(of("b", 0)))
	b.advance(Duration - time.Second)
	want(t, b.all[1].Lock(of("b", 0)))
	testkit.Until(t, "the lock expires", func() bool { // another election would extend it again
		b.advance(time.Second)
		granted, _ := b.all[1].Lock(of("b", 0)).Run(t.Context())
		return len(granted) == 1
	})

	// A coordinator without a majority renews nothing, even before it notices that it is deposed.
	index, l := b.coordinator()
	renewal := b.all[1].Lock(of("b", 0))
	gateway := b.all[1].node.Self()
	b.kill(1 - index)
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if a, err := l.lock(ctx, gateway, &renewal.q); err == nil {
		t.Errorf("a coordinator without a majority has renewed %v", a.Granted)
	}
}

func TestRuleR7LateUnlockReleasesNothing(t *testing.T) {
	testbed.Simulate(t, testRuleR7LateUnlockReleasesNothing)
}

func testRuleR7LateUnlockReleasesNothing(t *testing.T) {
	b := start(t, 2)
	first, second := b.all[0], b.all[1]

	// An unlock waits for offset commits, so the client's next lock request can overtake it.
	want(t, first.Lock(of("a", 0)), 0)
	late := first.Unlock(of("a", 0))
	want(t, first.Lock(of("a", 0)), 0)
	want(t, late)
	want(t, second.Lock(of("b", 0)))

	// A frozen gateway reads an unlock after the client has renewed the lock through another broker.
	want(t, second.Lock(of("a", 0)), 0)
	want(t, first.Unlock(of("a", 0)))
	want(t, second.Lock(of("b", 0)))

	want(t, second.Unlock(of("a", 0)))
	want(t, first.Lock(of("b", 0)), 0)
}

func TestCompactionKeepsTheLocks(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var log logtest.Log
	for range 200 {
		id := leaseID{lockID{strconv.Itoa(rng.IntN(2)), Queue{"orders", rng.Int32N(3)}}, rng.Int32N(3)}
		if rng.IntN(3) == 0 {
			log.Append(-1, id.ended())
		} else {
			log.Append(-1, id.granted(lease{id.gateway, strconv.Itoa(rng.IntN(3)), rng.Uint64()}))
		}
	}
	removed, err := logtest.CheckCompaction(1, log, 20, newState, func(whole, rebuilt *state) string {
		if whole.leases != rebuilt.leases {
			return "the number of leases differs"
		}
		return ""
	})
	if err != nil || removed == 0 {
		t.Fatalf("compaction has removed %d records: %v", removed, err)
	}
}

// FuzzRestore checks that a snapshot that is accepted survives another round trip.
func FuzzRestore(f *testing.F) {
	s := newState()
	s.apply(lockID{"g", Queue{"orders", 1}}.granted(lease{2, "client", 3}))
	f.Add(s.Snapshot())
	f.Fuzz(func(t *testing.T, b []byte) {
		first, second := newState(), newState()
		if first.Restore(b) != nil {
			return
		}
		testkit.Must(t, second.Restore(first.Snapshot()))
		if !slices.Equal(first.Snapshot(), second.Snapshot()) || first.leases != second.leases {
			t.Fatal("the restored state differs")
		}
	})
}
