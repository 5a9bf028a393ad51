package auth

import (
	"fmt"
	"maps"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// storedUser is the evidence of a session that lasts for as long as its user exists.
type storedUser struct {
	name string

	// The user's state at the last check. The credentials are nil before the first.
	since       uint64
	credentials meta.User
}

// check fails if the user was deleted after the last check. A broker that catches up applies many commands at once, so
// a new user may already have the name.
func (u *storedUser) check(img *meta.Image, _ time.Time) (time.Time, error) {
	credentials := img.User(u.name)
	if len(credentials) == 0 {
		return time.Time{}, userDeleted(u.name)
	}

	since := img.Users.Since(u.name)
	if u.credentials != nil && since != u.since && !maps.Equal(credentials, u.credentials) {
		return time.Time{}, userDeleted(u.name)
	}
	u.since = since
	u.credentials = credentials
	return time.Time{}, nil
}

func userDeleted(name string) error { return fmt.Errorf("user '%s' was deleted", name) }
