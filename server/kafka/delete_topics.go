package kafka

// DeleteTopics (key 20, versions 1 to 6)
//
// Topics are given by name or, from version 6, by ID. They are removed from the metadata before the response, and the
// brokers delete the files afterwards.

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
)

func handleDeleteTopics(s *Server, r *requestContext, req *kmsg.DeleteTopicsRequest, resp *kmsg.DeleteTopicsResponse) {
	ctx, cancel := r.adminTimeout(req.TimeoutMillis)
	defer cancel()

	asked := req.Topics
	for i := range req.TopicNames {
		asked = append(asked, kmsg.DeleteTopicsRequestTopic{Topic: &req.TopicNames[i]})
	}
	img := s.node.Image()
	// Resolve each entry first, because a name and an ID may refer to the same topic.
	found := make([]*meta.Topic, len(asked))
	meant := map[meta.TopicID]int{}
	for i := range asked {
		if found[i] = topicOf(img, &asked[i]); found[i] != nil {
			meant[found[i].ID]++
		}
	}
	twice := duplicates(asked, func(t kmsg.DeleteTopicsRequestTopic) string {
		if t.Topic != nil {
			return "name " + *t.Topic
		}
		return "id " + string(t.TopicID[:])
	})
	quota := s.mutations(r, req.Version >= 5)
	var ids []meta.TopicID
	var at []int // index in resp.Topics of each id
	for i := range asked {
		a, t := &asked[i], found[i]
		rt := kmsg.NewDeleteTopicsResponseTopic()
		rt.TopicID = a.TopicID
		if a.Topic != nil {
			rt.Topic = new(detach(*a.Topic))
		}
		var err error
		switch {
		case a.Topic != nil && a.TopicID != (meta.TopicID{}):
			err = apiError(protocol.InvalidRequest, "You may not specify both topic name and topic id.")
		case a.Topic == nil && a.TopicID == (meta.TopicID{}):
			err = apiError(protocol.InvalidRequest, "Neither topic name nor id were specified.")
		case !s.config().DeleteTopics():
			code := protocol.TopicDeletionDisabled
			if req.Version < 3 {
				code = protocol.InvalidRequest
			}
			err = apiError(code, "Topic deletion is disabled.")
		case a.Topic != nil && twice["name "+*a.Topic]:
			err = apiError(protocol.InvalidRequest, "Duplicate topic name.")
		case a.Topic == nil && twice["id "+string(a.TopicID[:])]:
			err = apiError(protocol.InvalidRequest, "Duplicate topic id.")
		case t == nil && a.Topic != nil:
			err = apiError(protocol.UnknownTopicOrPartition, "This server does not host this topic-partition.")
		case t == nil:
			err = apiError(protocol.UnknownTopicID, fmt.Sprintf("There is no topic with ID %s.", meta.TopicID(a.TopicID)))
		case t.Internal:
			err = refuseInternal(t.Name)
		case meant[t.ID] > 1:
			err = apiError(protocol.InvalidRequest, "The provided topic name maps to an ID that was already supplied.")
		case !quota.Take(len(t.Partitions)):
			err = mutationRefused()
		default:
			rt.Topic, rt.TopicID = &t.Name, t.ID
			ids, at = append(ids, t.ID), append(at, len(resp.Topics))
		}
		rt.ErrorCode, rt.ErrorMessage = adminError(err)
		resp.Topics = append(resp.Topics, rt)
	}
	s.mutated(r, quota)
	if len(ids) == 0 {
		return
	}
	for i, err := range s.node.DeleteTopics(ctx, ids) {
		rt := &resp.Topics[at[i]]
		rt.ErrorCode, rt.ErrorMessage = adminError(err)
		if rt.ErrorCode == protocol.UnknownTopicID && asked[at[i]].Topic != nil {
			rt.ErrorCode = protocol.UnknownTopicOrPartition // the topic was deleted meanwhile
		}
	}
}

func topicOf(img *meta.Image, a *kmsg.DeleteTopicsRequestTopic) *meta.Topic {
	if a.Topic != nil {
		return img.Topic(*a.Topic)
	}
	return img.TopicByID(a.TopicID)
}
