package auth

import (
	"fmt"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// The members of a suspended team cannot log in, their sessions end, and they have no permission. The last rule covers
// clients that do not log in with a credential.

// SuspensionKey returns the key of the runtime parameter that is set while a virtual host is suspended.
func SuspensionKey(vhost string) meta.ParameterKey {
	return meta.ParameterKey{Component: "vhost-suspended", VHost: vhost}
}

// IsSuspended reports whether the members of a virtual host are locked out.
func IsSuspended(img *meta.Image, vhost string) bool {
	return vhost != meta.DefaultVHost && img.Parameters.Get(SuspensionKey(vhost)) != ""
}

// SuspensionError refuses a member of a suspended team. It matches ErrLogin, because a client should treat both alike.
type SuspensionError struct{ VHost string }

func (e *SuspensionError) Error() string { return fmt.Sprintf("vhost '%.200s' is suspended", e.VHost) }

// Is implements the interface that errors.Is uses.
func (e *SuspensionError) Is(target error) bool { return target == ErrLogin }

// CheckSuspension returns a *SuspensionError if the client is a member of a suspended team.
func (g *Guard) CheckSuspension(id Identity) error { return checkSuspension(g.o.Image(), id.Home()) }

func checkSuspension(img *meta.Image, home string) error {
	if IsSuspended(img, home) {
		return &SuspensionError{home}
	}
	return nil
}
