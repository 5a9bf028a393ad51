package amqpconn

// Cluster tells the server when its broker may serve clients. A *queue.Service implements it.
type Cluster interface {
	// Isolated returns why the broker cannot serve clients, or nil. The channel is closed when the answer may have changed.
	Isolated() (changed <-chan struct{}, reason error)
	// OnOwnerLost sets a callback for when another broker deletes an exclusive queue. Its argument identifies the
	// connection that owned the queue.
	OnOwnerLost(func(owner string))
}

// watchIsolation closes all connections when the broker is cut off from the cluster. Otherwise, clients that only wait
// for messages would not move to another broker.
func (s *Server) watchIsolation() {
	for {
		changed, reason := s.o.Cluster.Isolated()
		if reason != nil {
			s.stopAll(reason)
		}
		select {
		case <-changed:
		case <-s.ctx.Done():
			return
		}
	}
}

// closeOwner closes the connection whose exclusive queue was deleted. The client then reconnects and declares a new
// queue.
func (s *Server) closeOwner(owner string) {
	reason := Forced("an exclusive queue of this connection was deleted, for example while this broker was unreachable")
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.owners[owner]; c != nil {
		c.Stop(reason)
	}
}

func (s *Server) stopAll(reason error) {
	for c := range s.conns.All() {
		c.Stop(reason)
	}
}
