package transport

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/memory"
)

// The windows of a broker with ample memory.
const (
	largestWindow         = 64 << 20
	largestFollowerWindow = 16 << 20
)

// nextPart encodes the first n of the entries, and waits for the throttle and for space in the windows.
//
// The size of a part is known only after it was read. Thousands of groups may be waiting for a broker that catches up,
// so a part stays in memory meanwhile only if there is plenty. Otherwise it is read again.
func (e *Endpoint) nextPart(
	c *conn, f *follower, pace *throttledAppend, h header, part appendPart, entries []*raft.Log,
) (buf *buffer, n int, space sentPart, err error) {
	if err := pace.wait(pace.limit(e.estimate(len(entries)))); err != nil {
		return nil, 0, space, err
	}
	pool, maxBytes := &e.m.o.Memory.Sending, pace.limit(e.m.o.MaxPartBytes)
	reserved := int64(e.m.o.MaxPartBytes)
	if e.replica&ControllerBit != 0 {
		pool.Add(reserved)
	} else if pool.Acquire(e.ctx, reserved) != nil {
		return nil, 0, space, ErrClosed
	}
	buf, n, err = e.encodePart(h, part, entries, maxBytes)
	if err != nil {
		pool.Release(reserved)
		return nil, 0, space, fmt.Errorf("encode entries from %d: %w", entries[0].Index, err)
	}
	size, kept := len(buf.b), int64(cap(buf.b))
	space = e.spaceFor(c, f, size)
	ready := pace == nil && space.tryAcquire(c, f)
	switch {
	case ready || kept <= memory.Small:
	case pool.Used()+kept < pool.Limit()/4: // waiting parts must not fill the pool, even after the budget has shrunk it
		pool.Add(kept)
		defer pool.Release(kept)
	default:
		buf.free()
		buf = nil
	}
	pool.Release(reserved)
	if ready {
		return buf, n, space, nil
	}
	// Wait for the throttle again. The estimate may have been too low, or one entry may exceed what it allows at once.
	if err = pace.wait(size); err == nil {
		err = e.awaitSpace(c, f, &space)
	}
	if err != nil {
		buf.free()
		return nil, 0, space, err
	}
	if buf == nil {
		if buf, n, err = e.encodePart(h, part, entries[:n], maxBytes); err != nil {
			space.release(c, f)
		}
	}
	return buf, n, space, err
}

// spaceFor returns the space that a part needs in the windows.
func (e *Endpoint) spaceFor(c *conn, f *follower, size int) sentPart {
	// One follower gets at most half of the connection's window. If the peer has lowered that, each byte counts more.
	own := e.m.o.MaxFollowerBytes
	agreed := max(1, min(own, c.window/2))
	space := sentPart{bytes: min(int64(size), agreed) * own / agreed, shared: min(int64(size), c.window)}
	if f.probing.Load() {
		space.bytes = e.m.o.MaxFollowerBytes // the whole window, so that only one part is in flight
	}
	if e.replica&ControllerBit != 0 {
		space.shared = 0
	}
	return space
}

// tryAcquire takes the space if both windows have it.
func (p sentPart) tryAcquire(c *conn, f *follower) bool {
	if !f.inFlight.TryAcquire(p.bytes) {
		return false
	}
	if !c.inFlight.TryAcquire(p.shared) {
		f.inFlight.Release(p.bytes)
		return false
	}
	return true
}

// awaitSpace takes the space when the windows have it. A small part, such as an acknowledgement or a committed offset,
// does not wait for the large parts of other groups.
func (e *Endpoint) awaitSpace(c *conn, f *follower, space *sentPart) error {
	if f.inFlight.Acquire(e.ctx, space.bytes) != nil {
		return ErrClosed
	}
	if space.shared <= smallFrame {
		space.shared = 0
	} else if c.inFlight.Acquire(c.ctx, space.shared) != nil {
		f.inFlight.Release(space.bytes)
		return fmt.Errorf("%w: %s", ErrDisconnected, c)
	}
	return nil
}

// hold accounts for n bytes of received entries. It fails if too many bytes are waiting for Raft, which happens when
// leaders resend after a timeout. A part within its sender's windows passes a full pool, because Raft would repeat the
// whole request after a pause, and might never get further.
func (e *Endpoint) hold(c *conn, n int64) error {
	window, followerWindow := e.m.o.MaxInFlightBytes, e.m.o.MaxFollowerBytes
	if own := e.received.Add(n); own > 2*followerWindow && own > n {
		e.received.Add(-n)
		return fmt.Errorf("%w: replica %s holds %d bytes of received entries", ErrOverloaded, e.addr, own-n)
	}
	pool := &e.m.o.Memory.Receiving
	expected := c.received.Load() < window || n <= smallFrame
	if e.replica&ControllerBit != 0 || (expected && pool.Used() < pool.Limit()+2*largestWindow) {
		pool.Add(n)
	} else if !pool.TryAcquire(n) {
		e.received.Add(-n)
		return fmt.Errorf("%w: broker %d holds %d bytes of received entries", ErrOverloaded, e.m.o.Node, pool.Used())
	}
	c.received.Add(n)
	return nil
}

func (e *Endpoint) releaseReceived(c *conn, n int64) {
	e.received.Add(-n)
	c.received.Add(-n)
	e.m.o.Memory.Receiving.Release(n)
}
