package link

import (
	"cmp"
	"fmt"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/link/definition"
)

// moved is what the link of a move has in addition to a shovel's.
type moved struct {
	meta.MovedQueue
	back bool
	// topic is the queue in this cluster, or nil if it was deleted.
	topic *meta.Topic
}

// moveLinkID identifies the link of a queue in the move that has this key.
func moveLinkID(key meta.ParameterKey, q meta.MovedQueue) api.LinkID {
	return api.LinkID{
		VHost: q.To, Kind: api.LinkMove, Name: q.Name,
		Upstream: meta.Qualify(key.VHost, key.Name), UpstreamName: q.From,
	}
}

// addMove adds the links of a move. Streams do not move back, because their source has kept its messages, and neither
// do queues that were deleted here.
func addMove(links plan, img *meta.Image, key meta.ParameterKey, e *entry, queues []meta.MovedQueue) {
	for _, q := range queues {
		link := &spec{id: moveLinkID(key, q), standing: e.standing, cluster: img.ClusterName()}
		back := e.Definition != nil && e.Move.Back
		if (!back && q.Dropped) || (back && (q.Stream || img.Queue(q.To, q.Name) == nil)) {
			continue
		}
		if e.Definition != nil {
			link.moveQueue(img, e.Move, q)
		}
		links.add(link)
	}
}

func (link *spec) moveQueue(img *meta.Image, m *definition.Move, q meta.MovedQueue) {
	topic := img.Queue(q.To, q.Name)
	link.move = &moved{MovedQueue: q, back: m.Back, topic: topic}
	link.reconnectDelay, link.deleteAfter = moveReconnectDelay, definition.Never

	// Neither end is declared. A queue that somebody has deleted must not come back with other arguments.
	there := definition.End{URIs: m.NodesIn(q.From), Protocol: definition.AMQP091, Queue: q.Name, Predeclared: true}
	here := there
	here.URIs = []*definition.URI{definition.LocalURI(q.To)}
	link.from.End, link.to.End = there, here
	if m.Back {
		link.from.End, link.to.End = here, there
	}

	// The applications' own consumers are served first.
	link.from.Prefetch, link.from.ConsumerTag = movePrefetch, moveConsumerTag
	if !q.Stream {
		link.from.ConsumerArguments = wire.Table{"x-priority": int64(-1)}
	}

	if topic == nil || topic.Queue == nil {
		link.idle = cmp.Or(link.idle, api.LinkError)
		link.reason = cmp.Or(link.reason, "the queue was deleted here; create the mirror again to declare it")
		return
	}
	link.version = fmt.Sprint(topic.ID)
}
