package server

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/tally"
	"github.com/balsa-broker/balsa/server/admin"
	"github.com/balsa-broker/balsa/server/kafka"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/queue"
)

// keepHistory records a sample for the console's charts every api.HistoryStep, until the broker stops.
func (s *Server) keepHistory(n *cluster.Node) {
	tick := time.NewTicker(api.HistoryStep)
	defer tick.Stop()
	for {
		s.history.Record(s.sampleCounters(), s.groupSamples(n), n.Config().ConsumerStuckAfter())
		select {
		case <-s.ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// kafkaServer returns the Kafka server, or nil before clients are served.
func (s *Server) kafkaServer() *kafka.Server {
	select {
	case <-s.kafkaStarted:
		return s.kafka
	default:
		return nil
	}
}

// counters returns the broker's cumulative counters, with the queues that it leads. Idle queues count only towards the
// backlog, except for the named one.
func (s *Server) counters(topic string) admin.Counters {
	c, img := s.trafficCounters(), s.image()
	if s.kafkaServer() == nil {
		return c
	}
	reports := slices.DeleteFunc(s.queues.AwakeReports(), func(r queue.Report) bool { return r.Topic == topic })
	if t := img.Topic(topic); t != nil && t.HasLedger() {
		reports = append(reports, s.queues.TopicReports(t)...)
	}
	c.Queues = queueCounters(img, reports, false)
	if ready, held, leads := s.queues.Messages(); leads {
		c.Backlog = &api.Backlog{Ready: ready, Held: held}
	}
	c.Temporary = s.temporaryMessages()
	return c
}

// temporaryMessages counts the messages that end with this process. Those of exclusive queues end with their clients'
// connections in any case.
func (s *Server) temporaryMessages() (count int64) {
	for t := range s.image().TemporaryQueues() {
		if t.Queue.Exclusive || t.Queue.Broker != s.o.Config.NodeID() {
			continue
		}
		for _, r := range s.queues.TopicReports(t) {
			count += r.Ready + r.Held + r.Delayed + r.Behind
		}
	}
	return count
}

// sampleCounters is like counters, but does no work for most idle queues. It covers the queues that are awake, that
// have had traffic recently, or that have a chart.
func (s *Server) sampleCounters() admin.Counters {
	server := s.kafkaServer()
	if server == nil {
		return s.trafficCounters()
	}
	for _, topics := range s.tallies(server) {
		topics.Sweep(func(id meta.TopicID) bool { return s.image().TopicByID(id) != nil })
	}
	c, img := s.trafficCounters(), s.image()
	active := map[string]bool{}
	for _, topic := range s.history.Charted() {
		active[topic] = false
	}
	for topic := range c.Topics {
		active[topic] = true
	}
	for _, r := range s.queues.AwakeReports() {
		active[r.Topic] = true
	}
	for topic, isActive := range active {
		if t := img.Topic(topic); t != nil && t.HasLedger() {
			c.Queues = append(c.Queues, queueCounters(img, s.queues.TopicReports(t), !isActive)...)
		}
	}
	return c
}

// trafficCounters returns the broker's cumulative counters without its queues. It omits topics without recent traffic.
func (s *Server) trafficCounters() admin.Counters {
	c := admin.Counters{
		Broker: s.o.Config.NodeID(), At: time.Now(), Processor: cpuTime(),
		Topics: map[string]admin.TopicCounters{}, Idle: map[string]admin.TopicCounters{},
	}
	server := s.kafkaServer()
	if server == nil {
		return c
	}
	c.Sleeping = s.node.Load().Sleeping()
	c.Connections = server.Connections()
	if amqp := s.amqpClients(); amqp != nil {
		c.Connections += amqp.ConnectionCount()
	}
	if rocketMQ := s.rocketMQServer(); rocketMQ != nil {
		c.Connections += rocketMQ.ConnectionCount()
	}
	img := s.image()
	for _, r := range tally.RecentOf(s.tallies(server)...) {
		if t := img.TopicByID(r.Topic); t != nil {
			c.Topics[t.Name], c.Idle[t.Name] = r.Now, r.Idle
		}
	}
	return c
}

func queueCounters(img *meta.Image, reports []queue.Report, idle bool) []admin.QueueCounters {
	list := make([]admin.QueueCounters, 0, len(reports))
	for _, r := range reports {
		if t := img.Topic(r.Topic); t != nil && t.Queue != nil {
			list = append(list, admin.QueueCounters{
				Topic: r.Topic, VHost: t.Queue.VHost, Name: t.Queue.Name, Partition: r.Partition, Idle: idle,
				Ready: r.Ready, Held: r.Held, Acknowledged: r.Total.Acknowledged,
				Published: r.PerSecond.Published, Delivered: r.PerSecond.Delivered,
				AckRate: r.PerSecond.Acknowledged, Redelivered: r.PerSecond.Redelivered,
			})
		}
	}
	return list
}

// groupSamples computes the lag of the groups that this broker coordinates. It asks the other brokers at once, but
// builds each sample only when it is yielded.
func (s *Server) groupSamples(n *cluster.Node) iter.Seq[admin.GroupSample] {
	groups := s.committedGroups(nil)
	logOf := s.groupLogs(n, groups)
	shares, popLag := s.shareSamples(), s.popLags()
	sampleOf := func(g group.Committed) admin.GroupSample {
		sample := admin.GroupSample{Group: g.Group, Members: g.Members, LastCommit: time.UnixMilli(g.LastCommit)}
		sample.Partitions, sample.Share = shares[g.Group]
		for p, offset := range g.Offsets {
			log, exists := logOf(p)
			if !exists {
				continue
			}
			lag := int64(-1)
			if log != nil {
				lag = max(0, log.HighWatermark-max(offset, log.Start))
			}
			if lag > 0 && g.Anchored { // The group may have acknowledged messages beyond its offset.
				if exact, known := popLag(g.Group, p); known {
					lag = min(lag, exact)
				}
			}
			sample.Partitions = append(sample.Partitions, admin.PartitionSample{
				Topic: p.Topic, Partition: p.ID, Committed: offset, Lag: lag,
			})
		}
		behind := slices.ContainsFunc(sample.Partitions, func(p admin.PartitionSample) bool { return p.Lag > 0 })
		if behind && g.Members > 1 && !sample.Share {
			sample.Owners = s.partitionOwners(g.Group)
		}
		return sample
	}

	return func(yield func(admin.GroupSample) bool) {
		for g := range groups {
			if !yield(sampleOf(g)) {
				return
			}
		}
	}
}

// shareSamples queries the partition leaders for the lag of the share groups that this broker coordinates.
func (s *Server) shareSamples() map[string][]admin.PartitionSample {
	ctx, cancel := context.WithTimeout(s.ctx, trafficTime)
	defer cancel()
	req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	for _, g := range s.groups.ListGroups(ctx, &kmsg.ListGroupsRequest{TypesFilter: []string{"share"}}).Groups {
		req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: g.Group})
	}
	samples := map[string][]admin.PartitionSample{}
	for _, g := range s.groups.DescribeShareGroupOffsets(ctx, req).Groups {
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				if p.StartOffset >= 0 || p.ErrorCode != 0 {
					samples[g.GroupID] = append(samples[g.GroupID], admin.PartitionSample{
						Topic: t.Topic, Partition: p.Partition, Committed: p.StartOffset, Lag: p.Lag,
					})
				}
			}
		}
	}
	return samples
}
