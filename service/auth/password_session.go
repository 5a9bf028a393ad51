package auth

import (
	"context"
	"maps"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// PasswordSession is the result of a password authentication in a protocol without re-authentication, such as AMQP. At
// the interval at which a Kafka client would re-authenticate, the broker calls Valid instead. The session does not
// store the password.
type PasswordSession struct {
	Identity    Identity
	g           *Guard
	name        string
	credentials meta.User // at the time of the login
}

// PasswordSession authenticates a user as Password does, and returns a session.
func (g *Guard) PasswordSession(ctx context.Context, host, name, password string) (*PasswordSession, error) {
	before := g.credentialsOf(name) // read first, so that a password change during the login ends the session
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
