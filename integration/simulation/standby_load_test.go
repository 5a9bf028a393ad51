//go:build linux

package simulation

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// standbyQueues has a queue of each kind. Clients also consume from the dead-letter queues that the brokers declare.
var standbyQueues = []struct {
	name      string
	arguments wire.Table
	publishes bool
	consumed  bool
}{
	{"plain", wire.Table{"x-partitions": int32(2)}, true, true},
	{"priorities", wire.Table{"x-max-priority": int32(3)}, true, true},
	{"keyed", wire.Table{"x-order-by-key": true}, true, true},
	{"retried", wire.Table{"x-retries": int32(1), "x-delayed-retry-min": int32(2000)}, true, true},
	{"target", nil, false, true},
	{"expiring", wire.Table{
		"x-message-ttl": int32(3000), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "target",
	}, true, false},
	{"later", wire.Table{"x-forward-exchange": "", "x-forward-routing-key": "target"}, true, false},
	{"questions", wire.Table{"x-message-ttl": int32(1000)}, false, false},
	{"half", wire.Table{
		"x-forward-exchange": "", "x-forward-routing-key": "target", "x-half-check": "questions",
		"x-half-check-after": int32(2000), "x-half-check-interval": int32(2000), "x-half-check-limit": int32(2),
	}, true, false},
}

// standbyLoad runs publishers and consumers in both clusters at all times, and checks these promises:
//
//   - A standby delivers nothing.
//   - No confirmed message is lost by a planned switch, nor by a failover if it is older than the copy, nor by a
//     failover and a rescue. That includes the messages that move between queues.
//   - A message does not return if its acknowledgement was committed before a planned switch, or before the time of the
//     copy that has failed over.
//   - A message that the other cluster has delivered is marked as a redelivery.
//   - No delayed message is early.
type standbyLoad struct {
	t       *testing.T
	ctx     context.Context
	cancel  context.CancelFunc
	clients sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	messages []*standbyMessage
	primary  *Cluster
	next     *Cluster  // the cluster that is taking over, or nil
	lost     *Cluster  // the cluster whose consumers have stopped, or nil
	vouched  time.Time // after a failover: the time of the copy
	draining bool      // the publishers wait
	rescued  bool
}

type standbyMessage struct {
	queue          string
	due, confirmed time.Time
	deliveredIn    *Cluster // of its last delivery from its own queue
	consumed       bool     // a consumer has acknowledged it, whether or not that was committed
	settled        time.Time
	settledIn      *Cluster
}

func startStandbyLoad(t *testing.T, p *Pair) *standbyLoad {
	l := &standbyLoad{t: t, primary: p.Source}
	l.ctx, l.cancel = context.WithCancel(t.Context())
	for _, q := range standbyQueues {
		d := queue.Declare{VHost: vhost, Name: q.name, Durable: true, Arguments: q.arguments}
		_, err := queuesOf(p.Source.Brokers[0]).DeclareQueue(l.ctx, d)
		testkit.Must(t, err)
	}
	testkit.Must(t, queuesOf(p.Source.Brokers[0]).Bind(l.ctx, queue.Binding{
		VHost: vhost, Source: "amq.direct", Target: "keyed", Key: "keyed",
		Arguments: wire.Table{"x-record-key": "header:key"},
	}, ""))

	for _, c := range []*Cluster{p.Source, p.Target} {
		l.clients.Go(func() { l.publish(c) })
		names := []string{"%DLQ%retried", "%DLQ%half", "%DLQ%expiring", "%DLQ%later"}
		for _, q := range standbyQueues {
			if q.consumed {
				names = append(names, q.name)
			}
		}
		for _, name := range names {
			l.clients.Go(func() {
				for l.wait(time.Second) {
					l.consume(c, name)
				}
			})
		}
	}
	return l
}

func (l *standbyLoad) stop() {
	l.cancel()
	l.clients.Wait()
}

func (l *standbyLoad) wait(d time.Duration) (more bool) {
	select {
	case <-time.After(d):
		return true
	case <-l.ctx.Done():
		return false
	}
}

func (l *standbyLoad) locked(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

// confirmer calls a function if the confirm reaches the client.
type confirmer struct {
	s    session
	then func()
}

func (c confirmer) Confirmed(_ []uint64, err error) {
	go func() {
		if err == nil && c.s.answered() {
			c.then()
		}
	}()
}

func (l *standbyLoad) publish(c *Cluster) {
	for l.wait(c.between(0, time.Second)) {
		q := standbyQueues[c.intN(len(standbyQueues))]
		s, ok := c.connect(l.ctx.Done())
		sent, number := &standbyMessage{queue: q.name}, -1
		l.locked(func() {
			if ok && q.publishes && !l.draining {
				number, l.messages = len(l.messages), append(l.messages, sent)
			}
		})
		if number < 0 {
			continue
		}

		// Each kind of queue gets what it acts on. Half of the half messages are never decided.
		m, id := message.Message{RoutingKey: q.name, Body: []byte(strconv.Itoa(number))}, strconv.Itoa(number)
		p := wire.Properties{Priority: uint8(number % 4), Headers: wire.Table{"key": strconv.Itoa(number % 3)}}
		switch {
		case q.name == "keyed":
			m.Exchange = "amq.direct"
		case q.name == "half":
			p.Headers[message.HeaderHalfID] = id
		case q.name == "later", q.name != "expiring" && c.intN(8) == 0:
			due := time.Now().Add(c.between(0, 30*time.Second))
			l.locked(func() { sent.due = due })
			p.Headers[message.HeaderDeliverAt] = due.UnixMilli()
		}
		m.Properties = p.Append(nil)
		_, _ = s.Publish(vhost, &m, confirmer{s, func() { // a refusal leaves the message unconfirmed
			l.locked(func() { sent.confirmed = time.Now() })
			if q.name == "half" && number%2 == 0 {
				commit := wire.Properties{Headers: wire.Table{
					message.HeaderHalfID: id, message.HeaderHalfDecision: message.Commit,
				}}
				decision := &message.Message{RoutingKey: q.name, Properties: commit.Append(nil)}
				_, _ = s.Publish(vhost, decision, ignoreConfirms{}, 0)
			}
		}}, 0)
	}
}

// consume runs one connection of a consumer.
func (l *standbyLoad) consume(c *Cluster, name string) {
	s, ok := c.connect(l.ctx.Done())
	if !ok || s.Node.Image().Queue(vhost, name) == nil {
		return
	}
	ctx, cancel := context.WithTimeout(l.ctx, time.Minute)
	defer cancel()
	consumer, wake, cancelled, err := s.consume(ctx, queue.Consume{Queue: name, Prefetch: 5})
	if err != nil {
		return
	}
	defer consumer.Close()

	for {
		list := consumer.Take(1)
		if !s.answered() || (len(list) > 0 && !l.process(c, s, name, consumer, list[0])) {
			return
		}
		if len(list) > 0 {
			continue
		}
		select {
		case <-wake:
		case <-s.down:
			return
		case <-cancelled:
			return
		case <-l.ctx.Done():
			return
		}
	}
}

// process checks and settles a delivery. It returns false if the consumer has stopped.
func (l *standbyLoad) process(
	c *Cluster, s session, name string, consumer queue.Consumer, d queue.Delivery,
) (more bool) {
	var m *standbyMessage
	l.locked(func() { m = l.delivered(c, name, d) })
	if m == nil || !l.wait(c.between(0, 1500*time.Millisecond)) || !s.answered() {
		l.wait(time.Minute) // a consumer that has stopped keeps its messages for a while
		return false
	}
	if c.intN(4) == 0 {
		consumer.Settle(queue.Nacked, d.Number)
		return true
	}

	l.locked(func() {
		more = l.lost != c
		m.consumed = m.consumed || more
	})
	if !more {
		return false
	}
	consumer.Settle(queue.Acked, d.Number)
	ctx, cancel := context.WithTimeout(l.ctx, time.Minute)
	defer cancel()
	committed := consumer.Flush(ctx) == nil && !consumer.Reclaimed(d.Number) && s.answered()
	l.locked(func() {
		if committed && name == m.queue && l.next == nil && m.settled.IsZero() {
			m.settled, m.settledIn = time.Now(), c
		}
	})
	return true
}

// delivered checks a delivery. It returns nil if the cluster's consumers have stopped. l.mu must be held.
func (l *standbyLoad) delivered(c *Cluster, name string, d queue.Delivery) *standbyMessage {
	number, err := strconv.Atoi(string(d.Message.Body))
	if err != nil || c == l.lost {
		return nil
	}
	m := l.messages[number]
	bad := func(what string) { l.t.Errorf("%s delivers message %d %s: %+v", name, number, what, *m) }
	if c != l.primary && c != l.next {
		bad("in the standby")
	}
	if early := time.Until(m.due); early > 5*time.Second { // a broker's clock may be slightly wrong
		bad(fmt.Sprint(early, " too early"))
	}

	// Only a message's own queue has exactly one copy of it.
	if name != m.queue {
		return m
	}
	if m.settledIn != nil && m.settledIn != c && (l.vouched.IsZero() || m.settled.Before(l.vouched)) {
		bad("after the other cluster has committed its acknowledgement")
	}
	if m.deliveredIn != nil && m.deliveredIn != c && d.Count == 1 && !l.rescued {
		bad("as new, although the other cluster has delivered it")
	}
	m.deliveredIn = c
	return m
}

func (l *standbyLoad) beginSwitch(to *Cluster) { l.locked(func() { l.next = to }) }

func (l *standbyLoad) endSwitch() { l.locked(func() { l.primary, l.next = l.next, nil }) }

// loseConsumers keeps the consumers of a cluster from hiding what its standby lacks.
func (l *standbyLoad) loseConsumers(c *Cluster) { l.locked(func() { l.lost = c }) }

func (l *standbyLoad) failOver(complete time.Time) {
	l.locked(func() { l.primary, l.next, l.vouched = l.next, nil, complete })
}

func (l *standbyLoad) rescue() { l.locked(func() { l.rescued, l.draining = true, false }) }

// drain stops the publishers, and waits until all messages are consumed that were confirmed before a time.
func (l *standbyLoad) drain(before time.Time) {
	l.t.Helper()
	l.locked(func() { l.draining = true })

	// A message expires late if the clock of the leader that has stored it was ahead.
	testkit.Must(l.t, l.primary.wait(recoveryLimit+longestSkew, func() (err error) {
		l.locked(func() {
			var missing []string
			for number, m := range l.messages {
				if !m.confirmed.IsZero() && m.confirmed.Before(before) && !m.consumed {
					missing = append(missing, fmt.Sprintf("%d of %s, confirmed at %v", number, m.queue, m.confirmed))
				}
			}
			if len(missing) > 0 {
				err = fmt.Errorf("these messages from before %v are lost: %s", before, strings.Join(missing, "; "))
			}
		})
		return err
	}))
}

func (l *standbyLoad) String() string {
	confirmed := 0
	l.locked(func() {
		for _, m := range l.messages {
			if !m.confirmed.IsZero() {
				confirmed++
			}
		}
	})
	return fmt.Sprint(confirmed, " messages were confirmed")
}
