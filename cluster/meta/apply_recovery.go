package meta

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

func (c ChooseReplica) apply(e *edit) (any, error) {
	t, p, ok := e.img.Lookup(c.Topic, c.Partition)
	if !ok {
		return nil, e.img.unknownPartition(c.Topic, c.Partition)
	}
	if r, _, ok := p.Find(c.ID); !ok || r.Incarnation == 0 {
		return nil, refuse(kerr.InvalidReplicaAssignment, "%s-%d has no replica %d", t.Name, p.ID, c.ID)
	}
	if r := p.Recovery; r != nil && r.Replica == c.ID && r.Term == c.Term && r.Last == c.Last && r.Loss == c.Loss {
		return nil, nil // a retry after a lost response
	}
	if err := p.checkEpoch(t, max(c.Epoch, 0)); err != nil {
		if p.Recovery == nil && p.Loss != nil && *p.Loss == c.Loss {
			return nil, nil // a retry after the recovery has finished
		}
		return nil, err
	}
	next := *p
	next.Recovery = &Recovery{Replica: c.ID, Term: c.Term, Last: c.Last, Loss: c.Loss}
	next.Epoch++
	e.putPartition(t, next)
	return nil, nil
}

// OtherChosen returns the replica whose log was chosen for a partition's recovery. ok is false if there is no recovery,
// or if the chosen replica has the ID self. The result leaving is true if the chosen replica is being removed or has
// been removed. Below balsa.version 3, a recovery from such a replica cannot be cancelled, so ok is false in that case
// too.
func (i *Image) OtherChosen(p *Partition, self uint64) (r Replica, leaving, ok bool) {
	if p.Recovery == nil || p.Recovery.Replica == self {
		return Replica{}, false, false
	}
	r, removing, ok := p.Find(p.Recovery.Replica)
	r.ID, leaving = p.Recovery.Replica, removing || !ok
	return r, leaving, !leaving || i.Feature(FeatureBalsa) >= 3
}

func (c DropChoice) apply(e *edit) (any, error) {
	t, p, ok := e.img.Lookup(c.Topic, c.Partition)
	if !ok {
		return nil, e.img.unknownPartition(c.Topic, c.Partition)
	}
	if _, removing, ok := p.Find(c.ID); p.Recovery == nil || p.Recovery.Replica != c.ID || ok && !removing {
		return nil, refuse(kerr.InvalidReplicaAssignment,
			"%s-%d is not being recovered from a replica %d that is being removed", t.Name, p.ID, c.ID)
	}
	if err := p.checkEpoch(t, c.Epoch); err != nil {
		return nil, err
	}
	next := *p
	next.Removing = slices.Clone(p.Removing)
	for i := range next.Removing {
		if next.Removing[i].ID == c.ID {
			next.Removing[i].Incarnation = 0
		}
	}
	next.Recovery = nil
	next.Epoch++
	e.putPartition(t, next)
	return nil, nil
}

func (c FinishRecovery) apply(e *edit) (any, error) {
	t, p, ok := e.img.Lookup(c.Topic, c.Partition)
	if !ok {
		return nil, e.img.unknownPartition(c.Topic, c.Partition)
	}
	if p.Recovery == nil && p.Loss != nil && p.Loss.Replica == c.ID {
		return nil, nil // a retry after a lost response
	}
	if p.Recovery == nil || p.Recovery.Replica != c.ID || p.Recovery.Term != c.Term {
		return nil, refuse(kerr.InvalidReplicaAssignment, "%s-%d is not being recovered from replica %d",
			t.Name, p.ID, c.ID)
	}
	next := *p
	loss := p.Recovery.Loss
	next.Recovery, next.Loss = nil, &loss
	next.Losses++
	next.Epoch++
	next.Removing = slices.Clone(p.Removing)
	for i := range next.Removing {
		if next.Removing[i].ID != c.ID {
			next.Removing[i].Incarnation = 0 // no longer in the Raft group
		}
	}
	for _, r := range p.Replicas {
		if r.ID != c.ID {
			next = e.replaceLost(next, r)
		}
	}
	e.putPartition(t, next)
	return nil, nil
}
