package kafka

// ListPartitionReassignments (key 46, version 0; KIP-455)
//
// It is served from this broker's copy of the metadata.

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

func handleListPartitionReassignments(s *Server, _ *requestContext, req *kmsg.ListPartitionReassignmentsRequest, resp *kmsg.ListPartitionReassignmentsResponse) {
	img := s.node.Image()
	add := func(t *meta.Topic, wanted func(int32) bool) {
		rt := kmsg.NewListPartitionReassignmentsResponseTopic()
		rt.Topic = t.Name
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.Reassign == nil || !wanted(p.ID) {
				continue
			}
			rp := kmsg.NewListPartitionReassignmentsResponseTopicPartition()
			rp.Partition, rp.Replicas = p.ID, p.Members()
			rp.AddingReplicas, rp.RemovingReplicas = s.newReplicas(t, p), p.RemovingNodes()
			rt.Partitions = append(rt.Partitions, rp)
		}
		if len(rt.Partitions) > 0 {
			resp.Topics = append(resp.Topics, rt)
		}
	}
	if req.Topics == nil {
		for t := range img.Topics() {
			add(t, func(int32) bool { return true })
		}
		return
	}
	named := seen[string]{}
	for i := range req.Topics {
		a := &req.Topics[i]
		if t := img.Topic(a.Topic); t != nil && !named.again(t.Name) {
			wanted := make(map[int32]bool, len(a.Partitions))
			for _, p := range a.Partitions {
				wanted[p] = true
			}
			add(t, func(p int32) bool { return wanted[p] })
		}
	}
}

// newReplicas returns the brokers that must copy a moving partition. If a new target keeps a replica that the previous
// one was removing, the metadata lists it as being added until the leader confirms that it still votes.
func (s *Server) newReplicas(t *meta.Topic, p *meta.Partition) []int32 {
	return slices.DeleteFunc(p.AddingNodes(), func(id int32) bool {
		return slices.Contains(p.Reassign.Before, id) && slices.Contains(s.node.InSync(t.ID, p.ID), id)
	})
}
