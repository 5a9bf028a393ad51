package meta

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A role is a set of users and token groups that a rule can name. It belongs to a virtual host, and so do its members.
// A role and each of its members are runtime parameters of that virtual host, whose names have no qualifier:
//
//	component    name
//	role         ROLE
//	role-member  ROLE \n User:NAME, or ROLE \n Group:NAME
const (
	roleComponent       = "role"
	roleMemberComponent = "role-member"
)

// The prefixes of the principals that stand for several clients.
const (
	GroupPrefix = "Group:" // the clients whose tokens list the group
	RolePrefix  = "Role:"  // the members of the role
)

// maxRoleName limits the names of roles and of their members, in bytes.
const maxRoleName = 255

// IsCollective reports whether a principal names a group or a role.
func IsCollective(principal string) bool {
	return strings.HasPrefix(principal, GroupPrefix) || strings.HasPrefix(principal, RolePrefix)
}

// Role is a role with its members.
type Role struct {
	VHost, Name string
	Members     []string // sorted principals without a qualifier
}

// Principal returns the name of the role in stored rules.
func (r Role) Principal() string { return RolePrefix + Qualify(r.VHost, r.Name) }

// Parameter returns the change that creates or deletes the role. A deletion also removes its members and its rules.
func (r Role) Parameter(exists bool) Parameter {
	return flagParameter(ParameterKey{Component: roleComponent, VHost: r.VHost, Name: r.Name}, exists)
}

// MemberParameter returns the change that adds or removes a member.
func (r Role) MemberParameter(member string, isMember bool) Parameter {
	key := ParameterKey{Component: roleMemberComponent, VHost: r.VHost, Name: r.Name + "\n" + member}
	return flagParameter(key, isMember)
}

func flagParameter(key ParameterKey, set bool) Parameter {
	if set {
		return Parameter{key, "true"}
	}
	return Parameter{ParameterKey: key}
}

// membership returns the role and the member that the key of a role-member parameter names.
func (k ParameterKey) membership() (_ Role, member string) {
	role, member, _ := strings.Cut(k.Name, "\n")
	return Role{VHost: k.VHost, Name: role}, member
}

// Roles lists all roles, ordered by virtual host and name. It visits all parameters.
func (i *Image) Roles() (roles []Role) {
	places := map[string]int{}
	for _, p := range i.Parameters.Of(roleComponent) {
		role := Role{VHost: p.VHost, Name: p.Name}
		places[role.Principal()] = len(roles)
		roles = append(roles, role)
	}
	if len(roles) == 0 {
		return nil
	}

	// A mirror or a restore can store a member before its role.
	for _, p := range i.Parameters.Of(roleMemberComponent) {
		role, member := p.membership()
		if at, exists := places[role.Principal()]; exists {
			roles[at].Members = append(roles[at].Members, member)
		}
	}
	return roles
}

// CheckCollectiveName refuses a name that a role or a group cannot have.
func CheckCollectiveName(name string) error {
	switch {
	case name == "" || name == "*" || len(name) > maxRoleName:
		return refuse(kerr.InvalidRequest, "The name of a role or a group has 1 to %d bytes, and is not *.",
			maxRoleName)
	case strings.ContainsFunc(name, func(r rune) bool { return r < ' ' || r == 0x7f }):
		return refuse(kerr.InvalidRequest, "The name of a role or a group has no control characters.")
	case QualifierOf(name) != DefaultVHost:
		return refuse(kerr.InvalidRequest, "The name of a role or a group cannot have the form @VHOST@NAME.")
	}
	return nil
}

// CheckRoleMember refuses a principal that cannot be a member of a role.
func CheckRoleMember(member string) error {
	if group, isGroup := strings.CutPrefix(member, GroupPrefix); isGroup {
		return CheckCollectiveName(group)
	}

	user, isUser := strings.CutPrefix(member, "User:")
	switch {
	case !isUser:
		return refuse(kerr.InvalidRequest, "A member of a role is User:NAME or Group:NAME, not `%.100s`.", member)
	case len(user) > maxRoleName:
		return refuse(kerr.InvalidRequest, "The name of a member has at most %d bytes.", maxRoleName)
	case QualifierOf(user) != DefaultVHost:
		return refuse(kerr.InvalidRequest, "A member belongs to the role's virtual host; name it without @VHOST@.")
	}
	return CheckUserName(user)
}

// NeedsRolesLevel refuses roles and groups while a broker may not know them.
func (i *Image) NeedsRolesLevel() error { return i.NeedsLevel(TeamsLevel, "Roles and groups") }

// dropRoles removes the members and the rules of the roles that the changes have deleted, so that a later role of the
// same name inherits nothing.
func (e *edit) dropRoles(changes []Parameter) {
	deleted := map[string]bool{}
	for _, p := range changes {
		if p.Component == roleComponent && p.Value == "" {
			deleted[Role{VHost: p.VHost, Name: p.Name}.Principal()] = true
		}
	}
	if len(deleted) == 0 {
		return
	}

	img := e.img
	img.Parameters = img.Parameters.without(func(key ParameterKey) bool {
		role, _ := key.membership()
		return key.Component == roleMemberComponent && deleted[role.Principal()]
	})
	if rules := img.ACLs.matching(func(a ACL) bool { return deleted[a.Principal] }); len(rules) > 0 {
		img.ACLs = img.ACLs.changed(SetACLs{Remove: rules})
	}
}

// RoleCreation returns the changes that create a role that does not exist. They remove any member that was added while
// an earlier role of that name was being deleted.
func (i *Image) RoleCreation(r Role) []Parameter {
	stale := slices.DeleteFunc(i.Parameters.Of(roleMemberComponent), func(p Parameter) bool {
		role, _ := p.membership()
		return role.Principal() != r.Principal()
	})
	for at := range stale {
		stale[at].Value = ""
	}
	return append(stale, r.Parameter(true))
}

// memberUser returns the stored name of the user whom a parameter makes a member of a role, or "".
func (k ParameterKey) memberUser() string {
	_, member := k.membership()
	if user, isUser := strings.CutPrefix(member, "User:"); isUser && k.Component == roleMemberComponent {
		return Qualify(k.VHost, user)
	}
	return ""
}

// Grantee returns the user to whom a parameter gives a permission or a role, or "" for other parameters.
func (k ParameterKey) Grantee() string {
	if user := k.memberUser(); user != "" {
		return user
	}
	return k.PermissionOf()
}
