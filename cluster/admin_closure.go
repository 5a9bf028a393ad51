package cluster

import (
	"context"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// ChangeSecurity changes the cluster's state of security. It returns when the state is in effect on every broker.
// A name that the change adds to the administrators must be that of a stored user.
func (ad *Admin) ChangeSecurity(ctx context.Context, change func(*meta.Security)) error {
	img := ad.metadata.Image()
	if err := img.NeedsLevel(meta.TrustLevel, "Changes of the cluster's security"); err != nil {
		return err
	}

	// Forget the administrators who were deleted, so that their names can be added again.
	next, current := img.Security(), img.Closure().Administrators
	next.Administrators = slices.DeleteFunc(next.Administrators, func(user string) bool {
		return !slices.Contains(current, "User:"+user)
	})
	before := next.Parameter()
	change(&next)
	if next.Parameter() == before {
		return nil
	}

	// The state and the marks of its administrators change together.
	next.Epoch = max(next.Epoch, ad.opt.SecurityEpoch) + 1
	cmd := meta.SetParameters{Changes: []meta.Parameter{next.Parameter()}}
	for _, user := range next.Administrators {
		cmd.Changes = append(cmd.Changes, meta.AdministratorParameter(user))
	}
	return ad.lease.changeEverywhere(ctx, cmd)
}

// AppointAdministrator makes a stored user a super user, until that user is deleted.
func (ad *Admin) AppointAdministrator(ctx context.Context, user string) error {
	return ad.ChangeSecurity(ctx, func(s *meta.Security) {
		if !slices.Contains(s.Administrators, user) {
			s.Administrators = append(s.Administrators, user)
		}
	})
}

// CreateUsers is ChangeUsers for users whom an operator names. If the cluster denies by default, and has neither
// users nor super users yet, the first of them becomes its administrator.
func (ad *Admin) CreateUsers(ctx context.Context, changes []meta.UserChange) error {
	settings := ad.metadata.Config()
	needsOne := ad.metadata.Image().Users == nil && settings.Closure().DenyByDefault && len(settings.SuperUsers()) == 0
	if err := ad.ChangeUsers(ctx, changes); err != nil {
		return err
	}
	if !needsOne || len(changes) == 0 || changes[0].Credential == nil {
		return nil
	}
	ad.log.Info("The first user is the administrator of the cluster", "user", changes[0].Name)
	return ad.AppointAdministrator(ctx, changes[0].Name)
}

// keepPrivileges adds the current privileged settings to a change that replaces all settings without naming them. A
// tool that sets something else would otherwise bring back their static values, which may permit more.
func keepPrivileges(current map[string]string, set map[string]*string) map[string]*string {
	kept := map[string]*string{}
	for _, name := range config.PrivilegeSettings() {
		if value, ok := current[name]; ok {
			kept[name] = &value
		}
	}
	maps.Copy(kept, set)
	return kept
}
