package rocketmq

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/traffic"
)

// progress is what a group has consumed.
type progress struct {
	queues wire.Object
	lag    int64
	rate   float64 // messages per second through this broker; clients add up the rates of all brokers
}

func (p progress) describe() wire.Object {
	return wire.Object{{Key: "consumeTps", Value: p.rate}, {Key: "offsetTable", Value: p.queues}}
}

// groupProgress serves GetConsumeStats.
func (s *Server) groupProgress(r *request) (reply, error) {
	group := r.Text("consumerGroup")
	if err := cmp.Or(checkGroup(group), r.authorize(r.onGroup(opDescribe, group))); err != nil {
		return reply{}, err
	}
	names := strings.FieldsFunc(r.Text("topic")+";"+r.Text("topicList"), func(c rune) bool { return c == ';' })
	p, err := s.progressOf(r, group, names)
	return reply{body: wire.JSON(p.describe())}, err
}

// allProgress serves GetBrokerConsumeStats, for all groups that the client may see.
func (s *Server) allProgress(r *request) (reply, error) {
	if r.Bool("isOrder") {
		return reply{}, refuse(wire.SystemError, "Balsa does not mark topics as ordered; ask for all topics")
	}
	var groups []wire.Object
	var lag int64
	for _, group := range s.groupNames(r, "") {
		p, err := s.progressOf(r, group, nil)
		if err != nil {
			return reply{}, err
		}
		groups, lag = append(groups, wire.Object{{Key: group, Value: []wire.Object{p.describe()}}}), lag+p.lag
	}
	return reply{body: wire.JSON(wire.Object{
		{Key: "brokerAddr", Value: r.conn.gateway.String()},
		{Key: "consumeStatsList", Value: groups},
		{Key: "totalDiff", Value: lag},
	})}, nil
}

// progressOf describes a group in the named topics, or else in those for which it has offsets or subscriptions.
func (s *Server) progressOf(r *request, group string, names []string) (p progress, _ error) {
	committed, err := s.committedOffsets(r, group)
	if err != nil {
		return p, err
	}
	if len(names) == 0 {
		names = slices.Collect(maps.Keys(committed))
		for _, member := range s.consumersOf(r.ctx, r.stored(group)) {
			for _, sub := range member.Subscriptions {
				if !member.Broadcasts() { // such consumers keep their own offsets
					names = append(names, sub.Topic)
				}
			}
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		t := r.topic(name)
		if t == nil || !s.guard.Permits(r.identity, r.onTopic(opDescribe, name)) {
			continue
		}
		rows, err := s.queueTable(r.ctx, name, len(t.Partitions),
			func(ctx context.Context, partition int32) (any, error) {
				return s.queueProgress(ctx, t, partition, committed[name][partition])
			})
		if err != nil {
			return p, err
		}
		for _, row := range rows {
			offsets := row.Value.(map[string]int64)
			p.lag += max(offsets["brokerOffset"]-offsets["consumerOffset"], 0)
		}
		pulled, _ := s.traffic.Read(traffic.Key{Kind: traffic.Pulls, Topic: r.stored(name), Group: group})
		p.queues, p.rate = append(p.queues, rows...), p.rate+pulled.Minute.PerSecond(pulled.Minute.Messages)
	}
	return p, nil
}

// queueProgress describes a group's offset in one queue, with the store time of the last message that it has consumed.
func (s *Server) queueProgress(ctx context.Context, t *meta.Topic, partition int32, offset int64) (any, error) {
	log, err := s.logs.Range(ctx, meta.PartitionKey{Topic: t.ID, Partition: partition})
	var last int64
	if err == nil && log.Start < offset && offset <= log.End {
		last, err = s.logs.StoreTime(ctx, t, partition, offset-1)
	}
	return map[string]int64{
		"brokerOffset": log.End, "consumerOffset": offset, "pullOffset": offset, "lastTimestamp": last,
	}, err
}
