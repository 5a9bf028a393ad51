package amqp

import "github.com/balsa-broker/balsa/cluster/meta"

// This file enforces the limits of virtual hosts and users that are set through RabbitMQ's management API. Each broker
// counts only its own clients, and only while a limit is set.

// admit refuses a connection that would exceed the limit of its virtual host or of its user.
func (c *conn) admit() error {
	s, img := c.s, c.s.o.Image()
	s.mu.Lock()
	defer s.mu.Unlock()
	if limit, ok := img.VHostLimit(c.vhost, meta.MaxConnectionsLimit); ok {
		if open, _ := s.count(func(o *conn) bool { return o.vhost == c.vhost }); open >= limit {
			return notAllowed("access to vhost '%s' refused for user '%s': connection limit (%d) is reached", c.vhost, c.user, limit)
		}
	}
	if limit, ok := img.UserLimit(c.user, meta.MaxConnectionsLimit); ok {
		if open, _ := s.count(func(o *conn) bool { return o.user == c.user }); open >= limit {
			return notAllowed("connection refused for user '%s': user connection limit (%d) is reached", c.user, limit)
		}
	}
	c.admitted = true
	return nil
}

// addChannel adds a new channel to the connection, unless the user has reached the channel limit.
func (c *conn) addChannel(ch *channel) error {
	if limit, ok := c.s.o.Image().UserLimit(c.user, meta.MaxChannelsLimit); ok {
		c.s.mu.Lock()
		defer c.s.mu.Unlock()
		if _, channels := c.s.count(func(o *conn) bool { return o.user == c.user }); channels >= limit {
			return notAllowed("number of channels opened for user '%s' has reached the maximum allowed user limit of (%d)", c.user, limit)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.channels[ch.id] = ch
	return nil
}

// count counts the open connections that match, and their channels. The caller holds s.mu.
func (s *Server) count(matches func(*conn) bool) (connections, channels int) {
	for c := range s.conns {
		if !c.admitted || !matches(c) {
			continue
		}
		c.mu.Lock()
		if !c.final && !c.ended {
			connections++
			channels += len(c.channels)
		}
		c.mu.Unlock()
	}
	return connections, channels
}
