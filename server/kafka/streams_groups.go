package kafka

// StreamsGroupHeartbeat (key 88, versions 0 to 1) and StreamsGroupDescribe (key 89, versions 0 to 1)
//
// With a heartbeat, a thread of a Kafka Streams application joins a streams group (KIP-1071), stays alive, receives its
// tasks and leaves.
//
// Deviation from Kafka: missing internal topics are created before the response is sent, so the first response already
// says why a creation has failed.

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/coordinator/group/topology"
)

// internalTopicsWaitMillis limits how long a heartbeat waits for the creation of topics. The next heartbeat asks again
// for those that are still missing.
const internalTopicsWaitMillis = 2000

func handleStreamsGroupHeartbeat(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := kreq.(*kmsg.StreamsGroupHeartbeatRequest)
	if problem := checkTopicNames(topologyTopics(req)); problem != "" {
		resp := errorResponse(req, kerr.StreamsInvalidTopology.Code).(*kmsg.StreamsGroupHeartbeatResponse)
		resp.ErrorMessage, resp.Status = &problem, []topology.Status{}
		return resp, nil
	}

	client := group.Client{ID: r.clientID, Host: "/" + r.identity.Host}
	resp, missing := s.groups.StreamsGroupHeartbeat(r.ctx, client, req)
	if len(missing) == 0 {
		return resp, nil
	}
	failure, err := s.createStreamsTopics(r, missing)
	s.groups.NoteTopicCreation(r.ctx, req.Group, failure)
	for i := range resp.Status {
		if resp.Status[i].StatusCode == topology.MissingInternalTopics {
			resp.Status[i].StatusDetail += failure
		}
	}
	return resp, err
}

// topologyTopics returns the topics of a heartbeat's topology. Only a joining member sends one.
func topologyTopics(req *kmsg.StreamsGroupHeartbeatRequest) []string {
	if req.Topology == nil {
		return nil
	}
	return topology.Topics(req.Topology.Subtopologies)
}

// checkTopicNames returns why a topology may not use these topics, or "".
func checkTopicNames(topics []string) string {
	var internal, invalid []string
	for _, name := range topics {
		if meta.IsInternalTopic(name) {
			internal = append(internal, name)
		} else if meta.ValidateStoredName(name) != nil {
			invalid = append(invalid, name)
		}
	}
	switch {
	case len(internal) > 0:
		return fmt.Sprintf("Use of Kafka internal topics %s in a Kafka Streams topology is prohibited.",
			strings.Join(internal, ","))
	case len(invalid) > 0:
		return fmt.Sprintf("Topic names %.4000s are not valid topic names.", strings.Join(invalid, ","))
	}
	return ""
}

// createStreamsTopics creates internal topics as if the member had sent CreateTopics, so that its permissions and
// quotas apply and the audit log names it. It returns a text about the failures to append to the status, or "".
func (s *Server) createStreamsTopics(r *requestContext, missing []kmsg.TopicInfo) (string, error) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.TimeoutMillis = protocol.Versions[protocol.CreateTopics].Max, internalTopicsWaitMillis
	var partitions int64
	for _, t := range missing {
		// Topics beyond the limit of one request are left to the next heartbeat.
		partitions += int64(t.NumPartitions)
		if partitions > maxPartitionsPerRequest && len(req.Topics) > 0 {
			break
		}
		req.Topics = append(req.Topics, creatableTopic(t))
	}
	resp, err := s.dispatch(handlers[protocol.CreateTopics], r, req)
	if err != nil {
		return "", err
	}

	var denied, failed []string
	for _, t := range resp.(*kmsg.CreateTopicsResponse).Topics {
		switch t.ErrorCode {
		case 0, kerr.TopicAlreadyExists.Code, kerr.RequestTimedOut.Code:
		case protocol.TopicAuthorizationFailed:
			denied = append(denied, t.Topic)
		default:
			reason := kerr.TypedErrorForCode(t.ErrorCode).Description
			if t.ErrorMessage != nil {
				reason = *t.ErrorMessage
			}
			failed = append(failed, fmt.Sprintf("%s (%s)", t.Topic, reason))
		}
	}
	switch {
	case len(denied) > 0:
		return fmt.Sprintf("; Unauthorized to CREATE on topics %.4000s.", strings.Join(denied, ", ")), nil
	case len(failed) > 0:
		return fmt.Sprintf("; Creation failed: %.4000s.", strings.Join(failed, ", ")), nil
	}
	return "", nil
}

func creatableTopic(t kmsg.TopicInfo) kmsg.CreateTopicsRequestTopic {
	topic := kmsg.CreateTopicsRequestTopic{
		Topic: t.Topic, NumPartitions: t.NumPartitions, ReplicationFactor: t.ReplicationFactor,
	}
	if t.ReplicationFactor == 0 {
		topic.ReplicationFactor = -1 // the broker's default
	}
	for _, c := range t.Configs {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: c.Key, Value: &c.Value})
	}
	return topic
}

func handleStreamsGroupDescribe(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := kreq.(*kmsg.StreamsGroupDescribeRequest)
	req.Groups = dedupe(req.Groups, itself)
	return s.groups.StreamsGroupDescribe(r.ctx, req), nil
}

// checkTopology is the access rule for the topics of a joining member.
func checkTopology(q *accessCheck) {
	for _, name := range topologyTopics(q.req.(*kmsg.StreamsGroupHeartbeatRequest)) {
		if !q.may(opDescribe, aTopic, name) {
			q.refuse(protocol.TopicAuthorizationFailed)
			return
		}
	}
}

// hideTopologies is the access rule that withholds a group if the client may not describe all of its topics.
func hideTopologies(q *accessCheck) {
	hidden := func(s kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology) bool {
		topics := slices.Concat(s.SourceTopics, s.RepartitionSinkTopics)
		for _, t := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			topics = append(topics, t.Topic)
		}
		return slices.ContainsFunc(topics, func(name string) bool { return !q.canDescribe(aTopic, name) })
	}
	editResponse(q, func(resp *kmsg.StreamsGroupDescribeResponse) {
		for i, g := range resp.Groups {
			if g.Topology == nil || !slices.ContainsFunc(g.Topology.Subtopologies, hidden) {
				continue
			}
			refusal := kmsg.NewStreamsGroupDescribeResponseGroup()
			refusal.Group, refusal.ErrorCode = g.Group, protocol.TopicAuthorizationFailed
			refusal.ErrorMessage = new("The described group uses topics that the client is not authorized to describe.")
			resp.Groups[i] = refusal
		}
	})
}
