package auth

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// Names of the SASL mechanisms.
const (
	plain       = "PLAIN"
	oauthBearer = "OAUTHBEARER"
)

var scramMechanisms = map[string]int8{"SCRAM-SHA-256": meta.ScramSHA256, "SCRAM-SHA-512": meta.ScramSHA512}

// ErrMechanism reports that the listener does not offer the requested SASL mechanism.
var ErrMechanism = errors.New("the listener does not have this SASL mechanism")

// Login is one client's SASL exchange. It is not safe for concurrent use.
type Login struct {
	g         *Guard
	listener  string
	host      string
	mechanism string
	step      func(ctx context.Context, response []byte) (challenge []byte, err error)

	done  bool
	id    Identity
	until time.Time
}

// NewLogin starts a SASL exchange on a listener. The mechanism must be one of Mechanisms.
func (g *Guard) NewLogin(remote net.Addr, listener, mechanism string) (*Login, error) {
	l := &Login{g: g, listener: listener, host: HostOf(remote), mechanism: mechanism}
	if !slices.Contains(g.Mechanisms(listener), mechanism) {
		g.logFailure(l.attempt(""), ErrMechanism)
		return nil, fmt.Errorf("%w: %q", ErrMechanism, mechanism)
	}
	switch mechanism {
	case plain:
		l.step = l.plain
	case oauthBearer:
		l.step = l.oauth
	default:
		l.step = l.scram(scramMechanisms[mechanism])
	}
	return l, nil
}

// Mechanisms returns a listener's SASL mechanisms.
func (g *Guard) Mechanisms(listener string) []string { return g.o.Config().Mechanisms(listener) }

// Door returns what a listener demands of its clients.
func (g *Guard) Door(listener string) config.Door { return g.o.Config().Door(listener) }

// Step processes the client's message and returns the next challenge. An error, which is ErrLogin for wrong
// credentials, ends the exchange.
func (l *Login) Step(ctx context.Context, response []byte) (challenge []byte, err error) {
	if l.done {
		return nil, errors.New("the login is over")
	}
	challenge, err = l.step(ctx, response)
	if err == nil && l.id.Principal != "" {
		if err = l.g.AdmitOn(ctx, l.listener, l.id); err != nil {
			challenge = nil
		}
	}
	if err != nil {
		l.done, l.id = true, Identity{}
	}
	return challenge, err
}

// Identity returns the authenticated client and the session's expiry, which is zero if there is none. ok is false until
// the client is authenticated.
func (l *Login) Identity() (id Identity, until time.Time, ok bool) {
	return l.id, l.until, l.id.Principal != ""
}

// Mechanism returns the SASL mechanism that the client chose.
func (l *Login) Mechanism() string { return l.mechanism }

func (l *Login) succeed(id Identity, until time.Time) {
	if most := l.g.o.Config().MaxReauth(l.listener, l.mechanism); most > 0 {
		if end := time.Now().Add(most); until.IsZero() || end.Before(until) {
			until = end
		}
	}
	l.done, l.id, l.until = true, id, until
}

func (l *Login) attempt(name string) attempt { return attempt{name, l.host, l.mechanism} }

// plain handles the single message of PLAIN (RFC 4616).
func (l *Login) plain(ctx context.Context, response []byte) ([]byte, error) {
	name, password, err := ParsePlain(response)
	if err != nil {
		return nil, l.g.failed(ctx, l.attempt(name), err)
	}
	id, err := l.g.login(ctx, l.attempt(name), password)
	if err == nil {
		l.succeed(id, time.Time{})
	}
	return nil, err
}

// Further reasons for failed authentications, which only the log shows.
var (
	errMalformed = errors.New("the message of the login is malformed")
	errOtherUser = errors.New("the client asks to act as another user than the one who logs in")
)

// ParsePlain parses a PLAIN message. An authorization id other than the name is an error, but the name is still
// returned.
//
//	authorization id (empty, or the name), 0, name, 0, password
func ParsePlain(message []byte) (name, password string, err error) {
	parts := bytes.Split(message, []byte{0})
	if len(parts) != 3 {
		return "", "", errMalformed
	}
	name, password = string(parts[1]), string(parts[2])
	if as := string(parts[0]); as != "" && as != name {
		return name, "", errOtherUser
	}
	return name, password, nil
}
