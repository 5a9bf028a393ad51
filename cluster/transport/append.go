package transport

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// sendAppend encodes and queues an AppendEntries in one or more parts, and blocks while too many bytes are in flight.
// Unless sendAppend returns an error, the connection's reader calls the callback done exactly once. The callback must
// not block. The argument lazy says that nothing waits for the response.
func (e *Endpoint) sendAppend(
	c *conn, t *target, q *raft.AppendEntriesRequest, lazy bool, done func(raft.AppendEntriesResponse, error),
) (uint64, error) {
	f := t.follower
	f.sent(q.Term, e.group.LastIndex(), time.Now())
	pace := e.throttleAppend(c, t, q)
	defer pace.close()
	if err := pace.wait(pace.limit(e.estimate(len(q.Entries)))); err != nil { // wait before the request's timeout starts
		return 0, err
	}
	end := lastEntry(q)
	req := &request{
		expect: frameAppendAnswer, timeout: e.m.o.AppendTimeout, follower: f, term: q.Term,
		done: func(_ header, body []byte, _ *buffer, err error) {
			var resp raft.AppendEntriesResponse
			if err == nil {
				err = parseAppendAnswer(body, &resp)
			}
			if err == nil {
				f.answered(q.Term, end, resp.Success)
			}
			done(resp, err)
		},
	}
	id, err := c.register(req)
	if err != nil {
		return 0, err
	}
	part := appendPart{route: t.route, term: q.Term, prevIndex: q.PrevLogEntry, prevTerm: q.PrevLogTerm, commit: q.LeaderCommitIndex}
	h := header{typ: frameAppend, kind: uint8(q.ProtocolVersion), id: id}
	if len(q.Entries) == 0 {
		// The request carries only a commit index, so it may be delayed and batched with other frames, unless something
		// waits for it. Outside a pipeline the next entries do, and changes of the metadata wait for the controller's.
		h.flags = flagLastPart
		if lazy && e.replica&ControllerBit == 0 {
			h.flags |= flagLazy
		}
		var b [appendPartSize]byte
		if err := c.send(h, appendAppendPart(b[:0], part)); err != nil {
			return id, e.abort(c, id, err)
		}
		return id, nil
	}
	if pace != nil {
		pace.keep = func() { c.extend(id, req) }
	}
	// The function finish sends an empty last part, because the receiver responds only after the last part.
	finish := func() error {
		h.flags, part.count = flagLastPart, 0
		return c.send(h, appendAppendPart(nil, part))
	}
	for rest, first := q.Entries, true; len(rest) > 0; first = false {
		abandon := func(err error) (uint64, error) {
			c.forget(id) // unregister first, because the last part triggers a response
			if !first {
				_ = finish()
			}
			return id, e.abort(c, id, err)
		}
		buf, n, space, err := e.nextPart(c, f, pace, h, part, rest)
		if err != nil {
			return abandon(err)
		}
		last := rest[n-1]
		rest = rest[n:]
		if len(rest) == 0 {
			buf.b[5] |= flagLastPart
		}
		pace.sent(len(buf.b))
		space.end = last.Index
		err = e.sendPart(c, f, id, req, buf, space)
		if errors.Is(err, errRefused) { // the remaining parts would be rejected too
			if err = finish(); err == nil {
				return id, nil
			}
		}
		if err != nil {
			return abandon(err)
		}
		part.prevIndex, part.prevTerm = last.Index, last.Term
	}
	return id, nil
}

// lastEntry returns the index up to which a follower that accepts q has the leader's log.
func lastEntry(q *raft.AppendEntriesRequest) uint64 { return q.PrevLogEntry + uint64(len(q.Entries)) }

// abort unregisters a request and returns err. If the connection failed first, the request's callback has already been
// called. Callers of sendAppend ignore that callback when they get an error.
func (e *Endpoint) abort(c *conn, id uint64, err error) error {
	c.forget(id)
	return err
}

// estimate predicts the size of a frame with n entries, limited to one part.
func (e *Endpoint) estimate(n int) int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return min(e.entrySize*n*9/8, e.m.o.MaxPartBytes) + headerSize + appendPartSize + 64
}

// peakDecay is the divisor by which the peak size of parts decays. A peak of 1 MiB is halved after 177 smaller parts.
const peakDecay = 256

// room returns the capacity of the buffer into which n entries are read. The average alone would be too small for each
// large entry of a log that also has small ones, such as a queue's messages and acknowledgements.
func (e *Endpoint) room(n int) int {
	e.mu.Lock()
	peak := e.peakPart
	e.mu.Unlock()
	return max(e.estimate(n), peak*9/8)
}

// encodePart encodes up to maxBytes of entries, and at least one.
func (e *Endpoint) encodePart(h header, part appendPart, entries []*raft.Log, maxBytes int) (*buffer, int, error) {
	const head = headerSize + appendPartSize
	buf := newBuffer(min(e.room(len(entries)), maxBytes+head+64))
	out, n, err := e.group.EncodeEntries(buf.b[:head], entries, maxBytes)
	if err == nil && (n < 1 || n > len(entries) || len(out) <= head) {
		err = fmt.Errorf("%d of %d entries in %d bytes", n, len(entries), len(out)-head)
	}
	if err == nil && len(out)-headerSize > e.m.o.MaxFrameBytes {
		err = fmt.Errorf("%w: %d bytes of entries, the limit is %d", ErrTooLarge, len(out), e.m.o.MaxFrameBytes)
	}
	if err != nil {
		buf.free()
		return nil, 0, err
	}
	if cap(out) != cap(buf.b) {
		buf.free() // the pooled buffer was too small, so EncodeEntries allocated another
		buf = &buffer{}
	}
	buf.b = out
	part.count = uint32(n)
	e.m.o.Witness.Replicated()
	_ = appendAppendPart(appendHeader(buf.b[:0], h), part)
	e.mu.Lock()
	e.entrySize = (7*e.entrySize + (len(out)-head)/n) / 8
	e.peakPart = max(len(out), e.peakPart-e.peakPart/peakDecay)
	e.mu.Unlock()
	return buf.fit(), n, nil
}

// sendPart queues one part of an AppendEntries, which has its space in the windows. It returns errRefused if an earlier
// part was rejected.
func (e *Endpoint) sendPart(c *conn, f *follower, id uint64, req *request, buf *buffer, part sentPart) error {
	c.mu.Lock()
	known, refused := c.pending[id] == req, req.refused
	if known && !refused {
		req.parts = append(req.parts, part)
		req.deadline = time.Now().Add(req.timeout)
	}
	c.mu.Unlock()
	if known && !refused {
		return c.sendBuffer(buf)
	}
	part.release(c, f)
	buf.free()
	if known {
		return errRefused
	}
	return fmt.Errorf("%w: %s", ErrDisconnected, c)
}

var errRefused = errors.New("transport: the follower refused entries")
