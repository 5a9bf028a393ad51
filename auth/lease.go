package auth

import "context"

// AwaitLease waits until the broker's users and ACLs are known to include every completed change. It returns an error if the broker is isolated.
// A login calls it first and continues after an error, because only then is it known whether the client is a super user.
func (g *Guard) AwaitLease(ctx context.Context) error {
	if g.o.AwaitLease == nil {
		return nil
	}
	return g.o.AwaitLease(ctx)
}

// AwaitLeaseFor is AwaitLease before a request of a client, if users or ACLs decide what that client may do. Super users are exempt, so that an
// operator can examine an isolated broker.
func (g *Guard) AwaitLeaseFor(ctx context.Context, id Identity) error {
	if g.super(id) || (id.Principal == Anonymous && g.Everything(id)) {
		return nil
	}
	return g.AwaitLease(ctx)
}
