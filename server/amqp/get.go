package amqp

import (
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

// takeOne takes a message from a queue for basic.get. A lingering get ends when another frame arrives for the channel.
func (ch *channel) takeOne(name string) (d *queue.Delivery, from queue.Consumer, ready int64, err error) {
	c := ch.c
	var until time.Time
	for first := true; ; first = false {
		if d, from, ready, err = c.Session.Get(c.Ctx, "basic.get", c.VHost, name); d != nil || err != nil {
			ch.polling.expects = false
			return d, from, ready, err
		}
		if first {
			until = ch.polling.foundEmpty(name)
		}
		if !time.Now().Before(until) || ch.hasPending() {
			return nil, nil, 0, nil
		}
		if err := retry.Sleep(c.Ctx, lingerStep); err != nil {
			return nil, nil, 0, err
		}
	}
}

// get handles basic.get.
func (ch *channel) get(id wire.MethodID, m *wire.BasicGet) error {
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	ch.runAsync(id, func() error {
		// A client that does not read must not collect messages in the broker's memory.
		c := ch.c
		c.Mu.Lock()
		for len(c.gets) > 0 && !c.Gone() && c.WaitCtx.Err() == nil {
			c.Changed.Wait()
		}
		c.Mu.Unlock()

		d, from, ready, err := ch.takeOne(name)
		if err != nil {
			return err
		}
		if d == nil {
			c.send(ch.id, &wire.BasicGetEmpty{})
			return nil
		}
		k := &consumer{
			ch: ch, queue: from, name: name, noAck: m.NoAck, get: true, stopped: true,
			addsDeliveryCount: c.countsFailures(name),
		}
		k.refreshTimeout()
		ch.lastGet = k
		c.Mu.Lock()
		ch.open[k] = struct{}{}
		c.gets = append(c.gets, getReply{k, *d, uint32(ready)})
		c.StartWriter()
		c.Mu.Unlock()
		return nil
	})
	return nil
}
