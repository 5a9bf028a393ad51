package transport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/work"
)

const (
	readBufferBytes = 64 << 10
	// Frames of up to smallFrame bytes are copied into chunks of chunkBytes. Larger ones are written from their own
	// buffers.
	smallFrame = 4 << 10
	chunkBytes = 32 << 10
	// maxControlQueue limits the queued bytes of frames other than log entries. Entries are limited by
	// MaxInFlightBytes.
	maxControlQueue = 64 << 20
)

// conn is one connection after its handshake. The side that dialed sends requests, and the other side responds.
type conn struct {
	m        *Mux
	nc       net.Conn
	class    connClass
	outbound bool
	control  *conn // on an outbound data connection: the control connection of its link
	peer     hello
	br       *bufio.Reader

	wake     chan struct{} // capacity 1; wakes the writer
	done     chan struct{} // closed by fail
	ctx      context.Context
	cancel   context.CancelFunc
	opened   time.Time
	lastRecv atomic.Int64 // a time.Duration since opened
	inFlight *semaphore.Weighted
	window   int64         // the size of inFlight
	received *atomic.Int64 // bytes of entries from this connection and the other lanes that wait for Raft

	roundTrips roundTrips

	mu        sync.Mutex // guards the fields below
	queue     []*buffer
	queued    int
	open      bool // more small frames may be appended to the queue's last buffer
	lazyArmed bool
	lazyTimer *time.Timer
	lastFlush time.Time
	closing   error // if set, the writer closes the connection after flushing the queue
	err       error // set by fail
	nextID    uint64
	pending   map[uint64]*request

	// Used only by the reader goroutine.
	parts    map[uint64]*appendCall // AppendEntries whose last part has not arrived
	notifies map[uint8]*serialQueue[[]byte]
}

func (m *Mux) newConn(nc net.Conn, class connClass, outbound bool, peer hello) *conn {
	window := min(m.o.MaxInFlightBytes, int64(peer.window))
	c := &conn{
		m: m, nc: nc, class: class, outbound: outbound, peer: peer,
		br: bufio.NewReaderSize(nc, readBufferBytes), wake: make(chan struct{}, 1), done: make(chan struct{}),
		inFlight: semaphore.NewWeighted(window), window: window, pending: map[uint64]*request{},
		parts: map[uint64]*appendCall{}, notifies: map[uint8]*serialQueue[[]byte]{}, received: new(atomic.Int64),
	}
	c.ctx, c.cancel = context.WithCancel(m.ctx)
	c.opened = time.Now()
	return c
}

func (c *conn) markReceived() { c.lastRecv.Store(int64(time.Since(c.opened))) }

// silence returns the time since data last arrived, on the monotonic clock.
func (c *conn) silence(now time.Time) time.Duration {
	return now.Sub(c.opened) - time.Duration(c.lastRecv.Load())
}

func (c *conn) String() string {
	dir := "from"
	if c.outbound {
		dir = "to"
	}
	return fmt.Sprintf("%s connection %s broker %d", c.class, dir, c.peer.node)
}

// fail closes the connection and fails all pending requests with err. Only the first call has an effect.
func (c *conn) fail(err error) {
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return
	}
	c.err = err
	pending := c.pending
	c.pending = nil
	queue := c.queue
	c.queue, c.queued, c.open = nil, 0, false
	if c.lazyTimer != nil {
		c.lazyTimer.Stop()
	}
	close(c.done)
	c.mu.Unlock()
	c.cancel()
	_ = c.nc.Close()
	for _, b := range queue {
		b.free()
	}
	lost := fmt.Errorf("%w: %s: %w", ErrDisconnected, c, err)
	for _, r := range pending {
		r.release(c, true)
		r.done(header{}, nil, nil, lost)
	}
}

// bye sends the reason for closing, and closes the connection when it is written or after 300 ms.
func (c *conn) bye(err error) {
	text := err.Error()
	text = text[:min(len(text), 1000)]
	c.mu.Lock()
	if c.err != nil || c.closing != nil {
		c.mu.Unlock()
		return
	}
	c.mu.Unlock()
	_ = c.send(header{typ: frameBye}, []byte(text))
	c.mu.Lock()
	c.closing = err
	c.mu.Unlock()
	c.signal()
	timer := time.AfterFunc(300*time.Millisecond, func() { c.fail(err) })
	context.AfterFunc(c.ctx, func() { timer.Stop() })
}

func (c *conn) signal() {
	work.Signal(c.wake)
}

// send queues a small frame, copying body. A frame with flagLazy may be delayed to be batched with others.
func (c *conn) send(h header, body []byte) error {
	h.length = uint32(len(body))
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.roomLocked(headerSize + len(body)); err != nil {
		return err
	}
	b := c.chunkLocked(headerSize + len(body))
	b.b = appendHeader(b.b, h)
	b.b = append(b.b, body...)
	c.queuedLocked(headerSize+len(body), h.lazy())
	return nil
}

// sendBuffer queues a complete frame. It takes ownership of the buffer, even on error.
func (c *conn) sendBuffer(b *buffer) error {
	setLength(b.b)
	c.mu.Lock()
	defer c.mu.Unlock()
	n := len(b.b)
	if err := c.roomLocked(n); err != nil {
		b.free()
		return err
	}
	lazy := b.b[5]&flagLazy != 0
	if n <= smallFrame {
		chunk := c.chunkLocked(n)
		chunk.b = append(chunk.b, b.b...)
		b.free()
	} else {
		c.queue, c.open = append(c.queue, b), false
	}
	c.queuedLocked(n, lazy)
	return nil
}

// sendPayload queues a frame whose body is prefix and payload, and counts it in the pool unless that is nil. A payload
// above memory.Large is not copied, and must not be modified afterwards.
func (c *conn) sendPayload(h header, prefix, payload []byte, pool *memory.Pool) error {
	h.length = uint32(len(prefix) + len(payload))
	size := headerSize + int(h.length)
	if len(payload) <= memory.Large {
		b := newBuffer(size)
		b.b = append(append(appendHeader(b.b, h), prefix...), payload...)
		return c.sendBuffer(b.countIn(pool))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.roomLocked(size); err != nil {
		return err
	}
	head, body := &buffer{b: append(appendHeader(nil, h), prefix...)}, &buffer{b: payload}
	c.queue, c.open = append(c.queue, head, body.countIn(pool)), false
	c.queuedLocked(size, false)
	return nil
}

func (c *conn) roomLocked(n int) error {
	if c.err != nil {
		return fmt.Errorf("%w: %s: %w", ErrDisconnected, c, c.err)
	}
	if c.queued > 0 && c.queued+n > maxControlQueue+int(c.m.o.MaxInFlightBytes) {
		return fmt.Errorf("%w: %d bytes wait on the %s", ErrOverloaded, c.queued, c)
	}
	return nil
}

func (c *conn) chunkLocked(n int) *buffer {
	if c.open {
		if b := c.queue[len(c.queue)-1]; cap(b.b)-len(b.b) >= n {
			return b
		}
	}
	size := chunkBytes
	if len(c.queue) == 0 {
		size = 1 << 10 // most writes are a frame or two
	}
	b := newBuffer(max(n, size))
	c.queue, c.open = append(c.queue, b), true
	return b
}

func (c *conn) queuedLocked(n int, lazy bool) {
	c.queued += n
	if !lazy {
		c.signal()
		return
	}
	if c.lazyArmed {
		return
	}
	wait := c.m.o.Heartbeat - time.Since(c.lastFlush)
	if wait <= 0 {
		c.signal()
		return
	}
	c.lazyArmed = true
	if c.lazyTimer == nil {
		c.lazyTimer = time.AfterFunc(wait, c.signal)
	} else {
		c.lazyTimer.Reset(wait)
	}
}

// write is the writer goroutine. It writes everything that is queued in one system call.
func (c *conn) write() {
	var list []*buffer
	var vec net.Buffers
	for {
		select {
		case <-c.wake:
		case <-c.done:
			return
		}
		// Go runs a woken goroutine first. Yielding lets the other groups of the same burst queue their frames.
		runtime.Gosched()
		for {
			c.mu.Lock()
			if len(c.queue) == 0 || c.err != nil {
				closing := c.closing
				c.mu.Unlock()
				if closing != nil {
					c.fail(closing)
				}
				break
			}
			list, c.queue = c.queue, list[:0]
			c.open, c.queued = false, 0
			c.lazyArmed = false
			if c.lazyTimer != nil {
				c.lazyTimer.Stop()
			}
			c.lastFlush = time.Now()
			c.mu.Unlock()

			var err error
			var sent int64
			if len(list) == 1 {
				var n int
				n, err = c.nc.Write(list[0].b)
				sent = int64(n)
			} else {
				vec = vec[:0]
				for _, b := range list {
					vec = append(vec, b.b)
				}
				if e, ok := c.nc.(*encrypted); ok {
					sent, err = e.writeAll(vec)
				} else {
					rest := vec // WriteTo consumes the slice
					sent, err = rest.WriteTo(c.nc)
				}
				clear(vec)
			}
			c.m.counts.sent[c.class].Add(uint64(sent))
			for i, b := range list {
				b.free()
				list[i] = nil
			}
			if err != nil {
				c.fail(err)
				return
			}
		}
	}
}

// read is the reader's loop. It ends with the connection.
func (c *conn) read() error {
	var hb [headerSize]byte
	for {
		if _, err := io.ReadFull(c.br, hb[:]); err != nil {
			return err
		}
		c.markReceived()
		h, err := parseHeader(hb[:], c.m.o.MaxFrameBytes)
		if err != nil {
			return err
		}
		n := int(h.length)
		c.m.counts.received[c.class].Add(uint64(headerSize + n))
		if n <= smallFrame && !(h.typ == frameAppend && n > appendPartSize) {
			body, err := c.br.Peek(n)
			if err != nil {
				return err
			}
			if err := c.dispatch(h, body, nil); err != nil {
				return err
			}
			if _, err := c.br.Discard(n); err != nil {
				return err
			}
			continue
		}
		buf, err := c.readBody(h)
		if err != nil {
			return err
		}
		if err := c.dispatch(h, buf.b, buf); err != nil {
			return err
		}
	}
}

// readBody reads a large body. The buffer grows with the bytes received, not with the length that the header claims.
func (c *conn) readBody(h header) (*buffer, error) {
	// A caller keeps its answer, which would drain the pools and waste up to half of each buffer.
	allocate := newBuffer
	if h.typ == frameCallAnswer {
		allocate = newExactBuffer
	}

	n := int(h.length)
	buf := allocate(min(n, 1<<maxBufferBits))
	for len(buf.b) < n {
		if len(buf.b) == cap(buf.b) {
			bigger := newBuffer(min(n, 10*cap(buf.b)))
			bigger.b = append(bigger.b, buf.b...)
			buf.free()
			buf = bigger
		}
		from := len(buf.b)
		buf.b = buf.b[:min(n, cap(buf.b))]
		if _, err := io.ReadFull(c.br, buf.b[from:]); err != nil {
			buf.free()
			return nil, err
		}
		c.markReceived()
	}
	return buf, nil
}

// byeError is the other side's reason to close.
type byeError struct{ text string }

func (e *byeError) Error() string { return "closed by the other side: " + e.text }

// dispatch handles one frame on the reader goroutine, and must not block. If buf is nil, body is valid only during the
// call. Otherwise dispatch takes ownership of buf.
func (c *conn) dispatch(h header, body []byte, buf *buffer) error {
	switch h.typ {
	case framePing:
		if err := sameCluster(c.m.o.Node, c.m.o.ClusterID(), c.peer.node, string(body)); err != nil {
			return err
		}
		_ = c.send(header{typ: framePong, id: h.id}, nil)
		return nil
	case framePong:
		c.notePong(h.id)
		return nil
	case frameBye:
		return &byeError{text: string(body)}
	case frameRefusal, framePartDone, frameAppendAnswer, frameHeartbeatAnswer, frameVoteAnswer, framePreVoteAnswer,
		frameTimeoutNowAnswer, frameCallAnswer:
		if !c.outbound {
			return fmt.Errorf("%w: an answer (type %d) on a connection of the asking side", errMalformed, h.typ)
		}
		return c.answer(h, body, buf)
	}
	if c.outbound {
		return fmt.Errorf("%w: a request (type %d) from the answering side", errMalformed, h.typ)
	}
	return c.m.serve(c, h, body, buf)
}

// request is an outgoing request that awaits its response.
type request struct {
	expect   frameType
	timeout  time.Duration
	deadline time.Time
	parts    []sentPart // unacknowledged parts, oldest first
	follower *follower  // set only for an AppendEntries
	term     uint64     // set only for an AppendEntries
	refused  bool       // a part was rejected, which fails the request
	// done is called once and must not block. If buf is nil, body is valid only during the call. Otherwise the function
	// takes ownership of buf.
	done func(h header, body []byte, buf *buffer, err error)
}

// sentPart is a part of an AppendEntries in flight.
type sentPart struct {
	bytes  int64  // taken from the follower's window
	shared int64  // taken from the connection's window
	end    uint64 // index of its last entry
}

func (p sentPart) release(c *conn, f *follower) {
	c.inFlight.Release(p.shared)
	f.inFlight.Release(p.bytes)
}

// release returns the window space of the oldest part, or of all parts.
func (r *request) release(c *conn, all bool) {
	for len(r.parts) > 0 {
		r.parts[0].release(c, r.follower)
		r.parts = r.parts[1:]
		if !all {
			return
		}
	}
}

// register adds a pending request and returns its ID.
func (c *conn) register(r *request) (uint64, error) {
	r.deadline = time.Now().Add(r.timeout)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return 0, fmt.Errorf("%w: %s: %w", ErrDisconnected, c, c.err)
	}
	c.nextID++
	c.pending[c.nextID] = r
	return c.nextID, nil
}

// extend restarts the timeout of a request that is waiting for the throttle, unless it has unacknowledged parts.
func (c *conn) extend(id uint64, r *request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending[id] == r && len(r.parts) == 0 {
		r.deadline = time.Now().Add(r.timeout)
	}
}

// forget removes a pending request. It returns false if the request's callback has been or will be called.
func (c *conn) forget(id uint64) bool {
	c.mu.Lock()
	r, ok := c.pending[id]
	delete(c.pending, id)
	c.mu.Unlock()
	if ok {
		r.release(c, true)
	}
	return ok
}

func (c *conn) answer(h header, body []byte, buf *buffer) error {
	if h.flags&flagViaData != 0 && c.control != nil {
		c = c.control // the call is registered on the control connection
	}
	c.mu.Lock()
	r, ok := c.pending[h.id]
	if ok && h.typ == framePartDone {
		r.deadline = time.Now().Add(r.timeout)
		held := uint64(0)
		if h.flags&flagPartHeld != 0 && len(r.parts) > 0 {
			held = r.parts[0].end
		}
		r.refused = r.refused || h.flags&flagPartRefused != 0
		r.release(c, false)
		c.mu.Unlock()
		if held > 0 {
			r.follower.matched(r.term, held)
		}
		return nil
	}
	delete(c.pending, h.id)
	c.mu.Unlock()
	if !ok { // timed out or abandoned
		buf.free()
		return nil
	}
	r.release(c, true)
	switch h.typ {
	case r.expect:
		r.done(h, body, buf, nil)
	case frameRefusal:
		r.done(h, nil, nil, &RemoteError{Node: c.peer.node, Code: h.kind, Msg: string(body)})
		buf.free()
	default:
		err := fmt.Errorf("%w: answer of type %d, expected %d", errMalformed, h.typ, r.expect)
		r.done(h, nil, nil, err)
		return err
	}
	return nil
}

// expire fails the requests that have timed out.
func (c *conn) expire(now time.Time) {
	var late []*request
	c.mu.Lock()
	for id, r := range c.pending {
		if now.After(r.deadline) {
			late = append(late, r)
			delete(c.pending, id)
		}
	}
	c.mu.Unlock()
	c.m.counts.timeouts.Add(uint64(len(late)))
	for _, r := range late {
		if len(r.parts) > 0 {
			r.follower.probing.Store(true)
		}
		r.release(c, true)
		r.done(header{}, nil, nil, fmt.Errorf("%w: %s, %v", ErrTimeout, c, r.timeout))
	}
}

// refuse answers a request with an error.
func (c *conn) refuse(h header, err error) {
	if errors.Is(err, ErrOverloaded) {
		c.m.counts.overloads.Add(1)
	}
	text := err.Error()
	_ = c.send(header{typ: frameRefusal, id: h.id, kind: uint8(codeOf(err)), flags: h.flags & flagLazy},
		[]byte(text[:min(len(text), 2000)]))
}

// silenceLimit is longer for an election connection, because TCP needs a timeout to repair each loss on an idle
// connection. The other connections of the link detect a host that has vanished.
func (c *conn) silenceLimit() time.Duration {
	if c.class == classElection {
		return 3 * c.m.o.SilenceTimeout
	}
	return c.m.o.SilenceTimeout
}

var errSilence = errors.New("no data received for too long")
