package link

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
)

// messageOverhead is about what a message takes besides its properties and its body.
const messageOverhead = 256

// message is a message on its way to the destination, in the form of AMQP 0-9-1.
type message struct {
	exchange, key    string
	properties, body []byte
	sections         []byte // what a sender of AMQP 1.0 has sent in addition; see amqp10.Stored
	redelivered      bool
	receipt          receipt

	// The window's lock guards the fields below.
	bytes    int64
	inFlight bool // the current sink owes an outcome
	stored   bool // the destination has confirmed it, or it is not to be forwarded
	orphan   bool // the connection on which it arrived has ended
}

// source is one connection to the source of a link. It passes its messages to a window.
type source interface {
	// start asks for deliveries. stop ends them, and returns when the window has received the last one.
	start(context.Context) error
	stop(context.Context) error
	// ack acknowledges the oldest deliveries. It must not block, or keep the slice.
	ack([]receipt)
	// backlog returns the number of ready messages, or -1 if the source does not tell.
	backlog(context.Context) (int64, error)
	// close sends the remaining acknowledgements. The source then requeues all other deliveries.
	close()
}

// sink is one connection to the destination of a link. It reports the outcome of each message to window.settle.
type sink interface {
	send(*message) error
	close()
}

// window holds the messages that the source has delivered, until the destination has confirmed them. It outlasts the
// connections at both ends. If the destination fails, the messages are sent again from here: returning them to the
// source would count against their delivery limit, and RabbitMQ drops a message at that limit (rule K3).
type window struct {
	memory *memory.Owner

	mu      sync.Mutex // guards the fields below
	changed sync.Cond
	held    []*message // in the order of their arrival

	source   source    // nil while there is no connection
	admitted int64     // the memory for the message that is arriving
	receipts []receipt // of confirmed messages, if their acknowledgements must wait
	mayAck   int64     // the number of further acknowledgements that the source may get

	sink     sink // nil while there is no connection
	next     int  // the index in held from which messages are sent
	inFlight int
	limit    int  // of inFlight; it is 1 after a failure, and grows with each confirm
	refused  bool // the destination has refused a message, so sending waits for a rewind

	progress
}

// progress is what a window has observed.
type progress struct {
	received, moved, acked int64
	lastMoved              time.Time
	// waitingSince is when the oldest message became the oldest. starvedSince is when a wait for memory began.
	waitingSince, starvedSince time.Time
	// trouble is the last failure of the destination, until it confirms a message. alarm is why it blocks publishers.
	trouble error
	alarm   string
}

func newWindow(owner *memory.Owner) *window {
	w := &window{memory: owner, limit: maxInFlight}
	w.changed.L = &w.mu
	return w
}

// await waits until a condition holds, which it checks with the lock.
func (w *window) await(ctx context.Context, condition func() bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.awaitLocked(ctx, condition)
}

func (w *window) awaitLocked(ctx context.Context, condition func() bool) error {
	if ctx.Err() != nil || condition() {
		return context.Cause(ctx)
	}

	defer context.AfterFunc(ctx, func() { w.update(func() {}) })()
	for {
		w.changed.Wait()
		if ctx.Err() != nil || condition() {
			return context.Cause(ctx)
		}
	}
}

// update calls f with the lock, and wakes the waiters.
func (w *window) update(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	w.changed.Broadcast()
}

// isEmpty is a condition for await.
func (w *window) isEmpty() bool { return len(w.held) == 0 }

// onlyAcksWait reports whether all messages are confirmed, but some may not be acknowledged yet.
func (w *window) onlyAcksWait() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.held) == 0 && len(w.receipts) > 0
}

// observe returns the progress, the number of messages, and whether the destination is connected.
func (w *window) observe() (p progress, held int, connected bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.progress, len(w.held), w.sink != nil
}

// attach makes a connection the source. At most mayAck of its messages are acknowledged before allowAcks.
func (w *window) attach(from source, mayAck int64) {
	w.update(func() { w.source, w.mayAck = from, mayAck })
}

// admit waits for the memory of the source's next message. ctx must end before the source is detached.
func (w *window) admit(ctx context.Context, bodyBytes int64) error {
	bytes := bodyBytes + messageOverhead
	if !w.memory.TryAcquire(bytes) {
		w.update(func() { w.starvedSince = time.Now() })
		err := w.memory.Acquire(ctx, bytes)
		w.update(func() { w.starvedSince = time.Time{} })
		if err != nil {
			return err
		}
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if err := ctx.Err(); err != nil {
		w.memory.Withdraw(bytes)
		return err
	}
	w.admitted += bytes
	return nil
}

// add appends the message that was last admitted. Unless forward is set, the message is only acknowledged.
func (w *window) add(from source, m *message, forward bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if from != w.source {
		return
	}

	extra := int64(len(m.properties) + len(m.sections))
	w.memory.Add(extra)
	m.bytes, w.admitted = w.admitted+extra, 0
	if len(w.held) == 0 {
		w.waitingSince = time.Now()
	}
	w.held = append(w.held, m)
	w.received++

	if !forward {
		m.stored = true
		w.advanceLocked()
	}
	w.changed.Broadcast()
}

// detach forgets the source, which requeues its messages. The oldest unconfirmed message stays as a probe: until the
// destination accepts it, the window is not empty, and the link consumes nothing that it would have to return again.
func (w *window) detach() {
	w.update(func() {
		w.source, w.receipts = nil, nil
		w.memory.Withdraw(w.admitted)
		w.admitted = 0

		w.advanceLocked()
		w.dropLocked(min(len(w.held), 1))
		for _, probe := range w.held {
			probe.orphan = true
		}
	})
}

// clear frees all memory. The source must be detached.
func (w *window) clear() { w.update(func() { w.dropLocked(0) }) }

// dropLocked drops the messages from an index on.
func (w *window) dropLocked(from int) {
	for _, m := range w.held[from:] {
		w.memory.Withdraw(m.bytes)
		if m.inFlight {
			m.inFlight = false
			w.inFlight--
		}
	}
	clear(w.held[from:])
	w.held = w.held[:from]
	w.next = min(w.next, from)
}

// allowAcks replaces the limit of attach.
func (w *window) allowAcks(mayAck int64) {
	w.update(func() {
		w.mayAck = mayAck
		w.advanceLocked()
	})
}

// advance acknowledges the confirmed messages up to the first one that is not.
func (w *window) advance() { w.update(w.advanceLocked) }

func (w *window) advanceLocked() {
	// Free the messages.
	count, bytes := 0, int64(0)
	for ; count < len(w.held) && w.held[count].stored; count++ {
		m := w.held[count]
		bytes += m.bytes
		if !m.orphan && w.source != nil {
			w.receipts = append(w.receipts, m.receipt)
		}
	}
	if count > 0 {
		clear(w.held[:count])
		w.held = w.held[count:]
		w.next = max(w.next-count, 0)
		w.memory.Release(bytes)
		w.waitingSince = time.Now()
	}

	// Acknowledge them.
	if n := min(int64(len(w.receipts)), w.mayAck); n > 0 {
		w.source.ack(w.receipts[:n])
		w.receipts = slices.Delete(w.receipts, 0, int(n))
		w.mayAck -= n
		w.acked += n
	}
}
