package queue_test

import (
	"flag"
	"fmt"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/service/queue"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

var (
	firstFateSeed = flag.Uint64("fates.seed", 1, "the first seed of TestEveryConfirmedMessageHasAFate")
	fateSeeds     = flag.Uint64("fates.count", 4, "the number of its seeds")
)

// See Fates for the invariants. The simulation checks them in a cluster with faults.
func TestEveryConfirmedMessageHasAFate(t *testing.T) {
	t.Parallel()
	for seed := *firstFateSeed; seed < *firstFateSeed+*fateSeeds; seed++ {
		testbed.SimulateCase(t, fmt.Sprint(seed), func(t *testing.T) {
			s := OneBroker(t, meta.BalsaLevel)
			f := NewFates(t, seed, func(int32) *queue.Service { return s })
			for range 60 {
				f.Step(s)
			}
			f.Judge(s, s.Drops)
		})
	}
}
