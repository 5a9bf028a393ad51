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

// mayDial reports whether this broker may dial, or keep its connection. The leader of partition 0 dials, because two
// diallers would each get all messages of a PUB socket. A connection outlasts the leadership, because any broker can
// serve it, and a socket that binds discards its queue for a peer that disconnects. The caller holds Server.mu.
func (e *endpoint) mayDial() bool {
	if _, isolated := e.s.Queues.Isolated(); isolated != nil {
		return false
	}
	leader, known := e.s.Node.Leader(e.topicID, 0)
	switch {
	case !known: // During an election the old dialler continues, because its messages wait for the new leader.
		return e.stop != nil
	case leader.Node == e.s.Node.Self():
		return true
	}
	return e.status().State == api.EndpointConnected
}

// hasOtherLeader reports whether another broker is known to lead partition 0.
func (e *endpoint) hasOtherLeader() bool {
	leader, known := e.s.Node.Leader(e.topicID, 0)
	return known && leader.Node != e.s.Node.Self()
}

// startDialling keeps the endpoint connected to this broker or another. The caller holds Server.mu.
func (e *endpoint) startDialling() {
	ctx, cancel := context.WithCancel(context.Background())
	e.stop = cancel
	e.setState(api.EndpointConnecting, nil)

	address := e.address
	e.s.running.Go(func() {
		var failure error
		for ctx.Err() == nil {
			if e.s.connectedElsewhere(e.Name()) || e.hasOtherLeader() {
				failure = nil
				e.setStateUntil(ctx, api.EndpointStandby, nil)
			} else {
				e.setStateUntil(ctx, api.EndpointConnecting, failure)
				failure = cmp.Or(e.dial(ctx, address), errPeerClosed)
				e.setStateUntil(ctx, api.EndpointConnecting, failure)
			}
			_ = retry.Sleep(ctx, checkInterval)
		}
	})
}

// setStateUntil sets the state unless the dialler, whose context is ctx, has been stopped.
func (e *endpoint) setStateUntil(ctx context.Context, state string, problem error) {
	e.s.mu.Lock()
	defer e.s.mu.Unlock()
	if ctx.Err() == nil {
		e.setState(state, problem)
	}
}

// dial connects to the peer, and serves it until the connection or ctx ends.
func (e *endpoint) dial(ctx context.Context, address string) error {
	attempt, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	socket, err := e.s.Dial(attempt, address)
	if err != nil {
		return err
	}

	// A new leader that could not ask this broker has connected too. The former leader then gives way.
	ctx, giveWay := context.WithCancel(ctx)
	defer giveWay()
	e.s.running.Go(func() {
		for retry.Sleep(ctx, checkInterval) == nil {
			if e.hasOtherLeader() && e.s.connectedElsewhere(e.Name()) {
				giveWay()
			}
		}
	})

	link := e.s.Listener.Adopt(socket, e.listenerName(), auth.IdentityFrom(socket.RemoteAddr()))
	defer link.Memory.Close()
	return serve(ctx, e, link)
}
