package plan

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

var trafficSeeds = flag.Int("traffic-seeds", 300, "the number of clusters in each test of traffic")

// cyclicWorld returns a cluster with a few topics, whose replicas are assigned in a cycle.
func cyclicWorld(r *rand.Rand, brokers, racks int, partitions func() int) world {
	var w world
	for i := range brokers {
		w.brokers = append(w.brokers, Broker{ID: int32(i + 1), Rack: fmt.Sprint(i % racks), Alive: true})
	}
	for topic := range 1 + r.IntN(3) {
		factor := 1 + r.IntN(3)
		for id := range partitions() {
			p := Partition{Topic: fmt.Sprint("t", topic), ID: int32(id)}
			for k := range factor {
				p.Replicas = append(p.Replicas, int32((id+k)%brokers+1))
			}
			w.parts = append(w.parts, p)
		}
	}
	return w
}

// measured plans with rates that are each wrong by up to the given fraction.
func (w world) measured(r *rand.Rand, noise float64) Plan {
	parts := slices.Clone(w.parts)
	for i := range parts {
		factor := 1 + noise*(2*r.Float64()-1)
		parts[i].Written = int64(float64(parts[i].Written) * factor)
		parts[i].Read = int64(float64(parts[i].Read) * factor)
	}
	return Make(w.brokers, parts, Options{Measured: true})
}

// busiest returns the highest ratio of a broker's client traffic or writes to the mean.
func (w world) busiest() (ratio float64) {
	clients, writes := make([]int64, len(w.brokers)), make([]int64, len(w.brokers))
	for _, p := range w.parts {
		clients[p.Replicas[0]-1] += p.Written + p.Read
		for _, id := range p.Replicas {
			writes[id-1] += p.Written
		}
	}
	for _, rates := range [][]int64{clients, writes} {
		var sum int64
		for _, rate := range rates {
			sum += rate
		}
		ratio = max(ratio, float64(slices.Max(rates))*float64(len(rates))/float64(sum))
	}
	return ratio
}

// The partitions allow a balance by construction: each rate occurs once per broker, before the rates are shuffled.
// The search is a heuristic, and misses the balance of two of the first 10,000 clusters: seeds 1660 and 4481.
func TestTrafficComesWithinTheTolerance(t *testing.T) {
	for seed := range *trafficSeeds {
		r := rand.New(rand.NewPCG(uint64(seed), 1))
		const brokers = 5
		w := cyclicWorld(r, brokers, 1, func() int { return brokers * (1 + r.IntN(4)) })
		for group := range slices.Chunk(w.parts, brokers) {
			written, readers := int64(1<<20)<<r.IntN(8), r.Int64N(3)
			for i := range group {
				group[i].Written, group[i].Read = written, written*readers
			}
		}
		for i := range w.parts {
			p, other := &w.parts[i], &w.parts[i-r.IntN(int(w.parts[i].ID)+1)]
			p.Replicas, other.Replicas = other.Replicas, p.Replicas
		}
		if got := w.after(w.measured(r, 0)).busiest(); got > 1.2001 {
			t.Errorf("seed %d: the busiest broker goes from %.2f to %.2f times the mean", seed, w.busiest(), got)
		}
	}
}

// Whatever the traffic is:
//   - The racks, counts and bytes end as balanced as without it, so a plan without traffic undoes nothing.
//   - After a plan with moves, a plan with other measurements has none.
func TestTrafficPlansAreStable(t *testing.T) {
	for seed := range *trafficSeeds {
		r := rand.New(rand.NewPCG(uint64(seed), 2))
		w := cyclicWorld(r, 3+r.IntN(5), 1+r.IntN(3), func() int { return 1 + r.IntN(16) })
		if r.IntN(4) == 0 {
			w.separate()
		}
		w.brokers[0].Alive = r.IntN(8) > 0
		for i := range w.parts {
			p := &w.parts[i]
			p.Written, p.Bytes, p.Fixed = r.Int64N(1<<(16+r.IntN(10))), r.Int64N(1<<30), r.IntN(30) == 0
			p.Read = p.Written * r.Int64N(3)
		}
		if r.IntN(2) == 0 {
			w = w.after(Make(w.brokers, w.parts, Options{}))
		}
		first := w.measured(r, 0.025)
		after := w.after(first)
		want, _ := w.after(Make(w.brokers, w.parts, Options{})).measure()
		if got, _ := after.measure(); want.less(got) {
			t.Errorf("seed %d: the balance is %+v, but %+v without traffic", seed, got, want)
		}
		if undone := Make(after.brokers, after.parts, Options{}).Moves; len(undone) > 0 {
			t.Errorf("seed %d: a plan without traffic moves %+v", seed, undone)
		}
		if again := after.measured(r, 0.025); len(first.Moves) > 0 && len(again.Moves) > 0 {
			t.Errorf("seed %d: the second plan goes from %.2f to %.2f times the mean",
				seed, after.busiest(), after.after(again).busiest())
		}
	}
}

func TestBusyLeadersPartWithoutCopies(t *testing.T) {
	brokers, parts := grown(3, 0, 6, 3)
	parts[0].Read, parts[3].Read = 1<<20, 1<<20
	p := Make(brokers, parts, Options{Measured: true})
	if len(p.Moves) != 2 || p.Before[0].Traffic.Clients != 2<<20 || p.After[0].Traffic.Clients != 1<<20 {
		t.Fatalf("%+v", p)
	}
	for _, m := range p.Moves {
		if len(m.Added) > 0 || !slices.Equal(m.Reasons, []Reason{Traffic}) {
			t.Errorf("%+v", m)
		}
	}
	if p := Make(brokers, parts, Options{}); len(p.Moves) > 0 || p.Before[0].Traffic != nil {
		t.Errorf("without a measurement: %+v", p)
	}
	parts[0].Read, parts[3].Read = 1000, 1000
	if p := Make(brokers, parts, Options{Measured: true}); len(p.Moves) > 0 {
		t.Errorf("with negligible traffic: %+v", p.Moves)
	}
}

// BenchmarkTraffic has racks of unequal size, so that the writes cannot be balanced and the search never ends early.
func BenchmarkTraffic(b *testing.B) {
	brokers, parts := grown(5, 0, 20_000, 3)
	for i := 0; i < len(parts); i += 5 {
		parts[i].Written = int64(i) << 8
	}
	for b.Loop() {
		Make(brokers, parts, Options{Measured: true})
	}
}
