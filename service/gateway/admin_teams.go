package gateway

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/service/auth"
)

// This file has the permissions for changes that the administrators of a team may make too. Such a change has two
// checks: the request needs Alter in its own virtual host, and each entry must belong to that virtual host. In the
// default virtual host, both are the permission of the cluster's administrators.

// VHost returns the virtual host in which the request acts.
func (a *Admin) VHost() string { return cmp.Or(a.r.VHost, a.s.space.VHost()) }

// In returns a view of the request that acts in a virtual host.
func (a *Admin) In(vhost string) *Admin {
	view := *a
	view.r.VHost = vhost
	return &view
}

// permitTeamAdministrator is permitAdministrator for the virtual host of the request.
func (a *Admin) permitTeamAdministrator() error {
	vhost := a.VHost()
	needed := auth.OnVHost(kmsg.ACLOperationAlter, vhost)
	if needed == alterCluster || a.isAdministrator.Load() {
		return a.permitAdministrator()
	}

	if _, known := a.administersTeam.Load(vhost); known {
		return nil
	}
	if err := a.authorize(needed); err != nil {
		return err
	}
	a.administersTeam.Store(vhost, true)
	return nil
}

// checkOwnTopics refuses a change of a topic that the request's virtual host does not own. A member lacks the
// permission anyway, but an operator who has entered the team would change a shared topic under the taker's name.
func (a *Admin) checkOwnTopics(rights []auth.Right) error {
	space := a.s.g.SpaceOf(a.VHost())
	for _, r := range rights {
		changesTopic := r.Type == kmsg.ACLResourceTypeTopic && r.VHost() == "" && r.Operation != kmsg.ACLOperationRead
		if !changesTopic || !space.IsTeam() {
			continue
		}
		if err := space.CheckOwner(a.s.g.o.Image().Topic(r.Name)); err != nil {
			return err
		}
	}
	return nil
}

// permitEntryOf authorizes a change of something that belongs to a virtual host.
func (a *Admin) permitEntryOf(vhost string) error {
	if vhost == a.VHost() {
		return a.permitTeamAdministrator()
	}
	return a.permitAdministrator()
}

// asAdministratorOf is asAdministrator for a change of something that belongs to a virtual host.
func (a *Admin) asAdministratorOf(ctx context.Context, vhost string, change single) error {
	return a.makeSingle(ctx, func() error { return a.permitEntryOf(vhost) }, change)
}

// OperateInTeam is Operate for the virtual host of the request. The operation must itself change nothing outside of it,
// and the methods of the Admin that it calls make their own checks.
func (a *Admin) OperateInTeam(ctx context.Context, run Operation) error {
	return a.operate(ctx, a.permitTeamAdministrator, run)
}
