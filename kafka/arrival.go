package kafka

import (
	"context"
	"net"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/balsa-broker/balsa/listener"
	"github.com/balsa-broker/balsa/protocol"
)

// A request passes through two budgets. While it arrives, the client decides how long that takes, so its memory comes from the budget for partial
// input, which evicts clients that stall. Only a complete request is charged to queued.max.request.bytes, for which other clients wait.

// firstStep is the memory with which a large frame starts when the budget for partial input is tight.
const firstStep = 2 * readBuffer

// progressReader tells the connection's account how much arrives.
type progressReader struct{ *listener.Conn }

func (r progressReader) Read(b []byte) (int, error) {
	n, err := r.Conn.Read(b)
	r.Memory.Received(n)
	return n, err
}

// receive reads the frame of a request, and charges cost to the request's budget. After an error nothing is charged.
func (k *conn) receive(r *request, size int, cost int64, lastWord bool) (*protocol.Frame, error) {
	// A length that is only claimed takes nothing from other clients: a small frame must be here completely, and the start of a large one.
	if _, err := k.br.Peek(min(size, readBuffer)); err != nil {
		return nil, err
	}
	if size <= readBuffer {
		// Last words are read ahead, so that they are seen even if the client disconnects meanwhile.
		readAhead := lastWord && size <= chargeAny/32 && r.budget.TryAcquire(cost)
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
	// As long as the budget has no room for the request, the request waits in the socket.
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

// readLarge reads a frame that does not fit the connection's buffer. The caller releases taken bytes of the connection's account, even after an
// error. While the budget has plenty of room, a frame of the usual size is allocated at once. Otherwise its memory follows what arrives.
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
		if err := memory.Take(k.calm, capacity-taken); err != nil {
			return err
		}
		taken = capacity
		return k.allowTimeFor(size) // the wait was the broker's, not the client's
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
