package link

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/client/amqpclient"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/link/definition"
)

// source091 consumes from a queue with AMQP 0-9-1.
type source091 struct {
	r      *run
	client *amqpclient.Client
	queue  string
	counts bool // the user may ask for the length of the queue
	origin origin
	idle   bool             // the consumer has been stopped
	bound  map[binding]bool // for a subscription; only followBindings uses it after the setup

	// Only the client's reader goroutine uses these fields.
	exchange, key string // of the last message, because the next one often has the same
	isQueue       bool   // the first delivery has shown that the source is no stream
}

func (r *run) openSource091(ctx context.Context, fail context.CancelCauseFunc) (_ source, err error) {
	end, subscription := r.spec.from.End, r.spec.subscription
	if subscription != nil {
		if end, err = subscription.prepare(ctx, r.from); err != nil {
			return nil, err
		}
	}

	// Find the queue. Messages arrive only after start, so the callbacks see all fields.
	s := &source091{r: r, queue: end.Queue}
	find, create := findQueue(end)
	client, answer, err := r.from.connectAndFind(ctx, amqpclient.Options{
		Admit:     func(bytes uint64) error { return r.admit(ctx, bytes) },
		Delivered: func(d *amqpclient.Delivery) { s.delivered(ctx, fail, d) },
	}, find, create)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			closeClient(client)
		}
	}()
	declared, counts := answer.(*wire.QueueDeclareOk)
	s.client, s.counts = client, counts
	s.origin = origin{uri: r.from.uri(), cluster: client.ClusterName()}

	// Prepare the channel.
	if r.spec.deleteAfter == definition.QueueLength {
		if !counts {
			return nil, errors.New("the user may not ask for the length of the queue, which queue-length needs")
		}
		r.limit.begin(int64(declared.MessageCount))
	}
	if subscription != nil {
		if err := s.subscribe(ctx); err != nil {
			return nil, err
		}
	}
	if _, err := call[*wire.BasicQosOk](ctx, client, &wire.BasicQos{PrefetchCount: uint16(r.prefetch())}); err != nil {
		return nil, err
	}
	failWhenEnded(client, fail)
	return s, nil
}

func (s *source091) delivered(ctx context.Context, fail context.CancelCauseFunc, d *amqpclient.Delivery) {
	if !s.isQueue && !s.r.spec.copiesStream() {
		if err := s.refuseStream(ctx, d); err != nil {
			fail(err)
			s.client.Abort()
			return
		}
		s.isQueue = true
	}
	if s.exchange != string(d.Exchange) || s.key != string(d.RoutingKey) {
		s.exchange, s.key = string(d.Exchange), string(d.RoutingKey)
	}

	content := slices.Concat(d.Properties, d.Body)
	m := &message{
		exchange: s.exchange, key: s.key, redelivered: d.Redelivered, receipt: receipt{tag: d.Tag},
		properties: content[:len(d.Properties)], body: content[len(d.Properties):],
	}
	if s.r.spec.copiesStream() {
		m.receipt.offset = offsetOf(d)
	}
	s.r.window.add(s, m, s.r.rewrite(m, s.origin))
}

// refuseStream fails if a delivery comes from a stream. A message of a queue can have a stream's header too, if it was
// once copied from one. AMQP tells the two apart only by refusing basic.get on a stream.
func (s *source091) refuseStream(ctx context.Context, d *amqpclient.Delivery) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if p, _ := wire.ScanProperties(d.Properties); !hasHeader(&p, "x-stream-offset") {
		return nil
	}

	// The other connection reads no body. Its end requeues the message, if there is one.
	isMessage := errors.New("a message")
	client, err := s.r.from.connect(ctx, amqpclient.Options{Admit: func(uint64) error { return isMessage }})
	if err != nil {
		return err
	}
	defer closeClient(client)
	_, err = call[any](ctx, client, &wire.BasicGet{Queue: s.queue})
	switch code := replyCode(err); {
	case code == wire.NotImplemented:
		return permanent{errors.New(definition.NoStreams)}
	case code != 0 || errors.Is(err, isMessage):
		return nil
	}
	return err
}

func (s *source091) consumerTag() string { return cmp.Or(s.r.spec.from.ConsumerTag, "link") }

func (s *source091) start(ctx context.Context) error {
	s.idle = false
	arguments := s.r.spec.from.ConsumerArguments
	if s.r.spec.copiesStream() {
		arguments = s.r.streamArguments(s.origin)
	}
	_, err := call[*wire.BasicConsumeOk](ctx, s.client, &wire.BasicConsume{
		Queue: s.queue, ConsumerTag: s.consumerTag(), Arguments: arguments,
	})
	return err
}

// The answers of stop and backlog wait behind the deliveries, which may wait for the destination. A time limit would
// end the connection, and requeue those.

func (s *source091) stop(ctx context.Context) error {
	_, err := amqpclient.Call[*wire.BasicCancelOk](ctx, s.client, &wire.BasicCancel{ConsumerTag: s.consumerTag()})
	s.idle = err == nil
	return err
}

func (s *source091) backlog(ctx context.Context) (int64, error) {
	if !s.counts {
		return -1, nil
	}
	q, err := s.describe(ctx)
	if err != nil || s.r.spec.copiesStream() { // a stream's length includes what was read
		return -1, err
	}
	return int64(q.MessageCount), nil
}

func (s *source091) describe(ctx context.Context) (*wire.QueueDeclareOk, error) {
	return amqpclient.Call[*wire.QueueDeclareOk](ctx, s.client, &wire.QueueDeclare{Queue: s.queue, Passive: true})
}

func (s *source091) ack(receipts []receipt) {
	last := receipts[len(receipts)-1]
	s.client.Ack(last.tag, true)
	if s.r.spec.copiesStream() {
		s.r.position.advance(last.offset + 1)
	}
}

// close returns the remaining messages with basic.recover if it can, because Balsa then counts no failed delivery.
func (s *source091) close() {
	defer time.AfterFunc(closeTime, s.client.Abort).Stop()
	if s.idle && !s.r.spec.copiesStream() { // After an error, the end of the connection returns them.
		_, _ = amqpclient.Call[*wire.BasicRecoverOk](context.Background(), s.client, &wire.BasicRecover{Requeue: true})
	}
	closeClient(s.client)
}
