package consumer

import (
	"context"
	"slices"

	"github.com/balsa-broker/balsa/service/queue/message"
)

// For the tests that need a cluster, which are in package consumer_test.
const Unlimited = unlimited

var ConsumeStream = (*Consumers).consumeStream

func (s *Consumers) Buffered() int64 { return s.buffered.Used() }

func (m *Mailbox) Receive(ctx context.Context, x message.Message) { m.receive(ctx, x) }

func (m *Mailbox) Waiting() int { return len(m.waiting) }

func (s *Consumers) OpenMailbox(o Consume) (*Mailbox, error) { return s.openMailbox(o) }

// AllPartitionsDelivered reports whether a consumer of a queue has an unsettled delivery from each partition.
func AllPartitionsDelivered(c Consumer) bool {
	return !slices.ContainsFunc(c.(*queueConsumer).parts(), func(p *partitionConsumer) bool {
		p.session.mu.Lock()
		defer p.session.mu.Unlock()
		return p.unsettled == 0
	})
}

// RestartSession acts as if the ledger had ended the session of a consumer's first partition.
func RestartSession(c Consumer) (hasBuffered func() bool) {
	p := c.(*queueConsumer).parts()[0]
	x := p.session
	x.mu.Lock()
	defer x.mu.Unlock()
	x.restartLocked(x.number)
	x.sendLocked(true)
	return p.hasBuffered
}

// CommandsOf returns how many commands the sessions of a consumer have queued for the log.
func CommandsOf(c Consumer) (n uint64) {
	c.(*queueConsumer).eachAttached(func(p *partitionConsumer) { n += p.session.last })
	return n
}
