package consumer

import (
	"context"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// A get attaches a consumer for the messages that are ready, up to a number, which takes one commit. Its
// acknowledgement would take another. If a client polls in a loop, the acknowledgement instead waits briefly for the
// next get, and shares its commit.

const (
	// maxGot limits the messages of one get.
	maxGot = 1000
	// gotAtOnce limits the messages of one Got.
	gotAtOnce = 256
)

// Got is a part of the messages that a get has taken.
type Got struct {
	List  []rpc.Delivery // not empty
	From  Consumer       // settles the messages; the same for all parts
	Ready int64          // the messages that remain after this part
	More  bool           // another part may follow
}

// Get takes one message from a queue. If no message is ready, d is nil. Otherwise the caller settles d with c. The
// result `ready` is the number of messages that remain.
func (s *Consumers) Get(
	ctx context.Context, vhost, queue, owner string,
) (d *rpc.Delivery, c Consumer, ready int64, err error) {
	err = s.GetUpTo(ctx, vhost, queue, owner, 1, func(got Got) error {
		d, c, ready = &got.List[0], got.From, got.Ready
		return nil
	})
	return d, c, ready, err
}

// GetUpTo takes at least one message from a queue and at most the given number, unless none is ready. It passes them to
// the function `each` as they arrive, so that they need not fit into memory together. After an error, the messages that
// were not passed on are requeued.
func (s *Consumers) GetUpTo(ctx context.Context, vhost, queue, owner string, most int, each func(Got) error) error {
	t, err := topology.Lookup(s.Node.Image(), vhost, queue, owner)
	if err != nil {
		return err
	}
	if !t.HasLedger() {
		return refusal.Errorf(refusal.Unsupported, "basic.get not supported by stream queues: consume from '%s'", queue)
	}
	if err := options.CheckConsumable(t, nil); err != nil {
		return err
	}

	for i := 0; i < len(t.Partitions); {
		key := meta.PartitionKey{Topic: t.ID, Partition: int32(i)}
		s.awaitPublishes(ctx, key)

		// First check whether a message is ready, because a status request writes nothing to the log.
		if !s.expectsMessage(key) {
			st, err := s.rpc.Ledger(ctx, key, rpc.OpStatus, rpc.UnlessReady)
			if err != nil {
				return rpc.Explain(err, queue)
			}
			if st.Ready == 0 {
				i++
				continue // a majority has confirmed the leader, so its status is current
			}
		}

		g := newGet(queue, min(most, s.sessionOf(key).mostForGet()), hasRetries(t))
		got, err := g.begin(ctx, s, key)
		switch {
		case errors.Is(err, rpc.ErrEmpty):
			i++
		case endedEarly(err): // try again
		case err != nil:
			return rpc.Explain(err, queue)
		default:
			return g.passOn(ctx, got, each)
		}
	}
	return nil
}

// endedEarly reports whether the messages that a get waits for have expired or were requeued.
func endedEarly(err error) bool {
	return errors.Is(err, rpc.ErrNoMessage) || errors.Is(err, rpc.ErrSessionEnded)
}

// get is one attempt to take messages from one partition. Only one goroutine uses it.
type get struct {
	c       *queueConsumer
	arrived chan struct{}
	ended   chan error
}

func newGet(queue string, most int, retries bool) *get {
	g := &get{arrived: make(chan struct{}, 1), ended: make(chan error, 1)}
	g.c = &queueConsumer{retries: retries, o: Consume{
		Queue: queue, Prefetch: most,
		Wake: func() { work.Signal(g.arrived) }, Cancelled: func(err error) { g.ended <- err },
	}}
	return g
}

// begin attaches the consumer, and waits for the first messages. After an error, the consumer holds nothing.
func (g *get) begin(ctx context.Context, s *Consumers, key meta.PartitionKey) (Got, error) {
	if err := s.attach(ctx, g.c, []meta.PartitionKey{key}, true); err != nil {
		return Got{}, err
	}

	// If an older broker has just become the leader, nothing would tell when the last message has arrived.
	if !g.c.parts()[0].checkCounted() {
		g.c.stop()
		return Got{}, rpc.ErrNoMessage
	}

	got, err := g.next(ctx)
	if err != nil {
		g.c.stop()
	}
	return got, err
}

// passOn passes the first messages to the function `each`, and then the others.
func (g *get) passOn(ctx context.Context, got Got, each func(Got) error) error {
	err := each(got)
	for err == nil && got.More {
		got, err = g.next(ctx)
		switch {
		case endedEarly(err):
			return nil
		case err != nil:
			err = rpc.Explain(err, g.c.o.Queue)
		default:
			err = each(got)
		}
	}

	// The caller can still settle the messages that it has.
	if err != nil {
		g.c.stop()
	}
	return err
}

// next waits for messages. It returns rpc.ErrNoMessage if no more will come.
func (g *get) next(ctx context.Context) (Got, error) {
	for {
		list := g.c.Take(gotAtOnce)
		left, ready, refused := g.c.parts()[0].progress()
		switch {
		case len(list) > 0:
			return Got{List: list, From: g.c, Ready: ready + left, More: left > 0}, nil
		case refused != nil:
			return Got{}, refused
		case left == 0:
			return Got{}, rpc.ErrNoMessage
		}

		select {
		case <-g.arrived:
		case err := <-g.ended:
			return Got{}, err
		case <-ctx.Done():
			return Got{}, ctx.Err()
		}
	}
}

// progress returns how many messages of a get have not been taken, and how many are ready in the queue.
func (p *partitionConsumer) progress() (left, ready int64, refused error) {
	x := p.session
	x.mu.Lock()
	defer x.mu.Unlock()
	return max(int64(p.assigned)-int64(p.received), 0) + int64(len(p.buffer)), x.ready, p.refused
}

// noteAssignedLocked records the leader's report of a get's last delivery.
func (p *partitionConsumer) noteAssignedLocked(last uint64) {
	p.assigned = last
	p.counted = true
	p.session.countsGets = true
	p.forgetLocked()
}

// checkCounted reports whether it is known how many messages a committed get has. If not, the session's next gets ask
// for one message.
func (p *partitionConsumer) checkCounted() bool {
	x := p.session
	x.mu.Lock()
	defer x.mu.Unlock()
	if p.counted || p.assigned == 1 {
		return true
	}
	x.countsGets = false
	return false
}

// mostForGet returns how many messages a get may ask for.
func (x *session) mostForGet() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.countsGets {
		return maxGot
	}
	return 1
}

// pollsInLoop reports whether a new get directly follows the acknowledgement of an earlier one.
func (x *session) pollsInLoop() bool { return time.Since(x.gotSettled) < gatherAcks }

// expectsMessage reports whether a get should attach without first asking for the status of the queue. That is so if
// this broker has uncommitted commands: the client may have just requeued the message that it now asks for, and the get
// can share their commit. It is also so if the leader's last answer reported ready messages. If they are gone, the get
// logs one entry in vain, and its answer corrects the number.
func (s *Consumers) expectsMessage(key meta.PartitionKey) bool {
	x := s.knownSession(key)
	if x == nil {
		return false
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.commands) > 0 || len(x.settling) > 0 || x.ready > 0
}
