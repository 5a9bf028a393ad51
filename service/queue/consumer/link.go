package consumer

import (
	"context"

	"github.com/balsa-broker/balsa/service/queue/ledger"
)

// Link is a Consumer that is limited by credit instead of a prefetch. Each delivery uses one credit, and settling
// returns none. A link without credit withholds no messages from other consumers, except briefly; see surplusWait.
//
// The calls of Grant, Take and Drained must not overlap, and the limit of a Take must not exceed the credit. Close
// requeues the unsettled messages without counting a failure.
type Link interface {
	Consumer

	// Grant sets the remaining credit. With drain, the credit is only for the messages that are ready now.
	Grant(credit int, drain bool)
	// Drained reports whether Take has returned all messages that were ready at the last Grant, which must have been a
	// drain. Consume.Wake is called when the answer may have changed.
	Drained() bool
	// Available asks the leaders how many messages the link could take. Only a queue knows that.
	Available(ctx context.Context) (messages int64, known bool)
	// Settles reports whether deliveries must be settled. Those of streams and mailboxes need not be.
	Settles() bool
	// Annotate is like Settle, but also adds annotations to the messages.
	Annotate(o Outcome, a ledger.Annotations, numbers ...uint64)
}

// OpenLink is like Consume, but returns a Link without credit. It ignores o.Prefetch.
func (s *Consumers) OpenLink(ctx context.Context, o Consume) (Link, error) {
	o.link, o.Prefetch = true, 0
	c, err := s.Consume(ctx, o)
	if err != nil {
		return nil, err
	}
	return c.(Link), nil
}

var _ = []Link{(*queueConsumer)(nil), (*streamConsumer)(nil), (*Mailbox)(nil)}

func (*queueConsumer) Settles() bool  { return true }
func (*streamConsumer) Settles() bool { return false }
func (*Mailbox) Settles() bool        { return false }

func (*streamConsumer) Available(context.Context) (int64, bool) { return 0, false }
func (*Mailbox) Available(context.Context) (int64, bool)        { return 0, false }
