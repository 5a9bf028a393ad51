package management

import (
	"context"
	"maps"
	"net/http"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// maxIsolationRounds bounds the corrections of fences while other brokers keep changing the same permissions.
const maxIsolationRounds = 10

// checkIsolation refuses a new virtual host if a fence around it would also deny what a user has been granted.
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
			_ = c.isolate(grants, vhost, user) // too late to reject a conflict, so the fence applies
		}
	})
}

// isolateUser keeps each permission of a user within its virtual host. The caller holds changingACLs.
func (a *handlers) isolateUser(r *http.Request, user string) error {
	return a.reconcileFences(r, func(c *aclChange) {
		grants := grantsByUser(c.img)[user]
		for _, vhost := range c.img.VHostNames() {
			_ = c.isolate(grants, vhost, user) // too late to reject a conflict, so the fence applies
		}
	})
}

// reconcileFences commits the change that plan derives from the latest metadata, and repeats this until nothing
// changes. It must run after every change of permissions or virtual hosts, because changingACLs does not exclude other
// brokers. Of two concurrent changes, the later one in the metadata log sees both here. It continues if the client
// disconnects, because the client's change is already stored.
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
