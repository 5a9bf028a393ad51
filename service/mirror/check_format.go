package mirror

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/service/mirror/fetcher"
)

// Limits of the search for old record formats.
const (
	probeTime        = 10 * time.Second
	probeWaitMillis  = 500      // A read from tiered storage needs the time.
	probeBytes       = 32 << 10 // for each partition
	probesPerRequest = 64
)

// probe is an offset that a check fetches.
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
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	old, unread := map[string]bool{}, 0
	for _, o := range work.CallAll(slices.Collect(maps.Keys(c.oldest)), func(leader int32) (map[probe]bool, error) {
		return c.source.oldFormats(ctx, leader, c.oldest[leader])
	}) {
		unread += len(c.oldest[o.Node]) - len(o.Result) // also those that follow an error
		for p, isOld := range o.Result {
			if isOld {
				old[p.topic.name] = true
			}
		}
	}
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

// oldFormats reports for each probe for which the leader returns records whether they have an old format.
func (s *source) oldFormats(ctx context.Context, leader int32, probes []probe) (map[probe]bool, error) {
	old := map[probe]bool{}
	for some := range slices.Chunk(probes, probesPerRequest) {
		// A response has at most one batch that exceeds probeBytes, so the other partitions are asked again.
		for before := 0; len(some) > 0 && len(some) != before; {
			resp, err := s.ask(ctx, leader, probeRequest(some, probeBytes, probeWaitMillis))
			if err != nil {
				return old, err
			}
			before = len(some)
			some = slices.DeleteFunc(some, func(p probe) bool {
				data := p.recordsIn(resp.(*kmsg.FetchResponse))
				if len(data) > 0 {
					old[p] = fetcher.HasOldFormat(data)
				}
				return len(data) > 0
			})
		}
	}
	return old, nil
}

// probeRequest asks for about size bytes at each of the probes, which must be grouped by topic.
func probeRequest(probes []probe, size, waitMillis int32) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.MinBytes, req.MaxWaitMillis = 1, waitMillis
	for i, p := range probes {
		if i == 0 || p.topic != probes[i-1].topic {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: p.topic.inSource, TopicID: p.topic.id})
		}
		rp := kmsg.NewFetchRequestTopicPartition()
		rp.Partition, rp.FetchOffset, rp.PartitionMaxBytes = p.partition, p.offset, size
		last := &req.Topics[len(req.Topics)-1]
		last.Partitions = append(last.Partitions, rp)
	}
	return req
}

func (p probe) recordsIn(resp *kmsg.FetchResponse) []byte {
	for _, t := range resp.Topics {
		same := t.Topic == p.topic.inSource || (t.Topic == "" && t.TopicID == p.topic.id)
		for i := 0; same && i < len(t.Partitions); i++ {
			if t.Partitions[i].Partition == p.partition {
				return t.Partitions[i].RecordBatches
			}
		}
	}
	return nil
}
