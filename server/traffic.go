package server

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/tally"
	"github.com/balsa-broker/balsa/server/kafka"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/queue"
)

// Traffic holds a broker's cumulative counters and the groups that it coordinates. To compute rates, request it twice.
type Traffic struct {
	Broker       int32                `json:"broker"`
	UptimeMillis int64                `json:"uptime_ms"` // resets with the counters at a restart
	Topics       []kafka.TopicTraffic `json:"topics"`
	Groups       []GroupTraffic       `json:"groups"`
	Queues       []queue.Report       `json:"queues,omitempty"` // the queues that this broker leads, or the busiest
	// Backlogs has the retries and dead letters in the queues that this broker leads, by RocketMQ consumer group.
	Backlogs map[string]api.GroupBacklog `json:"backlogs,omitempty"`
}

// GroupTraffic is a consumer group's progress, summed over its partitions.
type GroupTraffic struct {
	Group     string `json:"group"`
	Members   int    `json:"members"`
	Committed int64  `json:"committed_offsets"` // sum of the committed offsets
	Lag       int64  `json:"lag"`               // sum of the known lags
	// Unknown counts the partitions of the group's topics whose lag is unknown, as in balsa group lag.
	Unknown int `json:"unknown_partitions,omitempty"`
}

// trafficTime bounds the wait for the leaders of the groups' partitions.
const trafficTime = 2 * time.Second

func (s *Server) traffic(n *cluster.Node) *Traffic {
	t := &Traffic{Broker: n.Self(), UptimeMillis: time.Since(s.began).Milliseconds(), Topics: []kafka.TopicTraffic{}, Groups: []GroupTraffic{}}
	if kafka := s.kafkaServer(); kafka != nil {
		t.Topics = s.topicTraffic(kafka)
		t.Queues = busiest(s.queues.Reports())
		t.Backlogs = rocketMQGroups{s}.Backlogs()
	}
	committed, img := s.committedGroups(nil), n.Image()
	groups := func(yield func(group.Committed) bool) {
		for g := range committed {
			addUncommitted(img, g.Offsets)
			if !yield(g) {
				return
			}
		}
	}
	logOf := s.groupLogs(n, groups)
	for g := range groups {
		t.Groups = append(t.Groups, groupTraffic(g, logOf))
	}
	slices.SortFunc(t.Groups, func(a, b GroupTraffic) int { return cmp.Compare(a.Group, b.Group) })
	return t
}

// uncommitted stands for the offset of a partition in which a group has not committed.
const uncommitted = -1

// addUncommitted adds the other partitions of the topics in which a group has committed.
func addUncommitted(img *meta.Image, offsets map[group.Partition]int64) {
	topics := map[string]*meta.Topic{}
	for p := range offsets {
		if t := img.Topic(p.Topic); t != nil {
			topics[p.Topic] = t
		}
	}
	for name, t := range topics {
		for id := range int32(len(t.Partitions)) {
			p := group.Partition{Topic: name, ID: id}
			if _, committed := offsets[p]; !committed {
				offsets[p] = uncommitted
			}
		}
	}
}

// groupTraffic sums up a group's partitions by the rules of balsa group lag.
func groupTraffic(g group.Committed, logOf logLookup) GroupTraffic {
	row := GroupTraffic{Group: g.Group, Members: g.Members}
	for p, offset := range g.Offsets {
		log, exists := logOf(p)
		if !exists {
			continue
		}
		row.Committed += max(0, offset)
		switch {
		case log == nil, offset > log.HighWatermark:
			row.Unknown++
		case offset == uncommitted && log.Start < log.HighWatermark: // The consumers decide where they start.
			row.Unknown++
		default:
			row.Lag += max(0, log.HighWatermark-max(offset, log.Start))
		}
	}
	return row
}

// tallies returns the traffic counters of all protocols.
func (s *Server) tallies(server *kafka.Server) []*tally.Topics[meta.TopicID] {
	return []*tally.Topics[meta.TopicID]{server.Traffic(), s.queues.Volumes()}
}

// topicTraffic adds up the traffic of all protocols, sorted by topic.
func (s *Server) topicTraffic(server *kafka.Server) []kafka.TopicTraffic {
	sums := map[meta.TopicID]tally.Counts{}
	for _, topics := range s.tallies(server) {
		for id, counts := range topics.All() {
			sums[id] = sums[id].Plus(counts)
		}
	}
	img := s.image()
	list := make([]kafka.TopicTraffic, 0, len(sums))
	for id, c := range sums {
		if t := img.TopicByID(id); t != nil {
			list = append(list, kafka.TopicTraffic{
				Topic: t.Name, ProducedRecords: c.RecordsIn, ProducedBytes: c.BytesIn, FetchedBytes: c.BytesOut,
			})
		}
	}
	slices.SortFunc(list, func(a, b kafka.TopicTraffic) int { return cmp.Compare(a.Topic, b.Topic) })
	return list
}

// maxTrafficQueues limits Traffic.Queues.
const maxTrafficQueues = 10_000

// busiest returns at most maxTrafficQueues reports. It prefers those with the highest rates, and then those with the
// most messages.
func busiest(reports []queue.Report) []queue.Report {
	if len(reports) <= maxTrafficQueues {
		return reports
	}
	slices.SortFunc(reports, func(a, b queue.Report) int {
		return cmp.Or(
			cmp.Compare(b.PerSecond.Published+b.PerSecond.Delivered, a.PerSecond.Published+a.PerSecond.Delivered),
			cmp.Compare(b.Ready+b.Held, a.Ready+a.Held), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition,
				b.Partition))
	})
	return reports[:maxTrafficQueues]
}

// logLookup returns the log offsets of a partition. They are nil if the leader did not respond.
type logLookup func(group.Partition) (log *locate.Offsets, exists bool)

// groupLogs queries the leaders of the groups' partitions for the log offsets.
func (s *Server) groupLogs(n *cluster.Node, groups iter.Seq[group.Committed]) logLookup {
	ctx, cancel := context.WithTimeout(s.ctx, trafficTime)
	defer cancel()
	img := n.Image()
	place := func(p group.Partition) (at meta.PartitionKey, ok bool) {
		topic := img.Topic(p.Topic)
		if topic == nil || p.ID < 0 || int(p.ID) >= len(topic.Partitions) {
			return at, false
		}
		return meta.PartitionKey{Topic: topic.ID, Partition: p.ID}, true
	}
	asked := map[meta.PartitionKey]bool{}
	var parts []meta.PartitionKey
	for g := range groups {
		for p := range g.Offsets {
			if at, ok := place(p); ok && !asked[at] {
				asked[at] = true
				parts = append(parts, at)
			}
		}
	}
	ends := n.Offsets(ctx, parts)
	return func(p group.Partition) (*locate.Offsets, bool) {
		at, exists := place(p)
		if log, ok := ends[at]; ok {
			return &log, exists
		}
		return nil, exists
	}
}
