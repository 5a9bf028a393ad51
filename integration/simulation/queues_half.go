//go:build linux

package simulation

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// ignoreConfirms discards publisher confirms. Decisions about half messages need none, because the broker asks again if
// a decision is lost.
type ignoreConfirms struct{}

func (ignoreConfirms) Confirmed([]uint64, error) {}

// decide publishes the commit and rollback decisions for half messages, and answers the broker's transaction checks,
// until the load ends.
func (l *QueueLoad) decide() {
	for {
		s, ok := l.c.connect(l.done)
		if !ok || !l.decideAt(s) {
			return
		}
	}
}

// decideAt does the work of decide on one connection. It returns false at the end of the load.
func (l *QueueLoad) decideAt(s session) (more bool) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, wake, cancelled, err := s.consume(ctx, queue.Consume{Queue: l.layout.Questions, Prefetch: 100})
	if err != nil {
		return l.pause()
	}
	send := func(properties []byte) {
		_, _ = s.Publish(vhost, &message.Message{RoutingKey: l.layout.Key, Properties: properties}, ignoreConfirms{}, 0)
	}
	for s.answered() {
		list := c.Take(100)
		for _, d := range list {
			send(l.History.Answer(d.Message.Body))
			c.Settle(queue.Acked, d.Number)
		}
		if len(list) > 0 {
			continue
		}
		select {
		case properties := <-l.History.Decisions():
			send(properties)
		case <-wake:
		case <-s.down:
			return true
		case <-cancelled:
			return true
		case <-l.done:
			c.Close()
			return false
		}
	}
	return true
}
