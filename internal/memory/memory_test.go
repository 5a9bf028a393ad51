package memory

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitersAreServedInOrderWhateverTheirSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(10)
		p.Add(10)
		admitted := make(chan int64, 3)
		impatient, cancel := context.WithCancel(t.Context())
		wait := func(ctx context.Context, size int64) {
			go func() {
				if p.Acquire(ctx, size) == nil {
					admitted <- size
				}
			}()
			synctest.Wait()
		}
		wait(impatient, 5)
		wait(t.Context(), 1000)
		wait(t.Context(), 1)
		cancel()
		if p.Stuck() {
			t.Error("stuck at once")
		}
		time.Sleep(StuckAfter)
		if !p.Stuck() {
			t.Error("not stuck")
		}
		p.Release(1)
		synctest.Wait()
		if len(admitted) != 1 || <-admitted != 1000 || p.Stuck() || p.TryAcquire(1) {
			t.Fatalf("after the first release, %d bytes are used", p.Used())
		}
		p.SetCeiling(2000)
		if <-admitted != 1 || p.Used() != 1010 || p.Full() {
			t.Errorf("after the pool has grown, %d bytes are used", p.Used())
		}
	})
}

// A lost wake-up would deadlock the bubble.
func TestPoolExceedsItsLimitByAtMostOneRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, callers = 4, 8
		p := NewPool(limit)
		var wg sync.WaitGroup
		for size := range int64(callers) {
			wg.Go(func() {
				for range 5000 {
					if err := p.Acquire(t.Context(), size); err != nil || p.Used() >= limit+callers {
						t.Errorf("%d bytes are used: %v", p.Used(), err)
					}
					p.Release(size)
				}
			})
		}
		wg.Wait()
		if p.Used() != 0 {
			t.Errorf("%d bytes are left", p.Used())
		}
	})
}

func TestBuffersAndStateFitTheHeap(t *testing.T) {
	b := NewBudget(Unlimited)
	for _, heap := range []int64{192 << 20, 384 << 20, 8 << 30} {
		b.Resize(heap, State{})
		for _, awake := range []int{0, b.AwakeReplicas()} {
			b.Resize(heap, State{AwakeReplicas: awake})
			sum := b.ReadAhead() + b.KeyMaps() + b.RemoteCache() - b.Appends.Limit()
			for _, p := range b.Pools() {
				sum += p.Limit()
			}
			if sum += emptyBrokerBytes + int64(awake)*awakeReplicaBytes; sum > heap {
				t.Errorf("with %d awake replicas, %d MiB may be used of %d", awake, sum>>20, heap>>20)
			}
		}
	}
}
