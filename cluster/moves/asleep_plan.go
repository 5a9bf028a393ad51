package moves

import (
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/partition"
)

// sleepPlan says how a sleeping group gets the members that the metadata asks for.
type sleepPlan struct {
	steps   [][]partition.Replica // see partition.VoterChange
	staying []partition.Replica   // the voters that remain
	joining []partition.Replica   // the new replicas, which need a copy of the log
	leaving []partition.Replica   // the voters that take part until they are removed
}

// planAsleep returns the plan for a group that sleeps at a point. ok is false if the group needs an elected leader: a
// wanted replica lags or does not work, or no majority can take part. The function works reports whether a replica's
// broker runs on that replica's disk, and is healthy.
//
// The order of the steps is that of nextStep. Voters that cannot take part are removed first, which never makes a
// quorum harder to reach. The others stay until all new replicas vote.
func planAsleep(mp *meta.Partition, at *partition.SleepPoint, works func(meta.Replica) bool) (_ sleepPlan, ok bool) {
	var plan sleepPlan
	if mp.Recovery != nil {
		return plan, false
	}

	// Sort the replicas by their roles.
	for _, r := range mp.Replicas {
		x := replica.InRaft(r)
		votes := slices.Contains(at.Voters, x)
		switch {
		case !works(r) || (votes && !at.IsInSync(x)):
			return plan, false
		case votes:
			plan.staying = append(plan.staying, x)
		default:
			plan.joining = append(plan.joining, x)
		}
	}
	for _, r := range mp.Removing {
		if x := replica.InRaft(r); works(r) && at.IsInSync(x) {
			plan.leaving = append(plan.leaving, x)
		}
	}
	present := slices.Concat(plan.staying, plan.leaving)
	if len(present) <= len(at.Voters)/2 { // rule L8
		return plan, false
	}

	// Change one voter in each step.
	voters := at.Voters
	step := func(next []partition.Replica) { voters, plan.steps = next, append(plan.steps, next) }
	for _, x := range at.Voters {
		if !slices.Contains(present, x) {
			step(without(voters, x))
		}
	}
	for _, x := range plan.joining {
		step(append(slices.Clone(voters), x))
	}
	for _, x := range plan.leaving {
		step(without(voters, x))
	}

	// A cancelled move may need only its report. A sleep point must still follow an entry of its own term.
	if len(plan.steps) == 0 {
		step(voters)
	}
	return plan, true
}

func without(replicas []partition.Replica, x partition.Replica) []partition.Replica {
	return slices.DeleteFunc(slices.Clone(replicas), func(r partition.Replica) bool { return r == x })
}

// wanted returns the voters after the last step.
func (p *sleepPlan) wanted() []partition.Replica { return slices.Concat(p.staying, p.joining) }

// all returns the replicas that take part.
func (p *sleepPlan) all() []partition.Replica { return slices.Concat(p.staying, p.joining, p.leaving) }

// storing returns the new replicas, or the others, that must store a step before the next one begins. Together they
// include a majority of that step's voters (rule L9). The result is empty after the last step.
func (p *sleepPlan) storing(step int, joining bool) []partition.Replica {
	switch {
	case step >= len(p.steps):
		return nil
	case joining:
		return p.joining
	}
	replicas := slices.Clone(p.staying)
	for _, x := range p.leaving {
		if slices.Contains(p.steps[step], x) {
			replicas = append(replicas, x)
		}
	}
	return replicas
}
