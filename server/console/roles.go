package console

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/gateway"
)

// Roles is one page of the roles of a virtual host.
type Roles struct {
	Partial
	Paging
	VHost  string   `json:"vhost"`
	VHosts []string `json:"vhosts"`
	Roles  []Role   `json:"roles"`
}

// Role is a set of users and token groups that ACLs can name.
type Role struct {
	Role      string   `json:"role"`
	Principal string   `json:"principal"` // the role's name in the visitor's list of ACLs
	Members   []string `json:"members"`   // User:NAME or Group:NAME
	ACLs      int      `json:"acls"`      // the number of ACLs that name this role
}

func rolesView() *view {
	return &view{
		name: "roles", section: "clients", title: "Roles", reader: reads(readRoles),
		about: "The roles of a virtual host, with their members.", params: []field{vhostParam, filterParam, pageParam},
	}
}

func readRoles(v *visit) (*Roles, error) {
	out := &Roles{VHost: vhostOf(v.query)}
	roles, err := v.adm.API().Roles(v.ctx, out.VHost)
	if err != nil {
		return nil, err
	}
	out.VHosts = v.vhosts(&out.Partial)
	acls, err := v.acls()
	out.note(err)
	counts := map[string]int{}
	for _, a := range acls {
		counts[a.User]++
	}

	var all []Role
	for _, r := range roles {
		if v.matchesFilter(r.Name) || slices.ContainsFunc(r.Members, v.matchesFilter) {
			principal := v.principalOf(r)
			all = append(all, Role{Role: r.Name, Principal: principal, Members: r.Members, ACLs: counts[principal]})
		}
	}
	out.Roles, out.Paging, err = pageOf(v, all, rowsPerPage)
	return out, err
}

func (v *visit) principalOf(r api.Role) string { return meta.RolePrefix + v.nameIn(r.VHost, r.Name) }

func roleActions() []*action {
	const section, list = "clients", "roles"
	role := field{name: "role", label: "Role", required: true, kind: fixed}
	return []*action{
		{
			name: "create-role", section: section, list: list, title: "Create a role", verb: "Create",
			prepare: createRole,
			fields:  []field{vhostParam, {name: "role", label: "Name", required: true, isName: true}},
		},
		{
			name: "delete-role", section: section, list: list, title: "Delete a role", verb: "Delete", danger: true,
			prepare: deleteRole, fields: []field{vhostParam, role},
		},
		{
			name: "add-role-member", section: section, list: list, title: "Add a member to a role", verb: "Add",
			prepare: addRoleMember,
			fields: []field{vhostParam, role, {
				name: "member", label: "Member", required: true, isName: true,
				help: "A user, or Group:NAME for all users whose tokens list that group.",
			}},
		},
		{
			name: "remove-role-member", section: section, list: list, title: "Remove a member from a role",
			verb: "Remove", danger: true, prepare: removeRoleMember,
			fields: []field{vhostParam, role, {name: "member", label: "Member", required: true, kind: fixed}},
		},
	}
}

// role returns the role that a form names.
func (v *visit) role(in url.Values) (api.Role, error) {
	vhost, name := vhostOf(in), in.Get("role")
	all, err := v.adm.API().Roles(v.ctx, vhost)
	if err != nil {
		return api.Role{}, err
	}
	if at := slices.IndexFunc(all, func(r api.Role) bool { return r.Name == name }); at >= 0 {
		return all[at], nil
	}
	return api.Role{}, operations.Missing("there is no role %s%s", humanize.Name(name), inVHost(vhost))
}

// roleChange returns a change of a role, with the command balsa role VERB.
func (v *visit) roleChange(r api.Role, verb string, members ...string) *Change {
	return &Change{
		Command: v.command("role "+verb, append([]string{r.Name}, members...), vhostFlags(r.VHost)...),
		back:    link("roles", "vhost", r.VHost),
	}
}

func roleText(r api.Role) string { return "the role " + humanize.Name(r.Name) + inVHost(r.VHost) }

// listRules puts the ACLs of a role into the preview.
func (v *visit) listRules(c *Change, r api.Role) error {
	all, err := v.acls()
	c.Columns = []string{"Permission", "Operation", "Resource", "Name", "Pattern", "Host"}
	for _, a := range all {
		if a.User == v.principalOf(r) {
			c.row(a.Permission, a.Operation, a.Resource, a.FullName(), a.Pattern, a.Host)
		}
	}
	return err
}

func createRole(v *visit, in url.Values) (*Change, error) {
	r := api.Role{VHost: vhostOf(in), Name: in.Get("role")}
	if err := meta.CheckCollectiveName(r.Name); err != nil {
		return nil, invalidField("role", "%v", err)
	}
	all, err := v.adm.API().Roles(v.ctx, r.VHost)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(all, func(other api.Role) bool { return other.Name == r.Name }) {
		return nil, &statusError{http.StatusConflict, roleText(r) + " exists already"}
	}

	c := v.roleChange(r, "create")
	c.Says = "Create " + roleText(r) + "."
	c.do = func() (string, error) {
		_, err := v.adm.API().CreateRole(v.ctx, r.VHost, r.Name)
		return "The role " + humanize.Name(r.Name) + " was created. ACLs decide what its members may do.", err
	}
	return c, nil
}

func deleteRole(v *visit, in url.Values) (*Change, error) {
	r, err := v.role(in)
	if err != nil {
		return nil, err
	}

	c := v.roleChange(r, "delete")
	c.Says = fmt.Sprintf("Delete %s with its ACLs. It has %s.", roleText(r), pluralText(len(r.Members), "member"))
	c.do = func() (string, error) {
		_, err := v.adm.API().DeleteRole(v.ctx, r.VHost, r.Name)
		return "The role " + humanize.Name(r.Name) + " was deleted.", err
	}
	return c, v.listRules(c, r)
}

// memberOf returns the principal in the field member. A plain name is that of a user.
func memberOf(in url.Values) string {
	member := in.Get("member")
	if meta.IsCollective(member) {
		return member
	}
	return "User:" + strings.TrimPrefix(member, "User:")
}

func addRoleMember(v *visit, in url.Values) (*Change, error) {
	r, err := v.role(in)
	if err != nil {
		return nil, err
	}
	member := memberOf(in)
	if err := gateway.CheckRoleMember(v.c.o.Node().Image(), r.VHost, member); err != nil {
		return nil, invalidField("member", "%v", err)
	}

	c := v.roleChange(r, "add", member)
	c.Says = fmt.Sprintf("Add %s to %s. The role's ACLs then apply to this member.", humanize.Name(member), roleText(r))
	c.do = func() (string, error) {
		_, err := v.adm.API().AddRoleMember(v.ctx, r.VHost, r.Name, member)
		return "The member was added.", err
	}
	return c, v.listRules(c, r)
}

func removeRoleMember(v *visit, in url.Values) (*Change, error) {
	r, err := v.role(in)
	if err != nil {
		return nil, err
	}
	member := memberOf(in)
	if !slices.Contains(r.Members, member) {
		return nil, operations.Missing("%s is not a member of %s", humanize.Name(member), roleText(r))
	}

	c := v.roleChange(r, "remove", member)
	c.Says = fmt.Sprintf("Remove %s from %s. The role's ACLs then no longer apply to this member, even on open "+
		"connections.", humanize.Name(member), roleText(r))
	c.do = func() (string, error) {
		_, err := v.adm.API().RemoveRoleMember(v.ctx, r.VHost, r.Name, member)
		return "The member was removed.", err
	}
	return c, v.listRules(c, r)
}
