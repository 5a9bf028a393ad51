package grpc

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
)

// callTime limits a call other than Telemetry. Clients give up much earlier.
const callTime = maxPoll + 5*time.Second

// method serves one kind of call. Its response follows if it returns no error.
type method func(*call) error

var methods = map[string]method{
	"QueryRoute":                      unary((*call).queryRoute),
	"QueryAssignment":                 unary((*call).queryAssignment),
	"Heartbeat":                       unary((*call).heartbeat),
	"NotifyClientTermination":         unary((*call).terminate),
	"SendMessage":                     unary((*call).send),
	"RecallMessage":                   unary((*call).recall),
	"EndTransaction":                  unary((*call).endTransaction),
	"AckMessage":                      unary((*call).ack),
	"ChangeInvisibleDuration":         unary((*call).changeInvisible),
	"ForwardMessageToDeadLetterQueue": unary((*call).giveUp),
	"ReceiveMessage":                  waiting((*call).receive),
	telemetry:                         waiting((*call).telemetry),
}

const telemetry = "Telemetry"

// The statuses of gRPC itself. RocketMQ reports most errors inside its responses instead.
const (
	statusOK              = "0"
	statusInvalidArgument = "3"
	statusUnimplemented   = "12"
	statusUnavailable     = "14"
	statusUnauthenticated = "16"
)

// call is a call in progress.
type call struct {
	conn   *conn
	w      http.ResponseWriter
	r      *http.Request
	ctx    context.Context // ends at the client's deadline, or when the client cancels the call
	client *client         // set by authenticate
	frame  *frame          // the request, while it is charged to the budget
}

// ServeHTTP serves a call.
func (c *conn) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost || !strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
		http.Error(w, "This port serves RocketMQ's gRPC clients.", http.StatusUnsupportedMediaType)
		return
	}
	header := w.Header()
	header["Content-Type"], header["Date"], header["Content-Length"] = contentType, nil, nil

	name, ours := strings.CutPrefix(r.URL.Path, messaging.Service)
	serve := methods[name]
	if !ours || serve == nil {
		finish(w, statusUnimplemented, "Balsa does not support this call")
		return
	}
	if !c.calls.Enter() {
		finish(w, statusUnavailable, "the connection is closing")
		return
	}
	defer c.calls.Leave()

	x := &call{conn: c, w: w, r: r, ctx: r.Context()}
	err := x.run(serve, name == telemetry)
	status := statusOf(err)
	switch {
	case err == nil:
	case name == telemetry: // Clients ignore the statuses inside this stream.
		finish(w, streamStatus(status.Code), status.Message)
		return
	default:
		_ = x.write(&messaging.StatusResponse{Status: status}) // The client may have left.
	}
	finish(w, statusOK, "")
}

var contentType = []string{"application/grpc"}

func finish(w http.ResponseWriter, status, message string) {
	w.Header()[http.TrailerPrefix+"Grpc-Status"] = []string{status}
	if message != "" {
		w.Header()[http.TrailerPrefix+"Grpc-Message"] = []string{url.PathEscape(message)}
	}
}

func (x *call) run(serve method, endless bool) (err error) {
	defer func() {
		if p := recover(); p != nil {
			x.conn.s.log.Error("panic while serving a RocketMQ client", "panic", p, "stack", string(debug.Stack()))
			err = errors.New("the broker failed; its log says why")
		}
		x.frame.release()
		if x.client != nil {
			x.conn.leave(x.client)
		}
	}()
	if !endless {
		ctx, cancel := context.WithTimeout(x.ctx, timeoutOf(x.r.Header.Get("Grpc-Timeout")))
		defer cancel()
		x.ctx = ctx
	}
	return serve(x)
}

// timeoutOf parses the header grpc-timeout.
func timeoutOf(text string) time.Duration {
	const symbols = "HMSmun"
	units := [...]time.Duration{time.Hour, time.Minute, time.Second, time.Millisecond, time.Microsecond, 1}
	if len(text) < 2 {
		return callTime
	}
	unit := strings.IndexByte(symbols, text[len(text)-1])
	n, err := strconv.ParseInt(text[:len(text)-1], 10, 64)
	if unit < 0 || err != nil || n < 0 || n > int64(callTime/units[unit]) {
		return callTime
	}
	return time.Duration(n) * units[unit]
}

// unary returns the method for a call with one request and one response.
func unary[Q any, P interface {
	*Q
	messaging.Payload
}](serve func(*call, P) (messaging.Payload, error)) method {
	return func(x *call) error {
		request := P(new(Q))
		if err := x.readRequest(request); err != nil {
			return err
		}
		response, err := serve(x, request)
		if err != nil {
			return err
		}
		return x.write(response)
	}
}

// waiting returns the method for a call that may last long.
func waiting(serve method) method {
	return func(x *call) error {
		if !x.conn.nc.BeginWait(1) {
			return errTooManyWaits
		}
		defer x.conn.nc.EndWait(1)
		return serve(x)
	}
}

var errTooManyWaits = refuse(messaging.TooManyRequests, "the broker has no memory for more waiting clients")

// readRequest authenticates the call, and decodes its only request. That stays charged to the budget only if it is a
// send, which must release it.
func (x *call) readRequest(into messaging.Payload) (err error) {
	body := x.r.Body
	defer context.AfterFunc(x.ctx, func() { _ = body.Close() })()
	limit := messaging.MaxPlain
	_, sends := into.(*messaging.SendMessageRequest)
	if sends {
		limit = messaging.MaxRequest
	}

	// A client without a login gets no more memory than its first window.
	if err := x.authenticate(); err != nil {
		return err
	}
	if x.frame, err = x.readFrame(limit); err != nil {
		return cmp.Or(x.ctx.Err(), err)
	}

	// Further bytes would wait in memory that is not charged.
	if n, err := body.Read(make([]byte, 1)); n > 0 || !errors.Is(err, io.EOF) {
		return cmp.Or(x.ctx.Err(), messaging.ErrMalformed)
	}
	err = messaging.Decode(x.frame.bytes(), into)
	if !sends {
		x.frame.release()
	}
	return err
}

// write sends a part of the response.
func (x *call) write(p messaging.Payload) error {
	encoded, err := messaging.Append(nil, p)
	if err != nil {
		return err
	}
	return x.deliver(encoded)
}

// deliver takes over encoded frames, and sends them.
func (x *call) deliver(frames []byte) error {
	const buffered = 4 << 10 // what the HTTP server accepts without waiting for the client
	if len(frames) < buffered {
		_, err := x.w.Write(frames)
		return err
	}

	control := http.NewResponseController(x.w)
	_ = control.SetWriteDeadline(time.Now().Add(writeTime)) // HTTP/2 supports it.
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }()
	return x.conn.nc.DeliverTo(x.w, frames)
}
