package gateway

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/singleflight"

	"github.com/balsa-broker/balsa/config"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/rocketmq/pop"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
	"github.com/balsa-broker/balsa/service/rocketmq/search"
)

// RocketMQServices are what the sessions of RocketMQ clients need. All exported fields are required.
type RocketMQServices struct {
	Queues *queue.Service
	Reader *reader.Reader
	Search *search.Service
	Pop    *pop.Service

	creating singleflight.Group // by the qualified name of the topic
	metering sync.Mutex         // makes the check of a pull's quota and the counting of its bytes one step
}

// rocketMQTime limits the work that no request's context limits.
const rocketMQTime = 30 * time.Second

func noRocketMQTopic(name string) error {
	return refusal.Errorf(refusal.NotFound, "the topic %.200q does not exist", name)
}

func closedByPerm(topic, what string) error {
	return refusal.Errorf(refusal.Forbidden, "the setting %s of the topic %.200q forbids %s", config.RocketMQPerm,
		topic, what)
}

// checkReadable refuses a delivery from a topic that an operator has closed to RocketMQ's consumers.
func (s *Session) checkReadable(topic string) error {
	t := s.space.RocketMQTopic(s.g.o.Image(), topic)
	if t != nil && config.RocketMQTopic(t.Configs).Perm()&wire.PermRead == 0 {
		return closedByPerm(topic, "receiving")
	}
	return nil
}

func (s *Session) toSend(topic string) auth.Right {
	return s.space.OnRocketMQTopic(kmsg.ACLOperationWrite, topic)
}

func (s *Session) toPull(topic string) auth.Right {
	return s.space.OnRocketMQTopic(kmsg.ACLOperationRead, topic)
}

// These limit what a session remembers of its groups.
const maxGroupSessions, maxGroupBytes = 256, 255

// groupSessions has the results of Session.ForGroup.
type groupSessions struct {
	mu     sync.Mutex // guards byName
	byName map[string]*Session
}

// ForGroup returns a view of the session whose quotas have a producer or consumer group as their client ID. RocketMQ's
// own client IDs change with every start, and one connection serves many groups at once. The view must not be closed.
func (s *Session) ForGroup(group string) *Session {
	s.groups.mu.Lock()
	defer s.groups.mu.Unlock()
	if view := s.groups.byName[group]; view != nil {
		return view
	}

	view := &Session{g: s.g, client: s.client, traits: s.traits, space: s.space, unstored: s.unstored}
	view.team = s.team
	view.SetClientID(group)

	// A view that is forgotten loses little, because its successor begins with the pause that the quota asks for.
	if s.groups.byName == nil || len(s.groups.byName) >= maxGroupSessions {
		s.groups.byName = map[string]*Session{}
	}
	if len(group) <= maxGroupBytes {
		s.groups.byName[group] = view
	}
	return view
}

// Switch makes the writer serve another request, for a view of its session.
func (w *Writer) Switch(view *Session, request string) {
	w.s = view
	w.request = request
}

// SendPause returns how long the producer quota will delay the next write.
func (s *Session) SendPause() time.Duration { return s.produced.Pause() }

// TakePause returns the pause that the last write has caused, and then 0 until the next write.
func (w *Writer) TakePause() time.Duration {
	pause := w.caused
	w.caused = 0
	return pause
}
