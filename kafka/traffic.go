package kafka

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// TopicTraffic counts what clients wrote to a topic and read from it on this broker since it started.
type TopicTraffic struct {
	Topic           string `json:"topic"`
	ProducedRecords int64  `json:"produced_records"`
	ProducedBytes   int64  `json:"produced_bytes"`
	FetchedBytes    int64  `json:"fetched_bytes"`
}

// traffic holds the counters of each topic that clients have used. They are not Prometheus metrics, because clients
// could grow the registry by creating topics.
type traffic struct{ topics sync.Map } // meta.TopicID -> *topicCounters

type topicCounters struct{ producedRecords, producedBytes, fetchedBytes atomic.Int64 }

func (t *traffic) of(id meta.TopicID) *topicCounters {
	if c, ok := t.topics.Load(id); ok {
		return c.(*topicCounters)
	}
	c, _ := t.topics.LoadOrStore(id, &topicCounters{})
	return c.(*topicCounters)
}

// countFetched counts the record bytes sent to a client. Older Fetch versions identify the topic by name, and newer
// ones by ID.
func (s *Server) countFetched(p *fetchPart, bytes int) {
	s.m.fetchedBytes.Add(float64(bytes))
	id := p.id
	if id == (meta.TopicID{}) {
		t := s.node.Image().Topics[p.name]
		if t == nil {
			return
		}
		id = t.ID
	}
	s.traffic.of(id).fetchedBytes.Add(int64(bytes))
}

// Traffic returns the counters sorted by topic name, and drops those of deleted topics.
func (s *Server) Traffic() []TopicTraffic {
	img := s.node.Image()
	list := []TopicTraffic{}
	s.traffic.topics.Range(func(id, counters any) bool {
		t, c := img.TopicsByID[id.(meta.TopicID)], counters.(*topicCounters)
		if t == nil {
			s.traffic.topics.Delete(id)
			return true
		}
		list = append(list, TopicTraffic{t.Name, c.producedRecords.Load(), c.producedBytes.Load(), c.fetchedBytes.Load()})
		return true
	})
	slices.SortFunc(list, func(a, b TopicTraffic) int { return cmp.Compare(a.Topic, b.Topic) })
	return list
}
