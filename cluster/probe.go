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

// isRunning asks whether a replica runs now, and is clean. That its broker is gone may be known only seconds later; that it was lost
// while its broker lives, not at all; and a group's in-sync set tells of the last half minute. So whatever makes a majority
// depend on a replica asks first.
func (pr *prober) isRunning(ctx context.Context, r partition.Replica) bool {
	if !pr.node.Alive(r.Node) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	b, err := pr.fetchReports(ctx, r.Node, binary.AppendUvarint(nil, r.ID))
	if err != nil {
		return false
	}
	s, err := decodeReports(b)
	return err == nil && len(s) == 1 && s[0].clean()
}

func (pr *prober) fetchReports(ctx context.Context, node int32, payload []byte) ([]byte, error) {
	if node == pr.replicas.self {
		return pr.replicas.answerReports(payload)
	}
	ctx, cancel := context.WithTimeout(ctx, recoveryCallTimeout)
	defer cancel()
	return pr.node.Call(ctx, node, wire.KindRecovery, payload)
}

// answerReports answers with the state of local replicas.
func (rs *replicaTable) answerReports(payload []byte) ([]byte, error) {
	var out []byte
	for r := (&wire.Reader{Rest: payload}); len(r.Rest) > 0; {
		id := r.Uvarint()
		if r.Bad {
			return nil, wire.ErrMalformed
		}
		out = rs.report(id).encode(out)
	}
	return out, nil
}

func (rs *replicaTable) report(id uint64) replicaReport {
	rs.mu.RLock()
	r := rs.byID[id]
	if r == nil || r.busy {
		rs.mu.RUnlock()
		return replicaReport{}
	}
	unclean := r.unclean
	rs.mu.RUnlock()
	if unclean != nil {
		return replicaReport{state: reportUnclean, Standing: *unclean}
	}
	p := r.Partition()
	if p == nil {
		return replicaReport{}
	}
	switch p.Status().State {
	case "leader":
		return replicaReport{state: reportLeader, Standing: p.Standing()}
	case "follower", "candidate":
		return replicaReport{state: reportClean, Standing: p.Standing()}
	}
	return replicaReport{}
}
