package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// SetReplicas sets a partition's target replicas. The partition's leader then carries out the move (see package moves).
// The argument epoch is the partition epoch on which the caller based its decision.
func (ad *Admin) SetReplicas(ctx context.Context, topic meta.TopicID, part, epoch int32, nodes []int32) error {
	_, err := ad.ctl.Propose(ctx, meta.SetReplicas{Topic: topic, Partition: part, Epoch: epoch, Nodes: nodes})
	return err
}

// Reassignment requests a new replica set for a partition, preferred leader first. If Nodes is nil, the reassignment in
// progress is cancelled.
type Reassignment struct {
	Topic     string
	Partition int32
	Nodes     []int32
}

// Reassign starts or cancels reassignments of distinct partitions (KIP-455), and returns an error for each. It returns
// when the targets are in the metadata. A reassignment then continues in the background, across crashes, until all new
// replicas are voters and all old ones are removed. Rejections are *meta.Error with Kafka's codes. Unless
// factorMayChange is set, the number of replicas must stay the same.
func (ad *Admin) Reassign(ctx context.Context, factorMayChange bool, moves ...Reassignment) []error {
	img := ad.metadata.Image()
	placeable := ad.peers.Placeable(img)
	commands, errs := make([]meta.Command, len(moves)), make([]error, len(moves))
	for i, r := range moves {
		c, err := meta.ValidateReassign(img, r.Topic, r.Partition, r.Nodes, factorMayChange, placeable)
		// Skip a partition that already has its target, so that resending a large plan resumes the plan. Only the
		// controller may skip it, because the image of another broker may be out of date.
		if errs[i] = err; err == nil && (!hasTarget(img, c) || !ad.ctl.IsLeader()) {
			commands[i] = c
		}
	}
	for i, err := range ad.metadata.Change(ctx, commands...) {
		errs[i] = cmp.Or(errs[i], err)
	}
	return errs
}

func hasTarget(img *meta.Image, c meta.Command) bool {
	s, _ := c.(meta.SetReplicas)
	_, p, ok := img.Lookup(s.Topic, s.Partition)
	return ok && slices.Equal(p.Nodes(), s.Nodes)
}
