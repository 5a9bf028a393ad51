package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// SetReplicas sets a partition's target replicas. The partition's leader then carries out the move (see reassigner).
// The argument epoch is the partition epoch on which the caller based its decision.
func (n *Node) SetReplicas(ctx context.Context, topic meta.TopicID, part, epoch int32, nodes []int32) error {
	_, err := n.ctl.Propose(ctx, meta.SetReplicas{Topic: topic, Partition: part, Epoch: epoch, Nodes: nodes})
	return err
}

// Reassignment requests a new replica set for a partition, preferred leader first. If Nodes is nil, the reassignment in
// progress is cancelled.
type Reassignment struct {
	Topic     string
	Partition int32
	Nodes     []int32
}

// Reassign starts or cancels a reassignment (KIP-455). It returns when the target is in the metadata. The reassignment
// then continues in the background, across crashes, until all new replicas are voters and all old ones are removed.
// Errors are *meta.Error with Kafka's codes. Unless factorMayChange is set, the number of replicas must stay the same.
func (n *Node) Reassign(ctx context.Context, r Reassignment, factorMayChange bool) error {
	img := n.Image()
	c, err := meta.ValidateReassign(img, r.Topic, r.Partition, r.Nodes, factorMayChange, n.placeable(img))
	if err != nil {
		return err
	}
	// Skip the proposal if the partition already has this target, so that resending a large plan resumes the plan. Only
	// the controller may skip it, because the image of another broker may be out of date.
	if s, ok := c.(meta.SetReplicas); ok && n.ctl.IsLeader() {
		if _, p, ok := img.Lookup(s.Topic, s.Partition); ok && slices.Equal(p.Nodes(), s.Nodes) {
			return nil
		}
	}
	_, err = n.ctl.Propose(ctx, c)
	return err
}

func refused(code *kerr.Error, format string, args ...any) *meta.Error {
	return &meta.Error{Code: code.Code, Message: fmt.Sprintf(format, args...)}
}
