package console

import (
	"cmp"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/auth"
)

// Users is one page of the users who have a password.
type Users struct {
	Partial
	Paging
	Users []User `json:"users"`
}

// User is a user who logs in with a password.
type User struct {
	User       string   `json:"user"`
	Mechanisms []string `json:"mechanisms"`
	ACLs       int      `json:"acls"` // the number of ACLs that name this user
}

var userSorting = sorting[User]{
	ascending("name", func(u User) string { return u.User }),
	descending("acls", func(u User) int { return u.ACLs }),
}

func readUsers(v *visit) (*Users, error) {
	users, err := operations.DescribeUsers(v.ctx, v.adm)
	if err != nil {
		return nil, err
	}
	out := &Users{}
	acls, err := v.acls()
	out.note(err)
	counts := map[string]int{}
	for _, a := range acls {
		counts[a.User]++
	}
	var all []User
	for _, name := range slices.Sorted(maps.Keys(users)) {
		if !v.matchesFilter(name) {
			continue
		}
		u := User{User: name, ACLs: counts[name]}
		for _, m := range users[name] {
			u.Mechanisms = append(u.Mechanisms, auth.MechanismName(m))
		}
		all = append(all, u)
	}
	userSorting.apply(v, all)
	out.Users, out.Paging, err = pageOf(v, all, rowsPerPage)
	return out, err
}

// ACLs is one page of the list of ACLs.
type ACLs struct {
	Partial
	Paging
	Authorizer string    `json:"authorizer"` // off, dry-run or on, for the responding broker
	ACLs       []api.ACL `json:"acls"`
}

var aclSorting = sorting[api.ACL]{
	ascending("user", func(a api.ACL) string { return a.User }),
	ascending("permission", func(a api.ACL) string { return a.Permission }),
	ascending("operation", func(a api.ACL) string { return a.Operation }),
	ascending("resource", func(a api.ACL) string { return a.Resource }),
	ascending("name", func(a api.ACL) string { return a.Name }),
}

func readACLs(v *visit) (*ACLs, error) {
	all, err := v.acls()
	if err != nil {
		return nil, err
	}
	out := &ACLs{}
	var status api.AccessStatus
	if !v.id.IsMember() {
		out.note(v.local("/v1/access", &status))
	}
	out.Authorizer = status.Authorizer
	user := v.query.Get("user")
	all = slices.DeleteFunc(all, func(a api.ACL) bool {
		return (user != "" && a.User != user) || (!v.matchesFilter(a.User) && !v.matchesFilter(a.FullName()))
	})
	aclSorting.apply(v, all)
	out.ACLs, out.Paging, err = pageOf(v, all, rowsPerPage)
	return out, err
}

// acls returns all rules as the pages show them, sorted by user and resource.
func (v *visit) acls() (all []api.ACL, err error) {
	stored, err := operations.AllACLs(v.ctx, v.adm)
	for _, a := range stored {
		all = append(all, api.DescribeACL(a))
	}
	slices.SortFunc(all, func(a, b api.ACL) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Operation, b.Operation))
	})
	return all, err
}
