package management

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/service/queue"
)

// The paths at which a broker reports its local state to other brokers: the queues that it leads, and its AMQP
// connections.
const (
	LocalQueues      = "/v1/queues"
	LocalConnections = "/v1/connections"
)

// peerTimeout limits the wait for another broker. If that broker does not respond in time, its data is missing from the
// result.
const peerTimeout = 5 * time.Second

// Connection describes an AMQP connection with RabbitMQ's field names.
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
	ContainerID      string         `json:"container_id,omitempty"`
	State            string         `json:"state"` // running or blocked
	ClientProperties map[string]any `json:"client_properties"`
	ConnectedAt      int64          `json:"connected_at"` // Unix milliseconds
	ChannelMax       int            `json:"channel_max"`
	FrameMax         int            `json:"frame_max"`
	Timeout          int            `json:"timeout"` // the heartbeat, in seconds
	Received         uint64         `json:"recv_oct"`
	Sent             uint64         `json:"send_oct"`
	Channels         int            `json:"channels"`
	ChannelDetails   []Channel      `json:"channel_details"`
}

// Channel describes a channel with RabbitMQ's field names.
type Channel struct {
	Number    int  `json:"number"`
	Consumers int  `json:"consumer_count"`
	Unacked   int  `json:"messages_unacknowledged"`
	Prefetch  int  `json:"global_prefetch_count"`
	Confirm   bool `json:"confirm"`

	Consuming []Consumer `json:"consumer_details"`
}

type Consumer struct {
	Tag       string `json:"consumer_tag"`
	Queue     string `json:"queue"`
	Prefetch  int    `json:"prefetch_count"` // 0 means unlimited
	Held      int    `json:"messages_unacknowledged"`
	NoAck     bool   `json:"no_ack"`
	Exclusive bool   `json:"exclusive"`
}

// gather fetches a list from every live broker and concatenates the results.
func gather[T any](ctx context.Context, a *handlers, path string, own func() []T) []T {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	all := own()
	route, _, _ := strings.Cut(path, "?")
	peers := slices.DeleteFunc(a.Node.LiveBrokers(), func(id int32) bool { return id == a.Node.Self() })
	fetch := func(id int32) (part []T, err error) {
		err = a.Peer(id).Get(ctx, path, &part)
		return part, err
	}
	for _, o := range work.CallAll(peers, fetch) {
		if o.Err != nil {
			// A broker that starts or stops does not answer, and one that has failed has its own warning.
			a.Logger.Info("Cannot fetch queues or connections from another broker", "peer", o.Node, "path", route,
				"err", o.Err)
			continue
		}
		all = append(all, o.Result...)
	}
	return all
}

// reportsByTopic holds the reports of queue partitions.
type reportsByTopic map[string][]queue.Report

// maxTopicQuery limits the bytes of topic names in a request to another broker. With more topics, the request asks for
// all of them.
const maxTopicQuery = 12 << 10

// reports returns the reports of the given topics, or of all queues if no topic is given. It may include other topics,
// and it omits partitions that have nothing to report.
func (a *handlers) reports(ctx context.Context, topics ...string) reportsByTopic {
	query := url.Values{"compact": {"true"}}
	if len(topics) <= maxTopicQuery/len("&topic=x") {
		query["topic"] = topics
	}
	if len(query.Encode()) > maxTopicQuery {
		query.Del("topic")
	}
	own := func() []queue.Report { return a.ownReports(query["topic"], a.Queues.UsedReports) }
	all := gather(ctx, a, LocalQueues+"?"+query.Encode(), own)
	out := make(reportsByTopic, len(all))
	for _, r := range all {
		out[r.Topic] = append(out[r.Topic], r)
	}
	return out
}

// ownReports returns the reports of the partitions that this broker leads, for the given topics. Without topics, it
// returns the result of all.
func (a *handlers) ownReports(topics []string, all func() []queue.Report) []queue.Report {
	if len(topics) == 0 {
		return all()
	}
	img := a.Node.Image()
	reports := []queue.Report{}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(topics))) {
		if t := img.Topic(name); t != nil {
			reports = append(reports, a.Queues.TopicReports(t)...)
		}
	}
	return reports
}

// listOwnQueues serves LocalQueues. The parameter topic can be repeated. With compact=true, the response omits the
// fields that are zero, and the partitions that have no other fields. Older brokers ignore both parameters.
func (a *handlers) listOwnQueues(r *http.Request) (any, error) {
	query := r.URL.Query()
	if query.Get("compact") != "true" {
		return a.ownReports(query["topic"], a.Queues.Reports), nil
	}
	list := []compactReport{}
	for _, r := range a.ownReports(query["topic"], a.Queues.UsedReports) {
		if r.Stored == 0 && r.Consumers == 0 {
			continue
		}
		list = append(list, compactReport{
			Topic: r.Topic, Ready: r.Ready, Held: r.Held, Delayed: r.Delayed, Behind: r.Behind, Dead: r.Dead,
			Consumers: r.Consumers, Oldest: r.Oldest, Total: r.Total, PerSecond: r.PerSecond, Stalled: r.Stalled,
		})
	}
	return list, nil
}

// compactReport has the fields of a queue.Report that reportsByTopic.of needs, with the same JSON names.
type compactReport struct {
	Topic     string        `json:"topic"`
	Ready     int64         `json:"ready,omitzero"`
	Held      int64         `json:"held,omitzero"`
	Delayed   int64         `json:"delayed,omitzero"`
	Behind    int64         `json:"behind,omitzero"`
	Dead      int64         `json:"dead,omitzero"`
	Consumers int           `json:"consumers,omitzero"`
	Stalled   string        `json:"stalled,omitzero"`
	Oldest    time.Time     `json:"oldest,omitzero"`
	Total     queue.Traffic `json:"total,omitzero"`
	PerSecond queue.Traffic `json:"per_second,omitzero"`
}

// queueTotals is the state of a queue, summed over its partitions.
type queueTotals struct {
	ready, unacked int64 // messages that can be delivered now, and messages that are unacknowledged
	delayed        int64 // messages that are not due yet or wait for an older message with the same key
	consumers      int
	oldest         time.Time
	stalled        string

	total, perSecond queue.Traffic
}

// of sums the reports of a queue's partitions. Consumers are not summed, because each is attached to all partitions.
func (r reportsByTopic) of(t *meta.Topic) (s queueTotals) {
	for _, p := range r[t.Name] {
		s.ready, s.unacked, s.consumers = s.ready+p.Ready, s.unacked+p.Held+p.Dead, max(s.consumers, p.Consumers)
		s.delayed += p.Delayed + p.Behind
		s.stalled = cmp.Or(s.stalled, p.Stalled)
		if s.oldest.IsZero() || !p.Oldest.IsZero() && p.Oldest.Before(s.oldest) {
			s.oldest = p.Oldest
		}
		s.total.Add(p.Total)
		s.perSecond.Add(p.PerSecond)
	}
	return s
}

// add adds the counts of another queue.
func (s *queueTotals) add(o queueTotals) {
	s.ready += o.ready
	s.unacked += o.unacked
	s.delayed += o.delayed
	s.consumers += o.consumers
	s.total.Add(o.total)
	s.perSecond.Add(o.perSecond)
}

func (s *queueTotals) messages() int64 { return s.ready + s.delayed + s.unacked }

// counts returns the message counts with RabbitMQ's field names. messages_delayed is Balsa's addition.
func (s *queueTotals) counts() object {
	return object{
		"messages": s.messages(), "messages_ready": s.ready, "messages_delayed": s.delayed,
		"messages_unacknowledged": s.unacked,
	}
}

// messageStats returns RabbitMQ's message_stats object.
func messageStats(total, perSecond queue.Traffic) object {
	rate := func(r float64) object { return object{"rate": r} }
	return object{
		"publish": total.Published, "publish_details": rate(perSecond.Published),
		"deliver_get": total.Delivered, "deliver_get_details": rate(perSecond.Delivered),
		"ack": total.Acknowledged, "ack_details": rate(perSecond.Acknowledged),
		"redeliver": total.Redelivered, "redeliver_details": rate(perSecond.Redelivered),
	}
}

// connections returns the AMQP connections of all brokers, sorted by name. A member gets those of its team.
func (a *handlers) connections(ctx context.Context) []Connection {
	all := connectionsIn(homeOf(ctx), gather(ctx, a, LocalConnections, a.ownConnections))
	slices.SortFunc(all, func(a, b Connection) int { return compare(a.Name, b.Name) })
	return all
}

// ownConnections returns the AMQP connections of this broker.
func (a *handlers) ownConnections() []Connection {
	own := a.Connections()
	for i := range own {
		own[i].Node = nodeName(a.Node.Self())
	}
	return own
}
