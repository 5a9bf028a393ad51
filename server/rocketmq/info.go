package rocketmq

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

// ConnectionInfo describes a client's connection.
type ConnectionInfo struct {
	Name           string // both addresses: "127.0.0.1:40000 -> 127.0.0.1:10911"
	Peer           string
	User           string
	ClientID       string // empty on a connection without heartbeats, such as one to the name server's port
	Software       string
	Connected      time.Time
	Received, Sent int64 // bytes
}

// Connections lists the connections to this broker, sorted by name.
func (s *Server) Connections() (list []ConnectionInfo) {
	for _, c := range s.conns.List() {
		id, client := c.who()
		info := ConnectionInfo{
			Name: c.name(), Peer: c.nc.RemoteAddr().String(), User: strings.TrimPrefix(id.Principal, "User:"),
			ClientID: meta.PlainName(s.members.ClientID(c)), Connected: c.started,
			Received: c.received.Load(), Sent: c.sent.Load(),
		}
		if c.link != nil {
			info.Software = c.link.o.Software
			info.Received, info.Sent = c.link.o.Traffic()
		} else if client.known {
			info.Software = wire.Software(client.language, client.version)
		}
		list = append(list, info)
	}
	slices.SortFunc(list, func(a, b ConnectionInfo) int { return cmp.Compare(a.Name, b.Name) })

	// Several clients of gRPC can share a connection.
	return slices.CompactFunc(list, func(a, b ConnectionInfo) bool { return a.Name == b.Name })
}

// ConnectionCount returns the number of connections, without the cost of describing them.
func (s *Server) ConnectionCount() int {
	return s.conns.Len()
}

// CloseConnection closes a client's connection. It returns false if there is no connection of this name.
func (s *Server) CloseConnection(name string) bool {
	for _, c := range s.conns.List() {
		if c.name() == name {
			c.kill()
			return true
		}
	}
	return false
}

func (c *conn) name() string { return c.nc.Name() }

// GroupInfo describes a consumer group that has members.
type GroupInfo struct {
	Name      string
	Broadcast bool
	Members   []MemberInfo // sorted by client ID
}

// MemberInfo describes a member of a consumer group.
type MemberInfo struct {
	ClientID, Host string
	Topics         []string // sorted, including the group's retry topic
}

// Groups lists the consumer groups of the whole cluster, sorted by their stored names. It leaves out the members that
// only unresponsive brokers know.
func (s *Server) Groups(ctx context.Context) (groups []GroupInfo) {
	for _, c := range s.consumersOf(ctx, "") {
		if len(groups) == 0 || groups[len(groups)-1].Name != c.Group {
			groups = append(groups, GroupInfo{Name: c.Group, Broadcast: c.Broadcasts()})
		}
		member := MemberInfo{ClientID: meta.PlainName(c.ClientID)}
		member.Host, _, _ = net.SplitHostPort(c.Address)
		for _, subscription := range c.Subscriptions {
			member.Topics = append(member.Topics, subscription.Topic)
		}
		slices.Sort(member.Topics)
		g := &groups[len(groups)-1]
		g.Members = append(g.Members, member)
	}
	return groups
}
