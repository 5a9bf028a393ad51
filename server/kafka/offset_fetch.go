package kafka

// OffsetFetch (key 9, versions 1 to 10)
//
// Reads committed offsets: from version 8 for several groups, and from version 10 by topic id. As in Kafka 4, version 0
// (offsets in ZooKeeper) is not served.

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func handleOffsetFetch(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := kreq.(*kmsg.OffsetFetchRequest)
	type offset struct {
		group, topic string
		id           [16]byte
		partition    int32 // -1: all partitions of the group
	}
	asked := seen[offset]{} // duplicates are answered once; see dedupe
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
