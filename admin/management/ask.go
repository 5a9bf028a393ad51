package management

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue"
)

// Paths at which a broker tells what only it knows: how the queues stand that it leads, and who its AMQP clients are.
const (
	LocalQueues      = "/v1/queues"
	LocalConnections = "/v1/connections"
)

// askTimeout bounds the wait for another broker. Without its answer a part is missing.
const askTimeout = 5 * time.Second

// Connection is an AMQP client's connection, under RabbitMQ's names.
type Connection struct {
	Name             string         `json:"name"`
	Node             string         `json:"node"`
	User             string         `json:"user"`
	VHost            string         `json:"vhost"`
	Host             string         `json:"host"`
	Port             int            `json:"port"`
	PeerHost         string         `json:"peer_host"`
	PeerPort         int            `json:"peer_port"`
	Protocol         string         `json:"protocol"`
	State            string         `json:"state"` // running or blocked
	ClientProperties map[string]any `json:"client_properties"`
	ConnectedAt      int64          `json:"connected_at"` // ms since 1970
	ChannelMax       int            `json:"channel_max"`
	FrameMax         int            `json:"frame_max"`
	Timeout          int            `json:"timeout"` // the heartbeat, in seconds
	Received         uint64         `json:"recv_oct"`
	Sent             uint64         `json:"send_oct"`
	Channels         int            `json:"channels"`
	ChannelDetails   []Channel      `json:"channel_details"`
}

// Channel is a channel of a connection, under RabbitMQ's names.
type Channel struct {
	Number    int  `json:"number"`
	Consumers int  `json:"consumer_count"`
	Unacked   int  `json:"messages_unacknowledged"`
	Prefetch  int  `json:"global_prefetch_count"`
	Confirm   bool `json:"confirm"`

	Consuming []Consumer `json:"consumer_details"`
}

// Consumer is a consumer of a channel.
type Consumer struct {
	Tag       string `json:"consumer_tag"`
	Queue     string `json:"queue"`
	Prefetch  int    `json:"prefetch_count"` // 0: no limit
	Held      int    `json:"messages_unacknowledged"`
	NoAck     bool   `json:"no_ack"`
	Exclusive bool   `json:"exclusive"`
}

// gather asks every living broker for its part of a list, and joins the answers.
func gather[T any](ctx context.Context, a *handlers, path string, own func() []T) []T {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	all := own()
	for id := range a.Node.Image().Brokers {
		if id == a.Node.Self() || !a.Node.Alive(id) {
			continue
		}
		wg.Go(func() {
			var part []T
			if err := a.Peer(id).Get(ctx, path, &part); err != nil {
				a.Logger.Warn("A broker does not say how its queues stand", "broker", id, "path", path, "err", err)
				return
			}
			mu.Lock()
			all = append(all, part...)
			mu.Unlock()
		})
	}
	wg.Wait()
	return all
}

// reportsByTopic has how the partitions of queues stand.
type reportsByTopic map[string][]queue.Report

func (a *handlers) reports(ctx context.Context) reportsByTopic {
	out := reportsByTopic{}
	for _, r := range gather(ctx, a, LocalQueues, a.Queues.Reports) {
		out[r.Topic] = append(out[r.Topic], r)
	}
	return out
}

// standing is how a whole queue stands.
type standing struct {
	ready, held int64 // ready messages can be delivered now
	delayed     int64 // messages whose time has not come, or that wait for an older one with the same key
	consumers   int
	oldest      time.Time

	total, perSecond queue.Traffic
}

// of joins the reports of a queue's partitions. Each consumer is attached to all of them.
func (r reportsByTopic) of(t *meta.Topic) (s standing) {
	for _, p := range r[t.Name] {
		s.ready, s.held, s.consumers = s.ready+p.Ready, s.held+p.Held+p.Dead, max(s.consumers, p.Consumers)
		s.delayed += p.Delayed + p.Behind
		if s.oldest.IsZero() || !p.Oldest.IsZero() && p.Oldest.Before(s.oldest) {
			s.oldest = p.Oldest
		}
		s.total.Add(p.Total)
		s.perSecond.Add(p.PerSecond)
	}
	return s
}

// add adds the counts of another queue.
func (s *standing) add(o standing) {
	s.ready += o.ready
	s.held += o.held
	s.delayed += o.delayed
	s.consumers += o.consumers
	s.total.Add(o.total)
	s.perSecond.Add(o.perSecond)
}

// counts are the numbers of messages under RabbitMQ's names. It has no messages_delayed.
func (s *standing) counts() object {
	return object{
		"messages": s.ready + s.delayed + s.held, "messages_ready": s.ready, "messages_delayed": s.delayed,
		"messages_unacknowledged": s.held,
	}
}

// messageStats are the counts and rates that RabbitMQ has under this name.
func messageStats(total, perSecond queue.Traffic) object {
	rate := func(r float64) object { return object{"rate": r} }
	return object{
		"publish": total.Published, "publish_details": rate(perSecond.Published),
		"deliver_get": total.Delivered, "deliver_get_details": rate(perSecond.Delivered),
		"ack": total.Acknowledged, "ack_details": rate(perSecond.Acknowledged),
	}
}

// connections returns the AMQP clients of all brokers, by name.
func (a *handlers) connections(ctx context.Context) []Connection {
	all := gather(ctx, a, LocalConnections, a.ownConnections)
	slices.SortFunc(all, func(a, b Connection) int { return compare(a.Name, b.Name) })
	return all
}

// ownConnections returns the AMQP clients of this broker.
func (a *handlers) ownConnections() []Connection {
	own := a.Connections()
	for i := range own {
		own[i].Node = nodeName(a.Node.Self())
	}
	return own
}
