package zeromq

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/auth"
)

const dialTimeout = 5 * time.Second

var errPeerClosed = errors.New("the peer has closed the connection")

// leads reports whether this broker is the one that dials. Two diallers would each get all messages of a PUB socket.
// During an election the old dialler continues, because its messages wait for the new leader.
func (e *endpoint) leads() bool {
	node := e.s.Node
	if _, isolated := e.s.Queues.Isolated(); isolated != nil {
		return false
	}
	leader, known := node.Leader(e.topicID, 0)
	if !known {
		return e.stop != nil
	}
	return leader.Node == node.Self()
}

func (e *endpoint) startDialling() {
	ctx, cancel := context.WithCancel(context.Background())
	e.stop = cancel
	e.setState(api.EndpointConnecting, nil)
	e.s.running.Go(func() {
		for err := e.dial(ctx); ctx.Err() == nil; err = e.dial(ctx) {
			e.setState(api.EndpointConnecting, cmp.Or(err, errPeerClosed))
			_ = retry.Sleep(ctx, checkInterval)
		}
	})
}

// dial connects to the peer, and serves it until the connection or ctx ends.
func (e *endpoint) dial(ctx context.Context) error {
	attempt, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	socket, err := e.s.Dial(attempt, e.address)
	if err != nil {
		return err
	}
	link := e.s.Listener.Adopt(socket, e.listenerName(), auth.IdentityFrom(socket.RemoteAddr()))
	defer link.Memory.Close()
	return serve(ctx, e, link)
}
