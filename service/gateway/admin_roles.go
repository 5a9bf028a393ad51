package gateway

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// This file has the changes of roles. Each acts in the virtual host of the request, and needs Alter there.

// CreateRole creates a role unless it exists, and returns it.
func (a *Admin) CreateRole(ctx context.Context, name string) (role meta.Role, err error) {
	err = a.changeRole(ctx, "created role "+a.roleName(name), func(img *meta.Image) ([]meta.Parameter, error) {
		if err := meta.CheckCollectiveName(name); err != nil {
			return nil, err
		}
		var missing error
		if role, missing = a.findRole(img, name); missing == nil {
			return []meta.Parameter{role.Parameter(true)}, nil
		}
		return img.RoleCreation(role), nil
	})
	return role, err
}

// DeleteRole deletes a role with its members and its ACLs, and returns it as it was.
func (a *Admin) DeleteRole(ctx context.Context, name string) (role meta.Role, err error) {
	line := "deleted role " + a.roleName(name) + " with its ACLs"
	err = a.changeRole(ctx, line, func(img *meta.Image) (_ []meta.Parameter, err error) {
		role, err = a.findRole(img, name)
		return []meta.Parameter{role.Parameter(false)}, err
	})
	return role, err
}

// AddRoleMember adds User:NAME or Group:NAME to a role, and returns the role. The user need not be stored, because a
// certificate or a token may have the name.
func (a *Admin) AddRoleMember(ctx context.Context, name, member string) (role meta.Role, err error) {
	line := fmt.Sprintf("added %.300s to role %s", member, a.roleName(name))
	err = a.changeRole(ctx, line, func(img *meta.Image) (_ []meta.Parameter, err error) {
		if role, err = a.findRole(img, name); err != nil {
			return nil, err
		}
		if err := CheckRoleMember(img, a.VHost(), member); err != nil {
			return nil, err
		}
		if at, isMember := slices.BinarySearch(role.Members, member); !isMember {
			role.Members = slices.Insert(role.Members, at, member)
		}
		return []meta.Parameter{role.MemberParameter(member, true)}, nil
	})
	return role, err
}

// RemoveRoleMember undoes AddRoleMember. When it returns, no broker applies the role's ACLs to the member.
func (a *Admin) RemoveRoleMember(ctx context.Context, name, member string) (role meta.Role, err error) {
	line := fmt.Sprintf("removed %.300s from role %s", member, a.roleName(name))
	err = a.changeRole(ctx, line, func(img *meta.Image) (_ []meta.Parameter, err error) {
		if role, err = a.findRole(img, name); err != nil {
			return nil, err
		}
		at, isMember := slices.BinarySearch(role.Members, member)
		if !isMember {
			return nil, refusal.Errorf(refusal.NotFound, "%.300s is not a member of role %s", member, name)
		}
		role.Members = slices.Delete(role.Members, at, at+1)
		return []meta.Parameter{role.MemberParameter(member, false)}, nil
	})
	return role, err
}

// changeRole authorizes a change, and stores the parameters that plan returns.
func (a *Admin) changeRole(ctx context.Context, line string, plan func(*meta.Image) ([]meta.Parameter, error)) error {
	o := &a.s.g.o
	var changes []meta.Parameter
	return a.asAdministratorOf(ctx, a.VHost(), single{
		validate: func() (err error) {
			img := o.Image()
			if err := img.NeedsRolesLevel(); err != nil {
				return err
			}
			changes, err = plan(img)
			return err
		},
		commit: func() error { return o.Cluster.SetParameters(ctx, changes...) },
		audit:  []string{line},
	})
}

// roleName names a role in the audit log.
func (a *Admin) roleName(name string) string {
	return fmt.Sprintf("%.600s", meta.Qualify(a.VHost(), name))
}

// findRole returns a role of the request's virtual host. With an error, the role has no members.
func (a *Admin) findRole(img *meta.Image, name string) (meta.Role, error) {
	for _, role := range img.Roles() {
		if role.VHost == a.VHost() && role.Name == name {
			return role, nil
		}
	}
	return meta.Role{VHost: a.VHost(), Name: name}, refusal.Errorf(refusal.NotFound, "there is no role %.300s", name)
}

// CheckRoleMember refuses a principal that cannot be a member of a role in a virtual host.
func CheckRoleMember(img *meta.Image, vhost, member string) error {
	// The login of a team's member does not name that member outside the team, so the role would never apply.
	login, isUser := strings.CutPrefix(member, "User:")
	home := meta.QualifierOf(img.StoredUser(login))
	if isUser && vhost == meta.DefaultVHost && home != meta.DefaultVHost {
		return refusal.Errorf(refusal.Invalid, "%s belongs to vhost '%s', and can have only its roles", login, home)
	}
	return meta.CheckRoleMember(member)
}
