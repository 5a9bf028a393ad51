package auth

import (
	"context"
	"errors"
)

// CurveKey records the authentication of a ZeroMQ socket that has proved to own a public key. The owners are the users
// who have that key. Several owners are possible after concurrent changes, and the key then identifies nobody.
func (g *Guard) CurveKey(ctx context.Context, host string, owners []string) (Identity, error) {
	a := attempt{host: hostOf(host), mechanism: "CURVE"}
	if len(owners) != 1 {
		return Identity{}, g.failed(ctx, a, errors.New("the public key belongs to no user, or to several"))
	}
	a.name = owners[0]
	g.succeeded(a)
	return Identity{Principal: userPrefix + a.name, Host: a.host}, nil
}
