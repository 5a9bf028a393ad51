package cluster

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/wire"
)

// ServeCall answers a call of another broker, or of this one. It may keep payload.
type ServeCall func(ctx context.Context, from int32, payload []byte) ([]byte, error)

// OnCall sets what answers the calls of one kind. Package queue brings the kinds for queues.
func (n *Node) OnCall(k wire.Kind, f ServeCall) {
	n.mux.Handle(k, func(ctx context.Context, from int32, payload []byte) ([]byte, error) {
		if !n.awaitStart() {
			return nil, transport.ErrClosed
		}
		if from != n.self {
			n.alive.Hear(from)
		}
		return f(ctx, from, payload)
	})
}

// Call asks a broker, this one included, and waits for its answer. The payload may be reused when Call returns.
func (n *Node) Call(ctx context.Context, node int32, k wire.Kind, payload []byte) ([]byte, error) {
	return n.mux.Call(ctx, node, k, payload)
}

// Ended says that a broker's process has ended, as far as this one knows. A broker that is only silent may go on serving its clients.
func (n *Node) Ended(id int32) bool {
	_, ended := n.ended.Load(id)
	return ended
}

// EndedAfter reports whether a broker's process was found to have ended after a topic was created. A topic that is newer may belong to the broker's
// next process, of which this broker has not heard yet.
func (n *Node) EndedAfter(id int32, topic meta.TopicID) bool {
	img, ended := n.ended.Load(id)
	return ended && img.(*meta.Image).TopicsByID[topic] != nil
}

// Changed is closed when newer metadata than Image gave before this call may be there: take the channel first, then the image.
func (n *Node) Changed() <-chan struct{} { return n.ctl.Changed() }

// LeaderLease is how long a partition's leader goes on without an answer of a majority.
func (n *Node) LeaderLease() time.Duration { return n.timing.Lease }
