package memory

import (
	"testing"
	"testing/synctest"
	"time"
)

// Each owner that holds nothing gets one request of any size, so a few of them can fill a pool before they are known to
// be stuck.
func TestStalledWritesLeaveThePoolToOthers(t *testing.T) {
	for _, name := range []string{"produce", "forwarded"} {
		synctest.Test(t, func(t *testing.T) {
			b := NewBudget(192 * megabyte)
			p := map[string]*Pool{"produce": &b.Produce, "forwarded": &b.Forwarded}[name]
			size := p.Limit() * 6 / 10
			first, second, bystander := p.NewOwner(), p.NewOwner(), p.NewOwner()
			if !first.TryAcquire(size) || !second.TryAcquire(size) || bystander.Admits(megabyte) {
				t.Fatalf("%s: two requests have not filled the pool", name)
			}

			time.Sleep(2 * Patience)
			if !bystander.Admits(megabyte) || first.Admits(1) {
				t.Errorf("%s: the bystander is admitted: %v, and a stalled owner: %v; want only the bystander",
					name, bystander.Admits(megabyte), first.Admits(1))
			}
			if b.pooled() != 2*size {
				t.Errorf("%s: the budget explains %d bytes, want %d", name, b.pooled(), 2*size)
			}

			first.Release(size)
			second.Withdraw(size)
			if p.Used() != 0 || p.Crowded() {
				t.Errorf("%s: %d bytes are used and %d set aside, want none", name, p.Used(), p.aside.Load())
			}
		})
	}
}

func TestStalledWritesAreBounded(t *testing.T) {
	const share = (192 - 32) * megabyte * 11 / 100
	for _, ceiling := range []int64{Unlimited, share * 3 / 2, share / 2} {
		most := min(ceiling, 2*share)
		synctest.Test(t, func(t *testing.T) {
			p := &NewBudget(192 * megabyte).Produce
			p.SetCeiling(ceiling)

			var held int64
			for range 100 {
				if p.NewOwner().TryAcquire(megabyte) {
					held += megabyte
				}
				time.Sleep(Patience)
			}
			if held < most || held > most+megabyte {
				t.Errorf("with the ceiling %d, stalled owners hold %d bytes, want %d and at most one more request",
					ceiling, held, most)
			}
		})
	}
}
