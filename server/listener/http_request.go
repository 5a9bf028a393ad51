package listener

import (
	"context"
	"io"
	"net/http"
	"sync"
)

// bodyFactor is the memory that is charged for each byte of a request body. Handlers keep the bytes in a growing buffer, and then decode them.
const bodyFactor = 3

// limit applies the connection limits and the memory budget to every request except health checks.
func (p *httpPort) limit(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p.front.Probe(r) {
			next.ServeHTTP(w, r)
			return
		}
		c := r.Context().Value(connKey{}).(*httpConn)
		exceeded := p.requests.add(c.Identity.Host, &p.s.o)
		if exceeded == "" {
			defer p.requests.remove(c.Identity.Host)
			if p.s.quotas.HTTPConnection(c.Identity.Host) > 0 {
				exceeded = "connection_creation_rate"
			}
		}
		if exceeded != "" {
			w.Header().Set("Retry-After", "1")
			p.front.Refuse(w, r, http.StatusTooManyRequests, "too many connections: the limit is "+exceeded)
			return
		}
		request := &httpRequest{ReadCloser: r.Body, ctx: r.Context(), conn: c}
		defer request.end()
		if request.takeSlot() != nil {
			panic(http.ErrAbortHandler) // the connection is closed
		}
		r = r.WithContext(context.WithValue(r.Context(), requestKey{}, request)) // copied, because net/http inspects the body of the original request
		if r.Body != http.NoBody {
			r.Body = request
		}
		next.ServeHTTP(w, r)
	})
}

type requestKey struct{}

// Acquire acquires a handler's own semaphore, or returns the error of ctx. If ctx belongs to a request of the HTTP
// port, the request gives up its handler slot while it waits. Handlers must not wait for a semaphore in any other way.
// A request that holds the semaphore needs a handler slot after each read of its body, and would deadlock if the
// waiting requests held all slots.
func Acquire(ctx context.Context, semaphore chan<- struct{}) error {
	select {
	case semaphore <- struct{}{}:
		return nil
	default:
	}
	if request, ok := ctx.Value(requestKey{}).(*httpRequest); ok {
		request.freeSlot()
		defer func() { _ = request.takeSlot() }() // fails only if the request has ended, which cancels its context
	}
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// httpRequest tracks the slot and the memory of a request, and wraps its body. The request gives up its slot while it waits for the client, so
// slow uploads do not keep other requests waiting.
type httpRequest struct {
	io.ReadCloser
	ctx  context.Context
	conn *httpConn

	mu      sync.Mutex // guards all below. A handler may leave a goroutine behind that still reads the body.
	hasSlot bool
	taken   int // bytes taken from the connection's memory account
	ended   bool
}

func (r *httpRequest) Read(b []byte) (int, error) {
	r.freeSlot()
	n, err := r.ReadCloser.Read(b)
	if failed := r.charge(bodyFactor*n, err != nil); failed != nil {
		n, err = 0, failed
	}
	if failed := r.takeSlot(); failed != nil {
		return 0, failed
	}
	return n, err
}

// charge reserves memory for a part of the body. After the last part it pauses the account, so that the handler's
// processing time is not mistaken for a stalled client.
func (r *httpRequest) charge(n int, last bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return http.ErrBodyReadAfterClose
	}
	if err := r.conn.Memory.Take(r.ctx, n); err != nil {
		return err
	}
	r.taken += n
	if last {
		r.conn.Memory.Pause(true)
	}
	return nil
}

func (r *httpRequest) takeSlot() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return http.ErrBodyReadAfterClose
	}
	if r.hasSlot { // another goroutine of the handler has already taken the slot
		return nil
	}
	select {
	case r.conn.port.slots <- struct{}{}:
		r.setWorking(true)
		return nil
	case <-r.ctx.Done():
		return r.ctx.Err()
	}
}

func (r *httpRequest) freeSlot() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hasSlot {
		r.setWorking(false)
		<-r.conn.port.slots
	}
}

// setWorking records whether the request has a slot. The caller holds r.mu.
func (r *httpRequest) setWorking(working bool) {
	r.hasSlot = working
	r.conn.port.mu.Lock()
	defer r.conn.port.mu.Unlock()
	r.conn.working = working
}

// end releases everything when the handler has returned.
func (r *httpRequest) end() {
	r.mu.Lock()
	r.ended = true
	r.conn.Memory.Release(r.taken)
	r.mu.Unlock()
	r.freeSlot()
}
