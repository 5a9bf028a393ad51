package rocketmq

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// Link is a client of the gRPC front end. The server treats it as a connection without a socket, so both protocols
// share their logins, sends, transactions and lists of members. Its methods may be called concurrently, and all their
// errors have the type *Refusal.
type Link struct {
	c *conn
	o LinkOptions

	turn        chan struct{} // capacity 1; its holder acts as the connection's reader goroutine
	pausedUntil time.Time     // the end of the pause for the producer quota; guarded by turn
	lastTopic   string        // of the latest send; guarded by turn
	transacts   atomic.Bool   // the client has sent a half message
}

// LinkOptions describe the client of a Link.
type LinkOptions struct {
	ClientID, Software string
	Language           wire.Language
	// Check asks the client for the decision about a half message, and reports whether it could. It must not block.
	Check func(*wire.Message) bool
	// Traffic returns the bytes of the client's connection.
	Traffic func() (received, sent int64)
}

// Refusal is an error with the code that a remoting client would receive for it.
type Refusal struct {
	Code wire.Code
	Kind refusal.Kind // 0 unless the gateway has refused the request
	Text string
}

func (e *Refusal) Error() string { return e.Text }

var errStopping = errors.New("the connection is closing")

// Link registers a client, or returns nil if the server is closed. The caller must close the result. The first calls of
// Authenticate for the links of one connection must not overlap.
func (s *Server) Link(nc *listener.Conn, o LinkOptions) *Link {
	c := newConn(s, nc)
	c.link = &Link{c: c, o: o, turn: make(chan struct{}, 1)}
	c.client = client{language: o.Language, version: wire.BrokerVersion, known: true}
	c.openSession(c.identity, nil)
	if !s.conns.Add(c) {
		c.cancel()
		c.session.Close()
		return nil
	}
	return c.link
}

// Context ends when the link does. Unless Close is the cause, the caller must then end the whole connection.
func (l *Link) Context() context.Context { return l.c.ctx }

// Close ends the link. No other call may be in progress or follow.
func (l *Link) Close() {
	c := l.c
	c.cancel()
	c.s.members.Remove(c)
	c.writer.Unload()
	c.session.Close()
	c.s.conns.Remove(c)
}

// takeTurn makes the caller the reader goroutine, until it calls endTurn.
func (l *Link) takeTurn(ctx context.Context) error {
	select {
	case l.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (l *Link) endTurn() { <-l.turn }

// request returns a request that is never answered through its connection.
func (l *Link) request(ctx context.Context, code wire.Code) *request {
	c := l.c
	r := &request{conn: c, ctx: ctx, handler: c.s.handlers[code]}
	r.Code = code
	r.answered.Store(true)

	c.mu.Lock()
	defer c.mu.Unlock()
	r.identity, r.session = c.identity, c.session
	return r
}

// refusal converts an error, which may be nil.
func (r *request) refusal(err error) error {
	if err == nil {
		return nil
	}
	kind := refusal.KindOf(err)
	if e, ok := errors.AsType[*codedError](err); ok {
		kind = e.kind
	}
	if errors.Is(err, wire.ErrTooLarge) {
		kind = refusal.TooLarge
	}
	re := r.refused(err)
	return &Refusal{Code: re.code, Kind: kind, Text: re.remark}
}

// Authenticate must succeed for a call before any other method is used for it. The user is empty if the call has no
// signature.
func (l *Link) Authenticate(ctx context.Context, user string, signedWith func(secret []byte) bool) error {
	c := l.c
	r := l.request(ctx, wire.SendHeartbeat)
	if err := c.s.o.Gateway.AwaitLease(ctx); err != nil {
		return r.refusal(err)
	}
	if err := l.takeTurn(ctx); err != nil {
		return r.refusal(err)
	}
	defer l.endTurn()
	if c.ctx.Err() != nil {
		return r.refusal(errStopping)
	}

	r.identity, r.session = c.identity, c.session
	if err := r.authenticateAs(user, signedWith); err != nil {
		return r.refusal(err)
	}
	err := r.session.Connect(ctx, r.session.Space().VHost())
	if err != nil {
		c.stop()
	}
	return r.refusal(err)
}

// NeedsSignature reports whether a call that names this user is authenticated by its signature.
func (l *Link) NeedsSignature(user string) bool {
	c := l.c
	return c.signed || (c.nc.Login != config.Never && c.s.guard.HasSigningSecret(user))
}

// result is the answer to a request of a link.
type result struct {
	fields []wire.Field
	err    error
}

// handOver is answer for a request of a link.
func (r *request) handOver(re reply, err error) {
	if !r.answered.Swap(true) {
		r.end(nil)
		r.result <- result{re.fields, r.refusal(err)}
	}
}

// AwaitRoom waits until a send of this size would fit into the topic of the previous one, so that the caller can leave
// its body with the client. It reports no error, because Start does.
func (l *Link) AwaitRoom(ctx context.Context, size int) {
	if l.takeTurn(ctx) != nil {
		return
	}
	defer l.endTurn()

	c := l.c
	if t := c.session.Space().RocketMQTopic(c.s.node.Image(), l.lastTopic); c.awaitRoom() == nil && t != nil {
		_ = c.writer.AwaitRoomIn(ctx, t, size)
	}
}

// Start begins a send, a recall or a decision, and does not use the command afterwards. If spread is not 0, it selects
// the partition of a send. The function wait returns the response, which has only fields.
func (l *Link) Start(ctx context.Context, command wire.Command, spread uint32) (wait func() (wire.Command, error)) {
	c := l.c
	r := &request{Command: command, conn: c, ctx: c.s.ctx, spread: spread, result: make(chan result, 1)}
	r.Language, r.Version = l.o.Language, wire.BrokerVersion
	if r.IntOr(shortSendFields.sysFlag, 0)&wire.SysTransaction == wire.SysHalf {
		l.transacts.Store(true)
	}

	code, failed := r.Code, l.dispatch(ctx, r)
	return func() (wire.Command, error) {
		if failed == nil {
			select {
			case answer := <-r.result:
				return wire.Command{Fields: answer.fields}, answer.err
			case <-ctx.Done():
				failed = ctx.Err()
			}
		}
		return wire.Command{}, l.request(ctx, code).refusal(failed)
	}
}

func (l *Link) dispatch(ctx context.Context, r *request) error {
	if err := l.takeTurn(ctx); err != nil {
		return err
	}
	defer l.endTurn()

	// A client that would give up during the pause is told why.
	if pause := time.Until(l.pausedUntil); pause > 0 {
		deadline, _ := ctx.Deadline()
		if time.Until(deadline) < pause || retry.Sleep(ctx, pause) != nil {
			return refusal.Wrap(refusal.Throttled, &gateway.OverQuota{Quota: meta.QuotaProducerRate, Pause: pause})
		}
	}
	if err := l.c.awaitRoom(); err != nil || ctx.Err() != nil {
		return errStopping
	}
	if carriesMessages(r.Code) {
		l.lastTopic = r.Text(shortSendFields.topic)
	}
	defer l.c.writer.Unload()
	return l.c.dispatch(r, r.Size())
}
