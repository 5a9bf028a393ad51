package auth

import (
	"context"
	"fmt"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// A listener can be tied to a virtual host. Everybody who uses it is then a member of that team.

// IsAnonymous reports whether a client has not authenticated. On a team's listener, such a client is a member.
func (id Identity) IsAnonymous() bool { return meta.LocalPrincipal(id.Principal) == Anonymous }

// OnListener returns the identity of a client that is anonymous or has shown a certificate, as a member of the
// listener's team if it has one.
func (g *Guard) OnListener(listener string, id Identity) (Identity, error) {
	if id.Operator {
		return id, nil
	}
	if vhost := g.o.Config().ListenerVHost(listener); vhost != "" && !id.IsMember() {
		id.Principal = meta.QualifyPrincipal(vhost, id.Principal)
	}
	return id, g.checkListener(listener, id)
}

// AdmitOn refuses a user who has logged in on the listener of a team that is not its home. A failure is handled as in
// Password, so the client does not learn that its credentials are right.
func (g *Guard) AdmitOn(ctx context.Context, listener string, id Identity) error {
	if err := g.checkListener(listener, id); err != nil {
		return g.failed(ctx, attempt{id.name(), id.Host, "listener"}, err)
	}
	return nil
}

func (g *Guard) checkListener(listener string, id Identity) error {
	if vhost := g.o.Config().ListenerVHost(listener); vhost != "" && id.Home() != vhost {
		return fmt.Errorf("the listener %s admits only the members of vhost '%s'", listener, vhost)
	}
	return nil
}
