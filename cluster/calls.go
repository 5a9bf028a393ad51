package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/wire"
)

// ErrNotSent is the error of a Call that had no connection to its broker. The request has had no effect.
var ErrNotSent = transport.ErrUnreachable

// OnCall sets the handler for one kind of request. Handlers are not called until Start has finished.
func (n *Node) OnCall(k wire.Kind, f calls.ServeFunc) {
	n.mux.Handle(k, func(ctx context.Context, from int32, payload []byte) ([]byte, error) {
		if !n.awaitStart() {
			return nil, transport.ErrClosed
		}
		if from != n.self {
			n.alive.RecordContact(from)
		}
		return f(ctx, from, payload)
	})
}

// Call sends a request to a broker, which may be this one, and waits for the response. The payload may be reused when
// Call returns.
func (n *Node) Call(ctx context.Context, node int32, k wire.Kind, payload []byte) ([]byte, error) {
	return n.mux.Call(ctx, node, k, payload)
}

// LiveBrokers returns the IDs of the registered brokers that are up, in ascending order. This broker counts as up.
func (n *Node) LiveBrokers() []int32 {
	ids := slices.Sorted(maps.Keys(n.Image().Brokers))
	return slices.DeleteFunc(ids, func(id int32) bool { return id != n.self && !n.Alive(id) })
}

// Ended reports whether a broker's process is known to have ended. A broker that is merely unreachable may still serve
// its clients.
func (n *Node) Ended(id int32) bool {
	_, ended := n.ended.Load(id)
	return ended
}

// EndedAfter reports whether this broker detected the end of a broker's process after the topic was created. A topic
// that was created later may belong to a new process of that broker, which this broker has not seen yet.
func (n *Node) EndedAfter(id int32, topic meta.TopicID) bool {
	img, ended := n.ended.Load(id)
	return ended && img.(*meta.Image).TopicByID(topic) != nil
}

// Changed returns a channel that is closed when newer metadata may be available. Call it before Image, so that no
// change is missed.
func (n *Node) Changed() <-chan struct{} { return n.ctl.Changed() }

// LeaderLease is how long a partition's leader keeps leading without contact to a majority.
func (n *Node) LeaderLease() time.Duration { return n.timing.Lease }
