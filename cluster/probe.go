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

// isRunning asks a replica's broker whether the replica is running with an intact log. Call it before making a quorum
// depend on the replica, because other information may be out of date. Detecting a dead broker takes seconds, and does
// not reveal a lost replica on a live broker. The in-sync set covers the last 30 seconds.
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

// answerReports responds with the reports of the requested local replicas.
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
	if r, ok := rs.get(id); ok {
		rs.load(r)
		rs.loadJoining(r) // a recovery waits for the reports of all replicas on live brokers
	}
	rs.mu.RLock()
	r := rs.byID[id]
	if r == nil || r.busy {
		rs.mu.RUnlock()
		return replicaReport{}
	}
	unclean := r.unclean
	rs.mu.RUnlock()
	if unclean != nil {
		return replicaReport{state: reportUnclean, LogPosition: *unclean}
	}
	p := r.Partition()
	if p == nil {
		return replicaReport{}
	}
	switch s := p.Status(); {
	case s.State == "leader" && !s.Asleep: // a stand-in may be out of date
		return replicaReport{state: reportLeader, LogPosition: p.LogPosition()}
	case s.State == "leader", s.State == "follower", s.State == "candidate":
		return replicaReport{state: reportClean, LogPosition: p.LogPosition()}
	}
	return replicaReport{}
}
