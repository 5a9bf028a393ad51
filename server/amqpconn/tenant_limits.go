package amqpconn

import (
	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// This file enforces the limits of virtual hosts and users that are set through RabbitMQ's management API. Each broker
// counts only its own clients, and only while a limit is set. The gateway also counts the connections of a virtual host
// in the whole cluster.

// Enter selects the virtual host. It refuses a client without permissions there, and a connection that would exceed
// the limit of that host or of its user.
func (c *Conn) Enter(vhost string) error {
	// A member's program need not know the name of its home.
	if vhost == meta.DefaultVHost {
		vhost = c.Session.Space().VHost()
	}

	// The permission is checked first, so that a stranger does not learn which virtual hosts exist.
	if !c.s.guard.MayEnter(c.identity, vhost) {
		return wire.Errorf(wire.NotAllowed, "access to vhost '%s' refused for user '%s'", vhost, c.user())
	}
	if err := c.Queues.CheckVHost(vhost); err != nil {
		return err
	}
	if err := c.Net.CheckAdmission(false); err != nil {
		c.s.m.refused.Inc()
		return wire.Errorf(wire.NotAllowed, "%v", err)
	}
	if err := c.Session.Connect(c.Ctx, vhost); err != nil {
		limit, _ := c.s.o.Image().VHostLimit(vhost, meta.MaxConnectionsLimit)
		return c.connectionLimitReached(vhost, limit)
	}
	c.VHost = vhost
	name, _ := c.Properties["connection_name"].(string)
	c.Session.SetClientID(name)

	s, img := c.s, c.s.o.Image()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := c.Queues.CheckVHost(vhost); err != nil { // watchVHosts may have handled its deletion before the lock
		return err
	}
	if limit, ok := img.VHostLimit(c.VHost, meta.MaxConnectionsLimit); ok {
		if open, _ := s.count(func(o *Conn) bool { return o.VHost == c.VHost }); open >= limit {
			return c.connectionLimitReached(vhost, limit)
		}
	}
	if limit, ok := img.UserLimit(c.user(), meta.MaxConnectionsLimit); ok {
		if open, _ := s.count(func(o *Conn) bool { return o.user() == c.user() }); open >= limit {
			return wire.Errorf(wire.NotAllowed,
				"connection refused for user '%s': user connection limit (%d) is reached", c.user(), limit)
		}
	}
	c.admitted = true
	s.entered[vhost] = true
	return nil
}

func (c *Conn) connectionLimitReached(vhost string, limit int) error {
	return wire.Errorf(wire.NotAllowed, "access to vhost '%s' refused for user '%s': connection limit (%d) is reached",
		vhost, c.user(), limit)
}

// AddChannel calls add with the lock, unless the user has reached the channel limit.
func (c *Conn) AddChannel(add func()) error {
	if limit, ok := c.s.o.Image().UserLimit(c.user(), meta.MaxChannelsLimit); ok {
		c.s.mu.Lock()
		defer c.s.mu.Unlock()
		if _, channels := c.s.count(func(o *Conn) bool { return o.user() == c.user() }); channels >= limit {
			return wire.Errorf(wire.NotAllowed,
				"number of channels opened for user '%s' has reached the maximum allowed user limit of (%d)",
				c.user(), limit)
		}
	}
	c.Mu.Lock()
	defer c.Mu.Unlock()
	add()
	return nil
}

// count counts the open connections that match, and their channels. The caller holds s.mu.
func (s *Server) count(matches func(*Conn) bool) (connections, channels int) {
	for c := range s.conns.All() {
		if !c.admitted || !matches(c) {
			continue
		}
		c.Mu.Lock()
		if !c.Final && !c.Ended {
			connections++
			channels += c.front.ChannelCount()
		}
		c.Mu.Unlock()
	}
	return connections, channels
}
