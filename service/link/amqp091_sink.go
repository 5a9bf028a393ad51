package link

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/balsa-broker/balsa/client/amqpclient"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

var errNacked = errors.New("the destination refuses messages; its queue may be full")

// sink091 publishes with AMQP 0-9-1 and confirms.
type sink091 struct {
	r       *run
	client  *amqpclient.Client
	closing sync.Once

	mu      sync.Mutex // guards the fields below
	pending []*message // by sequence number; nil for those with an outcome
	first   uint64     // the sequence number of pending[0]
	// returned has the unroutable messages among pending. A broker confirms these too, after it has returned them.
	returned map[fingerprint]bool
}

// fingerprint recognizes a returned message, because basic.return has no sequence number. If two messages have the same
// one, both are sent again.
type fingerprint struct {
	exchange, key string
	body          uint64
}

func (r *run) openSink091(ctx context.Context, fail context.CancelCauseFunc) (_ sink, err error) {
	s := &sink091{r: r, first: 1, returned: map[fingerprint]bool{}}
	callbacks := amqpclient.Options{
		Confirmed: s.confirmed, Read: r.window.advance, Blocked: s.blocked,
		Returned: func(_ string, d *amqpclient.Delivery) {
			s.noteReturn(d)
			if r.spec.to.Queue != "" { // The next connection declares it again.
				fail(fmt.Errorf("the queue %q was deleted", r.spec.to.Queue))
			}
		},
	}

	if r.spec.movesIn() {
		callbacks.Properties = wire.Table{wire.StoreIn: r.spec.to.Queue}
	}

	// A missing queue or exchange is found before the link takes any message from its source.
	switch to := r.spec.to; {
	case to.Queue != "":
		find, create := findQueue(to.End)
		s.client, _, err = r.to.connectAndFind(ctx, callbacks, find, create)
	case to.Exchange != nil && *to.Exchange != "":
		find := &wire.ExchangeDeclare{Exchange: *to.Exchange, Type: "direct", Passive: true}
		s.client, _, err = r.to.connectAndFind(ctx, callbacks, find, nil)
	default:
		s.client, err = r.to.connect(ctx, callbacks)
	}
	if err != nil {
		return nil, err
	}

	if _, err := call[*wire.ConfirmSelectOk](ctx, s.client, &wire.ConfirmSelect{}); err != nil {
		return nil, err
	}
	failWhenEnded(s.client, fail)
	return s, nil
}

func (s *sink091) send(m *message) error {
	s.mu.Lock()
	s.pending = append(s.pending, m)
	s.mu.Unlock()

	_, err := s.client.Publish(m.exchange, m.key, !s.r.spec.to.DropUnroutable, m.properties, m.body)
	return err
}

func (s *sink091) noteReturn(d *amqpclient.Delivery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.returned[fingerprint{string(d.Exchange), string(d.RoutingKey), xxhash.Sum64(d.Body)}] = true
}

func (s *sink091) confirmed(sequence uint64, stored bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.pending[sequence-s.first]

	// Decide the outcome.
	var refusal error
	switch {
	case !stored:
		refusal = errNacked
	case len(s.returned) > 0 && s.returned[fingerprint{m.exchange, m.key, xxhash.Sum64(m.body)}]:
		refusal = fmt.Errorf("the exchange %q of the destination has no binding for the key %q; add one, or set "+
			"dest-drop-unroutable", m.exchange, m.key)
	}
	s.r.window.settle(s, m, refusal)

	// Forget the message.
	s.pending[sequence-s.first] = nil
	for len(s.pending) > 0 && s.pending[0] == nil {
		s.pending = s.pending[1:]
		s.first++
	}
	if len(s.pending) == 0 {
		clear(s.returned)
	}
}

func (s *sink091) blocked(reason string) {
	if reason != "" {
		reason = "the destination blocks publishers: " + reason
	}
	w := s.r.window
	w.update(func() { w.alarm = reason })
}

func (s *sink091) close() { s.closing.Do(func() { closeClient(s.client) }) }
