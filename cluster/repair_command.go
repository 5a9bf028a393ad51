package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

// Rebuild says what a rebuild of one replica does, or why it is not done.
type Rebuild struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Node      int32   `json:"broker"`
	Replica   uint64  `json:"replica"`             // the one that is replaced
	Others    []int32 `json:"others"`              // the brokers with the replicas that vote and are in sync, the leader first
	HandsOver bool    `json:"hands_over"`          // it leads: leadership goes to one of the others first
	Refused   string  `json:"refused,omitempty"`   // why it cannot be done now
	Successor uint64  `json:"successor,omitempty"` // the replica that takes its place; 0: nothing was changed
}

// rebuildRequest asks the leader of a partition to replace the replica on a broker.
type rebuildRequest struct {
	Topic     meta.TopicID `json:"topic"`
	Partition int32        `json:"partition"`
	Node      int32        `json:"broker"`
	Do        bool         `json:"do"` // else it is only judged
}

const (
	rebuildPause = 100 * time.Millisecond
	// transferGrace is how long after a hand-over its new leader may be unknown here, or not know yet who is in sync.
	transferGrace = 10 * time.Second
)

// RebuildReplica has a replica rebuilt on an operator's word, whether anything is wrong with it or not. It gets a successor on
// the same broker, which is filled from the others. Without do, RebuildReplica only says what would be done.
//
// It is refused unless a majority of the partition's replicas, not counting this one, votes, runs, is in sync and answers the
// leader. Then all acknowledged records are there. The old replica is deleted when its successor votes. A replica that leads
// hands over first, and ctx bounds the wait for that.
func (rp *Repairer) RebuildReplica(ctx context.Context, topic string, part, node int32, do bool) (*Rebuild, error) {
	t := rp.node.Image().Topics[topic]
	if t == nil || part < 0 || int(part) >= len(t.Partitions) {
		return nil, meta.ErrUnknownTopic
	}
	b, err := rebuildSteps(ctx, do, func() (*Rebuild, error) {
		return rp.requestRebuild(ctx, rebuildRequest{Topic: t.ID, Partition: part, Node: node, Do: do})
	})
	if err != nil {
		return nil, err
	}
	b.Topic = topic
	return b, nil
}

// rebuildSteps asks until the last step is taken or refused. After a hand-over a refusal may be about the change of leader that
// was just asked for: it counts when that has settled.
func rebuildSteps(ctx context.Context, do bool, ask func() (*Rebuild, error)) (*Rebuild, error) {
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
			return b, nil
		}
	}
}

// requestRebuild asks the leader, wherever it is.
func (rp *Repairer) requestRebuild(ctx context.Context, q rebuildRequest) (*Rebuild, error) {
	l, ok := rp.node.Leader(q.Topic, q.Partition)
	switch {
	case !ok:
		return &Rebuild{Partition: q.Partition, Node: q.Node, Refused: noLeaderKnown}, nil
	case l.Node == rp.self:
		return rp.rebuild(ctx, q)
	}
	b := &Rebuild{}
	if err := rp.callLeader(ctx, 2*repairTimeout, l.Node, wire.KindRebuild, q, b); err != nil {
		return nil, err
	}
	return b, nil
}

// answerRebuild is the leader's side.
func (rp *Repairer) answerRebuild(ctx context.Context, payload []byte) ([]byte, error) {
	var q rebuildRequest
	if err := json.Unmarshal(payload, &q); err != nil {
		return nil, wire.ErrMalformed
	}
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	b, err := rp.rebuild(ctx, q)
	if err != nil {
		return nil, err
	}
	return json.Marshal(b)
}

// rebuild judges and, with Do, takes the next step: the handing over of leadership, or the successor. An error means that
// it is not known what came of it.
func (rp *Repairer) rebuild(ctx context.Context, q rebuildRequest) (*Rebuild, error) {
	b := &Rebuild{Partition: q.Partition, Node: q.Node}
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
		if err := p.TransferLeadership(ctx, raftReplica(to)); err != nil {
			b.Refused = fmt.Sprintf("its leadership cannot be handed to broker %d: %v", to.Node, err)
		}
		return b, nil
	}
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	result, err := rp.node.operate(ctx, meta.ReplaceReplica{Topic: q.Topic, Partition: q.Partition, ID: b.Replica, Epoch: mp.Epoch})
	if _, refused := errors.AsType[*meta.Error](err); refused {
		// Also when an attempt that had no answer did it.
		if _, now, ok := rp.node.Image().Lookup(q.Topic, q.Partition); ok {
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
		return nil, fmt.Errorf("cluster: the controller answers a replacement with %T", result)
	}
	b.Successor = successor.ID
	rp.log.Warn("Replica that works gets a successor, as was asked for", "partition", q.Partition, "topic_id", q.Topic, "node", q.Node, "replica", b.Replica, "successor", b.Successor)
	return b, nil
}

// checkRebuild fills b in; the error says why the replica cannot be replaced now.
func (rp *Repairer) checkRebuild(ctx context.Context, q rebuildRequest, b *Rebuild) (*partition.Partition, *meta.Partition, error) {
	_, p, ok := rp.replicas.led(meta.PartitionKey{Topic: q.Topic, Partition: q.Partition})
	if !ok {
		return nil, nil, fmt.Errorf("broker %d does not lead the partition any more, ask again", rp.self)
	}
	_, mp, ok := rp.node.Image().Lookup(q.Topic, q.Partition)
	if !ok {
		return nil, nil, errors.New("the partition is not known")
	}
	old, ok := mp.OnNode(q.Node)
	switch {
	case !ok:
		return nil, nil, fmt.Errorf("broker %d has no replica of the partition", q.Node)
	case mp.Recovery != nil:
		return nil, nil, errors.New("the partition is being recovered after a loss of power")
	case len(mp.Removing) > 0:
		return nil, nil, fmt.Errorf("replica %s is on its way out: one is rebuilt or moved at a time", mp.Removing[0])
	case len(mp.Replicas) == 1:
		return nil, nil, errors.New(onlyReplica)
	case old.Node != rp.self && !rp.node.Alive(old.Node):
		return nil, nil, fmt.Errorf("broker %d is gone: nothing could be filled there", old.Node)
	}
	b.Replica, b.HandsOver = old.ID, old.Node == rp.self
	f := p.Raft().GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, nil, err
	}
	if other, ok := notVoting(mp.Replicas, old.ID, f.Configuration().Servers); ok {
		return nil, nil, fmt.Errorf("replica %s does not vote yet: one is rebuilt or moved at a time", other)
	}
	inSync := p.InSync()
	for _, x := range mp.Replicas {
		if x.ID == old.ID {
			continue
		}
		w := raftReplica(x)
		switch {
		case !slices.Contains(inSync, w) || !rp.probe.isRunning(ctx, w):
			return nil, nil, fmt.Errorf("replica %s is not in sync: too little would be left to rebuild from", x)
		case x.Node == rp.self:
			b.Others = slices.Insert(b.Others, 0, x.Node)
		default:
			b.Others = append(b.Others, x.Node)
		}
	}
	if 2*len(b.Others) <= len(mp.Replicas) {
		return nil, nil, fmt.Errorf("%d of %d replicas would be left, which is no majority", len(b.Others), len(mp.Replicas))
	}
	if err := p.VerifyLeader(ctx); err != nil {
		return nil, nil, fmt.Errorf("no majority of the replicas answers: %w", err)
	}
	return p, mp, nil
}
