package gateway

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// RocketMQ derives the names of topics from those of groups, and has them inside its messages. A session's methods for
// RocketMQ therefore accept the client's own names of topics and groups, and resolve them in the client's home.

// RocketMQTopic returns the topic, stream or queue that RocketMQ clients know by a name, or nil. It may be shared.
func (s Space) RocketMQTopic(img *meta.Image, name string) *meta.Topic {
	if t := img.RocketMQTopic(s.VHost(), name); t != nil || !s.IsTeam() {
		return t
	}
	return img.SharedTopic(s.vhost, name)
}

// RocketMQName is the inverse of RocketMQTopic. It returns false if the clients have no name for the topic.
func (s Space) RocketMQName(img *meta.Image, t *meta.Topic) (string, bool) {
	name := topology.Name(t)
	if s.IsTeam() && t.VHost() != s.vhost {
		name = img.SharedAs(t, s.vhost)
	}
	if named := s.RocketMQTopic(img, name); named == nil || named.ID != t.ID {
		return "", false
	}
	return name, true
}

// OnRocketMQTopic is the permission for an operation on a topic that a RocketMQ client names.
func (s Space) OnRocketMQTopic(op kmsg.ACLOperation, name string) auth.Right {
	return auth.OnRocketMQTopic(op, s.VHost(), name)
}

// OnProducerGroup is the permission to take part in the transactions of a producer group.
func (s Space) OnProducerGroup(group string) auth.Right {
	return auth.Right{Operation: kmsg.ACLOperationWrite, Type: kmsg.ACLResourceTypeTransactionalId, Name: s.Name(group)}
}

// rocketMQTopic returns the topic, stream or queue of a name in the client's home, or nil. It is never a shared topic.
func (s *Session) rocketMQTopic(name string) *meta.Topic {
	return s.g.o.Image().RocketMQTopic(s.space.VHost(), name)
}

// checkNotShared refuses a change of a topic that the client's team has only taken from another.
func (s *Session) checkNotShared(name string) error {
	if s.space.IsTeam() && s.g.o.Image().SharedTopic(s.space.vhost, name) != nil {
		return refusal.Errorf(refusal.ReadOnly, "the topic %q is shared by another team, and can only be read", name)
	}
	return nil
}

// nameToRead returns the client's name for a topic, under which its permission is checked.
func (s *Session) nameToRead(t *meta.Topic) (string, error) {
	name, ok := s.space.RocketMQName(s.g.o.Image(), t)
	if !ok {
		return "", errNoSuchTopic
	}
	return name, nil
}
