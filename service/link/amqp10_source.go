package link

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/balsa-broker/balsa/protocol/amqp10"
)

// source10 receives from an address with AMQP 1.0. It can be started only once.
type source10 struct {
	*connection10
	r        *run
	receiver *amqp.Receiver
	fail     context.CancelCauseFunc

	stopped      atomic.Bool // no more credit is granted
	endReceiving context.CancelFunc
	receiving    sync.WaitGroup

	prefetch int
	accepted chan *amqp.Message // has room for the whole prefetch, and for the nil that ends it
	closed   chan struct{}      // closed when accept has ended
}

func (r *run) openSource10(ctx context.Context, fail context.CancelCauseFunc) (_ source, err error) {
	s := &source10{r: r, fail: fail, prefetch: r.prefetch(), closed: make(chan struct{})}
	s.accepted = make(chan *amqp.Message, s.prefetch+1)
	s.connection10, err = r.from.connect10(ctx, fail, func(ctx context.Context, session *amqp.Session) (err error) {
		const manualCredit = -1
		s.receiver, err = session.NewReceiver(ctx, r.spec.from.Address, &amqp.ReceiverOptions{
			Credit: manualCredit, RequestedSenderSettleMode: amqp.SenderSettleModeUnsettled.Ptr(),
			MaxMessageSize: uint64(r.s.o.Queues.MaxMessageBytes()),
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	go s.accept(ctx)
	return s, nil
}

func (s *source10) start(ctx context.Context) error {
	waiting, cancel := context.WithCancel(ctx)
	s.endReceiving = cancel
	s.receiving.Go(func() {
		if err := s.receive(ctx, waiting); err != nil {
			s.fail(err)
		}
	})
	return s.receiver.IssueCredit(uint32(s.prefetch))
}

// receive passes messages to the window, until the context waiting has ended and the library has no more.
func (s *source10) receive(ctx, waiting context.Context) error {
	for {
		delivery, err := s.receiver.Receive(waiting, nil)
		if waiting.Err() != nil && delivery == nil {
			if delivery, err = s.receiver.Prefetched(), nil; delivery == nil {
				return nil
			}
		}
		if refusal, ok := errors.AsType[*amqp.Error](err); ok && refusal.Condition == amqp.ErrCondMessageSizeExceeded {
			return tooLarge(s.r.s.o.Queues.MaxMessageBytes())
		}
		if err != nil {
			return err
		}

		m, err := messageOf(delivery)
		if err != nil {
			return permanent{fmt.Errorf("its next message is not valid; remove it, and restart the link: %w", err)}
		}
		s.socket.gate.Lock()
		err = s.r.admit(ctx, uint64(len(m.body)))
		s.socket.gate.Unlock()
		if err != nil {
			return err
		}
		s.r.window.add(s, m, s.r.rewrite(m, origin{uri: s.r.from.uri()}))
	}
}

// messageOf converts a delivery as this broker converts a client's message, and removes the delivery's content.
func messageOf(delivery *amqp.Message) (*message, error) {
	encoded, err := delivery.MarshalBinary()
	if err != nil {
		return nil, err
	}
	delivery.Data, delivery.Value, delivery.Sequence = nil, nil, nil

	var parsed amqp10.Message
	var stored amqp10.Stored
	if err := parsed.Read(encoded); err != nil {
		return nil, err
	}
	if err := stored.Store(&parsed); err != nil {
		return nil, err
	}
	key, _ := delivery.Annotations["x-routing-key"].(string)
	return &message{
		key: key, properties: stored.Properties, body: stored.Body, sections: stored.Sections,
		receipt: receipt{delivery: delivery},
	}, nil
}

func (s *source10) stop(ctx context.Context) error {
	// Not every broker answers a drain. Whatever it sends later is requeued when the connection ends.
	s.stopped.Store(true)
	draining, cancel := context.WithTimeout(ctx, closeTime)
	defer cancel()
	_ = s.receiver.DrainCredit(draining, nil)

	s.endReceiving()
	s.receiving.Wait()
	return context.Cause(ctx)
}

func (s *source10) ack(receipts []receipt) {
	for _, r := range receipts {
		select {
		case s.accepted <- r.delivery:
		default:
			s.fail(errors.New("it has sent more messages than its credit allows"))
		}
	}
}

// accept settles the acknowledged messages, and grants their credit again. It ends with ctx, or at a nil message.
func (s *source10) accept(ctx context.Context) {
	defer close(s.closed)
	credit := uint32(0)
	for {
		select {
		case delivery := <-s.accepted:
			if delivery == nil {
				return
			}
			if err := s.receiver.AcceptMessage(ctx, delivery); err != nil {
				s.fail(err)
				return
			}
			credit++
		case <-ctx.Done():
			return
		}

		if (len(s.accepted) == 0 || credit >= maxBatch) && !s.stopped.Load() {
			_ = s.receiver.IssueCredit(credit) // It fails only during the drain, or if the link has ended.
			credit = 0
		}
	}
}

func (s *source10) backlog(context.Context) (int64, error) { return -1, nil }

func (s *source10) close() {
	s.ack([]receipt{{}})
	select {
	case <-s.closed:
	case <-time.After(closeTime):
	}

	// A receiver that waits for memory keeps the library from reading, and from noticing that its socket is closed.
	s.fail(nil)
	s.connection10.close()
}
