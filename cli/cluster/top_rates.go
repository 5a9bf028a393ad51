package cluster

import (
	"cmp"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/server"
)

// ClusterLoad holds the traffic rates of a cluster, per second.
type ClusterLoad struct {
	Seconds float64      `json:"seconds"` // length of the measurement
	Brokers []brokerLoad `json:"brokers"`
	Topics  []topicLoad  `json:"topics"`
	Groups  []groupLoad  `json:"groups"`
	Queues  []queueLoad  `json:"queues"`

	Holdups  []api.Holdups        `json:"holdups,omitempty"` // the queues and clients that brokers hold back
	findings []operations.Finding // explain Holdups
}

type rates struct {
	Records float64 `json:"produced_records_per_second"`
	In      float64 `json:"produced_bytes_per_second"`
	Out     float64 `json:"fetched_bytes_per_second"`
}

func (r *rates) add(o rates) {
	r.Records += o.Records
	r.In += o.In
	r.Out += o.Out
}

type brokerLoad struct {
	ID    int32  `json:"id"`
	State string `json:"state"`
	// Measured is false if the broker is missing from either sample. The topic rates then omit its traffic.
	Measured bool `json:"measured"`
	rates
	operations.DiskSpace
}

type topicLoad struct {
	Topic string `json:"topic"`
	rates
}

type groupLoad struct {
	Group             string  `json:"group"`
	Members           int     `json:"members"`
	Committed         float64 `json:"committed_offsets_per_second"`
	Lag               int64   `json:"lag"`
	Unknown           int     `json:"unknown_partitions,omitempty"` // the partitions that Lag leaves out
	*api.GroupBacklog         // set for a RocketMQ group that has retried or dead-lettered a message
}

type queueLoad struct {
	Queue     string  `json:"queue"`          // the name of its topic
	Name      string  `json:"name,omitempty"` // the queue's own name, if it is known
	VHost     string  `json:"vhost,omitempty"`
	Published float64 `json:"published_messages_per_second"`
	Settled   float64 `json:"settled_messages_per_second"` // acknowledged, expired or otherwise removed
	Ready     int64   `json:"ready"`
	Held      int64   `json:"held"`
	Consumers int     `json:"consumers"`
}

// trafficSample holds the counters of all brokers at one time, by broker ID.
type trafficSample map[int32]*server.Traffic

// backlog adds up what the brokers report for a RocketMQ group. It returns nil if none has a queue of the group.
func (s trafficSample) backlog(group string) (sum *api.GroupBacklog) {
	for _, t := range s {
		if b, ok := t.Backlogs[group]; ok {
			sum = cmp.Or(sum, &api.GroupBacklog{})
			sum.Retrying += b.Retrying
			sum.DeadLetters += b.DeadLetters
		}
	}
	return sum
}

// loadBetween computes rates from two samples. It omits a broker that restarted between them, because its counters were
// reset.
func loadBetween(before, after trafficSample) *ClusterLoad {
	l := &ClusterLoad{Brokers: []brokerLoad{}, Topics: []topicLoad{}, Groups: []groupLoad{}, Queues: queuesBetween(before, after)}
	topics := map[string]*rates{}
	committed := map[string]int64{} // collected from all brokers, because a group's coordinator may have changed
	for _, b := range before {
		for _, g := range b.Groups {
			committed[g.Group] = g.Committed
		}
	}
	for _, id := range base.SortedKeys(after) {
		a, b := after[id], before[id]
		if b == nil || a.UptimeMillis <= b.UptimeMillis {
			l.Brokers = append(l.Brokers, brokerLoad{ID: id})
			continue
		}
		seconds := float64(a.UptimeMillis-b.UptimeMillis) / 1000
		l.Seconds = max(l.Seconds, seconds)
		whole := brokerLoad{ID: id, Measured: true}
		earlier := make(map[string]rates, len(b.Topics))
		for _, t := range b.Topics {
			earlier[t.Topic] = countsOf(t)
		}
		for _, t := range a.Topics {
			old, r := earlier[t.Topic], countsOf(t)
			r = rates{max(0, r.Records-old.Records) / seconds, max(0, r.In-old.In) / seconds, max(0, r.Out-old.Out) / seconds}
			if topics[t.Topic] == nil {
				topics[t.Topic] = &rates{}
			}
			topics[t.Topic].add(r)
			whole.add(r)
		}
		l.Brokers = append(l.Brokers, whole)
		for _, g := range a.Groups {
			row := groupLoad{
				Group: g.Group, Members: g.Members, Lag: g.Lag, Unknown: g.Unknown,
				GroupBacklog: after.backlog(g.Group),
			}
			if old, ok := committed[g.Group]; ok {
				row.Committed = max(0, float64(g.Committed-old)) / seconds
			}
			l.Groups = append(l.Groups, row)
		}
	}
	for name, r := range topics {
		l.Topics = append(l.Topics, topicLoad{name, *r})
	}
	return l
}

// queuesBetween computes the rates of queues. It includes partitions whose leader changed between the samples.
func queuesBetween(before, after trafficSample) []queueLoad {
	type count struct{ stored, left int64 }
	old := map[base.TopicPartition]count{}
	for _, b := range before {
		for _, q := range b.Queues {
			old[base.TopicPartition{Topic: q.Topic, Partition: q.Partition}] = count{q.Stored, q.Ready + q.Held + q.Delayed + q.Dead}
		}
	}
	all := map[string]*queueLoad{}
	for id, a := range after {
		if before[id] == nil || a.UptimeMillis <= before[id].UptimeMillis {
			continue
		}
		seconds := float64(a.UptimeMillis-before[id].UptimeMillis) / 1000
		for _, q := range a.Queues {
			if all[q.Topic] == nil {
				all[q.Topic] = &queueLoad{Queue: q.Topic}
			}
			l := all[q.Topic]
			l.Ready, l.Held, l.Consumers = l.Ready+q.Ready, l.Held+q.Held, max(l.Consumers, q.Consumers)
			if was, ok := old[base.TopicPartition{Topic: q.Topic, Partition: q.Partition}]; ok {
				stored := max(q.Stored-was.stored, 0)
				l.Published += float64(stored) / seconds
				l.Settled += float64(max(stored+was.left-q.Ready-q.Held-q.Delayed-q.Dead, 0)) / seconds
			}
		}
	}
	queues := make([]queueLoad, 0, len(all))
	for _, name := range base.SortedKeys(all) {
		queues = append(queues, *all[name])
	}
	return queues
}

// Orders of topics, by the value of --sort.
const (
	byIn      = "in"
	byOut     = "out"
	byRecords = "records"
	byName    = "name"
)

// sort orders the topics as --sort requests, the groups by descending lag, and the queues by descending number of ready
// messages. The order "name" sorts all three by name.
func (l *ClusterLoad) sort(order string) {
	key := func(t *topicLoad) float64 {
		switch order {
		case byOut:
			return t.Out
		case byRecords:
			return t.Records
		case byName:
			return 0
		}
		return t.In
	}
	slices.SortFunc(l.Topics, func(a, b topicLoad) int {
		return cmp.Or(cmp.Compare(key(&b), key(&a)), strings.Compare(a.Topic, b.Topic))
	})
	if order != byName {
		slices.SortStableFunc(l.Queues, func(a, b queueLoad) int {
			return cmp.Or(cmp.Compare(b.Ready, a.Ready), cmp.Compare(b.Published, a.Published))
		})
	}
	slices.SortFunc(l.Groups, func(a, b groupLoad) int {
		if order == byName {
			return strings.Compare(a.Group, b.Group)
		}
		return cmp.Or(cmp.Compare(b.Lag, a.Lag), cmp.Compare(b.Committed, a.Committed), strings.Compare(a.Group, b.Group))
	})
}
