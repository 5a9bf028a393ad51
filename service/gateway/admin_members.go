package gateway

import (
	"cmp"
	"context"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// This file has the changes that concern the members of a team: their permissions and tags, their own passwords, and
// the suspension of all of them.

// permitParameters authorizes a change of runtime parameters.
func (a *Admin) permitParameters(list []meta.Parameter) error {
	for _, p := range list {
		if err := a.permitEntryOf(ownerOfParameter(p)); err != nil {
			return err
		}
	}
	return a.permitTeamAdministrator()
}

// ownerOfParameter returns the virtual host whose administrators may change a parameter. A team has only its links,
// the tags of its members and their permissions at home. Everything else, such as its limits, belongs to the cluster.
func ownerOfParameter(p meta.Parameter) string {
	if p.DefinesLinks() || p.IsLinkState() {
		return p.VHost
	}
	if p.ParameterKey == auth.TagsKey(p.User) {
		return meta.QualifierOf(p.User)
	}
	if home := meta.QualifierOf(p.PermissionOf()); home == p.VHost {
		return home
	}
	return meta.DefaultVHost
}

var errNoOwnPassword = refusal.Errorf(refusal.Denied,
	"only a user who has logged in with the current password can change it")

// ChangeOwnPassword replaces the password of the client's user, and needs no permission. The user keeps its
// mechanisms, so credentials must have an entry for each.
func (a *Admin) ChangeOwnPassword(ctx context.Context, credentials map[int8]meta.Credential) error {
	o, user := &a.s.g.o, a.s.principalName()
	permit := func() error {
		if !o.Guard.HasShownPassword(a.s.client.Identity) {
			return errNoOwnPassword
		}
		return nil
	}

	// An imported password has no SCRAM mechanism, and is replaced by both.
	var changes []meta.UserChange
	stored := o.Image().User(user)
	_, imported := stored[meta.PlainOnly]
	for _, mechanism := range []int8{meta.ScramSHA256, meta.ScramSHA512} {
		if _, has := stored[mechanism]; has || imported {
			credential := credentials[mechanism]
			changes = append(changes, meta.UserChange{Name: user, Mechanism: mechanism, Credential: &credential})
		}
	}

	return a.makeSingle(ctx, permit, single{
		validate: func() error { return cmp.Or(admin.CheckUserChanges(o.Image(), changes)...) },
		commit: func() error {
			if err := a.s.g.endRotations(ctx, changes); err != nil {
				return err
			}
			return o.Cluster.ChangeUsers(ctx, changes)
		},
		audit: []string{"set the password of user " + user},
	})
}

// SetSuspended locks the members of a virtual host out, or admits them again. It needs an administrator of the cluster.
func (a *Admin) SetSuspended(ctx context.Context, vhost string, suspended bool) error {
	o := &a.s.g.o
	change := meta.Parameter{ParameterKey: auth.SuspensionKey(vhost)}
	if suspended {
		change.Value = "true"
	}

	return a.asAdministrator(ctx, single{
		validate: func() error {
			if vhost == meta.DefaultVHost {
				return refusal.Errorf(refusal.Invalid, "vhost '/' cannot be suspended")
			}
			return o.Image().CheckTeam(vhost)
		},
		commit: func() error { return o.Cluster.SetParameters(ctx, change) },
	})
}
