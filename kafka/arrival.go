package kafka

import (
	"context"
	"net"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/balsa-broker/balsa/listener"
	"github.com/balsa-broker/balsa/protocol"
)

// A request passes through two memory budgets. While it is arriving, the client controls how long that takes, so it
// uses the budget for partial input, which evicts stalled clients. Only a complete request is charged to
// queued.max.request.bytes, for which other clients wait.

// firstStep is the memory with which a large frame starts when the budget for partial input is tight.
const firstStep = 2 * readBuffer

// progressReader reports received bytes to the connection's memory account.
type progressReader struct{ *listener.Conn }

func (r progressReader) Read(b []byte) (int, error) {
	n, err := r.Conn.Read(b)
	r.Memory.Received(n)
	return n, err
}

// receive reads the frame of a request, and charges cost to the request's budget. After an error nothing is charged.
func (k *conn) receive(r *request, size int, cost int64, afterClose bool) (*protocol.Frame, error) {
	// A declared length alone must not take memory from other clients, so wait for all of a small frame or the start of
	// a large one.
	if _, err := k.br.Peek(min(size, readBuffer)); err != nil {
		return nil, err
	}
	if size <= readBuffer {
		// Read these requests ahead, so that they are handled even if the client disconnects meanwhile.
		readAhead := afterClose && size <= smallRequestCost/32 && r.budget.TryAcquire(cost)
		if !readAhead {
			if err := k.charge(r.budget, cost); err != nil {
				return nil, err
			}
		}
		frame, err := protocol.ReadFrame(k.br, size)
		if err != nil {
			r.budget.Release(cost)
		}
		return frame, err
	}
	// Leave the request in the socket until the budget has room for it.
	if err := k.charge(r.budget, cost); err != nil {
		return nil, err
	}
	r.budget.Release(cost)
	frame, taken, err := k.readLarge(size)
	defer k.link.Memory.Release(taken)
	if err == nil {
		err = k.chargeArrived(r.budget, cost)
	}
	return frame, err
}

// chargeArrived charges a complete frame, which still holds memory of the budget for partial input.
func (k *conn) chargeArrived(budget *semaphore.Weighted, cost int64) error {
	if budget.TryAcquire(cost) {
		return nil
	}
	k.link.Memory.Pause(true)
	defer k.link.Memory.Pause(false)
	if budget.Acquire(k.ctx, cost) != nil {
		return context.Canceled
	}
	return nil
}

// readLarge reads a frame that does not fit the connection's buffer. The caller must release taken bytes from the
// connection's account, even after an error. If the budget has plenty of room, a frame of normal size is allocated at
// once. Otherwise the buffer grows as data arrives.
func (k *conn) readLarge(size int) (frame *protocol.Frame, taken int, err error) {
	memory := k.link.Memory
	memory.Expect(size)
	first := min(size, protocol.GrowStep)
	if memory.TryTake(protocol.FrameCapacity(first)) {
		taken = protocol.FrameCapacity(first)
	} else {
		first = min(size, firstStep)
	}
	frame, err = protocol.ReadFrameInSteps(k.br, size, first, func(capacity int) error {
		if capacity <= taken {
			return nil
		}
		if err := memory.Take(k.waitCtx, capacity-taken); err != nil {
			return err
		}
		taken = capacity
		return k.allowTimeFor(size) // the wait for memory must not count against the client
	})
	return frame, taken, err
}

// allowTimeFor gives the client time to send a frame. It fails if the connection is stopping.
func (k *conn) allowTimeFor(size int) error {
	_ = k.nc.SetReadDeadline(time.Now().Add(frameTime + time.Duration(size>>20)*time.Second))
	if k.stopping() { // checked after the deadline was set, because stopReading sets its own
		return net.ErrClosed
	}
	return nil
}
