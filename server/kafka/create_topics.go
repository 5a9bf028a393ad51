package kafka

// CreateTopics (key 19, versions 2 to 7)
//
// The response is sent once all live brokers know a leader for every partition, so that the client can produce
// immediately. After REQUEST_TIMED_OUT the topic may still appear.
//
// Deviations from Kafka: timeout_ms <= 0 waits 30 s. -1 selects the default partition count or replication factor in
// every version. unclean.leader.election.enable=true is INVALID_CONFIG.

import (
	"fmt"
	"maps"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol"
)

// maxPartitionsPerRequest is the same limit as in Kafka.
const maxPartitionsPerRequest = 10_000

func handleCreateTopics(s *Server, r *requestContext, req *kmsg.CreateTopicsRequest, resp *kmsg.CreateTopicsResponse) {
	ctx, cancel := r.adminTimeout(req.TimeoutMillis)
	defer cancel()

	twice := duplicates(req.Topics, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic })
	tooMany := totalRequestedPartitions(req, s.config()) > maxPartitionsPerRequest
	answered := seen[string]{}
	quota := s.mutations(r, req.Version >= 6)
	queues := newQueues{}
	var specs []cluster.TopicSpec
	var at []int // index in resp.Topics of each spec
	for i := range req.Topics {
		t := &req.Topics[i]
		name := detach(t.Topic)
		if answered.again(name) {
			continue
		}
		rt := kmsg.NewCreateTopicsResponseTopic()
		rt.Topic = name
		var spec cluster.TopicSpec
		var err error
		switch {
		case twice[name]:
			err = apiError(protocol.InvalidRequest, "Duplicate topic name.")
		case tooMany:
			err = apiError(protocol.PolicyViolation, fmt.Sprintf("Excessively large number of partitions per request: the limit is %d.", maxPartitionsPerRequest))
		case internalTopics[name]:
			err = refuseInternal(name)
		default:
			spec, err = topicSpec(t, s.config())
			if err == nil {
				err = checkShadowing(s.image(), &spec)
			}
			if err == nil {
				err = queues.admit(s.image(), &spec)
			}
			creates := !req.ValidateOnly && s.image().Topic(name) == nil // As in Kafka, a repetition is free.
			if err == nil && creates && !quota.Take(int(requestedPartitions(t, s.config()))) {
				err = mutationRefused()
			}
		}
		if err != nil {
			rt.ErrorCode, rt.ErrorMessage = adminError(err)
		} else {
			specs, at = append(specs, spec), append(at, len(resp.Topics))
		}
		resp.Topics = append(resp.Topics, rt)
	}
	s.mutated(r, quota)
	if len(specs) == 0 {
		return
	}
	topics, errs := s.node.CreateTopics(ctx, specs, req.ValidateOnly)
	// Describing the settings costs more than creating a topic, so consecutive topics with equal settings share the
	// result.
	var settings map[string]string
	var described []kmsg.CreateTopicsResponseTopicConfig
	for i := range specs {
		rt := &resp.Topics[at[i]]
		if errs[i] != nil {
			rt.ErrorCode, rt.ErrorMessage = adminError(errs[i])
			continue
		}
		s.createdTopic(rt, &specs[i], topics[i], req.ValidateOnly)
		if described == nil || !maps.Equal(specs[i].Configs, settings) {
			settings, described = specs[i].Configs, createdConfigs(specs[i].Configs, s.config())
		}
		rt.Configs = described
	}
}

func totalRequestedPartitions(req *kmsg.CreateTopicsRequest, c *config.Broker) (n int64) {
	for i := range req.Topics {
		n += requestedPartitions(&req.Topics[i], c)
	}
	return n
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

// topicSpec copies a topic out of the request and performs the checks that need no metadata.
func topicSpec(t *kmsg.CreateTopicsRequestTopic, b *config.Broker) (cluster.TopicSpec, error) {
	spec := cluster.TopicSpec{Name: detach(t.Topic), Partitions: t.NumPartitions, ReplicationFactor: t.ReplicationFactor}
	if err := meta.ValidateName(spec.Name); err != nil {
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
	return spec, config.ValidateTopic(spec.Configs, b)
}

// createdTopic fills in the response for a topic that was created or validated, except for its settings.
func (s *Server) createdTopic(rt *kmsg.CreateTopicsResponseTopic, spec *cluster.TopicSpec, t *meta.Topic, validateOnly bool) {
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
