package amqp

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/auth/authtest"
)

// sendAt writes at a steady rate until all is written or the connection has ended.
func (r *raw) sendAt(bytesPerSecond int, b []byte) {
	for part := range slices.Chunk(b, bytesPerSecond/100) {
		if _, err := r.conn.Write(part); err != nil {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// published is the number of messages that the queue q has received.
func (l *limited) published() int {
	synctest.Wait()
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	return len(l.m.queues["q"].ready)
}

func (r *raw) openChannel(channel uint16) {
	r.method(channel, &wire.ChannelOpen{})
	expectRaw[wire.ChannelOpenOk](r)
}

// Together the publishers need more than the budget, and each one's buffer doubles less often than the budget expects progress.
func TestSteadyPublishersAreNotEvicted(t *testing.T) {
	withLimits(t, smallBudget, func(l *limited) {
		const publishers = 12
		frames := messageFrames(1, 3<<20)
		var sending sync.WaitGroup
		for range publishers {
			r := l.connect()
			sending.Go(func() {
				r.sendAt(1_000_000, frames)
				r.sendAt(1_000_000, frames)
			})
		}
		sending.Wait()
		if n := l.published(); n != 2*publishers {
			l.t.Errorf("%d of %d messages arrived", n, 2*publishers)
		}
	})
}

// crowd fills the budget with publishers that send steadily, so that some wait for memory. It returns when they have finished.
func (l *limited) crowd() {
	frames := messageFrames(1, 3<<20)
	var sending sync.WaitGroup
	for range 12 {
		r := l.connect()
		sending.Go(func() { r.sendAt(1_000_000, frames) })
	}
	sending.Wait()
}

// withHalfAMessage returns a client that has sent most of a message on channel 2, and the rest of that message.
func (l *limited) withHalfAMessage() (r *raw, rest []byte) {
	r = l.connect()
	r.openChannel(2)
	frames := messageFrames(2, 3<<20)
	for sent := 0; sent < 5<<19; {
		_, size, _ := wire.ReadFrame(frames[sent:], wire.FrameMin)
		sent += size
		rest = frames[sent:]
	}
	r.send(frames[:len(frames)-len(rest)])
	return r, rest
}

func TestOtherMessagesAreNoProgressOfAStalledOne(t *testing.T) {
	for _, inTransaction := range []bool{false, true} {
		withLimits(t, smallBudget, func(l *limited) {
			r, _ := l.withHalfAMessage()
			other := messageFrames(1, 300_000)
			if inTransaction {
				r.method(1, &wire.TxSelect{})
				other = wire.AppendMethod(other, 1, &wire.TxRollback{})
			}
			var running sync.WaitGroup
			defer running.Wait()
			defer r.conn.Close()
			running.Go(func() { _, _ = io.Copy(io.Discard, r.conn) })
			running.Go(func() { r.sendAt(2_000_000, slices.Repeat(other, 30)) })

			// The first two fill the pool and the overflow, but leave room for the other messages. The third needs the stalled one's memory.
			ctx, cancel := context.WithTimeout(l.t.Context(), 2*time.Second)
			defer cancel()
			for _, size := range []int{12 << 20, 13 << 20, 7 << 19} {
				nc, _ := net.Pipe()
				memory := l.s.o.Listener.Adopt(nc, "AMQP", auth.Identity{}).Memory
				defer memory.Close()
				memory.Pause(true)
				if err := memory.Take(ctx, size); err != nil {
					l.t.Errorf("in a transaction: %v: no room for %d bytes: %v", inTransaction, size, err)
				}
			}
		})
	}
}

func TestWaitingForQueuesIsNoStall(t *testing.T) {
	withLimits(t, smallBudget, func(l *limited) {
		r, rest := l.withHalfAMessage()
		l.m.hold = true
		var sending sync.WaitGroup
		sending.Go(func() {
			_, _ = r.conn.Write(append(slices.Repeat(messageFrames(1, 1<<20), 17), rest...))
		})
		if n := l.published(); n != 16 {
			l.t.Fatalf("the reader does not wait for the queues after 16 messages, but after %d", n)
		}
		l.crowd()
		l.m.mu.Lock()
		l.m.hold = false
		l.m.mu.Unlock()
		l.m.release()
		sending.Wait()
		if n := l.published(); n != 17+1+12 {
			l.t.Errorf("%d messages arrived", n)
		}
	})
}

// The transaction is larger than the session's window. If it stayed partial input, it would cause evictions.
func TestCommitThatWaitsForItsQueueHoldsNoInput(t *testing.T) {
	withLimits(t, nil, func(l *limited) {
		const messages = 20
		r := l.connect()
		r.method(1, &wire.TxSelect{})
		expectRaw[wire.TxSelectOk](r)
		l.m.hold = true
		_, _ = r.conn.Write(slices.Repeat(messageFrames(1, 1<<20), messages))
		r.method(1, &wire.TxCommit{})

		if n, held := l.published(), l.s.o.Listener.PartialInputBytes(); n != messages || held >= 1<<20 {
			l.t.Errorf("the queue has %d messages, and %d bytes are input, want %d and no message", n, held, messages)
		}
		l.m.mu.Lock()
		l.m.hold = false
		l.m.mu.Unlock()
		l.m.release()
		expectRaw[wire.TxCommitOk](r)
	})
}

func TestRefusedCommitFreesItsMemory(t *testing.T) {
	var rights authtest.Rights
	s, _, address := startWith(t, rights.Guard(t))
	c := dial(t, address)
	ch := open(t, c)
	declare(t, ch, "q")
	if err := ch.Tx(); err != nil {
		t.Fatal(err)
	}
	if err := ch.PublishWithContext(t.Context(), "", "q", false, false, client.Publishing{Body: make([]byte, 1<<20)}); err != nil {
		t.Fatal(err)
	}
	if err := ch.Qos(0, 0, false); err != nil { // the broker has the message when it answers
		t.Fatal(err)
	}
	rights.Only(t, "read topic q")
	if err, ok := errors.AsType[*client.Error](ch.TxCommit()); !ok || err.Code != client.AccessRefused {
		t.Fatalf("the commit: %v", err)
	}
	if n := s.o.Listener.PartialInputBytes(); n != 0 || c.IsClosed() {
		t.Errorf("%d bytes stay charged; the connection is closed: %v", n, c.IsClosed())
	}
}
