package transport

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// sendAppend encodes and queues an AppendEntries in one or more parts, and blocks while too many bytes are in flight.
// Unless sendAppend returns an error, the connection's reader calls the callback done exactly once. The callback must
// not block. The argument pipelined says that Raft does not wait for the response before it sends more.
func (e *Endpoint) sendAppend(
	c *conn, t *target, q *raft.AppendEntriesRequest, pipelined bool, done func(raft.AppendEntriesResponse, error),
) (uint64, error) {
	f := t.follower
	f.sent(q.Term, e.group.LastIndex(), time.Now())
	pace := e.throttleAppend(c, t, q)
	defer pace.close()
	if err := pace.wait(pace.limit(e.estimate(len(q.Entries)))); err != nil { // wait before the request's timeout starts
		return 0, err
	}
	end := q.PrevLogEntry + uint64(len(q.Entries))
	req := &request{
		expect: frameAppendAnswer, timeout: e.m.o.AppendTimeout, follower: f, term: q.Term,
		done: func(_ header, body []byte, _ *buffer, err error) {
			var resp raft.AppendEntriesResponse
			if err == nil {
				err = parseAppendAnswer(body, &resp)
			}
			if err == nil {
				f.probing.Store(!resp.Success)
			}
			if err == nil && resp.Success {
				f.matched(q.Term, end)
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
		if pipelined && e.replica&ControllerBit == 0 {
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
		buf, n, err := e.pacedPart(pace, h, part, rest)
		if err != nil {
			return abandon(fmt.Errorf("encode entries from %d: %w", rest[0].Index, err))
		}
		last := rest[n-1]
		rest = rest[n:]
		if len(rest) == 0 {
			buf.b[5] |= flagLastPart
		}
		pace.sent(len(buf.b))
		err = e.sendPart(c, f, id, req, buf, last.Index)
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

// abort unregisters a request and returns err. If the connection failed first, the request's callback has already been
// called. Callers of sendAppend ignore that callback when they get an error.
func (e *Endpoint) abort(c *conn, id uint64, err error) error {
	c.forget(id)
	return err
}

// pacedPart encodes the next part, and waits until the throttle allows it to be sent.
func (e *Endpoint) pacedPart(pace *throttledAppend, h header, part appendPart, entries []*raft.Log) (*buffer, int, error) {
	if err := pace.wait(pace.limit(e.estimate(len(entries)))); err != nil {
		return nil, 0, err
	}
	buf, n, err := e.encodePart(h, part, entries, pace.limit(e.m.o.MaxPartBytes))
	if err == nil {
		// Wait again, for the actual size. The estimate may have been too low, or a single entry may be larger than the
		// throttle allows at once.
		if err = pace.wait(len(buf.b)); err != nil {
			buf.free()
		}
	}
	return buf, n, err
}

// estimate predicts the size of a frame with n entries, limited to one part.
func (e *Endpoint) estimate(n int) int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return min(e.entrySize*n*9/8, e.m.o.MaxPartBytes) + headerSize + appendPartSize + 64
}

// encodePart encodes up to maxBytes of entries, and at least one.
func (e *Endpoint) encodePart(h header, part appendPart, entries []*raft.Log, maxBytes int) (*buffer, int, error) {
	size := min(e.estimate(len(entries)), maxBytes+headerSize+appendPartSize+64)
	buf := newBuffer(size)
	const head = headerSize + appendPartSize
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
	_ = appendAppendPart(appendHeader(buf.b[:0], h), part)
	e.mu.Lock()
	e.entrySize = (7*e.entrySize + (len(out)-head)/n) / 8
	e.mu.Unlock()
	return buf, n, nil
}

// sendPart waits for space in the flow control windows, and queues one part of an AppendEntries. The argument end is
// the index of the part's last entry. sendPart returns errRefused if an earlier part was rejected.
func (e *Endpoint) sendPart(c *conn, f *follower, id uint64, req *request, buf *buffer, end uint64) error {
	n := min(int64(len(buf.b)), e.m.o.MaxFollowerBytes, e.m.o.MaxInFlightBytes)
	part := sentPart{bytes: n, shared: n, end: end}
	if f.probing.Load() {
		part.bytes = e.m.o.MaxFollowerBytes // the whole window, so that only one part is in flight
	}
	if err := f.inFlight.Acquire(e.ctx, part.bytes); err != nil {
		buf.free()
		return ErrClosed
	}
	if e.replica&ControllerBit != 0 {
		part.shared = 0
	} else if err := c.inFlight.Acquire(c.ctx, n); err != nil {
		f.inFlight.Release(part.bytes)
		buf.free()
		return fmt.Errorf("%w: %s", ErrDisconnected, c)
	}
	c.mu.Lock()
	known, refused := c.pending[id] == req, req.refused
	if known && !refused {
		req.parts = append(req.parts, part)
		req.deadline = time.Now().Add(req.timeout).UnixNano()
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

// errPipeline means that a request of the pipeline failed. Raft then falls back to single requests.
var errPipeline = errors.New("transport: pipeline broken")

// errBehind makes Raft stop pipelining to a follower that is far behind. In a pipeline, Raft sends at most 256 entries
// each time the leader appends an entry or CommitTimeout passes, so catching up would take minutes. Without a pipeline,
// Raft sends one request after another until the follower has caught up.
var errBehind = errors.New("transport: the follower is too far behind for a pipeline")

// behindEntries is the lag that causes errBehind. It exceeds the leader's in-flight limit, so normal load stays in the
// pipeline.
const behindEntries = 512

// pipeline implements raft.AppendPipeline on one connection.
//
// Only the follower's actual responses are sent on the Consumer channel, because Raft treats anything on that channel
// as contact with the follower and extends the leader's lease. After an error the next AppendEntries fails, and Raft
// leaves the pipeline.
//
// Raft sends an empty AppendEntries after each CommitTimeout. If such a request carries no new information, it is
// dropped without a response, except once per Options.Repeat. Heartbeats already show that the follower is alive.
type pipeline struct {
	e     *Endpoint
	c     *conn
	t     *target
	slots chan struct{} // one per request in flight
	out   chan raft.AppendFuture

	mu           sync.Mutex // guards the fields below
	err          error
	followerView followerView
	closed       chan struct{}
}

// followerView is what the follower has acknowledged: the index up to which its log matches the leader's (end), and the
// commit index that it knows (commit).
type followerView struct {
	end, commit uint64
	at          time.Time // when the acknowledged request was sent
}

// AppendEntriesPipeline implements raft.Transport.
func (e *Endpoint) AppendEntriesPipeline(_ raft.ServerID, a raft.ServerAddress) (raft.AppendPipeline, error) {
	t, err := e.target(a)
	if err != nil {
		return nil, err
	}
	l, err := e.await(t.peer)
	if err != nil {
		return nil, err
	}
	return &pipeline{
		e: e, c: l.data, t: t, slots: make(chan struct{}, e.m.o.Window), closed: make(chan struct{}),
		out: make(chan raft.AppendFuture, 2*e.m.o.Window),
	}, nil
}

// AppendEntries waits while the window is full.
func (p *pipeline) AppendEntries(q *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if p.e.group.Stalled() {
		return nil, ErrStalled
	}
	if p.e.group.LastIndex() > q.PrevLogEntry+uint64(len(q.Entries))+behindEntries {
		return nil, errBehind
	}
	if p.nothingNew(q) {
		return droppedAppend(q, resp), nil
	}
	select {
	case p.slots <- struct{}{}:
	default:
		select {
		case p.slots <- struct{}{}:
		case <-p.closed:
			return nil, raft.ErrPipelineShutdown
		case <-p.c.done:
			return nil, fmt.Errorf("%w: %s", ErrDisconnected, p.c)
		case <-p.e.ctx.Done():
			return nil, ErrClosed
		}
	}
	// The channel p.out has room for two windows of responses: one for the requests in flight, and one for responses
	// that Raft has not consumed yet.
	for len(p.out) >= p.e.m.o.Window && p.failed() == nil {
		select {
		case <-time.After(time.Millisecond):
		case <-p.closed:
			return nil, raft.ErrPipelineShutdown
		case <-p.c.done:
			return nil, fmt.Errorf("%w: %s", ErrDisconnected, p.c)
		case <-p.e.ctx.Done():
			return nil, ErrClosed
		}
	}
	if err := p.failed(); err != nil {
		<-p.slots
		return nil, err
	}
	f := &appendFuture{start: time.Now(), req: q, resp: resp, done: make(chan struct{})}
	finish := func(r raft.AppendEntriesResponse, err error) { p.finish(f, r, err) }
	if _, err := p.e.sendAppend(p.c, p.t, q, true, finish); err != nil {
		p.fail(err)
		return nil, err
	}
	return f, nil
}

// nothingNew reports whether the follower has recently acknowledged an equivalent request on this pipeline.
func (p *pipeline) nothingNew(q *raft.AppendEntriesRequest) bool {
	if len(q.Entries) > 0 || p.c.ctx.Err() != nil || p.e.ctx.Err() != nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err == nil && q.PrevLogEntry == p.followerView.end && q.LeaderCommitIndex <= p.followerView.commit &&
		time.Since(p.followerView.at) < p.e.m.o.Repeat
}

func (p *pipeline) failed() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

func (p *pipeline) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = fmt.Errorf("%w: %w", errPipeline, err)
	}
}

func (p *pipeline) finish(f *appendFuture, r raft.AppendEntriesResponse, err error) {
	if err != nil {
		p.fail(err)
		f.err = err
	} else {
		*f.resp = r
		if !r.Success || r.Term > f.req.Term { // Raft reads no answer after this one
			p.fail(errRefused)
		}
		if r.Success {
			end := f.req.PrevLogEntry + uint64(len(f.req.Entries))
			p.mu.Lock()
			p.followerView = followerView{end: end, commit: min(f.req.LeaderCommitIndex, end), at: f.start}
			p.mu.Unlock()
		}
	}
	close(f.done)
	if err == nil {
		p.out <- f // never blocks, because AppendEntries leaves room in the channel
	}
	<-p.slots
}

func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.out }

// Close abandons the requests in flight. Their responses are dropped.
func (p *pipeline) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.closed:
	default:
		close(p.closed)
	}
	return nil
}

type appendFuture struct {
	start time.Time
	req   *raft.AppendEntriesRequest
	resp  *raft.AppendEntriesResponse
	done  chan struct{}
	err   error
}

// errDropped is the result of a request that was not sent because it carried nothing new. Raft never sees it, because
// it reads only futures that arrive on Consumer.
var errDropped = errors.New("transport: nothing new to tell")

func droppedAppend(q *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) raft.AppendFuture {
	f := &appendFuture{start: time.Now(), req: q, resp: resp, done: make(chan struct{}), err: errDropped}
	close(f.done)
	return f
}

func (f *appendFuture) Error() error {
	<-f.done
	return f.err
}
func (f *appendFuture) Start() time.Time                      { return f.start }
func (f *appendFuture) Request() *raft.AppendEntriesRequest   { return f.req }
func (f *appendFuture) Response() *raft.AppendEntriesResponse { return f.resp }
