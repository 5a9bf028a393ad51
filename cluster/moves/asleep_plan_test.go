package moves

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/partition"
)

// drawSleepingGroup returns a group in which each voter may lag, be leaving, or be on a broker that does not work.
func drawSleepingGroup(rng *rand.Rand) (mp *meta.Partition, at *partition.SleepPoint, broken map[uint64]bool) {
	mp, at, broken = &meta.Partition{}, &partition.SleepPoint{Term: 3, Index: 9}, map[uint64]bool{}
	voters := 1 + rng.IntN(5)
	for i := range voters + rng.IntN(3) {
		r := meta.Replica{Node: int32(i), ID: uint64(100 + i)}
		broken[r.ID] = rng.IntN(6) == 0
		if i < voters {
			at.Voters = append(at.Voters, replica.InRaft(r))
			if rng.IntN(8) > 0 {
				at.InSync |= 1 << i
			}
		}
		if i > 0 && rng.IntN(3) == 0 {
			mp.Removing = append(mp.Removing, r)
		} else {
			mp.Replicas = append(mp.Replicas, r)
		}
	}
	return mp, at, broken
}

func countIn(replicas, set []partition.Replica) int {
	outside := func(r partition.Replica) bool { return !slices.Contains(set, r) }
	return len(slices.DeleteFunc(slices.Clone(replicas), outside))
}

// A majority of the voters grants the term, a majority of each configuration stores it, and no working voter leaves
// before all new replicas vote.
func TestRulesL8AndL9PlansKeepMajorities(t *testing.T) {
	t.Parallel()
	planned := 0
	for seed := range uint64(5000) {
		mp, at, broken := drawSleepingGroup(rand.New(rand.NewPCG(seed, 1)))
		plan, ok := planAsleep(mp, at, func(r meta.Replica) bool { return !broken[r.ID] })
		if !ok {
			continue
		}
		planned++
		change := partition.VoterChange{From: at, Term: at.Term + 1, Steps: plan.steps}
		if err := change.Check(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if countIn(plan.all(), at.Voters) <= len(at.Voters)/2 {
			t.Fatalf("seed %d: %v vote among %v", seed, plan.all(), at.Voters)
		}
		for _, r := range plan.all() {
			if broken[r.ID] || (slices.Contains(at.Voters, r) && !at.IsInSync(r)) {
				t.Fatalf("seed %d: %v takes part, although it cannot", seed, r)
			}
		}
		for i, voters := range plan.steps {
			storing := slices.Concat(plan.storing(i, true), plan.storing(i, false))
			if countIn(storing, voters) <= len(voters)/2 {
				t.Fatalf("seed %d: %v store the configuration %v", seed, storing, voters)
			}
			if countIn(plan.leaving, voters) < len(plan.leaving) && countIn(plan.joining, voters) < len(plan.joining) {
				t.Fatalf("seed %d: a working voter leaves too early in %v", seed, plan.steps)
			}
		}
		end := change.End().Voters
		lacks := func(r meta.Replica) bool { return !slices.Contains(end, replica.InRaft(r)) }
		if len(end) != len(mp.Replicas) || slices.ContainsFunc(mp.Replicas, lacks) {
			t.Fatalf("seed %d: the voters end as %v, want %v", seed, end, mp.Replicas)
		}
	}
	if planned < 1000 {
		t.Errorf("only %d groups got a plan", planned)
	}
}
