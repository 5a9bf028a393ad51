package operations

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ReadMetadata returns the metadata of the given topics, or of all topics, sorted by name. It returns the response
// itself, because converting it to kadm's maps takes longer than the request in a cluster with many topics.
func ReadMetadata(ctx context.Context, adm Client, topics ...string) (*kmsg.MetadataResponse, error) {
	return readMetadataFrom(ctx, adm.Kafka.Request, topics)
}

func readMetadataFrom(ctx context.Context, request requestFunc, topics []string) (*kmsg.MetadataResponse, error) {
	const mostNamed = 1000 // A request that names more topics could exceed the size limit.
	wanted := map[string]bool{}
	req := kmsg.NewPtrMetadataRequest()
	for _, name := range topics {
		if !wanted[name] && len(topics) <= mostNamed {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
		}
		wanted[name] = true
	}
	answer, err := request(ctx, AnyBroker{Request: req})
	if err != nil {
		return nil, err
	}
	m := answer.(*kmsg.MetadataResponse)
	if len(topics) > mostNamed {
		m.Topics = slices.DeleteFunc(m.Topics,
			func(t kmsg.MetadataResponseTopic) bool { return !wanted[TextOf(t.Topic)] })
		for i := range m.Topics {
			delete(wanted, TextOf(m.Topics[i].Topic))
		}
		for name := range wanted {
			m.Topics = append(m.Topics,
				kmsg.MetadataResponseTopic{Topic: &name, ErrorCode: kerr.UnknownTopicOrPartition.Code})
		}
	}
	slices.SortFunc(m.Topics, func(a, b kmsg.MetadataResponseTopic) int {
		return strings.Compare(TextOf(a.Topic), TextOf(b.Topic))
	})
	for i := range m.Topics {
		t := &m.Topics[i]
		if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			return nil, &kadm.AuthError{Err: kerr.TopicAuthorizationFailed}
		}
		slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int {
			return cmp.Compare(a.Partition, b.Partition)
		})
	}
	return m, nil
}

// LeaderSizes returns, for each topic, the total size of its partitions' logs on their leaders. It omits a topic if the
// size of any partition is unknown.
func LeaderSizes(ctx context.Context, adm Client, topics []kmsg.MetadataResponseTopic) map[string]int64 {
	type sum struct {
		bytes   int64
		missing int // partitions
	}
	sums := make(map[string]sum, len(topics))
	var mu sync.Mutex // guards sums
	for i := range topics {
		sums[TextOf(topics[i].Topic)] = sum{missing: len(topics[i].Partitions)}
	}
	var wg sync.WaitGroup
	for leader, requests := range sizeRequests(topics) {
		wg.Go(func() {
			for _, req := range requests {
				answer, err := adm.Kafka.Broker(int(leader)).RetriableRequest(ctx, req)
				if err != nil {
					return
				}
				mu.Lock()
				for _, d := range answer.(*kmsg.DescribeLogDirsResponse).Dirs {
					for _, t := range d.Topics {
						s := sums[t.Topic]
						for _, p := range t.Partitions {
							if !p.IsFuture {
								s.bytes += p.Size
								s.missing--
							}
						}
						sums[t.Topic] = s
					}
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	sizes := make(map[string]int64, len(sums))
	for topic, s := range sums {
		if s.missing == 0 {
			sizes[topic] = s.bytes
		}
	}
	return sizes
}

// sizeRequests returns, for each broker, the requests for the sizes of the partitions that it leads.
func sizeRequests(topics []kmsg.MetadataResponseTopic) map[int32][]*kmsg.DescribeLogDirsRequest {
	const maxRequestBytes = 256 << 10
	requests, room := map[int32][]*kmsg.DescribeLogDirsRequest{}, map[int32]int{}
	for i := range topics {
		name := TextOf(topics[i].Topic)
		for _, p := range topics[i].Partitions {
			if p.Leader < 0 {
				continue
			}
			if room[p.Leader] <= 0 {
				requests[p.Leader] = append(requests[p.Leader], kmsg.NewPtrDescribeLogDirsRequest())
				room[p.Leader] = maxRequestBytes
			}
			req := requests[p.Leader][len(requests[p.Leader])-1]
			if len(req.Topics) == 0 || req.Topics[len(req.Topics)-1].Topic != name {
				req.Topics = append(req.Topics, kmsg.DescribeLogDirsRequestTopic{Topic: name})
				room[p.Leader] -= len(name) + 8
			}
			last := &req.Topics[len(req.Topics)-1]
			last.Partitions = append(last.Partitions, p.Partition)
			room[p.Leader] -= 4
		}
	}
	return requests
}
