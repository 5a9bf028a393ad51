package kafka

import (
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/tally"
)

// TopicTraffic counts what clients wrote to a topic and read from it on this broker since it started.
type TopicTraffic struct {
	Topic           string `json:"topic"`
	ProducedRecords int64  `json:"produced_records"`
	ProducedBytes   int64  `json:"produced_bytes"`
	FetchedBytes    int64  `json:"fetched_bytes"`
}

// Traffic returns the counters of the topics that Kafka clients have used. They are not Prometheus metrics, because
// clients could grow the registry by creating topics.
func (s *Server) Traffic() *tally.Topics[meta.TopicID] { return &s.traffic }

// countFetched counts the record bytes sent to a client. Older Fetch versions identify the topic by name, and newer
// ones by ID.
func (s *Server) countFetched(p *fetchPart, bytes int) {
	s.m.fetchedBytes.Add(float64(bytes))
	id := p.id
	if id == (meta.TopicID{}) {
		t := s.node.Image().Topic(p.name)
		if t == nil {
			return
		}
		id = t.ID
	}
	s.traffic.Out(id, bytes)
	if local, ok := s.node.Partition(id, p.partition); ok {
		local.Traffic().Read.Add(int64(bytes))
	}
}

// records returns how many offsets a result covers. That includes transaction markers and the gaps of compaction.
func (r *fetchResult) records() int {
	if len(r.read.Ranges) == 0 {
		return 0
	}
	return int(max(r.read.Ranges[len(r.read.Ranges)-1].NextOffset-r.part.offset, 0))
}
