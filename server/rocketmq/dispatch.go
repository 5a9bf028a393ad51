package rocketmq

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/traffic"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
)

const (
	// requestTime limits a request that is not a pull. Clients give up much earlier.
	requestTime = 30 * time.Second
	// maxPlainBody limits the body of a request that carries no messages.
	maxPlainBody = 2 << 20
)

// handler serves one type of request, and must authorize it. It has either serve or start.
type handler struct {
	name string // in metrics and in the audit log
	// serve runs on its own goroutine, with its own copy of the request.
	serve func(*Server, *request) (reply, error)
	// start runs on the reader goroutine, so requests start in the order of their connection. The request's fields and
	// body are valid only during the call. Unless start returns an error, it must lead to request.answer or
	// request.later.
	start func(*Server, *request) error
	// silent is set if clients mistake an error for a result. They then get no response, and time out.
	silent bool
}

var coreHandlers = map[wire.Code]handler{
	wire.GetRoute:                {name: "GetRoute", serve: (*Server).route},
	wire.SendMessage:             {name: "SendMessage", start: (*Server).startSend},
	wire.SendMessageV2:           {name: "SendMessage", start: (*Server).startSend},
	wire.SendBatchMessage:        {name: "SendBatchMessage", start: (*Server).startSend},
	wire.PullMessage:             {name: "PullMessage", start: (*Server).startPull},
	wire.LitePullMessage:         {name: "PullMessage", start: (*Server).startPull},
	wire.QueryConsumerOffset:     {name: "QueryConsumerOffset", serve: (*Server).committedOffset, silent: true},
	wire.UpdateConsumerOffset:    {name: "UpdateConsumerOffset", start: (*Server).startCommit},
	wire.SearchOffsetByTimestamp: {name: "SearchOffsetByTimestamp", serve: (*Server).offsetByTime},
	wire.GetMaxOffset:            {name: "GetMaxOffset", serve: (*Server).endOffset},
	wire.GetMinOffset:            {name: "GetMinOffset", serve: (*Server).startOffset},
	wire.GetEarliestStoreTime:    {name: "GetEarliestStoreTime", serve: (*Server).earliestTime},
	wire.SendHeartbeat:           {name: "Heartbeat", start: (*Server).heartbeat},
	wire.UnregisterClient:        {name: "UnregisterClient", serve: (*Server).unregister},
	wire.GetConsumerList:         {name: "GetConsumerList", serve: (*Server).consumerList},
	wire.CheckClientConfig:       {name: "CheckClientConfig", serve: (*Server).checkSubscription},
}

// request is a client's request that is not answered yet.
type request struct {
	wire.Command
	conn     *conn
	identity auth.Identity
	session  *gateway.Session // the connection's, or its view for the request's group
	handler  *countedHandler
	public   bool         // the request needs neither a signature nor permissions; see request.authenticate
	send     traffic.Send // set if the request stores messages
	// ctx does not end with the connection, because clients disconnect right after one-way requests. It has the timeout
	// requestTime in handler.serve and request.later.
	ctx context.Context

	spread uint32 // if it is not 0, it selects the partition of a send that names none
	// result, if set, receives the answer instead of the socket. Its capacity is 1.
	result chan result

	charged  int // the bytes that count towards conn.pendingBytes; guarded by conn.mu
	answered atomic.Bool
}

// reply is a response.
type reply struct {
	code   wire.Code
	remark string
	fields []wire.Field
	body   []byte
}

// handle starts the request in a frame. An error ends the connection.
func (c *conn) handle(frame []byte) error {
	s := c.s
	c.received.Add(int64(len(frame)))
	r := &request{conn: c, ctx: s.ctx}
	r.Fields = c.fields
	if err := r.Decode(frame); err != nil {
		return err
	}
	c.fields = r.Fields
	defer clear(c.fields) // the fields must not keep a large frame alive
	if r.IsResponse() {
		if c.awaitsLogin() {
			return fmt.Errorf("%w: a response before the first signed request", wire.ErrMalformed)
		}
		c.receiveResponse(&r.Command)
		return nil
	}
	return c.dispatch(r, len(frame))
}

// dispatch starts a request of the given size. An error ends the connection.
func (c *conn) dispatch(r *request, size int) error {
	s := c.s
	if err := r.awaitLease(); err != nil {
		return err
	}
	r.handler = s.handlers[r.Code]
	if r.handler == nil {
		r.handler = s.m.unknown
	}
	r.handler.requests.Inc()
	c.admit(r, size)
	if err := s.start(r); err != nil {
		r.answer(reply{}, err)
	}
	c.pauseReading(c.writer.TakePause())
	return nil
}

func (s *Server) start(r *request) error {
	if err := r.authenticate(); err != nil {
		return err
	}
	if err := r.session.Connect(r.conn.ctx, r.session.Space().VHost()); err != nil {
		r.conn.stop() // the refusal is still written
		return err
	}
	h := r.handler
	switch {
	case len(r.Body) > maxPlainBody && !carriesMessages(r.Code):
		return refuse(wire.SystemError, "the body has %d bytes, and the limit is %d", len(r.Body), maxPlainBody)
	case h.start != nil:
		return h.start(s, r)
	case h.serve == nil:
		return refuse(wire.RequestNotSupported, "Balsa does not support the request type %d", r.Code)
	}
	r.Command = r.Clone()
	r.run(func() (reply, error) { return h.serve(s, r) })
	return nil
}

func carriesMessages(code wire.Code) bool {
	switch code {
	case wire.SendMessage, wire.SendMessageV2, wire.SendBatchMessage, wire.SendReplyMessage, wire.SendReplyMessageV2:
		return true
	}
	return false
}

// admit counts a request against the connection's limits until it is answered.
func (c *conn) admit(r *request, size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.client = client{r.Language, r.Version, r.Encoding, true}
	c.pendingRequests++
	c.pendingBytes += size
	r.charged = size
}

// charge sets how many bytes the request keeps in memory until it is answered.
func (r *request) charge(size int) {
	c := r.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if !r.answered.Load() {
		c.pendingBytes += size - r.charged
		r.charged = size
	}
}

// later finishes a request on its own goroutine. The request's fields and body are no longer available.
func (r *request) later(finish func() (reply, error)) {
	r.Fields, r.Body = nil, nil
	r.run(finish)
}

func (r *request) run(finish func() (reply, error)) {
	r.spawn(func() {
		ctx, cancel := context.WithTimeout(r.ctx, requestTime)
		defer cancel()
		r.ctx = ctx
		if re, err := finish(); err == nil && memory.Small < len(re.body) && len(re.body) <= wire.MaxBody && !r.IsOneWay() {
			r.writeLarge(&re)
		} else {
			r.answer(re, err)
		}
	})
}

// writeLarge is like answer, but waits until the client has accepted the body, and counts it as a delivery meanwhile.
func (r *request) writeLarge(re *reply) {
	body := re.body
	re.body = nil // Only the write may refer to it.
	r.charge(len(body))

	response := r.Response(re.code)
	response.Remark, response.Fields = re.remark, re.fields
	w := response.Begin(nil)
	r.conn.write(w.End(len(body)), body, nil)
	r.respond(nil)
}

// spawn runs a task that answers the request.
func (r *request) spawn(task func()) {
	s := r.conn.s
	started := s.spawn(func() {
		defer func() {
			if p := recover(); p != nil {
				s.log.Error("panic while serving a RocketMQ client", "panic", p, "stack", string(debug.Stack()))
				r.answer(reply{}, refuse(wire.SystemError, "the broker failed; its log says why"))
			}
		}()
		task()
	})
	if !started {
		r.answer(reply{}, errors.New("the broker is stopping"))
	}
}

// silent reports whether the client would mistake an error for a result. The Go client 2.1.2 takes any response to a
// send-back for success, but keeps the message after a timeout (rule R14). Later versions send the same version number.
func (r *request) silent() bool {
	return r.handler.silent || (r.Code == wire.ConsumerSendBack && r.Language == wire.LanguageGo)
}

// answer responds with the error, or else with the reply. It never blocks, and may be called from any goroutine. Only
// the first answer to a request counts.
func (r *request) answer(re reply, err error) {
	if r.result != nil {
		r.handOver(re, err)
		return
	}
	if err != nil {
		re = r.refused(err)
		if r.silent() {
			r.respond(nil)
			return
		}
	}
	response := r.Response(re.code)
	response.Remark, response.Fields, response.Body = re.remark, re.fields, re.body
	if size := response.Size(); size > wire.MaxFrame-wire.MaxHeader/8 {
		r.answer(reply{}, fmt.Errorf("%w: the response would have %d bytes", wire.ErrTooLarge, size))
		return
	}
	r.respond(response.Append)
}

// respond ends the request with the frame that appendFrame appends, or without a response if appendFrame is nil.
func (r *request) respond(appendFrame func(dst []byte) []byte) {
	if !r.answered.Swap(true) {
		r.end(appendFrame)
	}
}

func (r *request) end(appendFrame func(dst []byte) []byte) {
	c := r.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if appendFrame != nil && !r.IsOneWay() {
		c.postLocked(appendFrame)
	}
	c.pendingRequests--
	c.pendingBytes -= r.charged
	c.changed.Broadcast()
}
