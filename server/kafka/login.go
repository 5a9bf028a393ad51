package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
)

// SaslHandshake (key 17, versions 0 to 1) and SaslAuthenticate (key 36, versions 0 to 2)
//
// Authentication has the connection to itself: it runs before the reader and writer start, or while the writer is idle.
// No later request is decoded until it has finished. As in Kafka, only ApiVersions is served before the handshake, and
// only SaslAuthenticate after it. After a version 0 handshake, the SASL messages have no Kafka header.
//
// If the session expires (connections.max.reauth.ms, or a token's lifetime), the client must re-authenticate in time
// (KIP-368), as the same user and with the same mechanism. On other connections, a second handshake gets
// ILLEGAL_SASL_STATE.

// session is a connection's SASL state. It is the zero value on a listener without SASL.
type session struct {
	mechanism string
	until     time.Time   // expiry time, or zero
	revoked   atomic.Bool // the credential is no longer valid, which ends the session
	unleased  bool        // during this authentication, the broker could not confirm that its metadata was current
}

// checkExpiry returns an error if the session has ended, after which no request may be handled.
func (s *session) checkExpiry() error {
	switch {
	case s.revoked.Load():
		return net.ErrClosed
	case !s.until.IsZero() && time.Now().After(s.until):
		return errSessionExpired
	}
	return nil
}

var errSessionExpired = errors.New("the login has expired, and the client did not log in again")

// login performs the initial authentication.
func (k *conn) login() error {
	return k.within(listener.LoginTime, func(ctx context.Context) error {
		for {
			if k.link.Login == config.Offered && !k.beginsLogin() {
				k.openGateway(nil)
				return nil
			}
			l, err := k.readLogin()
			if err != nil {
				return err
			}
			switch req := l.req.(type) {
			case *kmsg.SASLHandshakeRequest:
				err := k.authenticate(ctx, l, req)
				if err == nil {
					k.link.LoggedIn()
				}
				return err
			case *kmsg.ApiVersionsRequest:
				err = k.replyVersions(l, req)
			default:
				err = fmt.Errorf("%w: SaslAuthenticate before SaslHandshake", protocol.ErrMalformed)
			}
			if err != nil {
				return err
			}
		}
	})
}

// beginsLogin reports whether the next request can be part of a login. A client that sends another request, or none
// in time, stays anonymous.
func (k *conn) beginsLogin() bool {
	head, err := k.br.Peek(protocol.FrameLenSize + 2)
	if err != nil {
		return false // The reader meets the error again, unless it was the timeout of the login.
	}
	key := int16(binary.BigEndian.Uint16(head[protocol.FrameLenSize:]))
	return key == protocol.ApiVersions || key == protocol.SaslHandshake
}

// reauthenticate performs a re-authentication if the next request is a SaslHandshake. Otherwise it returns false, and
// an error if the session has expired.
func (k *conn) reauthenticate() (again bool, err error) {
	_ = k.nc.SetReadDeadline(time.Now().Add(frameTime))
	head, err := k.br.Peek(protocol.FrameLenSize + 2)
	if err != nil {
		return false, err
	}
	if key := int16(binary.BigEndian.Uint16(head[protocol.FrameLenSize:])); key != protocol.SaslHandshake {
		return false, k.session.checkExpiry()
	}
	r := &request{barrier: make(chan struct{})}
	select {
	case k.queue <- r:
	case <-k.s.ctx.Done():
		return false, context.Canceled
	}
	select {
	case <-r.barrier:
	case <-k.s.ctx.Done():
		return false, context.Canceled
	}
	return true, k.within(listener.LoginTime, func(ctx context.Context) error {
		l, err := k.readLogin()
		if err != nil {
			return err
		}
		return k.authenticate(ctx, l, l.req.(*kmsg.SASLHandshakeRequest))
	})
}

// within runs f and limits the time that f may wait for the client.
func (k *conn) within(limit time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(k.ctx, limit)
	defer cancel()
	_ = k.nc.SetReadDeadline(time.Now().Add(limit))
	if k.stopping() { // must follow SetReadDeadline, as in awaitFrame
		return net.ErrClosed
	}
	err := f(ctx)
	switch {
	case err == nil:
		return nil
	case k.stopping():
		return net.ErrClosed
	case errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded):
		return listener.ErrSlowLogin
	}
	return err
}

// loginRequest is an ApiVersions, SaslHandshake or SaslAuthenticate request during authentication.
type loginRequest struct {
	request
	req kmsg.Request
}

func (k *conn) readLogin() (*loginRequest, error) {
	b, err := k.readLoginFrame(protocol.MinHeader)
	if err != nil {
		return nil, err
	}
	hd, err := protocol.Peek(b)
	if err != nil {
		return nil, err
	}
	l := &loginRequest{firstByte: time.Now()}
	l.start = l.firstByte
	l.header = hd
	switch hd.Key {
	case protocol.ApiVersions, protocol.SaslHandshake, protocol.SaslAuthenticate:
	default:
		return nil, fmt.Errorf("the client sends %s, but it has to log in first: the listener's protocol is %s", kmsg.NameForKey(hd.Key), k.s.config().ProtocolName(k.listener))
	}
	l.req = kmsg.RequestForKey(hd.Key)
	if v := protocol.Versions[hd.Key]; hd.Version < v.Min || hd.Version > v.Max {
		l.unsupported = true
		if hd.Key == protocol.ApiVersions && hd.Version >= 0 {
			return l, nil
		}
		return nil, fmt.Errorf("%w: %s version %d is not served", protocol.ErrMalformed, kmsg.NameForKey(hd.Key), hd.Version)
	}
	if l.header, l.body, err = protocol.ParseHeader(b, flexibleRequest(hd.Key, hd.Version)); err != nil {
		return nil, err
	}
	k.activity.request(&l.request, len(b))
	l.req.SetVersion(hd.Version)
	if err := protocol.CheckRequest(l.req, l.body); err != nil {
		return nil, err
	}
	if err := l.req.ReadFrom(l.body); err != nil {
		return nil, fmt.Errorf("%w: %w", protocol.ErrMalformed, err)
	}
	return l, nil
}

// readLoginFrame reads a frame during authentication. The argument least is its minimum size, and
// sasl.server.max.receive.size is its maximum size.
func (k *conn) readLoginFrame(least int) ([]byte, error) {
	head, err := k.br.Peek(protocol.FrameLenSize)
	if err != nil {
		return nil, err
	}
	size, limit := int(int32(binary.BigEndian.Uint32(head))), k.s.config().MaxLoginBytes(k.listener)
	if protocol.StartsTLS(head) {
		return nil, protocol.ErrSpeaksTLS
	}
	if size < least || size > limit {
		return nil, fmt.Errorf("%w: a frame of %d bytes before the login (limit %d)", protocol.ErrMalformed, size, limit)
	}
	_, _ = k.br.Discard(protocol.FrameLenSize)
	if size > readBuffer {
		frame, taken, err := k.readLarge(size, k.s.otherBudget)
		k.link.Memory.Release(taken)
		if err != nil {
			return nil, err
		}
		return frame.B, nil // not returned to the pool, because the mechanism may retain parts of it
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(k.br, b); err != nil {
		return nil, err
	}
	return b, nil
}

// replyVersions responds to ApiVersions before authentication.
func (k *conn) replyVersions(l *loginRequest, req *kmsg.ApiVersionsRequest) error {
	if l.unsupported {
		resp := apiVersions()
		resp.ErrorCode = protocol.UnsupportedVersion
		return k.reply(l, resp, 0)
	}
	resp, err := handleAPIVersions(k.s, &l.requestContext, req)
	if err != nil {
		return err
	}
	return k.reply(l, resp, l.header.Version)
}

// reply writes a response directly. That is safe because the writer has not started or is idle.
func (k *conn) reply(l *loginRequest, resp kmsg.Response, version int16) error {
	k.append(&l.request, resp, version)
	return k.replied(l)
}

func (k *conn) replied(l *loginRequest) error {
	k.flush()
	if k.broken {
		return net.ErrClosed
	}
	k.s.m.done(l.header.Key, l.start)
	return nil
}

// authenticate runs the SASL exchange from the handshake on. If it returns nil, the client is authenticated.
func (k *conn) authenticate(ctx context.Context, l *loginRequest, req *kmsg.SASLHandshakeRequest) error {
	k.session.unleased = false
	resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
	resp.SupportedMechanisms = k.s.guard.Mechanisms(k.listener)
	if k.session.mechanism != "" {
		resp.SupportedMechanisms = []string{k.session.mechanism}
	}
	var login *auth.Login
	err := fmt.Errorf("the client has logged in with %s and wants to go on with %q", k.session.mechanism, req.Mechanism)
	if k.session.mechanism == "" || k.session.mechanism == req.Mechanism {
		login, err = k.s.guard.NewLogin(k.nc.RemoteAddr(), k.listener, req.Mechanism)
	}
	if err != nil {
		resp.ErrorCode = protocol.UnsupportedSaslMechanism
		_ = k.reply(l, resp, l.header.Version)
		return err
	}
	if err := k.reply(l, resp, l.header.Version); err != nil {
		return err
	}
	step := k.step
	if l.header.Version == 0 {
		step = k.rawStep
	}
	for {
		if err := step(ctx, login); err != nil {
			return err
		}
		if _, _, done := login.Identity(); done {
			return k.ctx.Err() // the credential may have been revoked meanwhile
		}
	}
}

// loggedIn starts the session or extends it.
func (k *conn) loggedIn(login *auth.Login, id auth.Identity, until time.Time) {
	if k.session.mechanism == "" {
		k.identity = id
		k.session.mechanism = login.Mechanism()
		k.openGateway(func(error) {
			k.session.revoked.Store(true)
			k.kill()
		})
	} else {
		k.s.guard.Renew(k.identity, id)
	}

	k.session.until = until
}

// step handles one SaslAuthenticate request.
func (k *conn) step(ctx context.Context, login *auth.Login) error {
	l, err := k.readLogin()
	if err != nil {
		return err
	}
	switch req := l.req.(type) {
	case *kmsg.SASLAuthenticateRequest:
		return k.answerStep(ctx, l, login, req)
	case *kmsg.ApiVersionsRequest:
		resp := kmsg.NewPtrApiVersionsResponse()
		resp.ErrorCode = protocol.IllegalSaslState
		_ = k.reply(l, resp, l.header.Version)
	case *kmsg.SASLHandshakeRequest:
		resp := kmsg.NewPtrSASLHandshakeResponse()
		resp.ErrorCode = protocol.IllegalSaslState
		_ = k.reply(l, resp, l.header.Version)
	}
	return fmt.Errorf("%w: %s within the login", protocol.ErrMalformed, kmsg.NameForKey(l.header.Key))
}

func (k *conn) answerStep(ctx context.Context, l *loginRequest, login *auth.Login, req *kmsg.SASLAuthenticateRequest) error {
	resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
	var err error
	if resp.SASLAuthBytes, err = k.stepLogin(ctx, login, req.SASLAuthBytes); errors.Is(err, net.ErrClosed) {
		return err
	}
	if err != nil {
		resp.ErrorCode, resp.SASLAuthBytes = protocol.SaslAuthenticationFailed, nil
		resp.ErrorMessage = new(fmt.Sprintf("Authentication with SASL mechanism %s failed: %v", login.Mechanism(), err))
		_ = k.reply(l, resp, l.header.Version)
		return err
	}

	_, until, done := login.Identity()
	if done && k.retriesRefusedLogin(l) {
		if err := k.joinTeam(); err != nil {
			resp.ErrorCode, resp.SASLAuthBytes = protocol.ThrottlingQuotaExceeded, nil
			resp.ErrorMessage = new(err.Error())
			_ = k.reply(l, resp, l.header.Version)
			return k.refuse(err)
		}
	}
	if done && !until.IsZero() {
		resp.SessionLifetimeMillis = max(time.Until(until).Milliseconds(), 1)
	}
	return k.reply(l, resp, l.header.Version)
}

// stepLogin passes one message to the SASL mechanism. An isolated broker may have outdated passwords, so it admits only
// super users. It closes other connections without a response. Clients then try another broker, whereas they would
// treat an authentication error as fatal. The same applies to a token while its issuer's keys cannot be fetched.
func (k *conn) stepLogin(ctx context.Context, login *auth.Login, message []byte) ([]byte, error) {
	if k.s.gateway.AwaitLease(ctx) != nil {
		k.session.unleased = true
	}
	answer, err := login.Step(ctx, message)
	id, until, done := login.Identity()
	if errors.Is(err, auth.ErrUnavailable) {
		return nil, net.ErrClosed
	}
	if k.session.unleased && (err != nil || (done && !k.s.gateway.AdmitsWithoutLease(id))) {
		return nil, net.ErrClosed
	}
	if err != nil {
		return nil, err
	}
	if err := k.sameUser(login); err != nil {
		return nil, err
	}

	// The session begins before the response, which can then report that the client's team has no room for it.
	if done {
		k.loggedIn(login, id, until)
	}
	return answer, nil
}

// rawStep exchanges one SASL message without Kafka headers. It reports a failure by closing the connection.
func (k *conn) rawStep(ctx context.Context, login *auth.Login) error {
	message, err := k.readLoginFrame(0)
	if err != nil {
		return err
	}
	l := &loginRequest{start: time.Now()}
	l.header.Key = protocol.SaslAuthenticate
	answer, err := k.stepLogin(ctx, login, message)
	if err != nil {
		return err
	}
	k.out = binary.BigEndian.AppendUint32(k.out, uint32(len(answer)))
	k.out = append(k.out, answer...)
	return k.replied(l)
}

// sameUser rejects re-authentication as another user, who would inherit the work that the first user started.
func (k *conn) sameUser(login *auth.Login) error {
	if id, _, ok := login.Identity(); ok && k.session.mechanism != "" && id.Principal != k.identity.Principal {
		return fmt.Errorf("the connection belongs to %s, not to %s", k.identity.Principal, id.Principal)
	}
	return nil
}

// refuseLogin responds to a SASL request that arrives when none is expected.
func refuseLogin(_ *Server, _ *requestContext, req kmsg.Request) (kmsg.Response, error) {
	resp := req.ResponseKind()
	switch resp := resp.(type) {
	case *kmsg.SASLHandshakeResponse:
		resp.ErrorCode = protocol.IllegalSaslState
	case *kmsg.SASLAuthenticateResponse:
		resp.ErrorCode = protocol.IllegalSaslState
	}
	return resp, nil
}
