package auth

import "context"

// AwaitLease waits until the broker's users and ACLs are known to include every completed change. It returns an error if the broker is isolated.
func (g *Guard) AwaitLease(ctx context.Context) error {
	if g.o.AwaitLease == nil {
		return nil
	}
	return g.o.AwaitLease(ctx)
}

// NeedsLease reports whether users or ACLs decide what a client may do. Super users are exempt, so that an operator can examine an isolated broker.
func (g *Guard) NeedsLease(id Identity) bool {
	return !g.super(id) && (id.Principal != Anonymous || !g.Everything(id))
}

// AwaitLeaseFor is AwaitLease for a client that needs the lease. It is called before each request.
func (g *Guard) AwaitLeaseFor(ctx context.Context, id Identity) error {
	if !g.NeedsLease(id) {
		return nil
	}
	return g.AwaitLease(ctx)
}
