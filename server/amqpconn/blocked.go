package amqpconn

import "time"

// blockedAfter is how long a client's messages must have waited for a full disk to be taken as the reason.
const blockedAfter = 500 * time.Millisecond

// watchBlocked tells publishers when the broker stops and resumes storing their messages. Some libraries stop
// publishing then, so the clients whose queues are on other disks learn nothing.
func (s *Server) watchBlocked() {
	for {
		changed := s.q.BlockedChanged()
		reason, blocked := s.q.Blocked()
		s.eachOpen(func(c *Conn) {
			if blocked && max(c.Session.StalledFor(), c.Net.Memory.StalledFor()) >= blockedAfter {
				c.notifyBlocked(&reason)
			} else {
				c.notifyBlocked(nil)
			}
		})

		var recheck <-chan time.Time
		if blocked {
			recheck = time.After(blockedAfter / 2)
		}
		select {
		case <-changed:
		case <-recheck:
		case <-s.ctx.Done():
			return
		}
	}
}

// notifyBlocked passes a change to the front end. The caller holds Mu.
func (c *Conn) notifyBlocked(reason *string) {
	if c.blocked != (reason != nil) {
		c.blocked = reason != nil
		c.front.Blocked(reason)
	}
}
