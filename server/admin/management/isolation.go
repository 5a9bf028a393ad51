package management

import (
	"context"
	"maps"
	"net/http"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// maxIsolationRounds limits how often reconcileFences retries while other brokers keep changing the same permissions.
const maxIsolationRounds = 10

// checkIsolation rejects a new virtual host if the deny rules that isolate it would also override something that a user
// has been granted.
func checkIsolation(img *meta.Image, vhost string) error {
	c, grants := newACLChange(img), grantsByUser(img)
	for _, user := range slices.Sorted(maps.Keys(grants)) {
		if err := c.isolate(grants[user], vhost, user); err != nil {
			return err
		}
	}
	return nil
}

// isolateVHost keeps the permissions of other virtual hosts from applying to this one. The caller holds changingACLs.
func (a *handlers) isolateVHost(r *http.Request, vhost string) error {
	return a.reconcileFences(r, func(c *aclChange) {
		if !c.img.HasVHost(vhost) {
			return
		}
		for user, grants := range grantsByUser(c.img) {
			_ = c.isolate(grants, vhost, user) // it is too late to reject a conflict, so the deny rule wins
		}
	})
}

// isolateUser keeps each permission of a user within its virtual host. The caller holds changingACLs.
func (a *handlers) isolateUser(r *http.Request, user string) error {
	return a.reconcileFences(r, func(c *aclChange) {
		grants := grantsByUser(c.img)[user]
		for _, vhost := range c.img.VHostNames() {
			_ = c.isolate(grants, vhost, user) // it is too late to reject a conflict, so the deny rule wins
		}
	})
}

// reconcileFences updates the deny rules (fences) that isolate virtual hosts. It calls plan with the latest metadata,
// commits the resulting change, and repeats until there is nothing left to change.
//
// It must run after every change of permissions or virtual hosts, because changingACLs does not lock out other brokers.
// If two brokers make changes concurrently, the broker whose change is later in the metadata log sees both changes
// here. reconcileFences continues if the client disconnects, because the client's change is already stored.
func (a *handlers) reconcileFences(r *http.Request, plan func(*aclChange)) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), timeout)
	defer cancel()
	r = r.WithContext(ctx)
	for range maxIsolationRounds {
		c := newACLChange(a.Node.Image())
		plan(c)
		missing := slices.ContainsFunc(c.add, func(rule meta.ACL) bool { return !c.exists(rule) })
		if !missing && len(c.remove) == 0 && len(c.records) == 0 {
			return nil
		}
		if err := a.commit(r, c); err != nil {
			return err
		}
	}
	return &httpError{http.StatusServiceUnavailable, "other brokers keep changing the same permissions; repeat the request"}
}
