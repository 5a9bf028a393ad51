package amqpconn

// watchVHosts closes the connections of a virtual host when it is deleted.
func (s *Server) watchVHosts() {
	for {
		changed := s.o.Changed() // get the channel before reading the metadata, so that no change is missed
		s.closeDeletedVHosts()
		select {
		case <-changed:
		case <-s.ctx.Done():
			return
		}
	}
}

func (s *Server) closeDeletedVHosts() {
	s.mu.Lock()
	defer s.mu.Unlock()
	img := s.o.Image() // Metadata from before the lock could lack a new virtual host that a client has entered since.
	for vhost := range s.entered {
		if img.HasVHost(vhost) {
			continue
		}
		delete(s.entered, vhost)
		for c := range s.conns.All() {
			if c.admitted && c.VHost == vhost {
				c.Stop(Forced("vhost '" + vhost + "' is deleted"))
			}
		}
	}
}
