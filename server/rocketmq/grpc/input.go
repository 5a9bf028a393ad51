package grpc

import (
	"context"
	"errors"
	"io"

	"github.com/balsa-broker/balsa/internal/buffers"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/listener"
)

// freeBytes is the size up to which a request is not charged, as with remoting. Acknowledgements and heartbeats thus
// never wait for the memory that sends hold.
const freeBytes = 8 << 10

// input charges the requests of one connection to the listener's budget. Its methods may be called concurrently.
type input struct {
	account *listener.Account
	// large is held from the read of a request above streamWindow to its release. A connection thereby has only one
	// in the budget, as with the other protocols. Its capacity is 1.
	large chan struct{}

	mu                 iolock.Mutex // guards the account and the following fields; held during a wait for memory
	arriving, complete int          // requests
}

// await returns when no request waits for memory.
func (in *input) await() {
	in.mu.Lock()
	defer in.mu.Unlock()
}

// count changes the numbers of requests. If all are complete, the client cannot be blamed for the memory that they
// hold.
func (in *input) count(arriving, complete int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.arriving += arriving
	in.complete += complete
	in.account.Pause(in.arriving == 0 && in.complete > 0)
}

func (in *input) take(ctx context.Context, n int) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.account.Take(ctx, n)
}

// frame is one message of a request. It must be released.
type frame struct {
	in          *input
	size, taken int
	complete    bool
	large       bool // it holds input.large
	buf         *[]byte
}

// begin reads the prefix of a frame, and charges what can arrive before rest is called. It returns io.EOF if the stream
// has ended instead.
func (in *input) begin(ctx context.Context, r io.Reader, limit int) (*frame, error) {
	var prefix [messaging.PrefixSize]byte
	if _, err := io.ReadFull(r, prefix[:]); err != nil {
		return nil, err
	}
	size, err := messaging.Size(prefix, limit)
	if err != nil {
		return nil, err
	}

	f := &frame{in: in, size: size, taken: min(size, streamWindow)}
	if size <= freeBytes {
		return f, nil
	}
	if err := in.take(ctx, f.taken); err != nil {
		return nil, err
	}
	in.count(1, 0)
	return f, nil
}

// rest reads the message into a buffer that grows as the bytes arrive.
func (f *frame) rest(ctx context.Context, r io.Reader) ([]byte, error) {
	in := f.in
	if f.size <= freeBytes {
		f.buf = buffers.Get(f.size)
		if _, err := io.ReadFull(r, (*f.buf)[:f.size]); err != nil {
			return nil, errors.Join(messaging.ErrMalformed, err)
		}
		return (*f.buf)[:f.size], nil
	}

	if f.size > f.taken {
		select {
		case in.large <- struct{}{}:
			f.large = true
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		in.account.Expect(f.size)
	}

	f.buf = buffers.Get(f.taken)
	for have := 0; have < f.size; {
		if have == f.taken {
			next := min(f.size, 4*have)
			if err := in.take(ctx, next-f.taken); err != nil {
				return nil, err
			}
			f.buf, f.taken = buffers.Grow(f.buf, next), next
		}
		n, err := r.Read((*f.buf)[have:f.taken])
		have += n
		in.account.Received(n)
		if err != nil && have < f.size {
			return nil, errors.Join(messaging.ErrMalformed, err)
		}
	}

	f.complete = true
	in.count(-1, 1)
	return (*f.buf)[:f.size], nil
}

// release may be called more than once, and on nil.
func (f *frame) release() {
	if f == nil || f.in == nil {
		return
	}
	in := f.in
	f.in = nil
	buffers.Put(f.buf)
	if f.size <= freeBytes {
		return
	}

	in.account.Release(f.taken)
	if f.large {
		<-in.large
	}
	if f.complete {
		in.account.Consumed(f.size)
		in.count(0, -1)
	} else {
		in.count(-1, 0)
	}
}
