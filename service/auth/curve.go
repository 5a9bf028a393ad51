package auth

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// curveKey is the evidence of a ZeroMQ socket that has used CURVE. Deleting a user also removes its keys.
type curveKey meta.CurveKey

func (k curveKey) check(img *meta.Image, _ time.Time) (until time.Time, err error) {
	if !img.HasCurveKey(meta.CurveKey(k)) {
		err = fmt.Errorf("the CURVE key of user %q was removed", k.User)
	}
	return time.Time{}, err
}

// CurveKey authenticates a ZeroMQ socket that has proved to own a public key. The owners are the users who have that
// key. Several owners are possible after concurrent changes, and the key then identifies nobody.
func (g *Guard) CurveKey(ctx context.Context, host, key string, owners []string) (Identity, error) {
	a := attempt{host: hostOf(host), mechanism: "CURVE"}
	if len(owners) != 1 {
		return Identity{}, g.failed(ctx, a, errors.New("the public key belongs to no user, or to several"))
	}
	a.name = owners[0]
	if err := g.admit(ctx, a); err != nil {
		return Identity{}, err
	}
	return provenIdentity(a.name, a.host, curveKey{User: a.name, Key: key}), nil
}
