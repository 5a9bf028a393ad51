package storemaint

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
)

const (
	// A request names at most maxRequestPartitions. The response stops after the partition that reaches
	// maxResponseObjects.
	maxRequestPartitions = 1000
	maxResponseObjects   = 50_000
	objectsTimeout       = 30 * time.Second
)

type partitionID struct {
	Topic     [16]byte `json:"topic"`
	Partition int32    `json:"partition"`
}

// objectsResponse lists the objects of the first Done partitions of the request.
type objectsResponse struct {
	Done    int      `json:"done"`
	Objects []string `json:"objects"`
}

// collectObjects calls keep for every object that a partition refers to. It fails unless the confirmed leader of every
// partition responds (safety rule T4). It includes topics that are not tiered now, because they may have been.
func (k *Service) collectObjects(ctx context.Context, keep func(name string)) error {
	byLeader := map[int32][]partitionID{}
	for t := range k.node.Image().Topics() {
		if t.Internal || t.HasLedger() || t.InMemory() {
			continue
		}
		for _, p := range t.Partitions {
			leader, ok := k.node.Leader(t.ID, p.ID)
			if !ok {
				return fmt.Errorf("partition %s:%d has no leader", t.Name, p.ID)
			}
			byLeader[leader.Node] = append(byLeader[leader.Node], partitionID{t.ID, p.ID})
		}
	}
	for leader, partitions := range byLeader {
		for len(partitions) > 0 {
			request := partitions[:min(len(partitions), maxRequestPartitions)]
			response, err := k.askObjects(ctx, leader, request)
			if err != nil {
				return fmt.Errorf("reading the partitions of broker %d: %w", leader, err)
			}
			for _, name := range response.Objects {
				keep(name)
			}
			partitions = partitions[response.Done:]
		}
	}
	return nil
}

func (k *Service) askObjects(ctx context.Context, leader int32, request []partitionID) (r objectsResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, objectsTimeout)
	defer cancel()
	r, err = methodObjects.Call(ctx, k.node, leader, request)
	if err == nil && (r.Done <= 0 || r.Done > len(request)) {
		err = wire.ErrMalformed
	}
	return r, err
}

// serveObjects does not wake sleeping partitions.
func (k *Service) serveObjects(ctx context.Context, request []partitionID) (r objectsResponse, err error) {
	if len(request) > maxRequestPartitions {
		return r, wire.ErrMalformed
	}
	ctx, cancel := context.WithTimeout(ctx, objectsTimeout)
	defer cancel()
	replicas := make([]*partition.Partition, len(request))
	for i, id := range request {
		var ok bool
		if replicas[i], ok = k.node.Partition(id.Topic, id.Partition); !ok {
			return r, k.partitionError(id, partition.ErrNotLeader)
		}
	}
	// A deposed leader would lack objects. The leadership must also last until the list is read, because a replica that
	// is being rebuilt has an empty one.
	epochs := make([]int32, len(replicas))
	for i, p := range replicas {
		epochs[i], _ = p.Leading()
	}
	errs := partition.VerifyLeaders(ctx, replicas)
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
		return r, k.partitionError(request[i], errs[i])
	}
	for i, p := range replicas {
		objects := p.Tier().Objects()
		if !p.LeadsSince(epochs[i]) {
			return r, k.partitionError(request[i], partition.ErrNotLeader)
		}
		for j := range objects {
			r.Objects = append(r.Objects, objects[j].Key())
		}
		r.Done++
		if len(r.Objects) >= maxResponseObjects {
			break
		}
	}
	return r, nil
}

func (k *Service) partitionError(id partitionID, err error) error {
	name := meta.TopicID(id.Topic).String()
	if t := k.node.Image().TopicByID(id.Topic); t != nil {
		name = t.Name
	}
	return fmt.Errorf("partition %s:%d: %w", name, id.Partition, err)
}
