package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

var methodRebuild = calls.Method[rebuildRequest, api.Rebuild]{Kind: wire.KindRebuild, Envelope: calls.Plain}

// rebuildRequest asks the leader of a partition to replace the replica on a broker.
type rebuildRequest struct {
	Topic     meta.TopicID `json:"topic"`
	Partition int32        `json:"partition"`
	Node      int32        `json:"broker"`
	Do        bool         `json:"do"` // false for a dry run
}

const (
	rebuildPause = 100 * time.Millisecond
	// transferGrace is how long after a leadership transfer the new leader may be unknown to this broker, or may not
	// yet know its in-sync replicas.
	transferGrace = 10 * time.Second
)

// RebuildReplica replaces a replica at an operator's request, even if it is not damaged. The replacement is on the same
// broker and copies the log from the leader. If the argument do is false, RebuildReplica only reports what it would do.
//
// The rebuild is refused unless the other replicas are running, in-sync voters that form a majority, because only then
// do they have all acknowledged records. The old replica is deleted when its replacement becomes a voter. If the old
// replica is the leader, leadership is transferred first; ctx limits the wait for the transfer.
func (rp *Repairer) RebuildReplica(ctx context.Context, topic string, part, node int32, do bool) (*api.Rebuild, error) {
	t := rp.Metadata.Image().Topic(topic)
	if t == nil || part < 0 || int(part) >= len(t.Partitions) {
		return nil, meta.ErrUnknownTopic
	}
	b, err := rebuildSteps(ctx, do, func() (*api.Rebuild, error) {
		return rp.requestRebuild(ctx, rebuildRequest{Topic: t.ID, Partition: part, Node: node, Do: do})
	})
	if err != nil {
		return nil, err
	}
	b.Topic = topic
	return b, nil
}

// rebuildSteps repeats the request until the replacement has been proposed or is refused. A refusal within
// transferGrace after a leadership transfer is retried, because the transfer may have caused it.
func rebuildSteps(ctx context.Context, do bool, ask func() (*api.Rebuild, error)) (*api.Rebuild, error) {
	var settled time.Time
	for {
		b, err := ask()
		if err != nil || !do {
			return b, err
		}
		switch {
		case b.Refused == "" && b.HandsOver:
			settled = time.Now().Add(transferGrace)
		case b.Refused == "" || !time.Now().Before(settled):
			return b, nil
		}
		if retry.Sleep(ctx, rebuildPause) != nil {
			return b, nil //nolint:nilerr // when the time is up, the leader's last answer is the result
		}
	}
}

// requestRebuild sends the request to the partition's leader, which may be this broker.
func (rp *Repairer) requestRebuild(ctx context.Context, q rebuildRequest) (*api.Rebuild, error) {
	leader, ok := rp.Leader(q.Topic, q.Partition)
	switch {
	case !ok:
		return &api.Rebuild{Partition: q.Partition, Node: q.Node, Refused: noLeaderKnown}, nil
	case leader == rp.Self:
		return rp.rebuild(ctx, q)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*repairTimeout)
	defer cancel()
	b, err := methodRebuild.Call(ctx, rp.Peers, leader, q)
	if err != nil {
		return nil, leaderCallError(leader, err)
	}
	return &b, nil
}

// answerRebuild handles a rebuild request on the leader.
func (rp *Repairer) answerRebuild(ctx context.Context, q rebuildRequest) (api.Rebuild, error) {
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	b, err := rp.rebuild(ctx, q)
	if err != nil {
		return api.Rebuild{}, err
	}
	return *b, nil
}

// rebuild checks the request and, if q.Do is set, takes the next step: it transfers leadership or proposes the
// replacement. An error means that the outcome is unknown.
func (rp *Repairer) rebuild(ctx context.Context, q rebuildRequest) (*api.Rebuild, error) {
	b := &api.Rebuild{Partition: q.Partition, Node: q.Node}
	p, mp, err := rp.checkRebuild(ctx, q, b)
	if err != nil {
		b.Refused = err.Error()
		return b, nil
	}
	if !q.Do {
		return b, nil
	}
	if b.HandsOver {
		to, _ := mp.OnNode(b.Others[0])
		if err := p.TransferLeadership(ctx, replica.InRaft(to)); err != nil {
			b.Refused = fmt.Sprintf("leadership cannot be transferred to broker %d: %v", to.Node, err)
		}
		return b, nil
	}
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	result, err := rp.Operate(ctx,
		meta.ReplaceReplica{Topic: q.Topic, Partition: q.Partition, ID: b.Replica, Epoch: mp.Epoch})
	if _, refused := errors.AsType[*meta.Error](err); refused {
		// An earlier attempt whose response was lost may have replaced the replica already.
		if _, now, ok := rp.Metadata.Image().Lookup(q.Topic, q.Partition); ok {
			if s, ok := now.OnNode(q.Node); ok && s.ID != b.Replica {
				result, err = s, nil
			}
		}
		if err != nil {
			b.Refused = err.Error()
			return b, nil
		}
	}
	if err != nil {
		return nil, err
	}
	successor, ok := result.(meta.Replica)
	if !ok {
		return nil, fmt.Errorf("cluster: the controller answered a replacement with %T", result)
	}
	b.Successor = successor.ID
	rp.Log.Warn("Replacing a working replica on request",
		"partition", q.Partition, "topic_id", q.Topic, "peer", q.Node, "replica", b.Replica, "successor", b.Successor)
	return b, nil
}

// checkRebuild fills in b, or returns the reason why the replica cannot be replaced now.
func (rp *Repairer) checkRebuild(
	ctx context.Context, q rebuildRequest, b *api.Rebuild,
) (*partition.Partition, *meta.Partition, error) {
	_, p, ok := rp.Replicas.Led(meta.PartitionKey{Topic: q.Topic, Partition: q.Partition})
	if !ok {
		return nil, nil, fmt.Errorf("broker %d is no longer the partition's leader: try again", rp.Self)
	}
	_, mp, ok := rp.Metadata.Image().Lookup(q.Topic, q.Partition)
	if !ok {
		return nil, nil, errors.New("the partition is not known")
	}
	old, ok := mp.OnNode(q.Node)
	switch {
	case !ok:
		return nil, nil, fmt.Errorf("broker %d has no replica of the partition", q.Node)
	case mp.Recovery != nil:
		return nil, nil, errors.New("the partition is being recovered after a power loss")
	case len(mp.Removing) > 0:
		return nil, nil, fmt.Errorf("replica %s is being removed: only one replica is rebuilt or moved at a time",
			mp.Removing[0])
	case len(mp.Replicas) == 1:
		return nil, nil, errors.New(onlyReplica)
	case old.Node != rp.Self && !rp.Peers.Alive(old.Node):
		return nil, nil, fmt.Errorf("broker %d is down: a new replica cannot be created there", old.Node)
	}
	b.Replica, b.HandsOver = old.ID, old.Node == rp.Self

	if other, ok := NotVoting(mp.Replicas, old.ID, p.Configuration().Servers); ok {
		return nil, nil, fmt.Errorf("replica %s is not a voter yet: only one replica is rebuilt or moved at a time",
			other)
	}
	inSync := p.Followers().InSync()
	for _, x := range mp.Replicas {
		if x.ID == old.ID {
			continue
		}
		w := replica.InRaft(x)
		switch {
		case !slices.Contains(inSync, w) || !rp.Probe.IsRunning(ctx, w):
			return nil, nil, fmt.Errorf("replica %s is not in sync: too few replicas would be left to rebuild from", x)
		case x.Node == rp.Self:
			b.Others = slices.Insert(b.Others, 0, x.Node)
		default:
			b.Others = append(b.Others, x.Node)
		}
	}
	if 2*len(b.Others) <= len(mp.Replicas) {
		return nil, nil, fmt.Errorf("%d of %d replicas would be left, which is not a majority",
			len(b.Others), len(mp.Replicas))
	}
	if err := p.VerifyLeader(ctx); err != nil {
		return nil, nil, fmt.Errorf("no majority of the replicas answers: %w", err)
	}
	return p, mp, nil
}
