package auth

import (
	"context"
	"maps"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// PasswordSession is the result of a password authentication in a protocol without re-authentication, such as AMQP.
// Where a Kafka client would re-authenticate, the broker checks that the session is still Valid. It does not store the
// password.
type PasswordSession struct {
	Identity    Identity
	g           *Guard
	name        string
	credentials meta.User // at the time of the login
}

// PasswordSession is Password, and also returns a session.
func (g *Guard) PasswordSession(ctx context.Context, host, name, password string) (*PasswordSession, error) {
	before := g.credentialsOf(name) // first, so that a change during the login ends the session
	id, err := g.Password(ctx, host, name, password)
	if err != nil {
		return nil, err
	}
	return &PasswordSession{Identity: id, g: g, name: name, credentials: before}, nil
}

// Valid reports whether the user's credentials are still those that the login was checked against.
func (s *PasswordSession) Valid() bool { return maps.Equal(s.credentials, s.g.credentialsOf(s.name)) }

// MaxReauth is how long a password login on a listener lasts. It is 0 if there is no limit.
func (g *Guard) MaxReauth(listener string) time.Duration {
	return g.o.Config().MaxReauth(listener, plain)
}

func (g *Guard) credentialsOf(name string) meta.User {
	if users := g.o.Image().Users; users != nil {
		return users.ByName[name]
	}
	return nil
}
