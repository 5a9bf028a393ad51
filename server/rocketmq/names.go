package rocketmq

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
)

// A client sees the home of its user as the whole cluster. Requests, responses and the gateway's session have plain
// names. What all connections share has the stored names of groups and client IDs: the members, offsets, locks, debts,
// statistics, and the calls between brokers. A topic inside a group, as in a subscription, keeps its plain name.

// space returns the client's space. An unsigned request names no user, so only its listener can select a team.
func (r *request) space() gateway.Space {
	if r.public {
		s := r.conn.s
		if vhost := s.node.Config().ListenerVHost(r.conn.nc.Listener); vhost != "" {
			return s.o.Gateway.SpaceOf(vhost)
		}
	}
	return r.session.Space()
}

// stored returns the stored form of a group's name, a client ID, or a topic's name in the statistics.
func (r *request) stored(name string) string { return r.space().Name(name) }

// spaceOf returns the space to which a stored name belongs, and the plain name.
func (s *Server) spaceOf(stored string) (gateway.Space, string) {
	vhost, name := meta.SplitQualified(stored)
	return s.o.Gateway.SpaceOf(vhost), name
}

// owns reports whether a stored name belongs to the client's space.
func (r *request) owns(stored string) bool { return meta.QualifierOf(stored) == r.space().VHost() }

// checkPlain refuses a name that has a qualifier. With it, a client outside a team could pose as one of its members.
func checkPlain(what, name string) error {
	if meta.QualifierOf(name) != meta.DefaultVHost {
		return refuse(wire.NoPermission, "the %s cannot have the form @VHOST@NAME", what)
	}
	return nil
}

func (r *request) onGroup(op kmsg.ACLOperation, group string) auth.Right {
	return auth.Right{Operation: op, Type: kmsg.ACLResourceTypeGroup, Name: r.stored(group)}
}

func (r *request) onTopic(op kmsg.ACLOperation, name string) auth.Right {
	return r.space().OnRocketMQTopic(op, name)
}

// onHome is the permission for an operation on the cluster as the client sees it.
func (r *request) onHome(op kmsg.ACLOperation) auth.Right { return auth.OnVHost(op, r.space().VHost()) }
