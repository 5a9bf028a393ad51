package kafka

import (
	"bufio"
	"bytes"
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

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
)

const (
	readBuffer        = 16 << 10 // per connection, even if idle
	loginBuffer       = 512      // replaces readBuffer until the client has authenticated
	flushAt           = 64 << 10
	maxRetainedBuffer = 128 << 10        // largest response buffer that a connection keeps
	frameTime         = 30 * time.Second // time to receive a frame after its length prefix; one second per MiB is added
	writeTime         = 30 * time.Second // time for a client to read one chunk of a response
	smallRequestCost  = 32 << 10         // requests up to this cost do not wait for earlier requests; see conn.charge
)

// conn is one client connection. Its reader goroutine decodes frames and starts Produce requests. Its writer goroutine
// handles all other requests and sends the responses in request order. The queue between them limits the requests in
// flight.
type conn struct {
	s        *Server
	link     *listener.Conn
	socket   net.Conn // any goroutine may close it or interrupt a read
	nc       net.Conn // k.socket or its TLS wrapper; used only by the reader and the writer
	listener string
	identity auth.Identity // constant once requests are being read
	relayed  bool          // it serves one request of the console (relay.go)
	session  session
	client   *gateway.Session // nil until the client has authenticated
	activity activity
	log      *slog.Logger

	ctx         context.Context // ends when the client disconnects or Server.Close times out
	cancel      context.CancelFunc
	waitCtx     context.Context // like ctx, but also ends at stopReading
	cancelWaits context.CancelFunc

	sendsRecords bool // the writer is sending a response from the log's files

	br         *bufio.Reader    // allocated by setUp, so that a rejected connection needs none
	sender     partition.Sender // shared by the reader and the writer
	batches    *gateway.Writer  // used only by the reader
	trickle    memory.Trickle   // used only by the reader
	queue      chan *request
	inFlight   atomic.Int32
	nonProduce atomic.Int32  // requests in flight other than Produce
	answered   chan struct{} // signaled when nonProduce drops to zero
	muted      atomic.Int64  // the Server.uptime until which no request is read, or 0
	stop       chan struct{} // closed by stopReading
	stopOnce   sync.Once

	producing, requesting *memory.Owner // the connection's accounts in the pools Produce and Requests

	outdatedSince time.Time // used only by the reader; see shouldAskElsewhere

	// Used only by the writer.
	out    []byte // buffered responses
	broken bool   // nothing more can be written
	timer  *time.Timer
	watch  *fetchWatch // nil before the first Fetch
	// redirected records when the client was redirected to another replica, by partition (fetch_follower.go).
	redirected map[fetchKey]time.Time
	sharing    bool // the connection has opened a share session
	// overtaking has the partitions that the client reads with an epoch from before a wake (overtaken.go).
	overtaking map[meta.PartitionKey]overtakingRead
}

// request is a request that the reader passes to the writer.
type request struct {
	requestContext
	h         *apiHandler
	body      []byte // aliases frame
	frame     *protocol.Frame
	charged   int64 // bytes charged to owner
	budget    *memory.Pool
	owner     *memory.Owner // the connection's account in budget
	firstByte time.Time     // when its first bytes arrived
	start     time.Time     // when it was fully read
	produce   *produceCall  // set for Produce
	barrier   chan struct{} // if set, this is no real request; the writer closes it after all earlier responses
	work      time.Duration // the reader's time spent on a Produce; measured only with quotas
	// unsupported marks an ApiVersions request of an unknown version.
	unsupported bool
}

func newConn(s *Server, c *listener.Conn) *conn {
	k := &conn{
		s: s, link: c, socket: c.Socket, nc: c.Conn, listener: c.Listener, identity: c.Identity,
		log:   s.log.With("remote", c.RemoteAddr().String(), "listener", c.Listener),
		queue: make(chan *request, max(1, s.config().ConnectionInflightRequests())),
		stop:  make(chan struct{}), answered: make(chan struct{}, 1),
		producing: s.produceBudget.NewOwner(), requesting: s.otherBudget.NewOwner(),
	}
	k.ctx, k.cancel = context.WithCancel(s.ctx)
	k.waitCtx, k.cancelWaits = context.WithCancel(k.ctx)
	return k
}

// openGateway opens the gateway's session, once k.identity is final. For the argument, see gateway.Client.
func (k *conn) openGateway(revoked func(error)) {
	k.client = k.s.gateway.Open(gateway.Client{FrontEnd: gateway.Kafka, Identity: k.identity, Revoked: revoked})
	k.batches = k.client.Writer("Produce")

	// The connections of a team share its part of the memory.
	if space := k.client.Space(); space.IsTeam() {
		k.producing = k.s.produceBudget.NewOwnerIn(space.VHost())
		k.requesting = k.s.otherBudget.NewOwnerIn(space.VHost())
	}
}

// serve runs the connection. When it returns, both goroutines have ended and the socket is closed.
func (k *conn) serve() {
	defer func() {
		k.cancel()
		if k.client != nil {
			k.client.Close()
		}
	}()
	if err := k.setUp(); err != nil {
		if !isDisconnect(err) {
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
	case <-k.stop: // graceful stop: finish the requests already read
	default:
		k.logClientError(err)
		k.cancel()
	}
	<-written
	k.cancel()
	_ = k.nc.Close()
}

// logClientError logs and counts the reason for closing the connection, if it is the client's fault.
func (k *conn) logClientError(err error) {
	switch {
	case err == nil || isDisconnect(err):
		return
	case errors.Is(err, protocol.ErrSpeaksTLS):
		k.s.guard.Refused(k.nc.RemoteAddr(), k.listener, err)
	case !errors.Is(err, auth.ErrLogin) && !errors.Is(err, listener.ErrEvicted): // these errors are already logged
		k.log.Warn("closing the connection", "err", err)
	}
	k.s.m.malformed.Inc()
}

// isDisconnect reports whether err means that the connection was closed, by the client or by a shutdown.
func isDisconnect(err error) bool {
	var ne net.Error
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, context.Canceled) || (errors.As(err, &ne) && !ne.Timeout())
}

// setUp prepares the connection and authenticates the client if the listener requires it. Nothing else runs on the
// connection meanwhile, so no request is handled before authentication. Its errors are already logged.
func (k *conn) setUp() (err error) {
	defer func() {
		if p := recover(); p != nil {
			k.log.Error("panic while a client connects", "panic", p, "stack", string(debug.Stack()))
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	k.link.Memory.OnEvict(k.kill)
	if k.link.Login == config.Never {
		k.openGateway(nil)
		k.br = bufio.NewReaderSize(progressReader{k.link}, readBuffer)
		return nil
	}
	k.br = bufio.NewReaderSize(progressReader{k.link}, loginBuffer)
	if err = k.login(); err == nil {
		sent, _ := k.br.Peek(k.br.Buffered()) // the client may have sent its first request already
		k.br = bufio.NewReaderSize(io.MultiReader(bytes.NewReader(sent), progressReader{k.link}), readBuffer)
	}
	if closed := k.link.EndLogin(); closed != nil {
		err = closed
	}
	if err != nil && !errors.Is(err, auth.ErrLogin) && !errors.Is(err, auth.ErrMechanism) { // the guard has already logged these errors
		k.s.guard.Refused(k.nc.RemoteAddr(), k.listener, err)
	}
	return err
}

// stopReading makes the connection finish the requests already read and then close. Any goroutine may call it.
func (k *conn) stopReading() {
	k.stopOnce.Do(func() { close(k.stop); k.cancelWaits() })
	_ = k.socket.SetReadDeadline(time.Unix(1, 0))
}

// kill closes the connection immediately.
func (k *conn) kill() {
	k.cancel()
	_ = k.socket.Close()
}

func (k *conn) stopping() bool { return isClosed(k.stop) }

// read reads requests until the client disconnects or the connection stops. It returns an error only if the client is
// at fault.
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
			if again, err := k.reauthenticate(); err != nil {
				return err
			} else if again {
				continue
			}
		}
		r, err := k.readRequest()
		if err != nil {
			if isDisconnect(err) {
				return nil
			}
			return err
		}
		k.inFlight.Add(1)
		if r.produce == nil {
			k.nonProduce.Add(1)
		}
		// Queue the request even if the client has disconnected; see completeAfterClose.
		select {
		case k.queue <- r:
		case <-k.s.ctx.Done():
			k.finish(r, false)
			return nil
		}
	}
}

// awaitFrame waits for the first bytes of the next frame. If no request is in flight, it gives up after
// connections.max.idle.ms.
func (k *conn) awaitFrame() error {
	for {
		idle := k.s.config().ConnectionsMaxIdle()
		if idle < 0 {
			_ = k.nc.SetReadDeadline(time.Time{})
		} else {
			_ = k.nc.SetReadDeadline(time.Now().Add(idle))
		}
		if k.stopping() { // must follow SetReadDeadline, which could overwrite the deadline of stopReading
			return net.ErrClosed
		}
		_, err := k.br.Peek(protocol.FrameLenSize)
		if err == nil {
			return nil
		}
		if errors.Is(err, os.ErrDeadlineExceeded) && !k.stopping() && k.inFlight.Load() > 0 {
			continue // a connection with a long poll is not idle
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
	r := &request{h: h, budget: k.s.otherBudget, owner: k.requesting, firstByte: time.Now()}
	cost := int64(size)
	if hd.Key == protocol.Produce {
		if err := k.pace(size); err != nil {
			return nil, err
		}
		r.budget = k.s.produceBudget
		r.owner = k.producing
		if size > readBuffer {
			cost = int64(protocol.FrameCapacity(size))
		}
	}
	if h.handle != nil || hd.Key == protocol.ShareFetch {
		cost = min(decodedFactor*cost, r.budget.Limit()/4) // one client must not take the whole budget
	}
	known := hd.Version >= h.min && hd.Version <= h.max
	if !known {
		if hd.Key != protocol.ApiVersions || hd.Version < 0 {
			return nil, fmt.Errorf("%w: %s version %d is not served", protocol.ErrMalformed, kmsg.NameForKey(hd.Key), hd.Version)
		}
		r.unsupported = true
	}
	_, afterClose := completeAfterClose[kmsg.Key(hd.Key)]
	frame, err := k.receive(r, size, cost, afterClose)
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
	if err := k.client.Received(k.ctx); err != nil || k.shouldAskElsewhere(kmsg.Key(hd.Key)) {
		k.finish(r, true)
		return nil, net.ErrClosed // the node has logged the reason; the client tries another broker
	}
	if err := k.session.checkExpiry(); err != nil { // the session may have expired while the request arrived
		k.finish(r, true)
		return nil, err
	}
	k.s.m.bytesIn.Add(float64(size + protocol.FrameLenSize))

	r.header, r.body, err = hd, nil, nil
	if !r.unsupported {
		r.header, r.body, err = protocol.ParseHeader(frame.B, flexibleRequest(hd.Key, hd.Version))
	}
	if err == nil {
		r.space = k.client.SpaceFor(r.header.ClientID)
		err = k.checkAdmission(r.space.Text(r.header.ClientID))
	}
	if err != nil {
		k.finish(r, true)
		return nil, err
	}
	r.ctx, r.waitCtx, r.clientID, r.listener = k.ctx, k.waitCtx, r.header.ClientID, k.listener
	r.identity, r.view = k.identity, k.link.View
	r.client = k.client
	k.activity.request(r, size)
	if hd.Key == protocol.Produce {
		if r.produce, err = k.startProduce(r); err != nil {
			k.finish(r, true)
			return nil, err
		}
		r.produce.takeFrame(r)
		if k.client.Metered() {
			r.work = time.Since(r.start)
		}
	}
	return r, nil
}

// charge takes n bytes from the connection's share of a pool. While it waits for room, nothing is read from this
// client. A large request first waits until the connection's earlier requests, except Produce, are answered. Otherwise
// it could wait behind a long Fetch while holding memory that all clients need.
func (k *conn) charge(owner *memory.Owner, n int64) error {
	if (n <= smallRequestCost || k.nonProduce.Load() == 0) && owner.TryAcquire(n) {
		return nil
	}
	for k.nonProduce.Load() > 0 {
		select {
		case <-k.answered:
		case <-k.s.ctx.Done():
			return context.Canceled
		}
	}

	// Each connection may have one small request beyond the budget, so that heartbeats and commits always pass.
	if n <= smallRequestCost && owner == k.requesting {
		owner.Add(n)
		return nil
	}

	defer k.s.gateway.Memory().Holdups.Begin(holdup.Holdup{Client: k.link.Name(), Reason: holdup.Memory})()
	if err := owner.Acquire(k.s.ctx, n); err != nil {
		return context.Canceled
	}

	// Restart the read timeout, because the wait for memory is not the client's fault.
	if k.allowTimeFor(int(n)) != nil {
		owner.Withdraw(n)
		return context.Canceled
	}
	return nil
}

// finish releases the request's budget. If reuse is true, nothing references the frame any more, and the frame is
// returned to the pool.
func (k *conn) finish(r *request, reuse bool) {
	if r.frame != nil && reuse {
		r.frame.Release()
	}
	r.frame, r.body = nil, nil
	if r.charged > 0 {
		r.owner.Release(r.charged)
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

// write serves the queued requests in order until the reader closes the queue.
func (k *conn) write() {
	defer k.endHandling()
	for r := range k.queue {
		if r.barrier != nil {
			k.flush()
			close(r.barrier)
			continue
		}
		// Respond even while the connection is throttled (muted). A later Produce may already be in the log. Delaying
		// its response would hold its memory and make the client resend it.
		k.handle(r)
		if len(k.queue) == 0 || len(k.out) >= flushAt {
			k.flush()
		}
		k.inFlight.Add(-1)
		if r.produce == nil && k.nonProduce.Add(-1) == 0 {
			work.Signal(k.answered)
		}
	}
	k.flush()
}

// endHandling releases what the handlers keep between requests. Call it after the connection's last request.
func (k *conn) endHandling() {
	if k.timer != nil {
		k.timer.Stop()
	}
	if k.watch != nil {
		k.watch.close()
	}
	if k.sharing {
		k.s.shareSessions.closeOf(k)
	}
}

// startTimer starts the writer's timer. The caller must stop it.
func (k *conn) startTimer(d time.Duration) *time.Timer {
	if k.timer == nil {
		k.timer = time.NewTimer(d)
	} else {
		k.timer.Reset(d)
	}
	return k.timer
}

// completeAfterClose lists the requests that some clients send just before disconnecting, without waiting for the
// response. As in Kafka, they are still handled; otherwise a departed member would keep its partitions until its
// session timed out. The value is the maximum age at which such a request is handled, because the client may since have
// sent a newer request on another connection.
var completeAfterClose = map[kmsg.Key]time.Duration{
	kmsg.LeaveGroup: time.Minute, kmsg.ConsumerGroupHeartbeat: time.Minute, kmsg.ShareGroupHeartbeat: time.Minute,
	kmsg.ShareAcknowledge: time.Minute, kmsg.StreamsGroupHeartbeat: time.Minute,
	kmsg.OffsetCommit: time.Second, kmsg.TxnOffsetCommit: time.Second, kmsg.EndTxn: time.Second,
}

// afterCloseTimeout limits the time for handling a request that completeAfterClose lists.
const afterCloseTimeout = 30 * time.Second

// handle serves one request, and buffers its response in k.out or sends it.
func (k *conn) handle(r *request) {
	reuse := true
	defer func() {
		if p := recover(); p != nil {
			k.log.Error("panic while handling a request", "api", kmsg.NameForKey(r.header.Key), "version", r.header.Version,
				"client", r.clientID, "panic", p, "stack", string(debug.Stack()))
			k.abort()
			reuse = false
		}
		k.finish(r, reuse)
	}()
	var err error
	age, last := completeAfterClose[kmsg.Key(r.header.Key)]
	switch {
	case r.produce != nil:
		err = k.serveProduce(r)
	case (k.broken || k.ctx.Err() != nil) && (!last || time.Since(r.firstByte) > age):
		return
	case r.unsupported:
		resp := apiVersions()
		resp.ErrorCode = protocol.UnsupportedVersion
		k.append(r, resp, 0)
	case r.header.Key == protocol.Fetch:
		k.flush()
		err = k.serveFetch(r)
	case r.header.Key == protocol.ShareFetch:
		k.flush()
		err = k.serveShareFetch(r)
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
			ctx, cancel := context.WithTimeout(k.s.ctx, afterCloseTimeout)
			defer cancel()
			r.ctx = ctx
		}
		r.release = func() { k.finish(r, true) }
		var resp kmsg.Response
		began := time.Now()
		before := r.space.Fixed()
		storeNames(before, req)
		resp, err = k.dispatchOrRedirect(r, req)
		if ends, ok := resp.(*kmsg.OffsetForLeaderEpochResponse); ok {
			k.extendOvertaken(ends)
		}
		if err != nil {
			break
		}
		showNames(r.space, before, resp)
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
		k.abort()
		return
	}
	k.s.m.done(r.header.Key, r.start)
}

// begin writes a response header to k.out and returns its position. end then fills in the length, including the bytes
// that will be sent from files.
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

// append puts a response into k.out. It may send the beginning of a long list.
func (k *conn) append(r *request, resp kmsg.Response, version int16) {
	resp.SetVersion(version)
	if split := splitterOf(resp); split != nil {
		k.appendList(r, resp, split)
		return
	}
	at := k.begin(r, resp.IsFlexible())
	k.out = resp.AppendTo(k.out)
	k.end(at, 0)
}

// flush writes the buffered responses.
func (k *conn) flush() {
	if len(k.out) == 0 {
		return
	}
	if !k.broken {
		k.writeAll(k.out)
	}
	if cap(k.out) > maxRetainedBuffer {
		k.out = nil
	}
	k.out = k.out[:0]
}

// extendWriteDeadline gives the client time to read the next chunk of a response.
func (k *conn) extendWriteDeadline() {
	patience := writeTime
	if k.sendsRecords {
		patience = recordsWriteTime
	}
	_ = k.nc.SetWriteDeadline(time.Now().Add(patience))
}

// writeAll writes b in chunks of one MiB.
func (k *conn) writeAll(b []byte) {
	for len(b) > 0 && !k.broken {
		n := min(len(b), 1<<20)
		k.extendWriteDeadline()
		if _, err := k.nc.Write(b[:n]); err != nil {
			k.abort()
			return
		}
		b = b[n:]
	}
}

// abort closes the connection: nothing more is written, and the reader stops.
func (k *conn) abort() {
	k.broken = true
	k.kill()
}
