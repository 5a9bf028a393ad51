package transport

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
)

// callSize is the size of the field that begins a call's body. The field holds the timeout in milliseconds, or 0 for no
// timeout. Responses and notifications contain only the payload.
const callSize = 4

// bigCall is the size above which requests and responses use the data connection, so that they do not delay heartbeats.
const bigCall = 64 << 10

// maxPendingNotifies limits the notifications that wait for the first attempt to dial a peer.
const maxPendingNotifies = 256

// maxQueuedNotifies limits the received notifications that wait for their handler, per connection and kind.
const maxQueuedNotifies = 1024

// Call sends a request to a broker, which may be this one, and waits for the response. Calls are not ordered. Without a
// connection, Call waits for one attempt to connect. The payload may be reused when Call returns, unless it exceeds
// memory.Large.
func (m *Mux) Call(ctx context.Context, node int32, kind uint8, payload []byte) ([]byte, error) {
	if node == m.o.Node {
		return m.CallWith(ctx, node, kind, len(payload), func(dst []byte) ([]byte, error) {
			return append(dst, payload...), nil
		})
	}
	return m.call(ctx, node, kind, len(payload), func(_ *peer, c *conn, h header, prefix []byte) error {
		return c.sendPayload(h, prefix, payload, nil)
	})
}

// CallWith is like Call for a request that the function build appends to a buffer, and whose size is at most the given
// one. The request takes memory only from then until it is sent, within the peer's share of the pool Forwarding. After
// an error of build, or if there was no memory in time, the error is ErrUnreachable, because nothing was sent.
func (m *Mux) CallWith(
	ctx context.Context, node int32, kind uint8, size int, build func(dst []byte) ([]byte, error),
) ([]byte, error) {
	notSent := func(err error) error { return fmt.Errorf("%w: the request was not built: %w", ErrUnreachable, err) }

	// This broker's handler takes over the buffer.
	if node == m.o.Node {
		f, err := m.handler(kind)
		if err := cmp.Or(m.checkCallSize(size), err); err != nil {
			return nil, err
		}
		memory.MakeRoom(size)
		payload, err := build(make([]byte, 0, size))
		if err != nil {
			return nil, notSent(err)
		}
		return f(ctx, node, payload)
	}

	// For another broker, build the request in its frame.
	return m.call(ctx, node, kind, size, func(p *peer, c *conn, h header, prefix []byte) error {
		frame, err := awaitBuffer(ctx, p.forwarding, headerSize+len(prefix)+size)
		if err != nil {
			return notSent(err)
		}
		built, err := build(append(appendHeader(frame.b, h), prefix...))
		if err != nil {
			frame.free()
			return notSent(err)
		}
		frame.b = built
		return c.sendBuffer(frame)
	})
}

func (m *Mux) checkCallSize(size int) error {
	if size > m.o.MaxCallBytes {
		return fmt.Errorf("%w: call of %d bytes, the limit is %d", ErrTooLarge, size, m.o.MaxCallBytes)
	}
	return nil
}

// call calls another broker. The function send queues a frame whose body is the prefix and the request.
func (m *Mux) call(
	ctx context.Context, node int32, kind uint8, size int, send func(p *peer, c *conn, h header, prefix []byte) error,
) ([]byte, error) {
	if err := m.checkCallSize(size); err != nil {
		return nil, err
	}
	p, err := m.peer(node)
	if err != nil {
		return nil, err
	}
	l, err := p.beginCall(ctx)
	if err != nil {
		return nil, err
	}
	defer l.calls.Add(-1)
	c, flags := l.control, uint8(flagViaData)
	switch {
	case size > bigCall:
		c, flags = l.data, 0
	case slices.Contains(m.o.ElectionKinds, kind):
		c, flags = l.election, 0
	}
	// The context enforces the caller's deadline. The request's own timeout is a fallback.
	timeout, millis := 10*time.Minute, uint32(0)
	if d, ok := ctx.Deadline(); ok {
		left := time.Until(d)
		timeout = left + time.Second
		millis = uint32(min(max(left.Milliseconds(), 1), 1<<31))
	}
	w := make(waiter, 1)
	id, err := c.register(&request{expect: frameCallAnswer, timeout: timeout, done: w.done})
	if err != nil {
		return nil, err
	}
	h := header{typ: frameCall, flags: flags, kind: kind, id: id}
	if err := send(p, c, h, binary.BigEndian.AppendUint32(nil, millis)); err != nil {
		c.forget(id)
		return nil, err
	}
	select {
	case r := <-w:
		return r.body, r.err
	case <-ctx.Done():
		c.forget(id)
		return nil, fmt.Errorf("call of broker %d: %w", node, ctx.Err())
	}
}

// Notify sends a message without waiting for a response. It is dropped if there is no connection after the first
// attempt to connect, or if the receiver's queue is full. Notifications of one kind arrive in order.
func (m *Mux) Notify(node int32, kind uint8, payload []byte) {
	if len(payload) > m.o.MaxCallBytes {
		m.log.Error("notification too large", "bytes", len(payload), "limit", m.o.MaxCallBytes)
		return
	}
	payload = append([]byte(nil), payload...)
	if node == m.o.Node {
		m.mu.RLock()
		f, ok := m.handlers[kind]
		ok = ok && !m.closed
		if ok {
			m.wg.Go(func() { _, _ = f(m.ctx, node, payload) })
		}
		m.mu.RUnlock()
		return
	}
	p, err := m.peer(node)
	if err != nil {
		return
	}
	p.mu.Lock()
	l := p.connected()
	if l == nil {
		if p.lastErr == nil && len(p.notifies) < maxPendingNotifies {
			p.notifies = append(p.notifies, pendingNotify{kind, payload})
		}
		p.mu.Unlock()
		return
	}
	p.mu.Unlock()
	m.sendNotify(l, kind, payload)
}

func (m *Mux) sendNotify(l *link, kind uint8, payload []byte) {
	_ = l.control.sendPayload(header{typ: frameNotify, kind: kind}, nil, payload, nil)
}

func (m *Mux) serveCall(c *conn, h header, body []byte) error {
	if len(body) < callSize {
		return errMalformed
	}
	f, err := m.handler(h.kind)
	if err == nil && len(body)-callSize > m.o.MaxCallBytes {
		err = fmt.Errorf("%w: call of %d bytes, the limit of broker %d is %d", ErrTooLarge, len(body), m.o.Node, m.o.MaxCallBytes)
	}
	if err != nil {
		c.refuse(h, err)
		return nil
	}
	slots := m.calls
	if slices.Contains(m.o.VitalKinds, h.kind) {
		slots = m.vitalCalls
	}
	select {
	case slots <- struct{}{}:
	default:
		c.refuse(h, fmt.Errorf("%w: broker %d has %d calls under way", ErrOverloaded, m.o.Node, m.o.MaxConcurrentCall))
		return nil
	}
	millis := binary.BigEndian.Uint32(body)
	payload := body[callSize:]
	if len(body) <= 1<<maxBufferBits { // the reader reuses all but the largest buffers
		payload = append([]byte(nil), payload...)
	}
	m.wg.Add(1)
	m.tasks.Go(func() {
		defer m.wg.Done()
		defer func() { <-slots }()
		ctx := c.ctx // the call ends with its connection
		if millis > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, time.Duration(millis)*time.Millisecond)
			defer cancel()
		}
		request := payload
		payload = nil // The handler may free the request long before it answers.
		out, err := f(ctx, c.peer.node, request)
		if err == nil && len(out) > m.o.MaxCallBytes {
			err = fmt.Errorf("%w: answer of %d bytes, the limit is %d", ErrTooLarge, len(out), m.o.MaxCallBytes)
		}
		if err != nil && c.ctx.Err() != nil {
			return // the connection has ended, which fails the call
		}
		if err != nil {
			c.refuse(h, err)
			return
		}
		to, flags := c, uint8(0)
		if h.flags&flagViaData != 0 && len(out) > bigCall {
			if data := m.awaitDataConn(ctx, c); data != nil {
				to, flags = data, flagViaData
			}
		}
		_ = to.sendPayload(header{typ: frameCallAnswer, flags: flags, kind: h.kind, id: h.id}, nil, out, &m.o.Memory.Answers)
	})
	return nil
}

// awaitDataConn is dataConnOf for a call that arrived on c. It returns nil if ctx ends first. The caller has finished
// all handshakes, but its call can arrive before this broker has registered the data connection. If that connection
// has failed instead, the caller closes c, which ends ctx.
func (m *Mux) awaitDataConn(ctx context.Context, c *conn) *conn {
	for pause := (retry.Backoff{Min: time.Millisecond, Max: 100 * time.Millisecond}); ; {
		if data := m.dataConnOf(c); data != nil || pause.Wait(ctx) != nil {
			return data
		}
	}
}

func (m *Mux) serveNotify(c *conn, h header, body []byte) {
	f, err := m.handler(h.kind)
	if err != nil || len(body) > m.o.MaxCallBytes {
		return
	}
	q, ok := c.notifies[h.kind]
	if !ok {
		q = &serialQueue[[]byte]{max: maxQueuedNotifies, wg: &m.wg, f: func(payload []byte) {
			_, _ = f(m.ctx, c.peer.node, payload)
		}}
		c.notifies[h.kind] = q
	}
	if !q.push(append([]byte(nil), body...)) {
		m.log.Warn("notification dropped, its handler is too slow", "kind", h.kind, "peer", c.peer.node)
	}
}

// result is the outcome of a request.
type result struct {
	h    header
	body []byte
	err  error
}

type waiter chan result

// done delivers a request's result. If buf is nil, it copies body, because the connection's reader reuses that memory.
func (w waiter) done(h header, body []byte, buf *buffer, err error) {
	if buf == nil && len(body) > 0 {
		body = append([]byte(nil), body...)
	}
	w <- result{h, body, err}
}
