package grpc

import (
	"context"
	"errors"
	"io"
	"sync/atomic"

	"github.com/balsa-broker/balsa/internal/buffers"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/listener"
)

const (
	// freeBytes is the size up to which a request is not charged, as with remoting. Acknowledgements and heartbeats
	// thus never wait for the memory that sends hold.
	freeBytes = 8 << 10
	// freeInLine is how many larger requests of a connection may wait for their turn without being counted.
	freeInLine = 4
	// waitsPerWindow is the memory of a further one, in waiting calls.
	waitsPerWindow = 3
)

// input charges the larger requests of one connection to the listener's budget, one at a time. The budget lets one
// connection exceed it until that holds nothing, which would never happen if its requests overlapped. The methods may
// be called concurrently.
type input struct {
	nc     *listener.Conn
	turn   chan struct{} // capacity 1; its holder uses the account
	inLine atomic.Int32
}

// awaitTurn takes the turn. Meanwhile, the HTTP server holds up to streamWindow bytes of the request.
func (in *input) awaitTurn(ctx context.Context) error {
	defer in.inLine.Add(-1)
	if in.inLine.Add(1) > freeInLine {
		if !in.nc.BeginWait(waitsPerWindow) {
			return errTooManyWaits
		}
		defer in.nc.EndWait(waitsPerWindow)
	}

	select {
	case in.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// frame is one message of a request. It must be released.
type frame struct {
	size, taken, received int
	in                    *input // set while the frame has the turn
	buf                   *[]byte
}

// readFrame reads a message of a call. It returns io.EOF if the stream has ended instead. The result must be released,
// also after an error.
func (x *call) readFrame(limit int) (f *frame, err error) {
	ctx, r, in := x.ctx, x.r.Body, &x.conn.input
	var prefix [messaging.PrefixSize]byte
	if _, err := io.ReadFull(r, prefix[:]); err != nil {
		return nil, err
	}
	f = &frame{}
	if f.size, err = messaging.Size(prefix, limit); err != nil {
		return nil, err
	}

	if f.size <= freeBytes {
		f.buf = buffers.Get(f.size)
		if _, err := io.ReadFull(r, f.bytes()); err != nil {
			return f, errors.Join(messaging.ErrMalformed, err)
		}
		return f, nil
	}
	if err := in.awaitTurn(ctx); err != nil {
		return nil, err
	}
	f.in = in
	if limit == messaging.MaxRequest && f.size > streamWindow { // It is a send.
		x.client.AwaitRoom(ctx, f.size)
	}
	return f, f.readCharged(ctx, r)
}

// readCharged reads the message into a buffer that grows as the bytes arrive.
func (f *frame) readCharged(ctx context.Context, r io.Reader) error {
	account := f.in.nc.Memory
	account.Expect(f.size)
	for f.received < f.size {
		if f.received == f.taken {
			next := min(f.size, max(4*f.received, streamWindow))
			if err := account.Take(ctx, next-f.taken); err != nil {
				return err
			}
			if f.buf == nil {
				f.buf = buffers.Get(next)
			} else {
				f.buf = buffers.Grow(f.buf, next)
			}
			f.taken = next
		}
		n, err := r.Read((*f.buf)[f.received:f.taken])
		f.received += n
		account.Received(n)
		if err != nil && f.received < f.size {
			return errors.Join(messaging.ErrMalformed, err)
		}
	}

	// From now on, the client cannot be blamed for the memory.
	account.Pause(true)
	return nil
}

func (f *frame) bytes() []byte { return (*f.buf)[:f.size] }

// release may be called more than once, and on nil.
func (f *frame) release() {
	if f == nil {
		return
	}
	if f.buf != nil {
		buffers.Put(f.buf)
	}
	if f.in != nil {
		f.in.nc.Memory.Release(f.taken)
		f.in.nc.Memory.Consumed(f.received)
		f.in.nc.Memory.Pause(false)
		<-f.in.turn
	}
	*f = frame{}
}
