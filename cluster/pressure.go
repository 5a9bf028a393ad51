package cluster

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
)

// This file refuses stored state for which one of the brokers that would hold it has no room. Each broker reports its
// memory.Pressure in its pings, so the broker that receives a request can decide alone.

// pressure returns the pressure of a broker. One that is down holds nobody back.
func (pv *peerView) pressure(node int32) memory.Pressure {
	switch {
	case node == pv.self:
		return pv.opt.Memory.Pressure()
	case pv.isStarted() && pv.Alive(node):
		return pv.health.Pressure(node)
	}
	return memory.Ample
}

// checkRoom returns a refusal if a broker has reached the given pressure.
func (pv *peerView) checkRoom(from memory.Pressure, node int32) error {
	if pv.pressure(node) < from {
		return nil
	}
	return memory.ShortOn(node)
}

// checkRoomEverywhere is checkRoom for state that every broker holds.
func (pv *peerView) checkRoomEverywhere(from memory.Pressure) error {
	for node := range pv.metadata.Image().Brokers {
		if err := pv.checkRoom(from, node); err != nil {
			return err
		}
	}
	return nil
}

// checkReplicaRoom is checkRoom for state that the replicas of a partition hold.
func (pv *peerView) checkReplicaRoom(from memory.Pressure, key meta.PartitionKey) error {
	_, p, ok := pv.metadata.Image().Lookup(key.Topic, key.Partition)
	if !ok {
		return nil
	}
	for _, r := range p.Replicas {
		if err := pv.checkRoom(from, r.Node); err != nil {
			return err
		}
	}
	return nil
}

// CheckRoom returns an error that wraps memory.ErrShort unless every broker has room for a new object.
func (n *Node) CheckRoom() error { return n.peers.checkRoomEverywhere(memory.Short) }

// neededKey marks the context of a proposal that must not be refused for lack of memory.
type neededKey struct{}

// admit is the controller's Options.Admit. Every change of the metadata passes it.
func (pv *peerView) admit(ctx context.Context, c meta.Command) error {
	if ctx.Value(neededKey{}) != nil {
		return nil
	}
	if err := pv.checkCommandRoom(c); err != nil {
		return &meta.Error{Code: kerr.PolicyViolation.Code, Message: err.Error()}
	}
	return nil
}

func (pv *peerView) checkCommandRoom(c meta.Command) error {
	refusal := pv.checkRoomEverywhere(memory.Short)
	if refusal == nil {
		if bytes := pv.partitionBytes(c); bytes > 0 && !pv.opt.Memory.Reserve(bytes) {
			return memory.ShortOn(pv.self)
		}
		return nil
	}

	grows, only := pv.metadata.Image().Grows(c)
	if !grows {
		return nil
	}
	if only == nil {
		return refusal
	}
	for _, node := range only {
		if err := pv.checkRoom(memory.Short, node); err != nil {
			return err
		}
	}
	return nil
}

// partitionBytes estimates this broker's memory for the partitions that a command creates. A few bytes of a request can
// ask for thousands. The few of a queue are left to the measurements.
func (pv *peerView) partitionBytes(c meta.Command) (bytes int64) {
	const few, metadataBytes, replicaBytes = 10, 300, 700
	var partitions [][]int32
	switch c := c.(type) {
	case meta.CreateTopic:
		partitions = c.Partitions
	case meta.CreateMirroredTopic:
		partitions = c.Partitions
	case meta.CreatePartitions:
		partitions = c.Partitions
	}
	if len(partitions) <= few {
		return 0
	}

	for _, nodes := range partitions {
		bytes += metadataBytes
		if slices.Contains(nodes, pv.self) {
			bytes += replicaBytes
		}
	}
	return bytes
}
