package kafka

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/gateway"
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
	deletions := make([]gateway.TopicDeletion, len(asked))
	for i := range asked {
		a, t := &asked[i], found[i]
		d := gateway.TopicDeletion{Topic: t}
		if a.Topic != nil {
			d.Name = new(detach(*a.Topic))
		} else if t != nil {
			d.Name = &t.Name
		}
		switch {
		case a.Topic != nil && a.TopicID != (meta.TopicID{}):
			d.Malformed = apiError(protocol.InvalidRequest, "You may not specify both topic name and topic id.")
		case a.Topic == nil && a.TopicID == (meta.TopicID{}):
			d.Malformed = apiError(protocol.InvalidRequest, "Neither topic name nor id were specified.")
		case a.Topic != nil && twice["name "+*a.Topic]:
			d.Malformed = apiError(protocol.InvalidRequest, "Duplicate topic name.")
		case a.Topic == nil && twice["id "+string(a.TopicID[:])]:
			d.Malformed = apiError(protocol.InvalidRequest, "Duplicate topic id.")
		case t == nil && a.Topic != nil:
			d.Malformed = admin.ErrNoSuchTopic
		case t == nil:
			message := fmt.Sprintf("There is no topic with ID %s.", meta.TopicID(a.TopicID))
			d.Malformed = apiError(protocol.UnknownTopicID, message)
		case meant[t.ID] > 1:
			const message = "The provided topic name maps to an ID that was already supplied."
			d.Malformed = apiError(protocol.InvalidRequest, message)
		}
		deletions[i] = d
	}

	quota := r.client.ChangesFor(r.clientID, req.Version >= 5)
	errs := r.admin(req.Key(), false, quota).DeleteTopics(ctx, deletions)
	s.mutated(r, quota)

	for i, err := range errs {
		a, d := &asked[i], &deletions[i]
		rt := kmsg.NewDeleteTopicsResponseTopic()
		rt.TopicID = a.TopicID
		rt.ErrorCode, rt.ErrorMessage = s.changeError(deletionError(err, req.Version, a.Topic != nil))
		if err == nil {
			rt.TopicID = d.Topic.ID
		}

		// The name of a topic that was requested by ID is revealed only to a client that may describe it.
		mayDescribe := d.Name != nil && s.guard.Allows(r.identity, opDescribe, aTopic, *d.Name)
		if a.Topic != nil || err == nil || mayDescribe {
			rt.Topic = d.Name
		}
		resp.Topics = append(resp.Topics, rt)
	}
}

// deletionError converts the errors whose code depends on the request.
func deletionError(err error, version int16, byName bool) error {
	const disabled = "Topic deletion is disabled."
	switch {
	case errors.Is(err, gateway.ErrDeletionDisabled) && version < 3:
		return apiError(protocol.InvalidRequest, disabled)
	case errors.Is(err, gateway.ErrDeletionDisabled):
		return apiError(protocol.TopicDeletionDisabled, disabled)
	case errors.Is(err, meta.ErrUnknownTopicID) && byName: // the topic was deleted meanwhile
		return admin.ErrNoSuchTopic
	}
	return err
}

func topicOf(img *meta.Image, a *kmsg.DeleteTopicsRequestTopic) *meta.Topic {
	if a.Topic != nil {
		return img.Topic(*a.Topic)
	}
	return img.TopicByID(a.TopicID)
}
