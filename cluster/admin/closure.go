package admin

import (
	"context"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// ChangeSecurity changes the cluster's state of security, together with the given parameters. It returns when the state
// is in effect on every broker.
func (ad *Admin) ChangeSecurity(ctx context.Context, change func(*meta.Security), with ...meta.Parameter) error {
	img := ad.metadata.Image()
	next := img.Security()
	change(&next)
	if next.Parameter() == img.Security().Parameter() && len(with) == 0 {
		return nil
	}
	next.Epoch = max(next.Epoch, ad.opt.SecurityEpoch) + 1
	return ad.lease.ChangeEverywhere(ctx, meta.SetParameters{Changes: append(with, next.Parameter())})
}

// AppointAdministrator makes a stored user a super user, until that user is deleted.
func (ad *Admin) AppointAdministrator(ctx context.Context, user string) error {
	return ad.ChangeSecurity(ctx, func(s *meta.Security) {
		if !slices.Contains(s.Administrators, user) {
			s.Administrators = append(s.Administrators, user)
		}
	}, meta.AdministratorParameter(user))
}

// CreateUsers is ChangeUsers for users whom a person names. If the cluster denies by default and has no super user, the
// first of them can become its administrator: as the cluster's first user, or as a deleted administrator who is created
// again with local access to a broker.
func (ad *Admin) CreateUsers(ctx context.Context, changes []meta.UserChange, local bool) error {
	settings, img := ad.metadata.Config(), ad.metadata.Image()
	if err := ad.ChangeUsers(ctx, changes); err != nil || len(changes) == 0 {
		return err
	}

	first := changes[0]
	isVacant := settings.Closure().DenyByDefault && len(settings.SuperUsers()) == 0
	returns := local && slices.Contains(img.Security().Administrators, first.Name)
	isMember := meta.QualifierOf(first.Name) != meta.DefaultVHost
	if !isVacant || isMember || first.Credential == nil || (img.Users != nil && !returns) {
		return nil
	}
	ad.log.Info("A user becomes the administrator of the cluster", "user", first.Name)
	return ad.AppointAdministrator(ctx, first.Name)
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
