package kafka

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/listener"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
)

const (
	readBuffer = 16 << 10 // of each connection, also idle ones
	flushAt    = 64 << 10
	keepOut    = 128 << 10        // largest response buffer that a connection keeps
	frameTime  = 30 * time.Second // for a frame to arrive once its length did, plus a second per MiB
	writeTime  = 30 * time.Second // for a client to take some of an answer
	chargeAny  = 32 << 10         // bytes of a budget that a request takes whatever stands before it on its connection
)

// conn is one client connection: a reader goroutine that decodes frames and starts produces, and a writer goroutine
// that handles everything else and answers strictly in the order of the requests. Between them stands a queue whose
// length bounds the requests in flight.
type conn struct {
	s        *Server
	link     *listener.Conn
	socket   net.Conn // any goroutine may close it, or end a read
	nc       net.Conn // the same, or what encrypts it: for the reader and the writer
	listener string
	identity auth.Identity // it does not change while requests are read
	session  session
	activity activity
	log      *slog.Logger

	ctx    context.Context // ends when the client is gone, or the server gives up
	cancel context.CancelFunc
	calm   context.Context // ends with ctx, or when the connection is to stop
	hurry  context.CancelFunc

	br       *bufio.Reader    // set by enter: a connection that is refused takes no memory for it
	sender   partition.Sender // the reader's own
	queue    chan *request
	inFlight atomic.Int32
	others   atomic.Int32  // of those in flight, the ones that are no Produce
	answered chan struct{} // told when others has come to zero
	muted    atomic.Int64  // until when nothing is read or handled, by Server.running; 0: not
	stop     chan struct{} // closed by stopReading: finish what was read, then leave
	stopOnce sync.Once

	// The writer's own.
	out    []byte // answers not written yet
	broken bool   // nothing more can be written
	timer  *time.Timer
	// sentAway are the partitions for which the client was sent to another replica, and when (fetch_follower.go).
	sentAway map[fetchKey]time.Time
	sharing  bool // it has opened a share session
}

// request that was read, on its way to the writer.
type request struct {
	requestContext
	h       *apiHandler
	body    []byte // aliases frame
	frame   *protocol.Frame
	charged int64               // of the server's budget
	budget  *semaphore.Weighted // from which it was taken
	asked   time.Time           // its first bytes were seen
	start   time.Time           // it was there
	produce *produceCall        // set for Produce
	sender  *partition.Sender   // the connection, as partitions know it
	idle    chan struct{}       // this is no request: the writer closes it when all before it are answered
	work    time.Duration       // that Produce took of the reader; measured when there are quotas
	// unsupported: an ApiVersions request of a version that is not known.
	unsupported bool
}

func newConn(s *Server, c *listener.Conn) *conn {
	k := &conn{
		s: s, link: c, socket: c.Socket, nc: c.Conn, listener: c.Listener, identity: c.Identity,
		log:   s.log.With("remote", c.RemoteAddr().String(), "listener", c.Listener),
		queue: make(chan *request, max(1, s.config().ConnectionInflightRequests())),
		stop:  make(chan struct{}), answered: make(chan struct{}, 1),
	}
	k.ctx, k.cancel = context.WithCancel(s.ctx)
	k.calm, k.hurry = context.WithCancel(k.ctx)
	return k
}

// serve runs the connection; both goroutines are gone and the socket is closed when it returns.
func (k *conn) serve() {
	defer func() {
		k.cancel()
		if k.session.forget != nil {
			k.session.forget()
		}
	}()
	if err := k.enter(); err != nil {
		if !gone(err) {
			k.s.m.malformed.Inc()
		}
		_ = k.nc.Close()
		return
	}
	k.s.clients.add(k)
	defer k.s.clients.remove(k)
	written := make(chan struct{})
	go func() {
		defer close(written)
		k.write()
	}()
	err := k.read()
	close(k.queue)
	select {
	case <-k.stop: // a graceful stop: what was read is answered
	default:
		k.refuse(err)
		k.cancel()
	}
	<-written
	k.cancel()
	_ = k.nc.Close()
}

// refuse notes why the connection is closed, if that is the client's fault.
func (k *conn) refuse(err error) {
	switch {
	case err == nil || gone(err):
		return
	case errors.Is(err, protocol.ErrSpeaksTLS):
		k.s.guard.Refused(k.nc.RemoteAddr(), k.listener, err)
	case !errors.Is(err, auth.ErrLogin) && !errors.Is(err, listener.ErrEvicted): // the guard has logged those
		k.log.Warn("closing the connection", "err", err)
	}
	k.s.m.malformed.Inc()
}

// gone says that a connection ended by itself, or because the broker stops.
func gone(err error) bool {
	var ne net.Error
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, context.Canceled) || (errors.As(err, &ne) && !ne.Timeout())
}

// enter makes the connection ready for requests: the client has logged in, if the listener asks for that. Nothing else runs on the
// connection meanwhile, so no request is carried out before the client is known. The guard has logged the errors.
func (k *conn) enter() (err error) {
	defer func() {
		if p := recover(); p != nil {
			k.log.Error("panic while a client connects", "panic", p, "stack", string(debug.Stack()))
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	k.link.Memory.OnEvict(k.kill)
	k.br = bufio.NewReaderSize(progressReader{k.link}, readBuffer)
	if _, sasl := k.s.config().Protocol(k.listener); !sasl {
		return nil
	}
	err = k.login()
	if closed := k.link.EndLogin(); closed != nil {
		err = closed
	}
	if err != nil && !errors.Is(err, auth.ErrLogin) && !errors.Is(err, auth.ErrMechanism) { // the guard has logged those
		k.s.guard.Refused(k.nc.RemoteAddr(), k.listener, err)
	}
	return err
}

// stopReading makes the connection answer what was read and close. May be called from any goroutine.
func (k *conn) stopReading() {
	k.stopOnce.Do(func() { close(k.stop); k.hurry() })
	_ = k.socket.SetReadDeadline(time.Unix(1, 0))
}

// kill cuts the connection.
func (k *conn) kill() {
	k.cancel()
	_ = k.socket.Close()
}

func (k *conn) stopping() bool {
	select {
	case <-k.stop:
		return true
	default:
		return false
	}
}

// read reads requests until the client goes, the connection stops, or an error that is the client's fault: only that
// is returned.
func (k *conn) read() (err error) {
	defer func() {
		if p := recover(); p != nil {
			k.log.Error("panic while reading a request", "panic", p, "stack", string(debug.Stack()))
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	for {
		if err := k.awaitFrame(); err != nil {
			return nil
		}
		k.awaitUnmuted()
		if !k.session.until.IsZero() {
			if again, err := k.loginAgain(); err != nil {
				return err
			} else if again {
				continue
			}
		}
		r, err := k.readRequest()
		if err != nil {
			if gone(err) {
				return nil
			}
			return err
		}
		k.inFlight.Add(1)
		if r.produce == nil {
			k.others.Add(1)
		}
		select { // also when the client has gone: the writer carries its last words out
		case k.queue <- r:
		case <-k.s.ctx.Done():
			k.finish(r, false)
			return nil
		}
	}
}

// awaitFrame waits for the first bytes of the next frame, at most connections.max.idle.ms when nothing is under way.
func (k *conn) awaitFrame() error {
	for {
		idle := k.s.config().ConnectionsMaxIdle()
		if idle < 0 {
			_ = k.nc.SetReadDeadline(time.Time{})
		} else {
			_ = k.nc.SetReadDeadline(time.Now().Add(idle))
		}
		if k.stopping() { // after the deadline was set: stopReading sets its own after closing stop
			return net.ErrClosed
		}
		_, err := k.br.Peek(protocol.FrameLenSize)
		if err == nil {
			return nil
		}
		if errors.Is(err, os.ErrDeadlineExceeded) && !k.stopping() && k.inFlight.Load() > 0 {
			continue // a long poll is not idleness
		}
		return err
	}
}

// readRequest reads one frame and starts it if it is a Produce.
func (k *conn) readRequest() (*request, error) {
	c := k.s.config()
	limit := c.SocketRequestMaxBytes()
	_ = k.nc.SetReadDeadline(time.Now().Add(frameTime))
	size, err := protocol.ReadFrameSize(k.br, limit)
	if err != nil {
		return nil, err
	}
	if size > 1<<20 {
		_ = k.nc.SetReadDeadline(time.Now().Add(frameTime + time.Duration(size>>20)*time.Second))
	}
	head, err := k.br.Peek(protocol.MinHeader)
	if err != nil {
		return nil, err
	}
	hd, err := protocol.Peek(head)
	if err != nil {
		return nil, err
	}
	h, ok := handlers[hd.Key]
	if !ok {
		return nil, fmt.Errorf("%w: api %d is not served", protocol.ErrMalformed, hd.Key)
	}
	if size > h.maxBytes {
		return nil, fmt.Errorf("%w: a %s request of %d bytes (limit %d)", protocol.ErrMalformed, kmsg.NameForKey(hd.Key), size, h.maxBytes)
	}
	r := &request{h: h, budget: k.s.others, asked: time.Now()}
	cost := int64(size)
	if hd.Key == protocol.Produce {
		r.budget = k.s.budget
	}
	if h.handle != nil || hd.Key == protocol.ShareFetch {
		cost = min(decodedFactor*cost, k.s.budgetMax/4) // one client alone does not take all
	}
	known := hd.Version >= h.min && hd.Version <= h.max
	if !known {
		if hd.Key != protocol.ApiVersions || hd.Version < 0 {
			return nil, fmt.Errorf("%w: %s version %d is not served", protocol.ErrMalformed, kmsg.NameForKey(hd.Key), hd.Version)
		}
		r.unsupported = true
	}
	_, lastWord := lastWords[kmsg.Key(hd.Key)]
	frame, err := k.receive(r, size, cost, lastWord)
	if err != nil {
		return nil, err
	}
	r.charged = cost
	defer func() {
		if p := recover(); p != nil {
			k.finish(r, false)
			panic(p)
		}
	}()
	r.start = time.Now()
	r.frame = frame
	if err := k.s.guard.AwaitLeaseFor(k.ctx, k.identity); err != nil {
		k.finish(r, true)
		return nil, net.ErrClosed // the node has logged why, and the client asks another broker
	}
	if err := k.session.over(); err != nil { // it took time until the whole request was there
		k.finish(r, true)
		return nil, err
	}
	k.s.m.bytesIn.Add(float64(size + protocol.FrameLenSize))

	r.header, r.body, err = hd, nil, nil
	if !r.unsupported {
		r.header, r.body, err = protocol.ParseHeader(frame.B, flexibleRequest(hd.Key, hd.Version))
	}
	if err != nil {
		k.finish(r, true)
		return nil, err
	}
	r.ctx, r.calm, r.clientID, r.listener = k.ctx, k.calm, r.header.ClientID, k.listener
	r.identity = k.identity
	k.activity.request(r, size)
	if hd.Key == protocol.Produce {
		r.sender = &k.sender
		if r.produce, err = k.s.startProduce(r); err != nil {
			k.finish(r, true)
			return nil, err
		}
		if !k.s.quotas.None() {
			r.work = time.Since(r.start)
		}
	}
	return r, nil
}

// charge takes n bytes from one of the server's budgets; it waits for others to be answered, while this client is not read.
// Much is taken only when nothing but Produces is before it: a Fetch waits for as long as its client says, and what stood behind
// it would be missing to all other clients.
func (k *conn) charge(budget *semaphore.Weighted, n int64) error {
	if (n <= chargeAny || k.others.Load() == 0) && budget.TryAcquire(n) {
		return nil
	}
	for k.others.Load() > 0 {
		select {
		case <-k.answered:
		case <-k.s.ctx.Done():
			return context.Canceled
		}
	}
	if err := budget.Acquire(k.s.ctx, n); err != nil {
		return context.Canceled
	}
	// The wait was ours, not the client's.
	if k.allowTimeFor(int(n)) != nil {
		budget.Release(n)
		return context.Canceled
	}
	return nil
}

// finish gives back what the request held. reuse says that nothing points into its frame any more.
func (k *conn) finish(r *request, reuse bool) {
	if r.frame != nil && reuse {
		r.frame.Release()
	}
	r.frame, r.body = nil, nil
	if r.charged > 0 {
		r.budget.Release(r.charged)
		r.charged = 0
	}
}

// flexible[key] is the first version whose request header has tagged fields.
var flexible = func() map[int16]int16 {
	m := map[int16]int16{}
	for key, v := range protocol.Versions {
		m[key] = 1<<15 - 1
		req := kmsg.RequestForKey(key)
		for version := v.Max; version >= 0; version-- {
			req.SetVersion(version)
			if !req.IsFlexible() {
				break
			}
			m[key] = version
		}
	}
	return m
}()

func flexibleRequest(key, version int16) bool { return version >= flexible[key] }

// write answers the requests of the queue, in order, until the reader closes it.
func (k *conn) write() {
	defer func() {
		if k.timer != nil {
			k.timer.Stop()
		}
		if k.sharing {
			k.s.shareSessions.closeOf(k)
		}
	}()
	for r := range k.queue {
		if r.idle != nil {
			k.flush()
			close(r.idle)
			continue
		}
		// Also while the connection is muted: behind this one a Produce may wait that is in the log already. A late answer would hold its
		// memory, and have the client send it again.
		k.answer(r)
		if len(k.queue) == 0 || len(k.out) >= flushAt {
			k.flush()
		}
		k.inFlight.Add(-1)
		if r.produce == nil && k.others.Add(-1) == 0 {
			select {
			case k.answered <- struct{}{}:
			default:
			}
		}
	}
	k.flush()
}

// lastWords are requests for whose answers some clients do not wait when they close: a member that is thought to be there would keep its
// partitions from the others for as long as a session. As in Kafka they are carried out, unless they have waited here for longer than this:
// the client may have said something newer on another connection since.
var lastWords = map[kmsg.Key]time.Duration{
	kmsg.LeaveGroup: time.Minute, kmsg.ConsumerGroupHeartbeat: time.Minute, kmsg.ShareGroupHeartbeat: time.Minute,
	kmsg.ShareAcknowledge: time.Minute,
	kmsg.OffsetCommit:     time.Second, kmsg.TxnOffsetCommit: time.Second, kmsg.EndTxn: time.Second,
}

// lastWordTime bounds what is done for a client that may be gone.
const lastWordTime = 30 * time.Second

// answer handles one request and puts its answer into k.out, or on the wire.
func (k *conn) answer(r *request) {
	reuse := true
	defer func() {
		if p := recover(); p != nil {
			k.log.Error("panic while handling a request", "api", kmsg.NameForKey(r.header.Key), "version", r.header.Version,
				"client", r.clientID, "panic", p, "stack", string(debug.Stack()))
			k.breakOff()
			reuse = false
		}
		k.finish(r, reuse)
	}()
	var err error
	age, last := lastWords[kmsg.Key(r.header.Key)]
	switch {
	case r.produce != nil:
		reuse, err = k.answerProduce(r)
	case (k.broken || k.ctx.Err() != nil) && (!last || time.Since(r.asked) > age):
		return
	case r.unsupported:
		resp := apiVersions()
		resp.ErrorCode = protocol.UnsupportedVersion
		k.append(r, resp, 0)
	case r.header.Key == protocol.Fetch:
		k.flush()
		err = k.answerFetch(r)
	case r.header.Key == protocol.ShareFetch:
		k.flush()
		err = k.answerShareFetch(r)
	default:
		k.flush()
		req := kmsg.RequestForKey(r.header.Key)
		req.SetVersion(r.header.Version)
		if err = protocol.CheckRequest(req, r.body); err != nil {
			break
		}
		if err = req.ReadFrom(r.body); err != nil {
			err = fmt.Errorf("%w: %w", protocol.ErrMalformed, err)
			break
		}
		if last {
			ctx, cancel := context.WithTimeout(k.s.ctx, lastWordTime)
			defer cancel()
			r.ctx = ctx
		}
		r.park = func() { k.finish(r, true) }
		var resp kmsg.Response
		began := time.Now()
		resp, err = k.s.carryOut(r.h, &r.requestContext, req)
		if err != nil {
			break
		}
		throttle := k.throttled(r, time.Since(began))
		if resp != nil {
			setThrottle(resp, throttle)
			k.append(r, resp, r.header.Version)
		}
		k.mute(throttle)
	}
	if err != nil {
		if !k.broken && k.ctx.Err() == nil {
			k.s.m.malformed.Inc()
			k.log.Warn("closing the connection", "api", kmsg.NameForKey(r.header.Key), "version", r.header.Version, "client", r.clientID, "err", err)
		}
		k.flush()
		k.breakOff()
		return
	}
	k.s.m.done(r.header.Key, r.start)
}

// begin starts a response in k.out and returns where it starts; end fills in its length, plus what follows out of file.
//
//	length int32, correlation id int32, tagged fields (flexible versions, but never ApiVersions), body
func (k *conn) begin(r *request, flexible bool) int {
	at := len(k.out)
	k.out = binary.BigEndian.AppendUint32(k.out, 0)
	k.out = binary.BigEndian.AppendUint32(k.out, uint32(r.header.CorrelationID))
	if flexible && r.header.Key != protocol.ApiVersions {
		k.out = append(k.out, 0)
	}
	return at
}

func (k *conn) end(at, elsewhere int) {
	size := len(k.out) - at - protocol.FrameLenSize + elsewhere
	binary.BigEndian.PutUint32(k.out[at:], uint32(size))
	k.countSent(size + protocol.FrameLenSize)
}

// append puts a response into k.out.
func (k *conn) append(r *request, resp kmsg.Response, version int16) {
	resp.SetVersion(version)
	at := k.begin(r, resp.IsFlexible())
	k.out = resp.AppendTo(k.out)
	k.end(at, 0)
}

// flush writes what stands in k.out.
func (k *conn) flush() {
	if len(k.out) == 0 {
		return
	}
	if !k.broken {
		k.writeAll(k.out)
	}
	if cap(k.out) > keepOut {
		k.out = nil
	}
	k.out = k.out[:0]
}

// writeAll writes b, giving the client writeTime for each part that it takes.
func (k *conn) writeAll(b []byte) {
	for len(b) > 0 && !k.broken {
		n := min(len(b), 1<<20)
		_ = k.nc.SetWriteDeadline(time.Now().Add(writeTime))
		if _, err := k.nc.Write(b[:n]); err != nil {
			k.breakOff()
			return
		}
		b = b[n:]
	}
}

// breakOff ends the connection: nothing is written any more, and the reader stops.
func (k *conn) breakOff() {
	k.broken = true
	k.kill()
}
