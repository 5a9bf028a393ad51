package amqpconn

import (
	"cmp"
	"slices"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// ConnectionInfo describes a client's connection.
type ConnectionInfo struct {
	Name             string // both addresses, as in RabbitMQ: "127.0.0.1:40000 -> 127.0.0.1:5672"
	Protocol         string // "AMQP 0-9-1" or "AMQP 1-0", as in RabbitMQ
	ContainerID      string // only for AMQP 1.0
	User, VHost      string
	ClientProperties wire.Table
	Connected        time.Time
	ChannelMax       uint16
	FrameMax         int
	Heartbeat        time.Duration
	Received, Sent   uint64 // bytes
	Unconfirmed      int    // bytes of published messages that await their outcome
	Blocked          bool
	Channels         []ChannelInfo // sorted by number
}

// ChannelInfo describes a channel, or a session of AMQP 1.0.
type ChannelInfo struct {
	Number      uint16
	Consumers   int
	Unacked     int
	GlobalLimit int // the global prefetch of basic.qos; 0 for none
	Confirms    bool
	Consuming   []ConsumerInfo // sorted by tag
}

// ConsumerInfo describes a consumer.
type ConsumerInfo struct {
	Tag, Queue       string
	Prefetch         int // 0: no limit
	Held             int // unacknowledged deliveries
	NoAck, Exclusive bool
}

// Connections lists the connections that have completed the handshake, sorted by name.
func (s *Server) Connections() []ConnectionInfo {
	var out []ConnectionInfo
	for _, c := range s.conns.List() {
		if info, open := c.info(); open {
			out = append(out, info)
		}
	}
	slices.SortFunc(out, func(a, b ConnectionInfo) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// CloseConnection closes a client's connection with the given reason. It returns false if there is no connection of
// this name.
func (s *Server) CloseConnection(name, reason string) bool {
	for c := range s.conns.All() {
		if c.name() == name {
			// As in RabbitMQ, the operator's reason is sent unchanged.
			c.Stop(&wire.Error{Code: wire.ConnectionForced, Text: reason})
			return true
		}
	}
	return false
}

func (c *Conn) name() string {
	return c.Net.Name()
}

func (c *Conn) info() (i ConnectionInfo, open bool) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if !c.opened { // the handshake is still writing the fields that are read below
		return i, false
	}
	if c.Final || c.stopping() { // the connection is closing, although the client's socket may still be open
		return i, false
	}
	i = ConnectionInfo{
		Name: c.name(), User: c.user(), VHost: c.VHost, ClientProperties: c.Properties, Connected: c.Started,
		ChannelMax: c.ChannelMax, FrameMax: c.FrameMax, Heartbeat: c.Heartbeat,
		Received: c.bytesRead.Load(), Sent: c.written, Unconfirmed: int(c.Session.Unstored()), Blocked: c.blocked,
	}
	c.front.Describe(&i)
	for _, info := range i.Channels {
		slices.SortFunc(info.Consuming, func(a, b ConsumerInfo) int { return cmp.Compare(a.Tag, b.Tag) })
	}
	slices.SortFunc(i.Channels, func(a, b ChannelInfo) int { return cmp.Compare(a.Number, b.Number) })
	return i, true
}

// ConnectionCount returns the number of open connections, without the cost of describing them.
func (s *Server) ConnectionCount() int {
	return s.conns.Len()
}
