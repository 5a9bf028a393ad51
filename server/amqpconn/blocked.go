package amqpconn

// watchBlocked tells publishers when the broker stops and resumes storing messages.
func (s *Server) watchBlocked() {
	for {
		changed := s.q.BlockedChanged()
		var now *string
		if reason, blocked := s.q.Blocked(); blocked {
			now = &reason
		}
		s.blocked.Store(now) // clients that start to publish after the call below read this value
		s.eachOpen(func(c *Conn) { c.notifyBlocked(now) })
		select {
		case <-changed:
		case <-s.ctx.Done():
			return
		}
	}
}

// notifyBlocked passes a change to the front end, if the client has published. The caller holds Mu.
func (c *Conn) notifyBlocked(reason *string) {
	if c.published.Load() && c.blocked != (reason != nil) {
		c.blocked = reason != nil
		c.front.Blocked(reason)
	}
}
