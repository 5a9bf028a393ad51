package cluster

import (
	"context"
	"encoding/binary"

	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
)

// prober asks brokers for the current state of their replicas.
type prober struct {
	node     clusterClient
	replicas *replicaTable
}

// runs asks whether a replica runs now, and is clean. That its broker is gone may be known only seconds later; that it was lost
// while its broker lives, not at all; and a group's in-sync set tells of the last half minute. So whatever makes a majority
// depend on a replica asks first.
func (pr *prober) runs(ctx context.Context, r partition.Replica) bool {
	if !pr.node.Alive(r.Node) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, runsAnswer)
	defer cancel()
	b, err := pr.standingsOf(ctx, r.Node, binary.AppendUvarint(nil, r.ID))
	if err != nil {
		return false
	}
	s, err := decodeStands(b)
	return err == nil && len(s) == 1 && s[0].clean()
}

func (pr *prober) standingsOf(ctx context.Context, node int32, payload []byte) ([]byte, error) {
	if node == pr.replicas.self {
		return pr.replicas.answerStandings(payload)
	}
	ctx, cancel := context.WithTimeout(ctx, recoveryCall)
	defer cancel()
	return pr.node.Call(ctx, node, wire.KindRecovery, payload)
}

// answerStandings answers with the state of local replicas.
func (rs *replicaTable) answerStandings(payload []byte) ([]byte, error) {
	var out []byte
	for r := (&wire.Reader{Rest: payload}); len(r.Rest) > 0; {
		id := r.Uvarint()
		if r.Bad {
			return nil, wire.ErrMalformed
		}
		out = rs.stand(id).encode(out)
	}
	return out, nil
}

func (rs *replicaTable) stand(id uint64) stand {
	rs.mu.RLock()
	r := rs.byID[id]
	if r == nil || r.busy {
		rs.mu.RUnlock()
		return stand{}
	}
	unclean := r.unclean
	rs.mu.RUnlock()
	if unclean != nil {
		return stand{state: standRests, Standing: *unclean}
	}
	p := r.Partition()
	if p == nil {
		return stand{}
	}
	switch p.Status().State {
	case "leader":
		return stand{state: standLeads, Standing: p.Standing()}
	case "follower", "candidate":
		return stand{state: standRuns, Standing: p.Standing()}
	}
	return stand{}
}
