package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// SetReplicas moves a partition to other brokers: the decision, which the partition's leader then carries out step by
// step (members.go). epoch is that of the metadata which it was taken from.
func (n *Node) SetReplicas(ctx context.Context, topic meta.TopicID, part, epoch int32, nodes []int32) error {
	_, err := n.ctl.Propose(ctx, meta.SetReplicas{Topic: topic, Partition: part, Epoch: epoch, Nodes: nodes})
	return err
}

// Reassignment asks for another replica set of a partition, preferred leader first. Nodes nil cancels the reassignment
// that is under way.
type Reassignment struct {
	Topic     string
	Partition int32
	Nodes     []int32
}

// Reassign starts or cancels a reassignment (KIP-455). It returns when the decision is in the metadata; what it takes goes on
// by itself, survives every crash, and ends when every new replica votes and every old one has gone. Errors are *meta.Error
// with Kafka's codes (meta.ValidateReassign). factorMayChange false refuses another number of replicas.
func (n *Node) Reassign(ctx context.Context, r Reassignment, factorMayChange bool) error {
	img := n.Image()
	c, err := meta.ValidateReassign(img, r.Topic, r.Partition, r.Nodes, factorMayChange, n.placeable(img))
	if err != nil {
		return err
	}
	// A large plan that is sent again goes on where it broke off. Only here is the image sure to be the newest.
	if s, ok := c.(meta.SetReplicas); ok && n.ctl.IsLeader() {
		if _, p, ok := img.Lookup(s.Topic, s.Partition); ok && slices.EqualFunc(p.Replicas, s.Nodes, func(r meta.Replica, node int32) bool { return r.Node == node }) {
			return nil
		}
	}
	_, err = n.ctl.Propose(ctx, c)
	return err
}

func refused(code *kerr.Error, format string, args ...any) *meta.Error {
	return &meta.Error{Code: code.Code, Message: fmt.Sprintf(format, args...)}
}
