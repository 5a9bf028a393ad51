package queue

import (
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Declared is a queue or stream as it was declared.
type Declared struct {
	VHost, Name                    string
	Type                           string // classic, quorum or stream
	Durable, Exclusive, AutoDelete bool
	Arguments                      map[string]any // numbers are int64 or float64
	Policy                         string         // the name of the policy that matches
	Topic                          *meta.Topic
}

// Queue finds a queue or stream. It returns false if there is none.
func (s *Service) Queue(vhost, name string) (Declared, bool) {
	img := s.node.Image()
	t := img.Queue(vhost, name)
	if t == nil {
		return Declared{}, false
	}
	d := Declared{VHost: vhost, Name: nameIn(vhost, t), Type: "stream", Durable: true, Topic: t}
	if q := t.Queue; q != nil {
		d.Type, d.Durable, d.Exclusive, d.AutoDelete, d.Arguments = q.Type(), q.Durable, q.Exclusive, q.AutoDelete, q.Arguments
		d.Policy, _ = img.PolicyOf(t)
	}
	return d, true
}

// name is what a message about a queue, a stream or a topic calls it.
func name(t *meta.Topic) string { return nameIn(meta.DefaultVHost, t) }

// nameIn is the name that AMQP clients of a vhost have for the queue or stream of a topic.
func nameIn(vhost string, t *meta.Topic) string {
	switch {
	case t == nil:
		return ""
	case t.Queue != nil:
		return t.Queue.Name
	case vhost != meta.DefaultVHost:
		return strings.TrimPrefix(t.Name, vhost+".")
	}
	return t.Name
}
