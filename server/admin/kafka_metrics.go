package admin

import (
	"context"
	"fmt"
	"iter"
	"net"
	"net/http"
	"net/url"
	"strconv"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/boolean"
	"github.com/balsa-broker/balsa/internal/pattern"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/coordinator/group"
)

// KafkaNode is the part of *cluster.Node that /metrics/kafka needs.
type KafkaNode interface {
	Node
	// Offsets asks the leaders for the offsets of partitions.
	Offsets(ctx context.Context, parts []meta.PartitionKey) map[meta.PartitionKey]locate.Offsets
}

// Committed yields the committed offsets of the groups that this broker coordinates. See group.Coordinator.
type Committed func(wanted func(group string) bool) iter.Seq[group.Committed]

// Limits of /metrics/kafka.
const (
	maxKafkaScrapes = 2
	maxKafkaSeries  = 200_000
	maxFilterBytes  = 1000
)

// kafkaMetrics serves the metrics of kafka_exporter under the same names. They include a series per partition and per
// committed offset, so they have their own path and scraping them is optional. The parameters topic and group are
// regular expressions that must match a whole name.
//
// Each series comes from exactly one broker, so that sums over all brokers are correct. The leader reports a partition,
// the coordinator reports a group, and the controller reports everything else, including leaderless partitions.
type kafkaMetrics struct {
	source   func() (n KafkaNode, groups Committed, ok bool)
	rocketMQ RocketMQ // may be nil
	// Members have their own slots, so that they cannot keep the operator from scraping.
	slots, memberSlots chan struct{}
}

func newKafkaMetrics(source func() (n KafkaNode, groups Committed, ok bool), rocketMQ RocketMQ) *kafkaMetrics {
	return &kafkaMetrics{source, rocketMQ, make(chan struct{}, maxKafkaScrapes), make(chan struct{}, maxKafkaScrapes)}
}

func (k *kafkaMetrics) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	topics, err := filter(r.URL.Query(), "topic")
	var groups func(string) bool
	if err == nil {
		groups, err = filter(r.URL.Query(), "group")
	}
	if err != nil {
		writeText(w, http.StatusBadRequest, err.Error()+"\n")
		return
	}
	id, slots := auth.IdentityOfRequest(r), k.slots
	if id.IsMember() {
		slots = k.memberSlots
	}
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	default:
		writeText(w, http.StatusServiceUnavailable, "too many scrapes at once\n")
		return
	}
	node, committed, ok := k.source()
	if !ok {
		writeText(w, http.StatusServiceUnavailable, "the broker is starting\n")
		return
	}
	c := &kafkaCollector{node: node, topics: topics}
	if id.IsMember() {
		names := teamNames{node.Image(), id.Home()}
		c.topics = names.filter(topicLabel, topics)
		groups = names.filter(groupLabel, groups)
		c.rename = names.local
	}
	c.collect(r.Context(), committed(groups))
	if k.rocketMQ != nil {
		c.backlogs(k.rocketMQ.Backlogs(), groups)
	}
	if c.count > maxKafkaSeries {
		writeText(w, http.StatusServiceUnavailable, fmt.Sprintf("more than %d series: narrow them with ?topic=REGEX and ?group=REGEX\n", maxKafkaSeries))
		return
	}
	c.respond(w, r)
}

// filter returns a matcher for the regular expression in a query parameter. Without the parameter it matches every
// name.
func filter(q url.Values, name string) (func(string) bool, error) {
	v := q.Get(name)
	if v == "" {
		return func(string) bool { return true }, nil
	}
	if len(v) > maxFilterBytes {
		return nil, fmt.Errorf("%s: longer than %d bytes", name, maxFilterBytes)
	}
	re, err := pattern.Compile(v)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return re.MatchString, nil
}

var (
	kafkaBrokers         = kafkaDesc("brokers", "Brokers that are alive.")
	kafkaBrokerInfo      = kafkaDesc("broker_info", "Always 1. The labels give the id of a live broker and its first client address.", "id", "address")
	kafkaTopicPartitions = kafkaDesc("topic_partitions", "Partitions of the topic.", "topic")

	kafkaCurrentOffset   = kafkaDesc("topic_partition_current_offset", "The partition's high watermark: the offset after the last committed record.", "topic", "partition")
	kafkaOldestOffset    = kafkaDesc("topic_partition_oldest_offset", "Offset of the partition's first record.", "topic", "partition")
	kafkaInSync          = kafkaDesc("topic_partition_in_sync_replica", "In-sync replicas of the partition on live brokers.", "topic", "partition")
	kafkaLeader          = kafkaDesc("topic_partition_leader", "Id of the broker that leads the partition, or -1 if there is no leader.", "topic", "partition")
	kafkaPreferred       = kafkaDesc("topic_partition_leader_is_preferred", "1 if the partition's first replica leads it.", "topic", "partition")
	kafkaReplicas        = kafkaDesc("topic_partition_replicas", "Replicas of the partition.", "topic", "partition")
	kafkaUnderReplicated = kafkaDesc("topic_partition_under_replicated_partition", "1 if any replica of the partition is out of sync.", "topic", "partition")

	kafkaMembers   = kafkaDesc("consumergroup_members", "Members of the group.", "consumergroup")
	kafkaCommitted = kafkaDesc("consumergroup_current_offset", "The group's committed offset, which is the offset of the next record to read.", "consumergroup", "topic", "partition")
	kafkaSum       = kafkaDesc("consumergroup_current_offset_sum", "Sum of the offsets that the group committed in the topic.", "consumergroup", "topic")
	kafkaLag       = kafkaDesc("consumergroup_lag", "The high watermark minus the committed offset, or minus the log start offset if that is higher. The series is absent while the partition's leader does not respond.", "consumergroup", "topic", "partition")
	kafkaLagSum    = kafkaDesc("consumergroup_lag_sum", "Sum of the group's lag in the topic's partitions that have a committed offset.", "consumergroup", "topic")
)

// kafkaCollector holds the metrics of one scrape.
type kafkaCollector struct {
	node   KafkaNode
	topics func(string) bool
	kafkaSeries
}

func (c *kafkaCollector) collect(ctx context.Context, groups iter.Seq[group.Committed]) {
	if c.node.Controller() == c.node.Self() {
		c.brokers()
	}
	c.partitions()
	c.lags(ctx, groups)
}

func (c *kafkaCollector) brokers() {
	alive := 0
	for id, b := range c.node.Image().Brokers {
		if !isAlive(c.node, id) {
			continue
		}
		alive++
		address := ""
		if len(b.Listeners) > 0 {
			address = net.JoinHostPort(b.Listeners[0].Host, strconv.Itoa(int(b.Listeners[0].Port)))
		}
		c.gauge(kafkaBrokerInfo, 1, strconv.Itoa(int(id)), address)
	}
	c.gauge(kafkaBrokers, int64(alive))
}

func (c *kafkaCollector) partitions() {
	self, controls := c.node.Self(), c.node.Controller() == c.node.Self()
	for t := range c.node.Image().Topics() {
		name := t.Name
		if !c.topics(name) {
			continue
		}
		if controls {
			c.gauge(kafkaTopicPartitions, int64(len(t.Partitions)), name)
		}
		for i := range t.Partitions {
			p := &t.Partitions[i]
			h := healthOf(c.node, t, p)
			if h.leader != self && (h.leader >= 0 || !controls) {
				continue
			}
			id := strconv.Itoa(int(p.ID))
			c.gauge(kafkaLeader, int64(h.leader), name, id)
			c.gauge(kafkaReplicas, int64(h.replicas), name, id)
			c.gauge(kafkaInSync, int64(h.inSync), name, id)
			c.gauge(kafkaUnderReplicated, boolean.Number[int64](h.inSync < h.replicas), name, id)
			preferred := len(p.Replicas) > 0 && p.Replicas[0].Node == h.leader
			c.gauge(kafkaPreferred, boolean.Number[int64](preferred), name, id)
			if h.leader == self {
				c.offsets(t, p.ID)
			}
		}
	}
}

// offsets reports the ends of a local log. It does not load a replica that was never written.
func (c *kafkaCollector) offsets(t *meta.Topic, p int32) {
	var start, end int64
	if !c.node.Unwritten(t.ID, p) {
		local, ok := c.node.Partition(t.ID, p)
		if !ok {
			return
		}
		start, end = local.LogStart(), local.HighWatermark()
	}
	id := strconv.Itoa(int(p))
	c.gauge(kafkaCurrentOffset, end, t.Name, id)
	c.gauge(kafkaOldestOffset, start, t.Name, id)
}

func (c *kafkaCollector) lags(ctx context.Context, groups iter.Seq[group.Committed]) {
	img := c.node.Image()
	key := func(p group.Partition) (meta.PartitionKey, bool) {
		t := img.Topic(p.Topic)
		if t == nil || p.ID < 0 || int(p.ID) >= len(t.Partitions) || !c.topics(p.Topic) {
			return meta.PartitionKey{}, false
		}
		return meta.PartitionKey{Topic: t.ID, Partition: p.ID}, true
	}
	asked := map[meta.PartitionKey]bool{}
	var parts []meta.PartitionKey
	for g := range groups {
		for p := range g.Offsets {
			if k, ok := key(p); ok && !asked[k] {
				asked[k] = true
				parts = append(parts, k)
			}
		}
	}
	ends := c.node.Offsets(ctx, parts)
	type sum struct{ offset, lag int64 }
	for g := range groups {
		if c.count > maxKafkaSeries {
			return
		}
		c.gauge(kafkaMembers, int64(g.Members), g.Group)
		sums := map[string]sum{}
		for p, offset := range g.Offsets {
			k, ok := key(p)
			if !ok {
				continue
			}
			id := strconv.Itoa(int(p.ID))
			c.gauge(kafkaCommitted, offset, g.Group, p.Topic, id)
			s := sums[p.Topic]
			s.offset += offset
			if end, ok := ends[k]; ok {
				lag := max(end.HighWatermark-max(offset, end.Start), 0) // records deleted by retention do not count
				c.gauge(kafkaLag, lag, g.Group, p.Topic, id)
				s.lag += lag
			}
			sums[p.Topic] = s
		}
		for topic, s := range sums {
			c.gauge(kafkaSum, s.offset, g.Group, topic)
			c.gauge(kafkaLagSum, s.lag, g.Group, topic)
		}
	}
}
