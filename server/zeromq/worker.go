package zeromq

import (
	"context"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue"
)

// worker is what the roles for PULL and REP sockets share: a consumer of a queue, whose deliveries are settled in
// order.
type worker struct {
	passive
	c *conn

	mu sync.Mutex // guards the fields below, and those of the role
	// consumer is nil after a timeout, until the peer has worked off what it holds. Closing the connection would not
	// help, because the socket of a hanging application reconnects and takes further messages.
	consumer queue.Consumer
	prefetch int
	sent     uint64    // counts the deliveries on this connection
	held     []uint64  // the queue's numbers of the last deliveries, which are not settled yet
	since    time.Time // when the peer last made progress, or began to hold messages
}

func (w *worker) open(c *conn, t *meta.Topic) error {
	if !t.HasLedger() {
		return errNeedsQueue
	}
	w.c = c
	return w.attach()
}

// attach adds the consumer if there is none and the peer holds nothing. Its calls do not overlap.
func (w *worker) attach() error {
	w.mu.Lock()
	needed := w.consumer == nil && len(w.held) == 0
	w.mu.Unlock()
	if !needed {
		return nil
	}
	consumer, err := w.c.consume(1)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.consumer, w.prefetch = consumer, 1
	return err
}

// takeLocked returns the next deliveries, unless the peer still holds earlier ones.
func (w *worker) takeLocked(limit int) []queue.Delivery {
	if w.consumer == nil || len(w.held) > 0 || w.c.draining.Load() {
		return nil
	}
	w.since = time.Now()
	list := w.consumer.Take(limit)
	for i := range list {
		w.held = append(w.held, list[i].Number)
	}
	w.sent += uint64(len(list))
	return list
}

// settleLocked settles the deliveries up to a value of w.sent, and returns how many were still unsettled.
func (w *worker) settleLocked(upTo uint64, o queue.Outcome) int {
	if upTo > w.sent || w.sent-upTo >= uint64(len(w.held)) {
		return 0
	}
	n := len(w.held) - int(w.sent-upTo)
	if w.consumer != nil {
		w.consumer.Settle(o, w.held[:n]...)
	}
	w.c.wake() // The writer waits until the peer holds nothing.
	w.held, w.since = w.held[n:], time.Now()
	return n
}

func (w *worker) busy() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.held) > 0
}

func (w *worker) tick() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.consumer == nil || len(w.held) == 0 {
		return
	}
	c := w.c
	if timeout := c.s.Queues.ConsumerTimeout(c.e.queue.VHost, c.e.queue.Name); time.Since(w.since) > timeout {
		c.s.Logger.Warn("a ZeroMQ worker has exceeded the consumer timeout",
			"endpoint", c.e.Name(), "remote", c.peer, "messages", len(w.held), "limit", timeout)
		w.detachLocked(queue.Released)
	}
}

// detachLocked ends the consumer without waiting. Only the messages that were sent get the outcome o.
func (w *worker) detachLocked(o queue.Outcome) {
	expired, cancel := context.WithCancel(context.Background())
	cancel()
	_ = w.consumer.Cancel(expired)
	w.consumer.Settle(o, w.held...)
	w.consumer.Close()
	w.consumer = nil
}

// close ends the consumer, and gives its acknowledgements time to be stored before the broker stops.
func (w *worker) close() {
	// A peer that has crashed looks the same as one that has exited normally.
	o := queue.Released
	if !w.c.draining.Load() && isDisconnect(context.Cause(w.c.ctx)) {
		o = queue.Interrupted
	}

	w.mu.Lock()
	consumer := w.consumer
	if consumer != nil {
		w.detachLocked(o)
	}
	w.mu.Unlock()

	if consumer != nil && w.c.s.ctx.Err() != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = consumer.Flush(ctx)
	}
}
