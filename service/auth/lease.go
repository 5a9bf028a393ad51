package auth

import "context"

// AwaitLease waits until the broker's users and ACLs are known to include every completed change. It returns an error
// if the broker is cut off from the cluster.
func (g *Guard) AwaitLease(ctx context.Context) error {
	if g.o.AwaitLease == nil {
		return nil
	}
	return g.o.AwaitLease(ctx)
}

// NeedsLease reports whether a client's access depends on the stored users or ACLs, which must then be up to date.
// Super users are exempt, so that an operator can examine a broker that is cut off from the cluster.
func (g *Guard) NeedsLease(id Identity) bool {
	return !g.super(id) && (id.Principal != Anonymous || !g.Everything(id))
}
