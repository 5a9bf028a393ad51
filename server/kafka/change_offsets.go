package kafka

// OffsetDelete (key 47, version 0), AlterShareGroupOffsets (key 91, version 0) and DeleteShareGroupOffsets (key 92,
// version 0)
//
// The group coordinator serves the topics that the gateway permits.

import (
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/service/gateway"
)

func handleOffsetDelete(
	s *Server, r *requestContext, req *kmsg.OffsetDeleteRequest, resp *kmsg.OffsetDeleteResponse,
) error {
	type topic = kmsg.OffsetDeleteRequestTopic
	name := func(t topic) string { return t.Topic }
	c := gateway.OffsetChange{Group: req.Group, Delete: true}
	return changeOffsets(s, r, c, req.Topics, name, resp, func(topics []topic) (changed []gateway.TopicPartition) {
		req.Topics = topics
		*resp = *s.groups.OffsetDelete(r.ctx, req)
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if resp.ErrorCode == 0 && p.ErrorCode == 0 {
					changed = append(changed, gateway.TopicPartition{Topic: t.Topic, Partition: p.Partition})
				}
			}
		}
		return changed
	})
}

func handleAlterShareOffsets(
	s *Server, r *requestContext, req *kmsg.AlterShareGroupOffsetsRequest, resp *kmsg.AlterShareGroupOffsetsResponse,
) error {
	type topic = kmsg.AlterShareGroupOffsetsRequestTopic
	name := func(t topic) string { return t.Topic }
	c := gateway.OffsetChange{Group: req.GroupID}
	return changeOffsets(s, r, c, req.Topics, name, resp, func(topics []topic) (changed []gateway.TopicPartition) {
		req.Topics = topics
		*resp = *s.groups.AlterShareGroupOffsets(r.ctx, req)
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if resp.ErrorCode == 0 && p.ErrorCode == 0 {
					changed = append(changed, gateway.TopicPartition{Topic: t.Topic, Partition: p.Partition})
				}
			}
		}
		return changed
	})
}

func handleDeleteShareOffsets(
	s *Server, r *requestContext, req *kmsg.DeleteShareGroupOffsetsRequest, resp *kmsg.DeleteShareGroupOffsetsResponse,
) error {
	type topic = kmsg.DeleteShareGroupOffsetsRequestTopic
	name := func(t topic) string { return t.Topic }
	c := gateway.OffsetChange{Group: req.GroupID, Delete: true}
	return changeOffsets(s, r, c, req.Topics, name, resp, func(topics []topic) (changed []gateway.TopicPartition) {
		req.Topics = topics
		*resp = *s.groups.DeleteShareGroupOffsets(r.ctx, req)
		for _, t := range resp.Topics {
			if resp.ErrorCode == 0 && t.ErrorCode == 0 {
				changed = append(changed, gateway.TopicPartition{Topic: t.Topic, Partition: -1})
			}
		}
		return changed
	})
}

// changeOffsets passes the permitted topics of a request to the function run, which fills in the response. It then adds
// the other topics to the response.
func changeOffsets[T any](
	s *Server, r *requestContext, c gateway.OffsetChange, topics []T, name func(T) string, resp kmsg.Response,
	run func([]T) []gateway.TopicPartition,
) error {
	for _, t := range topics {
		c.Topics = append(c.Topics, name(t))
	}
	c.Run = func(names []string) []gateway.TopicPartition {
		permitted := seen[string]{}
		for _, name := range names {
			permitted[name] = true
		}
		return run(slices.DeleteFunc(slices.Clone(topics), func(t T) bool { return !permitted[name(t)] }))
	}
	errs, refused := r.admin(resp.Key(), false, nil).ChangeOffsets(r.ctx, c)
	if refused != nil {
		return refused
	}

	var denied []refusedEntry
	for i, err := range errs {
		if err != nil {
			code, _ := s.changeError(err)
			denied = append(denied, refusedEntry{reflect.ValueOf(topics[i]), code})
		}
	}
	echoEntries(denied, reflect.ValueOf(resp).Elem().FieldByName("Topics"))
	return nil
}
