//go:build robustness

package main

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// step is one fault of a plan. All of its random choices are made when the plan is created, so that a seed reproduces
// the fault.
type step struct {
	kind      *kind
	node      int // the target broker, 1 to 3; 0 means the current leader of step.partition
	other     int // 1 or 2; added to the target's ID (wrapping around) to get the other end of a link
	partition int32
	pause     time.Duration // the pause before the fault
	hold      time.Duration // the duration of the fault
	overlap   bool          // the next fault begins before this one ends
	seed      uint64        // for the fault's own random choices
}

func (s step) rng() *rand.Rand { return rand.New(rand.NewPCG(s.seed, 1)) }

// plan lists the faults of a round. A round is one cycle of creating a topic, injecting faults under load and checking
// the history.
type plan struct {
	round int
	kinds []*kind
	steps []step
}

// These sizes are the same in every round.
const (
	brokers    = 3
	partitions = 3
	maxSteps   = 200
)

// newPlan chooses the faults of a round. Most rounds have one kind of fault, and some mix three kinds that may overlap.
func newPlan(seed uint64, round int, from []*kind) plan {
	rng := rand.New(rand.NewPCG(seed, uint64(round)))
	p := plan{round: round}
	// The kinds take turns, in an order that depends on the seed.
	order := rand.New(rand.NewPCG(seed, math.MaxUint64)).Perm(len(from))
	p.kinds = []*kind{from[order[round%len(from)]]}
	turn := round
	if len(from)%4 == 0 { // the same kinds would always get the mixed rounds
		turn += round / len(from)
	}
	mixed := turn%4 == 3 && len(from) > 3
	for mixed && len(p.kinds) < 3 {
		if k := from[rng.IntN(len(from))]; !slices.Contains(p.kinds, k) {
			p.kinds = append(p.kinds, k)
		}
	}
	// Damaged data can stay undetected until it is read. All damage in a round therefore hits the same broker, so that
	// a majority stays intact. The next round uses a new topic.
	victim := 1 + rng.IntN(brokers)
	for range maxSteps {
		k := p.kinds[rng.IntN(len(p.kinds))]
		s := step{
			kind: k, node: rng.IntN(brokers + 1), other: 1 + rng.IntN(brokers-1), partition: rng.Int32N(partitions),
			pause: between(rng, 5*time.Millisecond, 200*time.Millisecond), hold: between(rng, k.least, k.most), seed: rng.Uint64(),
		}
		if k.damages {
			s.node = victim
		}
		s.overlap = mixed && !k.alone && rng.IntN(2) == 0
		p.steps = append(p.steps, s)
	}
	return p
}

// between returns a log-uniform random duration, so that every order of magnitude is equally likely.
func between(rng *rand.Rand, least, most time.Duration) time.Duration {
	if least >= most {
		return least
	}
	return time.Duration(float64(least) * math.Pow(float64(most)/float64(least), rng.Float64()))
}

func (p plan) String() string { return fmt.Sprintf("round %d: %s", p.round, names(p.kinds)) }

// names formats kinds as a value for -only.
func names(of []*kind) string {
	var names []string
	for _, k := range of {
		names = append(names, k.name)
	}
	return strings.Join(names, ",")
}
