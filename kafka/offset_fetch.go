package kafka

// OffsetFetch (key 9, versions 1 to 10)
//
// Reads committed offsets; from version 8 of several groups, from 10 by topic id. Version 0, of the times of
// ZooKeeper, is not served, as in Kafka 4.

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func handleOffsetFetch(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := kreq.(*kmsg.OffsetFetchRequest)
	type offset struct {
		group, topic string
		id           [16]byte
		partition    int32 // -1: all of the group
	}
	asked := seen[offset]{} // what is asked twice is answered once, see once
	for i := range req.Topics {
		t := &req.Topics[i]
		t.Partitions = slices.DeleteFunc(t.Partitions, func(p int32) bool { return asked.again(offset{topic: t.Topic, partition: p}) })
	}
	for i := range req.Groups {
		g := &req.Groups[i]
		if g.Topics == nil && asked.again(offset{group: g.Group, partition: -1}) {
			g.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
		}
		for j := range g.Topics {
			t := &g.Topics[j]
			t.Partitions = slices.DeleteFunc(t.Partitions, func(p int32) bool { return asked.again(offset{g.Group, t.Topic, t.TopicID, p}) })
		}
	}
	return s.groups.OffsetFetch(r.ctx, req), nil
}
