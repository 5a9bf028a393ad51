package zeromq

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"

	iradix "github.com/hashicorp/go-immutable-radix"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/service/queue"
)

const (
	// The first byte of a subscription that is sent as a message, as in ZMTP 3.0.
	cancelByte, subscribeByte = 0, 1

	maxSubscriptions = 100_000
	// subscriptionCost is the memory of an entry in the tree, in addition to its prefix.
	subscriptionCost = 512
)

var errSubscriptions = fmt.Errorf("a socket may have %d subscriptions of up to %d bytes each", maxSubscriptions, maxKey)

// subscriber is the role for SUB sockets. It reads the stream from its end, as fast as the peer does.
type subscriber struct {
	passive
	c        *conn
	consumer queue.Consumer
	// prefixes is a set, because peers send every repeated subscription but only its last cancellation.
	prefixes atomic.Pointer[iradix.Tree]
	bytes    int64 // the memory of the prefixes
}

func openSubscriber(c *conn, t *meta.Topic) (_ role, err error) {
	if t.HasLedger() {
		return nil, errNeedsStream
	}
	s := &subscriber{c: c}
	s.prefixes.Store(iradix.New())
	s.consumer, err = c.consume(takeAtOnce)
	return s, err
}

func (s *subscriber) message(m zmtp.Message, tooLarge error) error {
	switch {
	case tooLarge != nil:
		return errSubscriptions
	case len(m.Sizes) > 1 || len(m.Data) == 0 || m.Data[0] > subscribeByte: // An XSUB socket can send anything.
		return nil
	}
	return s.change(m.Data[1:], m.Data[0] != cancelByte)
}

func (s *subscriber) command(c zmtp.Command) error {
	if c.Name != zmtp.Subscribe && c.Name != zmtp.Cancel {
		return nil
	}
	return s.change(c.Data, c.Name == zmtp.Subscribe)
}

func (s *subscriber) change(prefix []byte, subscribe bool) error {
	tree, cost := s.prefixes.Load(), int64(len(prefix)+subscriptionCost)
	switch _, known := tree.Get(prefix); {
	case known == subscribe:
	case known:
		tree, _, _ = tree.Delete(prefix)
		s.charge(-cost)
	case tree.Len() == maxSubscriptions || len(prefix) > maxKey:
		return errSubscriptions
	case s.bytes > memory.Small && s.c.s.subscriptionBytes.Load() > s.c.s.Gateway.Memory().Deliveries.Limit()/4:
		return errors.New("the broker has no memory for more subscriptions")
	default:
		s.charge(cost)
		tree, _, _ = tree.Insert(bytes.Clone(prefix), nil)
	}
	s.prefixes.Store(tree)
	return nil
}

// charge counts subscriptions in the pool Deliveries. In the budget for partial input, they would look like a stalled
// message. The first ones are part of the cost of a connection, so that many sockets cannot fill the pool.
func (s *subscriber) charge(bytes int64) {
	change := max(s.bytes+bytes, memory.Small) - max(s.bytes, memory.Small)
	s.bytes += bytes
	s.c.s.subscriptionBytes.Add(change)
	s.c.s.Gateway.Memory().Deliveries.Release(-change)
}

func (s *subscriber) appendOutput(b []byte) (_ []byte, deliveries int, _ error) {
	list := s.c.take(s.consumer, takeAtOnce)
	if len(list) == 0 {
		return b, 0, nil
	}
	prefixes, numbers := s.prefixes.Load().Root(), make([]uint64, len(list))
	for i := range list {
		numbers[i] = list[i].Number
		f := decode(&list[i].Message)
		if _, _, matches := prefixes.LongestPrefix(f.first()); matches {
			b = f.append(b)
			deliveries++
		}
	}
	s.consumer.Settle(queue.Acked, numbers...)
	return b, deliveries, nil
}

func (s *subscriber) close() {
	s.consumer.Close()
	s.charge(-s.bytes)
}
