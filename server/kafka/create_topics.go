package kafka

import (
	"fmt"
	"maps"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/gateway"
)

// maxPartitionsPerRequest is the same limit as in Kafka.
const maxPartitionsPerRequest = 10_000

var errTooManyPartitions = apiError(protocol.PolicyViolation,
	fmt.Sprintf("Excessively large number of partitions per request: the limit is %d.", maxPartitionsPerRequest))

func handleCreateTopics(s *Server, r *requestContext, req *kmsg.CreateTopicsRequest, resp *kmsg.CreateTopicsResponse) {
	ctx, cancel := r.adminTimeout(req.TimeoutMillis)
	defer cancel()

	// Copy the topics out of the request.
	twice := duplicates(req.Topics, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic })
	answered := seen[string]{}
	var topics []*gateway.NewTopic
	var partitions int64
	for i := range req.Topics {
		t := new(gateway.NewTopic)
		t.TopicSpec, t.Malformed = topicSpec(&req.Topics[i])
		partitions += requestedPartitions(&req.Topics[i], s.config())
		if !answered.again(t.Name) {
			topics = append(topics, t)
		}
	}
	for _, t := range topics {
		switch {
		case twice[t.Name]:
			t.Malformed = apiError(protocol.InvalidRequest, "Duplicate topic name.")
		case partitions > maxPartitionsPerRequest:
			t.Malformed = errTooManyPartitions
		}
	}

	quota := r.client.ChangesFor(r.clientID, req.Version >= 6)
	errs := r.admin(req.Key(), req.ValidateOnly, quota).CreateTopics(ctx, topics)
	s.mutated(r, quota)

	// Describing the settings costs more than creating a topic, so consecutive topics with equal settings share the
	// result.
	var settings map[string]string
	var described []kmsg.CreateTopicsResponseTopicConfig
	for i, t := range topics {
		rt := kmsg.NewCreateTopicsResponseTopic()
		rt.Topic = t.Name
		rt.ErrorCode, rt.ErrorMessage = s.changeError(errs[i])
		if errs[i] == nil {
			s.createdTopic(&rt, &t.TopicSpec, t.Result, req.ValidateOnly)
			if described == nil || !maps.Equal(t.Configs, settings) {
				settings = t.Configs
				described = createdConfigs(t.Configs, s.config())
			}
			rt.Configs = described
			s.hideSettings(r, &rt)
		}
		resp.Topics = append(resp.Topics, rt)
	}
}

// hideSettings removes the description of a new topic unless the client may describe its settings.
func (s *Server) hideSettings(r *requestContext, t *kmsg.CreateTopicsResponseTopic) {
	if !s.guard.Allows(r.identity, opDescribeConfigs, aTopic, t.Topic) {
		t.NumPartitions = -1
		t.ReplicationFactor = -1
		t.Configs = nil
		t.ConfigErrorCode = protocol.TopicAuthorizationFailed
	}
}

func requestedPartitions(t *kmsg.CreateTopicsRequestTopic, c *config.Broker) int64 {
	switch {
	case len(t.ReplicaAssignment) > 0:
		return int64(len(t.ReplicaAssignment))
	case t.NumPartitions == -1:
		return int64(c.NumPartitions())
	}
	return max(0, int64(t.NumPartitions))
}

// topicSpec copies a topic out of the request and checks its syntax. The name is set even after an error.
func topicSpec(t *kmsg.CreateTopicsRequestTopic) (admin.TopicSpec, error) {
	spec := admin.TopicSpec{Name: detach(t.Topic), Partitions: t.NumPartitions, ReplicationFactor: t.ReplicationFactor}
	if err := meta.ValidateStoredName(spec.Name); err != nil {
		return spec, err
	}
	if len(t.ReplicaAssignment) > 0 {
		switch {
		case t.NumPartitions != -1:
			return spec, apiError(protocol.InvalidRequest, "A manual partition assignment was specified, but numPartitions was not set to -1.")
		case t.ReplicationFactor != -1:
			return spec, apiError(protocol.InvalidRequest, "A manual partition assignment was specified, but replication factor was not set to -1.")
		}
		spec.Assignment = make(map[int32][]int32, len(t.ReplicaAssignment))
		for _, a := range t.ReplicaAssignment {
			if _, ok := spec.Assignment[a.Partition]; ok {
				return spec, apiError(protocol.InvalidReplicaAssignment, fmt.Sprintf("Found multiple manual partition assignments for partition %d", a.Partition))
			}
			spec.Assignment[a.Partition] = a.Replicas
		}
	} else {
		switch {
		case t.NumPartitions == 0 || t.NumPartitions < -1:
			return spec, apiError(protocol.InvalidPartitions, "Number of partitions was set to an invalid non-positive value.")
		case t.ReplicationFactor == 0 || t.ReplicationFactor < -1:
			return spec, apiError(protocol.InvalidReplicationFactor, "Replication factor must be larger than 0, or -1 to use the default value.")
		}
	}
	spec.Configs = make(map[string]string, len(t.Configs))
	for _, c := range t.Configs {
		if c.Value == nil {
			return spec, apiError(protocol.InvalidConfig, "Null value not supported for topic configs: "+c.Name)
		}
		spec.Configs[detach(c.Name)] = detach(*c.Value)
	}
	return spec, nil
}

// createdTopic fills in the response for a topic that was created or validated, except for its settings.
func (s *Server) createdTopic(
	rt *kmsg.CreateTopicsResponseTopic, spec *admin.TopicSpec, t *meta.Topic, validateOnly bool,
) {
	rt.NumPartitions, rt.ReplicationFactor = max(spec.Partitions, int32(len(spec.Assignment))), spec.ReplicationFactor
	if t != nil && len(t.Partitions) > 0 {
		rt.NumPartitions, rt.ReplicationFactor = int32(len(t.Partitions)), int16(len(t.Partitions[0].Replicas))
		if !validateOnly {
			rt.TopicID = t.ID
		}
	}
	if rt.ReplicationFactor == 2 {
		s.log.Warn("replication factor 2 survives no failure: a majority of two is two", "topic", spec.Name)
	}
}

// createdConfigs lists the effective settings of a new topic. The result is never nil.
func createdConfigs(overrides map[string]string, b *config.Broker) []kmsg.CreateTopicsResponseTopicConfig {
	configs := []kmsg.CreateTopicsResponseTopicConfig{}
	for _, e := range config.DescribeTopic(overrides, b) {
		c := kmsg.NewCreateTopicsResponseTopicConfig()
		c.Name, c.Value, c.ReadOnly, c.Source, c.IsSensitive = e.Name, shownValue(&e), e.ReadOnly, int8(e.Source), e.Sensitive
		configs = append(configs, c)
	}
	return configs
}

// shownValue returns a setting's value for a response, or nil if it is unset or secret.
func shownValue(e *config.Entry) *string {
	if e.Null || e.Sensitive {
		return nil
	}
	return &e.Value
}
