package peers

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
func (pv *View) pressure(node int32) memory.Pressure {
	switch {
	case node == pv.self:
		return pv.opt.Memory.Pressure()
	case pv.IsStarted() && pv.Alive(node):
		return pv.health.Pressure(node)
	}
	return memory.Ample
}

// checkRoom returns a refusal if a broker has reached the given pressure.
func (pv *View) checkRoom(from memory.Pressure, node int32) error {
	if pv.pressure(node) < from {
		return nil
	}
	return memory.ShortOn(node)
}

// CheckRoomEverywhere is checkRoom for state that every broker holds.
func (pv *View) CheckRoomEverywhere(from memory.Pressure) error {
	for node := range pv.metadata.Image().Brokers {
		if err := pv.checkRoom(from, node); err != nil {
			return err
		}
	}
	return nil
}

// CheckReplicaRoom is checkRoom for state that the replicas of a partition hold.
func (pv *View) CheckReplicaRoom(from memory.Pressure, key meta.PartitionKey) error {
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

// neededKey marks the context of a proposal that must not be refused for lack of memory.
type neededKey struct{}

// Needed returns a context whose proposals Admit accepts although memory is short.
func Needed(ctx context.Context) context.Context { return context.WithValue(ctx, neededKey{}, true) }

// Admit is the controller's Options.Admit. Every change of the metadata passes it.
func (pv *View) Admit(ctx context.Context, c meta.Command) error {
	if ctx.Value(neededKey{}) != nil {
		return nil
	}
	if err := pv.checkCommandRoom(c); err != nil {
		return &meta.Error{Code: kerr.PolicyViolation.Code, Message: err.Error()}
	}
	return nil
}

func (pv *View) checkCommandRoom(c meta.Command) error {
	refusal := pv.CheckRoomEverywhere(memory.Short)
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
func (pv *View) partitionBytes(c meta.Command) (bytes int64) {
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
