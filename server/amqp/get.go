package amqp

import (
	"bytes"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/queue"
)

// Some clients publish or reject a message, and then look for the result with a fixed number of gets, without a pause.
// That works on RabbitMQ, where the gets queue up behind the message. Here they can overtake it, so a get that is part of
// such a loop lingers instead of reporting an empty queue at once.
const (
	lingerAfter = 2                      // how many successive gets of a queue are answered at once
	lingerTime  = 100 * time.Millisecond // counted from the first empty get after the publish or rejection
	lingerStep  = time.Millisecond       // how often a lingering get checks the queue
)

// polling describes the empty gets since a channel last published or rejected a message.
type polling struct {
	expects bool      // the channel has published or rejected a message, and no get has found one since
	since   time.Time // when the first get found its queue empty
	queue   string    // the queue of the last get
	empty   int       // how many successive gets have found that queue empty
}

// expect records a publish or a rejection.
func (p *polling) expect() { p.expects, p.empty = true, 0 }

// foundEmpty records an empty get, and returns the time until which the get may linger.
func (p *polling) foundEmpty(name string) (until time.Time) {
	if p.empty == 0 {
		p.since = time.Now()
	}
	if p.queue != name {
		p.queue, p.empty = name, 0
	}
	if p.empty++; p.expects && p.empty > lingerAfter {
		return p.since.Add(lingerTime)
	}
	return time.Time{}
}

// get handles a basic.get, together with the equal ones that directly follow it. A client that does not wait for each
// answer thus gets many messages for one commit.
func (ch *channel) get(id wire.MethodID, m *wire.BasicGet, payload []byte) error {
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}

	run := &getRun{ch: ch, name: name, noAck: m.NoAck, left: 1}
	for ch.pending.Len() > 0 && isMethod(ch.pending.List()[0], payload) {
		ch.dequeue()
		run.left++
	}
	ch.runAsync(id, run.answer)
	return nil
}

func isMethod(f wire.Frame, payload []byte) bool {
	return f.Kind == wire.FrameMethod && bytes.Equal(f.Payload, payload)
}

// errNoReader ends a get whose connection is ending.
var errNoReader = errors.New("the client reads no more messages")

// getRun is a series of equal basic.get methods. It belongs to the channel's asynchronous method.
type getRun struct {
	ch    *channel
	name  string
	noAck bool
	left  int // the methods that have no answer yet
}

// answer answers all methods of the run.
func (r *getRun) answer() error {
	c := r.ch.c
	for r.left > 0 {
		if !c.awaitGetReplies() {
			return nil
		}
		found, err := r.takeOrLinger()
		if err != nil {
			return err
		}

		// All methods had arrived when the queue was found empty.
		for ; !found && r.left > 0; r.left-- {
			c.send(r.ch.id, &wire.BasicGetEmpty{})
		}
	}
	return nil
}

// takeOrLinger is like take, but may linger. That ends when another frame arrives for the channel.
func (r *getRun) takeOrLinger() (found bool, err error) {
	ch := r.ch
	var until time.Time
	for first := true; ; first = false {
		if found, err = r.take(); found || err != nil {
			ch.polling.expects = false
			return found, err
		}
		if first {
			until = ch.polling.foundEmpty(r.name)
		}
		if !time.Now().Before(until) || r.left > 1 || ch.hasPending() {
			return false, nil
		}
		if err := retry.Sleep(ch.c.Ctx, lingerStep); err != nil {
			return false, err
		}
	}
}

// take answers as many methods as one request to the queue yields messages.
func (r *getRun) take() (found bool, err error) {
	c := r.ch.c
	var k *consumer
	err = c.Session.GetUpTo(c.Ctx, "basic.get", c.VHost, r.name, r.left, func(got queue.Got) error {
		if k == nil {
			k = r.open(got.From)
		}
		r.left -= len(got.List)

		// The reply keeps the consumer open until it is written.
		c.Mu.Lock()
		k.unsettled++
		c.gets = append(c.gets, getReply{k, got})
		c.StartWriter()
		c.Mu.Unlock()

		if got.More && !c.awaitGetReplies() {
			return errNoReader
		}
		return nil
	})
	if errors.Is(err, errNoReader) {
		err = nil
	}
	if k != nil {
		k.taken()
	}
	return k != nil, err
}

// open adds the consumer of a get to the channel. It stays open at least until the caller calls taken.
func (r *getRun) open(from queue.Consumer) *consumer {
	ch := r.ch
	k := &consumer{
		ch: ch, queue: from, name: r.name, noAck: r.noAck, get: true, stopped: true, unsettled: 1,
		addsDeliveryCount: ch.c.countsFailures(r.name),
	}
	k.refreshTimeout()
	ch.lastGet = k

	ch.c.Mu.Lock()
	defer ch.c.Mu.Unlock()
	ch.open[k] = struct{}{}
	return k
}

// awaitGetReplies waits until the writer has taken the earlier messages, because a client that does not read must not
// collect them in the broker's memory. It returns false if the connection ends first.
func (c *conn) awaitGetReplies() bool {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	for len(c.gets) > 0 {
		if c.Gone() || c.WaitCtx.Err() != nil {
			return false
		}
		c.Changed.Wait()
	}
	return true
}
