package queue

import (
	"errors"
	"slices"

	"github.com/balsa-broker/balsa/queue/deadletter"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/router"
)

// forwarding says where a queue passes its messages on to.
type forwarding struct {
	exchange string
	key      *string // nil: each message keeps its routing key
}

// errNoTarget says that nothing takes a message which is to be forwarded.
var errNoTarget = errors.New("queue: nothing takes the forwarded message")

// forward publishes a message whose time has come, or that was committed. It keeps the record's key and headers. After an error c hears nothing.
func (l *lead) forward(f *forwarding, from *stored, c Confirmer) (err error) {
	vhost, m := l.name().VHost, &message.Message{}
	*m = from.message
	var to []router.Target
	if f.exchange == "" {
		to = l.s.toQueue(vhost, *f.key)
		if m.Exchange == "" {
			m.RoutingKey = *f.key
		}
	} else {
		m.Exchange = f.exchange
		if f.key != nil {
			m.RoutingKey = *f.key
		}
		if to, err = router.RouteLetter(l.s.node.Image(), vhost, m, nil); err != nil {
			return errors.Join(errNoTarget, err)
		}
		to = slices.DeleteFunc(to, forwards) // the message could go round for ever
	}
	if m.Letter { // it stays one, so that the next queue knows its deaths, too
		letter := deadletter.Of(m)
		to = slices.DeleteFunc(to, func(t router.Target) bool { return t.Topic.Queue != nil && letter.Cycles(t.Topic.Queue.Name) })
	}
	if len(to) == 0 {
		return errNoTarget
	}
	if from.key != nil {
		for i := range to {
			to[i].Key, to[i].Keyed = string(from.key), true
		}
	}
	if due := from.message.StoredDelay(from.time, true); due > 0 {
		if m.StoredDelay(from.time, false) != due { // a Kafka client gave a delay, which must not begin again at the target
			m = m.With(message.HeaderDeliverAt, due)
		}
		if now, trusted := l.clock(); l.half && (due > now || !trusted) {
			m.Delayed = true
			if err := l.s.holdDelayed(vhost, to); err != nil {
				return err
			}
		}
	}
	l.s.send(to, m, c, 0)
	return nil
}

// toQueue returns the queue or stream of a name as the only target, unless it forwards. The default exchange would also follow the header CC, to
// queues for which nobody has checked the rights.
func (s *Service) toQueue(vhost, name string) []router.Target {
	t := s.node.Image().Queue(vhost, name)
	if t == nil || t.Queue.Forwards() {
		return nil
	}
	return []router.Target{{Topic: t}}
}

func forwards(t router.Target) bool { return t.Topic.Queue.Forwards() }
