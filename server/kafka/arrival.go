package kafka

import (
	"net"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/server/listener"
)

// A request passes through two memory budgets. While the request is arriving, the client controls how long that takes,
// so the request uses the budget for partial input, which disconnects stalled clients. Only a complete request is
// charged to queued.max.request.bytes, because other clients have to wait when that budget is full.

// firstStep is the initial buffer size for a large frame when the budget for partial input has little room.
const firstStep = 2 * readBuffer

// progressReader reports received bytes to the connection's memory account.
type progressReader struct{ *listener.Conn }

func (r progressReader) Read(b []byte) (int, error) {
	n, err := r.Conn.Read(b)
	r.Memory.Received(n)
	return n, err
}

// receive reads the frame of a request, and charges cost bytes to the request's budget. After an error nothing is
// charged.
func (k *conn) receive(r *request, size int, cost int64, afterClose bool) (*protocol.Frame, error) {
	// A client must not be able to reserve memory just by declaring a length, so first wait for all of a small frame or
	// the start of a large frame.
	if _, err := k.br.Peek(min(size, readBuffer)); err != nil {
		return nil, err
	}
	if size <= readBuffer {
		// Read the requests in completeAfterClose without waiting for earlier requests, so that they are handled even
		// if the client disconnects meanwhile.
		readAhead := afterClose && size <= smallRequestCost/32 && r.owner.TryAcquire(cost)
		if !readAhead {
			if err := k.charge(r.owner, cost); err != nil {
				return nil, err
			}
		}
		frame, err := protocol.ReadFrame(k.br, size)
		if err != nil {
			r.owner.Withdraw(cost)
		}
		return frame, err
	}
	// Leave the request in the socket until the budget has room for it.
	if err := k.charge(r.owner, cost); err != nil {
		return nil, err
	}
	r.owner.Withdraw(cost)
	frame, taken, err := k.readLarge(size, r.budget)
	defer k.link.Memory.Release(taken)
	if err == nil {
		err = k.link.Memory.Acquire(k.ctx, r.owner, cost) // meanwhile, the frame still counts as partial input
	}
	return frame, err
}

// readLarge reads a frame that does not fit the connection's buffer. The result taken is the number of bytes that the
// caller must release from the connection's memory account, even after an error. If the budget has plenty of room, a
// frame of normal size is allocated at once. Otherwise the buffer grows as data arrives.
func (k *conn) readLarge(size int, budget *memory.Pool) (frame *protocol.Frame, taken int, err error) {
	account := k.link.Memory
	account.Feeds(budget)
	account.Expect(size)
	first := min(size, protocol.GrowStep)
	if account.TryTake(protocol.FrameCapacity(first)) {
		taken = protocol.FrameCapacity(first)
	} else {
		first = min(size, firstStep)
	}
	frame, err = protocol.ReadFrameInSteps(k.br, size, first, func(capacity int) error {
		if capacity <= taken {
			return nil
		}
		if err := account.Take(k.waitCtx, capacity-taken); err != nil {
			return err
		}
		taken = capacity
		if int64(capacity) > budget.Limit() { // wait before allocating, so that only one such frame is in memory
			account.Pause(true)
			err := budget.Await(k.waitCtx)
			account.Pause(false)
			if err != nil {
				return err
			}
		}
		memory.MakeRoom(capacity)
		return k.allowTimeFor(size) // restart the timeout, because the wait for memory is not the client's fault
	})
	return frame, taken, err
}

// allowTimeFor sets the read deadline for a frame of the given size. It fails if the connection is stopping.
func (k *conn) allowTimeFor(size int) error {
	_ = k.nc.SetReadDeadline(time.Now().Add(frameTime + time.Duration(size>>20)*time.Second))
	if k.stopping() { // must follow SetReadDeadline, which could overwrite the deadline of stopReading
		return net.ErrClosed
	}
	return nil
}
