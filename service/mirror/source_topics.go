package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// The timestamps with which ListOffsets asks for the two ends of a log.
const (
	logEnd   = -1
	logStart = -2
)

// settingsPerRequest limits the topics of one DescribeConfigs request.
const settingsPerRequest = 200

// sourceTopic is a topic as the source's metadata describes it.
type sourceTopic struct {
	name     string // of its copy
	inSource string
	id       meta.TopicID // zero before Kafka 2.8
	internal bool
	leaders  []int32 // by partition; -1 if there is none
	err      error   // why the source cannot describe it
}

func (t *sourceTopic) isLeader(partition, broker int32) bool {
	return t != nil && partition >= 0 && int(partition) < len(t.leaders) && t.leaders[partition] == broker
}

// sourceSetting is the effective value of a topic's setting in the source.
type sourceSetting = kmsg.DescribeConfigsResponseResourceConfig

// topics returns the topics that the source's user may see.
func (s *source) topics(ctx context.Context) (map[string]*sourceTopic, error) {
	return s.describe(ctx, nil)
}

// describe returns the named topics, or all if names is nil.
func (s *source) describe(ctx context.Context, names []string) (map[string]*sourceTopic, error) {
	answer, err := s.askAny(ctx, metadataRequest(s.names.sourceTopics(names)))
	if err != nil {
		return nil, err
	}
	resp := answer.(*kmsg.MetadataResponse)
	if err := s.follow(resp); err != nil {
		return nil, err
	}
	topics := make(map[string]*sourceTopic, len(resp.Topics))
	for i := range resp.Topics {
		rt := &resp.Topics[i]
		if rt.Topic == nil {
			continue
		}
		name, visible := s.names.localTopic(*rt.Topic)
		if !visible {
			continue
		}
		t := &sourceTopic{
			name: name, inSource: *rt.Topic, id: rt.TopicID, internal: rt.IsInternal,
			err:     kerr.ErrorForCode(rt.ErrorCode),
			leaders: slices.Repeat([]int32{-1}, len(rt.Partitions)),
		}
		for _, p := range rt.Partitions {
			if p.Partition >= 0 && int(p.Partition) < len(t.leaders) {
				t.leaders[p.Partition] = p.Leader
			}
		}
		topics[t.name] = t
	}
	return topics, nil
}

// settings returns the effective settings of topics. The map refused has the topics that the source does not describe.
func (s *source) settings(
	ctx context.Context, names []string,
) (settings map[string][]sourceSetting, refused map[string]error, err error) {
	settings, refused = map[string][]sourceSetting{}, map[string]error{}
	for some := range slices.Chunk(s.names.sourceTopics(names), settingsPerRequest) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, name := range some {
			req.Resources = append(req.Resources,
				kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name})
		}
		resp, err := s.askAny(ctx, req)
		if err != nil {
			return nil, nil, err
		}
		for _, r := range resp.(*kmsg.DescribeConfigsResponse).Resources {
			name, _ := s.names.localTopic(r.ResourceName)
			switch err := kerr.ErrorForCode(r.ErrorCode); {
			case r.ErrorCode == kerr.TopicAuthorizationFailed.Code:
				refused[name] = fmt.Errorf("the source's user needs DESCRIBE_CONFIGS on the topic: %w", err)
			case err != nil:
				refused[name] = fmt.Errorf("the source does not describe its settings: %w", err)
			default:
				settings[name] = r.Configs
			}
		}
	}
	return settings, refused, nil
}

// offsets returns the logStart or the logEnd of each partition of the topics, including uncommitted records. An offset
// is -1 if it is unknown, and the error then names one such partition.
func (s *source) offsets(ctx context.Context, topics []*sourceTopic, which int64) (map[string][]int64, error) {
	offsets := make(map[string][]int64, len(topics))
	requests := map[int32]*kmsg.ListOffsetsRequest{}
	byName := map[string]*sourceTopic{}
	for _, t := range topics {
		inSource := s.names.sourceTopic(t.name)
		byName[inSource], offsets[t.name] = t, slices.Repeat([]int64{-1}, len(t.leaders))
		for p, leader := range t.leaders {
			if leader < 0 {
				continue
			}
			if requests[leader] == nil {
				requests[leader] = kmsg.NewPtrListOffsetsRequest()
			}
			req := requests[leader]
			if len(req.Topics) == 0 || req.Topics[len(req.Topics)-1].Topic != inSource {
				req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: inSource})
			}
			rp := kmsg.NewListOffsetsRequestTopicPartition()
			rp.Partition, rp.Timestamp = int32(p), which
			last := &req.Topics[len(req.Topics)-1]
			last.Partitions = append(last.Partitions, rp)
		}
	}
	err := eachBroker(slices.Sorted(maps.Keys(requests)), func(broker int32) error {
		resp, err := s.ask(ctx, broker, requests[broker])
		if err != nil {
			return err
		}
		for _, rt := range resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, rp := range rt.Partitions {
				// Each broker writes only the elements of its own partitions.
				if !byName[rt.Topic].isLeader(rp.Partition, broker) {
					continue
				}
				if refused := kerr.ErrorForCode(rp.ErrorCode); refused != nil {
					err = cmp.Or(err, fmt.Errorf("partition %s: %w", partitionName(rt.Topic, rp.Partition), refused))
					continue
				}
				offsets[byName[rt.Topic].name][rp.Partition] = max(rp.Offset, -1)
			}
		}
		return err
	})
	for _, t := range topics {
		if p := slices.Index(offsets[t.name], -1); p >= 0 && err == nil {
			err = fmt.Errorf("partition %s has no leader", partitionName(t.name, int32(p)))
		}
	}
	return offsets, err
}
