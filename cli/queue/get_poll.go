package queue

import (
	"cmp"
	"context"
	"math"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/amqpclient"
)

// The limits of a round, whose basic.get methods are sent at once so that they share a commit. A consumer would be as
// fast, but could not tell that the queue is empty, and its end would delete an auto-delete queue.
const (
	roundMessages = 1000
	roundBytes    = 4 << 20
)

// pollQueue prints the messages that are ready. It reports whether the broker has confirmed the end of the connection,
// and thereby the acknowledgements.
func pollQueue(c *cli.Context, queue string, output *messageOutput) (closed bool, err error) {
	if c.IsSet("prefetch") || c.IsSet("argument") {
		return false, base.Usagef("--prefetch and --argument need --follow")
	}
	cl, err := base.ConnectAMQP(c, amqpclient.Options{})
	if err != nil {
		return false, err
	}

	p := &queuePoller{c: c, client: cl, queue: queue, output: output, acks: newAcknowledger(c, cl, math.MaxInt)}
	err = p.run()
	err = cmp.Or(err, p.finish())
	if p.got == 0 && err == nil {
		base.Notef(c, "queue %s has no message that is ready", queue)
	}
	closing := base.CloseAMQP(cl)
	return closing == nil, cmp.Or(err, closing)
}

// queuePoller gets messages in rounds. It writes the messages of a round before it acknowledges them.
type queuePoller struct {
	c      *cli.Context
	client *amqpclient.Client
	queue  string
	output *messageOutput
	acks   *acknowledger

	got     int
	ready   int    // the messages that the last one has left in the queue
	largest int    // the size of the largest body in the last round
	added   uint64 // tag of the last message in the output
}

// run prints messages until the count is reached or a round finds none. A round that is only partly filled is not the
// end, because its acknowledgements may release further messages of their keys.
func (p *queuePoller) run() error {
	for p.left() > 0 {
		// A round is not interrupted, because that would end the connection and lose earlier acknowledgements.
		if err := context.Cause(p.c.Context); err != nil {
			return err
		}
		before := p.got
		acked := p.acks.acknowledged()
		if err := p.round(); err != nil {
			return err
		}
		if p.got > before {
			continue
		}

		// The acknowledgements for a pipe are gathered, and may not have been sent before the empty round.
		if !p.c.Bool("ack") || acked == uint64(p.got) {
			return nil
		}
		if _, err := p.acks.settle(); err != nil {
			return err
		}
	}
	return nil
}

// roundSize returns how many messages to ask for. Rounds begin small, so that an output that fails early leaves few
// messages marked as redelivered.
func (p *queuePoller) roundSize() int {
	return max(min(p.got, p.ready, p.left(), roundMessages, roundBytes/max(p.largest, 1)), 1)
}

// left returns how many more messages the command may take. --all lifts only the default of --count.
func (p *queuePoller) left() int {
	if p.c.Bool("all") && !p.c.IsSet("count") {
		return math.MaxInt
	}
	return p.c.Int("count") - p.got
}

func (p *queuePoller) round() error {
	size := p.roundSize()
	p.largest = 0

	// After a message that cannot be printed, the others are only received, so that they can be requeued.
	var unprinted error
	unanswered := p.client.GetEach(p.queue, size, p.c.Duration("timeout"), func(m *amqpclient.Get) {
		p.got++
		p.ready = int(m.Left)
		p.largest = max(p.largest, len(m.Body))
		if unprinted != nil {
			return
		}
		unprinted = p.output.add(&m.Delivery)
		if unprinted == nil {
			p.added = m.Tag
		}
	})

	err := p.output.flush()
	if err == nil && p.c.Bool("ack") {
		err = p.acks.wrote(p.added)
	}
	return cmp.Or(unanswered, unprinted, err)
}

// finish acknowledges what is left to acknowledge, and requeues the other messages.
func (p *queuePoller) finish() error {
	acked, err := p.acks.settle()
	if uint64(p.got) > acked {
		requeue(p.c, p.client, p.added)
	}
	if err != nil {
		p.output.printed = int(acked)
	}
	return err
}
