package gateway

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

var (
	errNoSuchTopic     = refusal.Errorf(refusal.NotFound, "the topic does not exist")
	errNoSuchPartition = refusal.Errorf(refusal.NotFound, "the topic has no such partition")
)

// topicGrant records that a request has a permission on a topic. The handles for batches contain one, so a front end
// cannot make such a handle itself.
type topicGrant struct {
	s       *Session
	request string
	op      kmsg.ACLOperation
	topic   *meta.Topic
	rules   auth.Rules // not newer than those that gave the permission
}

// grantTopic checks a permission on t. If t is nil, it checks the name that the client has asked for, so that a client
// without the permission does not learn what exists.
func (s *Session) grantTopic(request string, op kmsg.ACLOperation, t *meta.Topic, name string) (topicGrant, error) {
	if t != nil {
		name = t.Name
	}

	rules := s.g.o.Guard.Rules()
	if err := s.Authorize(request, auth.Right{Operation: op, Type: kmsg.ACLResourceTypeTopic, Name: name}); err != nil {
		return topicGrant{}, err
	}
	if t == nil {
		return topicGrant{}, errNoSuchTopic
	}
	return topicGrant{s: s, request: request, op: op, topic: t, rules: rules}, nil
}

// check returns an error if the permission has been revoked.
func (g *topicGrant) check() error {
	if g.rules == g.s.g.o.Guard.Rules() {
		return nil
	}
	_, err := g.s.grantTopic(g.request, g.op, g.topic, "")
	return err
}

func (g *topicGrant) hasPartition(index int32) bool {
	return index >= 0 && int(index) < len(g.topic.Partitions)
}
