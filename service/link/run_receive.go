package link

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/link/definition"
)

const (
	// probeEvery is how often a link asks its source for the backlog.
	probeEvery = 2 * time.Second
	// A federated queue checks its demand at the first interval while messages move, and else at the second.
	busyDemand, idleDemand = 20 * time.Millisecond, 250 * time.Millisecond
)

// permanent is a failure that a new connection would repeat, at the cost of a delivery attempt for each message.
type permanent struct{ error }

// receive consumes from the source, and connects again after each failure. It returns when the link is stopped, or has
// moved all that it should.
func (r *run) receive() {
	w := r.window
	pause, logged := r.reconnectPause(), ""
	for {
		// Consume only what the destination is likely to accept.
		if w.await(r.wanted, func() bool { return w.sink != nil && w.isEmpty() }) != nil {
			return
		}
		began := time.Now()
		err := r.receiveOnConnection()
		if finished := r.saveProgress(); finished || r.wanted.Err() != nil {
			return
		}
		if err == nil {
			continue
		}

		_, isPermanent := errors.AsType[permanent](err)
		err = fmt.Errorf("the source %s: %w", r.from.uri().Shown, err)
		r.note(func(o *observed) { o.sourceFailure = err })
		r.from.tryNext()
		if time.Since(began) > maxPause {
			pause.Reset()
			logged = ""
		}
		r.logFailure(&logged, err)
		if isPermanent {
			<-r.wanted.Done()
		}
		if pause.Wait(r.wanted) != nil {
			return
		}
	}
}

// receiveOnConnection connects to the source, and consumes until the connection fails or the link is to end.
func (r *run) receiveOnConnection() error {
	ctx, fail := context.WithCancelCause(r.alive)
	defer fail(nil)

	// Connect. Until messages flow, a stop has nothing to finish.
	opened := context.AfterFunc(r.wanted, func() { fail(nil) })
	from, err := r.openSource(ctx, fail)
	opened()
	if err != nil {
		return err
	}
	var tasks sync.WaitGroup
	defer func() {
		from.close()
		fail(nil)
		tasks.Wait()
		r.window.detach()
		r.note(func(o *observed) { o.connection = connection{} })
	}()

	// The source delivers more only after acknowledgements, so those wait for the demand, or for the end of the quota.
	consuming, finish := context.WithCancel(ctx)
	defer finish()
	defer context.AfterFunc(r.wanted, finish)()
	mayAck := int64(math.MaxInt64)
	if r.spec.queue != nil {
		mayAck = 0
	} else if quota, limited := r.quota(); limited {
		mayAck = max(quota-int64(r.spec.from.Prefetch), 0)
		w := r.window
		before, _, _ := w.observe()
		tasks.Go(func() {
			_ = w.await(ctx, func() bool { return w.acked-before.acked+int64(len(w.receipts)) >= quota })
			finish()
		})
	}
	r.window.attach(from, mayAck)

	// Consume, while other goroutines keep the subscription current and watch the source.
	var emptied atomic.Bool
	tasks.Go(func() { fail(r.watch(ctx, from, finish, &emptied)) })
	if r.spec.subscription != nil {
		tasks.Go(func() { fail(from.(*source091).followBindings(ctx)) })
	}
	defer context.AfterFunc(consuming, func() {
		if retry.Sleep(ctx, drainTime) == nil {
			fail(errors.New("the destination has not confirmed the last messages in time"))
		}
	})()
	if err := r.consume(ctx, consuming, from); err != nil {
		return err
	}

	// Finish the messages that have arrived. The source then has nothing to requeue, so none is duplicated.
	r.window.allowAcks(math.MaxInt64)
	if err := r.window.await(ctx, r.window.isEmpty); err != nil {
		return err
	}
	if emptied.Load() {
		r.limit.finish()
	}
	return nil
}

// quota returns the number of messages after which the present connection to the source ends, if there is one. A run
// begins with a single message, because each stop of a blocked link can cost its messages a delivery attempt (rule K3).
func (r *run) quota() (_ int64, limited bool) {
	left, limited := r.left()
	if seen, _, _ := r.window.observe(); seen.acked == 0 && r.spec.queue == nil && (!limited || left > 0) {
		return 1, true
	}
	return left, limited
}

// openSource connects to the source, and prepares it for consuming. The connection calls fail when it ends.
func (r *run) openSource(ctx context.Context, fail context.CancelCauseFunc) (source, error) {
	r.loadProgress()
	if r.spec.from.Protocol == definition.AMQP10 {
		return r.openSource10(ctx, fail)
	}
	return r.openSource091(ctx, fail)
}

// prefetch returns the number of unacknowledged messages that the source may deliver.
func (r *run) prefetch() int {
	if quota, limited := r.quota(); limited {
		return int(max(min(quota, int64(r.spec.from.Prefetch)), 1))
	}
	return r.spec.from.Prefetch
}

// consume keeps a consumer at the source until the context consuming ends. For a federated queue, it has one only while
// this cluster's consumers wait for messages. For a move, see mayTake.
func (r *run) consume(ctx, consuming context.Context, from source) error {
	active := false
	for ctx.Err() == nil {
		// Start or stop the consumer.
		wanted := consuming.Err() == nil && r.hasDemand(consuming)
		if wanted && r.spec.movesIn() {
			var err error
			if wanted, err = r.mayTake(ctx, from.(*source091), active); err != nil {
				return err
			}
		}
		change := from.stop
		if wanted {
			change = from.start
		}
		if wanted != active {
			if err := change(ctx); err != nil {
				return err
			}
		}
		active = wanted
		r.note(func(o *observed) { o.connected, o.consuming, o.sourceFailure = true, active, nil })
		if consuming.Err() != nil && !active {
			return nil
		}

		// Wait for a reason to decide again.
		switch {
		case r.spec.queue != nil:
			r.awaitDemandCheck(consuming)
		case r.spec.movesIn():
			_ = retry.Sleep(consuming, probeEvery) // The loop checks the context.
		default:
			<-consuming.Done()
		}
	}
	return context.Cause(ctx)
}

// awaitDemandCheck lets the source of a federated queue deliver one further prefetch. It returns when that is used up,
// or after a pause that grows while no message moves.
func (r *run) awaitDemandCheck(ctx context.Context) {
	w := r.window
	w.allowAcks(int64(r.spec.from.Prefetch))

	seen, _, _ := w.observe()
	ctx, cancel := context.WithTimeout(ctx, min(max(time.Since(seen.lastMoved)/10, busyDemand), idleDemand))
	defer cancel()
	_ = w.await(ctx, func() bool { return len(w.receipts) > 0 }) // The timeout is the usual case.
}

// hasDemand reports whether the link should take messages now.
func (r *run) hasDemand(ctx context.Context) bool {
	if left, limited := r.left(); limited || r.spec.queue == nil {
		return !limited || left > 0
	}

	asking, cancel := context.WithTimeout(ctx, stallTime)
	defer cancel()
	demand, err := r.s.o.Queues.HasDemand(asking, r.spec.queue)
	if ctx.Err() == nil {
		r.note(func(o *observed) { o.demandFailure = err })
	}
	return demand
}

// watch measures the source until ctx ends. It calls finish when the connection should end, and first sets emptied if
// a shovel that is to empty its queue has done so.
func (r *run) watch(ctx context.Context, from source, finish func(), emptied *atomic.Bool) error {
	for {
		before, _, _ := r.window.observe()
		r.note(func(o *observed) { o.asked = time.Now() })
		backlog, err := from.backlog(ctx)
		if err != nil {
			return err
		}
		r.note(func(o *observed) { o.measure(backlog, before.received) })

		// Other consumers may have taken some of the messages that the shovel has counted.
		_, held, _ := r.window.observe()
		if backlog == 0 && held == 0 && r.spec.deleteAfter == definition.QueueLength {
			emptied.Store(true)
			finish()
		}

		// A crash would repeat the messages whose acknowledgements wait for the end of a quota.
		if r.spec.queue == nil && r.window.onlyAcksWait() {
			finish()
		}
		r.saveProgress()
		if retry.Sleep(ctx, probeEvery) != nil {
			return context.Cause(ctx)
		}
	}
}

// admit waits for the memory of the next message.
func (r *run) admit(ctx context.Context, bodyBytes uint64) error {
	limit := r.s.o.Queues.MaxMessageBytes()
	if bodyBytes <= uint64(limit) {
		return r.window.admit(ctx, int64(bodyBytes))
	}

	// The failure requeues all unacknowledged messages, so finish the earlier ones first. The source cannot confirm
	// their acknowledgements, because its answer would wait behind this message.
	if err := r.window.await(ctx, r.window.isEmpty); err != nil {
		return err
	}
	if retry.Sleep(ctx, drainTime) != nil {
		return context.Cause(ctx)
	}
	return tooLarge(limit)
}

func tooLarge(limit int) error {
	return permanent{fmt.Errorf("its next message has more than %d bytes; remove it, or raise "+
		"balsa.amqp.message.max.bytes, and then restart the link", limit)}
}
