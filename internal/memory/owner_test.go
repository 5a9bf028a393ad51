package memory

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const (
	testLimit = 16 << 20
	megabyte  = 1 << 20
)

// fill takes requests of one size until the owner is refused.
func fill(o *Owner, size int64) {
	for o.TryAcquire(size) {
		continue
	}
}

// moving returns an owner that has just made progress.
func moving(p *Pool) *Owner {
	o := p.NewOwner()
	o.Release(0)
	return o
}

func TestLoneOwnerGetsHalfWhateverTheIdleOnes(t *testing.T) {
	p := NewPool(testLimit)
	for range 4000 {
		p.NewOwner()
	}
	o := moving(p)
	if room := o.Room(); room != testLimit/2 {
		t.Errorf("the owner has room for %d bytes, want %d", room, testLimit/2)
	}
	fill(o, 1024)
	if o.Held() != testLimit/2 || o.Room() != 0 {
		t.Errorf("the owner holds %d bytes and has room for %d, want %d and 0", o.Held(), o.Room(), testLimit/2)
	}
}

func TestStuckOwnersTogetherGetWhatOneWould(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const owners, size = 100, 1024
		p := NewPool(testLimit)
		for range owners {
			fill(p.NewOwner(), size)
		}
		if most := int64(testLimit/2 + owners*size); p.Used() > most {
			t.Errorf("stuck owners hold %d bytes, want at most %d", p.Used(), most)
		}

		bystander := moving(p)
		fill(bystander, size)
		if least := int64(testLimit / 5); bystander.Held() < least {
			t.Errorf("beside them, an owner got %d bytes, want at least %d", bystander.Held(), least)
		}
	})
}

func TestBytesInFilesAreFreeOnlyForOwnersThatMakeProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(testLimit)
		stuck, other := p.NewOwner(), p.NewOwner()
		if !stuck.TryAcquire(2*testLimit) || other.TryAcquire(megabyte) {
			t.Fatalf("%d bytes are used, want one request of twice the limit", p.Used())
		}

		p.SetAside(2 * testLimit)
		fill(other, megabyte)
		if other.Held() != megabyte || stuck.TryAcquire(1) {
			t.Errorf("an owner without progress got %d bytes, want one request", other.Held())
		}
		other.Release(megabyte)
		fill(other, megabyte)
		if other.Held() != testLimit/2 {
			t.Errorf("after its progress, it got %d bytes, want %d", other.Held(), testLimit/2)
		}
	})
}

func TestIdleTopicsAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(testLimit)
		idle, busy := [16]byte{1}, [16]byte{2}
		p.OwnerOf(idle).Release(0)
		p.OwnerOf(busy).Add(1)

		time.Sleep(3 * Patience)
		synctest.Wait()
		if n, held := len(p.topics.owners), p.OwnerOf(busy).Held(); n != 1 || held != 1 {
			t.Errorf("the pool knows %d topics, and the busy one holds %d bytes, want 1 and 1", n, held)
		}
	})
}

func TestOnlySmallRequestsPassAFullPoolUpToTwiceItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(testLimit)
		p.Add(testLimit)
		o := moving(p)
		fill(o, Small+1)
		fill(o, 1024)
		if held := o.Held(); held < testLimit/40 || held > testLimit/32 {
			t.Errorf("the owner holds %d bytes of a full pool, want about %d", held, testLimit/32)
		}

		for p.NewOwner().TryAcquire(1024) {
			continue
		}
		if p.Used() != 2*testLimit {
			t.Errorf("small requests have taken the pool to %d bytes, want %d", p.Used(), 2*testLimit)
		}
	})
}

// The floods together would hold more than the limit.
func TestFloodsOfSmallRequestsDoNotStarveALargeOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(testLimit)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for range 100 {
			o := moving(p)
			go func() {
				for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
					o.Release(o.Held() / 4)
					fill(o, Small)
				}
			}()
		}
		time.Sleep(Patience)

		began := time.Now()
		if err := p.NewOwner().Acquire(ctx, megabyte); err != nil || time.Since(began) > Patience {
			t.Errorf("a large request gave %v after %v, want room within %v", err, time.Since(began), Patience)
		}
		cancel()
		time.Sleep(Patience)
	})
}

func TestWaitingOwnerHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(testLimit)
		stuck := moving(p)
		fill(stuck, megabyte)
		admitted := false
		go func() { admitted = stuck.Acquire(t.Context(), megabyte) == nil }()
		time.Sleep(2 * Patience)

		other := p.NewOwner()
		for range 3 {
			if !other.TryAcquire(megabyte) {
				t.Fatal("another owner must wait behind the stuck one")
			}
			other.Release(megabyte)
		}
		synctest.Wait()
		if admitted {
			t.Fatal("the progress of another owner has admitted the stuck one")
		}

		stuck.Release(megabyte)
		synctest.Wait()
		if !admitted {
			t.Error("the owner still waits after its own progress")
		}
	})
}

func TestOwnersTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(testLimit)
		p.Add(testLimit)
		flood, other := moving(p), moving(p)
		for _, o := range []*Owner{flood, flood, flood, other} {
			go o.Acquire(t.Context(), megabyte)
			synctest.Wait()
		}

		p.Release(2 * megabyte)
		synctest.Wait()
		if flood.Held() != megabyte || other.Held() != megabyte {
			t.Errorf("the owners hold %d and %d bytes, want one request each", flood.Held(), other.Held())
		}
	})
}

// A lost wake-up would deadlock the bubble. Afterwards, all counters must be back at zero.
func TestEveryRequestIsServedAndAccounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const largest = 2 * testLimit
		p := NewPool(testLimit)
		owners := []*Owner{p.NewOwner(), p.NewOwner(), p.NewOwner(), p.NewOwner()}
		sizes := []int64{1, Small, megabyte, megabyte, 3 * megabyte, largest}

		var wg sync.WaitGroup
		for seed := range uint64(16) {
			wg.Go(func() {
				rng := rand.New(rand.NewPCG(seed, 0))
				for range 500 {
					o, size := owners[rng.IntN(len(owners))], sizes[rng.IntN(len(sizes))]
					ctx, cancel := t.Context(), func() {}
					if rng.IntN(4) == 0 {
						ctx, cancel = context.WithTimeout(ctx, Patience)
					}
					err := o.Acquire(ctx, size)
					cancel()
					if err != nil {
						continue
					}

					if most := int64(2*testLimit + largest); p.Used() > most {
						t.Errorf("%d bytes are used, want at most %d", p.Used(), most)
					}
					time.Sleep(time.Duration(rng.IntN(3)) * Patience)
					[]func(int64){o.Release, o.Withdraw}[rng.IntN(2)](size)
				}
			})
		}
		wg.Wait()

		if p.Used() != 0 || p.Free() != testLimit || p.turns.Len()+p.parked.Len() != 0 {
			t.Errorf("at the end, %d bytes are used and %d are free, want an empty pool", p.Used(), p.Free())
		}
	})
}
