package mirror

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/mirror/fetcher"
)

// Limits of the search for old record formats.
const (
	probeTime        = 10 * time.Second
	probeBytes       = 32 << 10 // for each partition
	probesPerRequest = 64
)

// probe is the first offset of a partition with records.
type probe struct {
	topic     *sourceTopic
	partition int32
	offset    int64
}

// checkFormats reads the first batch of each partition. After an upgrade of Kafka, the settings of a topic no longer
// show that its oldest records have a format that cannot be copied.
func (c *checker) checkFormats(ctx context.Context) {
	if c.source.balsa {
		return
	}
	starts, _ := c.source.offsets(ctx, c.topics, logStart) // countOffsets reports the errors
	ends, _ := c.source.offsets(ctx, c.topics, logEnd)
	byLeader, unread := map[int32][]probe{}, 0
	for _, t := range c.topics {
		for p, leader := range t.leaders {
			if start := starts[t.name][p]; start >= 0 && ends[t.name][p] > start {
				byLeader[leader] = append(byLeader[leader], probe{t, int32(p), start})
				unread++
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	var mu sync.Mutex // guards unread and old
	old := map[string]bool{}
	// After an error, the remaining partitions of that broker count as unread.
	_ = eachBroker(slices.Collect(maps.Keys(byLeader)), func(leader int32) error {
		return c.source.firstBatches(ctx, leader, byLeader[leader], func(topic string, data []byte) {
			mu.Lock()
			defer mu.Unlock()
			unread--
			if fetcher.HasOldFormat(data) {
				old[topic] = true
			}
		})
	})
	if len(old) > 0 {
		c.problem("Delete those records in the source, or exclude the topics and copy them with MirrorMaker 2.",
			"These topics begin with records in a format before Kafka 0.11, which cannot be copied: %s.",
			firstNames(sortedKeys(old)))
	}
	if unread > 0 {
		c.warn("If the source has ever run a version before Kafka 0.11, check fewer topics at a time with --topics.",
			"The format of the oldest records was not checked in %s.", humanize.Plural(unread, "partition"))
	}
}

// firstBatches calls found for each probe for which the leader returns records.
func (s *source) firstBatches(ctx context.Context, leader int32, probes []probe, found func(string, []byte)) error {
	for some := range slices.Chunk(probes, probesPerRequest) {
		// A response has at most one batch that exceeds probeBytes, so the other partitions are asked again.
		for before := 0; len(some) > 0 && len(some) != before; {
			resp, err := s.ask(ctx, leader, probeRequest(some))
			if err != nil {
				return err
			}
			before = len(some)
			some = slices.DeleteFunc(some, func(p probe) bool {
				data := p.recordsIn(resp.(*kmsg.FetchResponse))
				if len(data) > 0 {
					found(p.topic.name, data)
				}
				return len(data) > 0
			})
		}
	}
	return nil
}

func probeRequest(probes []probe) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.MinBytes, req.MaxWaitMillis = 1, 500 // A read from tiered storage needs the time.
	for i, p := range probes {
		if i == 0 || p.topic != probes[i-1].topic {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: p.topic.name, TopicID: p.topic.id})
		}
		rp := kmsg.NewFetchRequestTopicPartition()
		rp.Partition, rp.FetchOffset, rp.PartitionMaxBytes = p.partition, p.offset, probeBytes
		last := &req.Topics[len(req.Topics)-1]
		last.Partitions = append(last.Partitions, rp)
	}
	return req
}

func (p probe) recordsIn(resp *kmsg.FetchResponse) []byte {
	for _, t := range resp.Topics {
		same := t.Topic == p.topic.name || (t.Topic == "" && t.TopicID == p.topic.id)
		for i := 0; same && i < len(t.Partitions); i++ {
			if t.Partitions[i].Partition == p.partition {
				return t.Partitions[i].RecordBatches
			}
		}
	}
	return nil
}
