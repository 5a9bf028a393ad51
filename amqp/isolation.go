package amqp

import "context"

// Cluster tells the server when its broker may serve clients. A *queue.Service implements it.
type Cluster interface {
	// AwaitLease waits until the broker's metadata is current. Its error ends the connection.
	AwaitLease(ctx context.Context) error
	// Isolated returns why the broker cannot serve clients, or nil. The channel is closed when the answer may have changed.
	Isolated() (changed <-chan struct{}, reason error)
	// OnOwnerLost sets a function that receives the owner of an exclusive queue that another broker has deleted.
	OnOwnerLost(func(owner string))
}

// awaitLease is called after each read from the socket. The frames that were read are then handled with bindings, users
// and permissions at least as new as those in effect when the client sent them.
func (c *conn) awaitLease() error {
	if c.s.o.Cluster == nil {
		return nil
	}
	c.nc.Memory.Pause(true)
	defer c.nc.Memory.Pause(false)
	return c.s.o.Cluster.AwaitLease(c.ctx)
}

// watchIsolation closes all connections when the broker becomes isolated, so that clients that only wait for messages move to another broker too.
func (s *Server) watchIsolation() {
	for {
		changed, reason := s.o.Cluster.Isolated()
		if reason != nil {
			s.stopEach(reason, func(*conn) bool { return true })
		}
		select {
		case <-changed:
		case <-s.ctx.Done():
			return
		}
	}
}

// closeOwner closes the connection that has lost an exclusive queue. Its client then connects again and declares a new one.
func (s *Server) closeOwner(owner string) {
	reason := forced("an exclusive queue of this connection was deleted, for example while this broker was unreachable")
	s.stopEach(reason, func(c *conn) bool { return c.owner == owner })
}

func (s *Server) stopEach(reason error, selected func(*conn) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if selected(c) {
			c.stop(reason)
		}
	}
}
