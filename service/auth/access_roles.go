package auth

// Besides its user, a rule can name a group that the client's token lists, or a role of the user or of such a group.

import (
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// roleIndex has the roles of each user and group, all as stored principals. It is immutable.
type roleIndex map[string][]string

func newRoleIndex(img *meta.Image) roleIndex {
	index := roleIndex{}
	for _, role := range img.Roles() {
		principal := role.Principal()
		for _, member := range role.Members {
			member = meta.QualifyPrincipal(role.VHost, member)
			index[member] = append(index[member], principal)
		}
	}
	return index
}

// WithGroups returns the identity of a client whose token lists these groups. They belong to the client's home. Names
// that no group can have are left out, so that a token cannot claim the group of another team.
func (id Identity) WithGroups(names []string) Identity {
	var groups []string
	for _, name := range names {
		if meta.CheckCollectiveName(name) == nil {
			groups = append(groups, meta.GroupPrefix+meta.Qualify(id.Home(), name))
		}
	}
	slices.Sort(groups)
	id.Groups = strings.Join(slices.Compact(groups), "\n")
	return id
}

// knownMemberships caches the result of membershipsOf for one token. It is immutable.
type knownMemberships struct {
	principal, groups string
	acls              *meta.ACLs
	parameters        *meta.Parameters
	list              []string
}

// membershipsOf returns the principals of a client's roles and groups. It may omit those that no rule names. The caller
// must not change the result.
func (g *Guard) membershipsOf(img *meta.Image, id Identity) []string {
	roles := g.permitted.of(img).roles
	if id.Groups == "" {
		return roles[id.Principal]
	}

	// A token can list hundreds of groups, which is too many to look up for each message.
	if id.proof != nil {
		k := id.proof.memberships.Load()
		sameClient := k != nil && k.principal == id.Principal && k.groups == id.Groups
		if sameClient && k.acls == img.ACLs && k.parameters == img.Parameters {
			return k.list
		}
	}

	list := slices.Clone(roles[id.Principal])
	for group := range strings.SplitSeq(id.Groups, "\n") {
		list = append(append(list, group), roles[group]...)
	}
	index := g.granted.of(img.ACLs)
	list = slices.DeleteFunc(list, func(p string) bool { return len(index.byPrincipal[p]) == 0 && !index.denied[p] })
	if id.proof != nil {
		id.proof.memberships.Store(&knownMemberships{id.Principal, id.Groups, img.ACLs, img.Parameters, list})
	}
	return list
}

// principals yields the names under which rules can refer to the client.
func (q *evaluator) principals(yield func(string) bool) {
	for _, principal := range q.direct {
		if !yield(principal) {
			return
		}
	}
	for _, principal := range q.memberships {
		if !yield(principal) {
			return
		}
	}
}

// isLimited reports whether a user has or had allow rules, of its own or through a role.
func (g *Guard) isLimited(img *meta.Image, id Identity) bool {
	named := func(principal string) bool { return g.hasAllowRules(img, principal) || img.IsRestricted(principal) }
	return named(id.Principal) || slices.ContainsFunc(g.membershipsOf(img, id), named)
}

// limitedByRoles returns the users whom a role limits to their rules. Leaving the role must not lift that limit.
func (g *Guard) limitedByRoles(img *meta.Image) (users []string) {
	for member := range g.permitted.of(img).roles {
		if !meta.IsCollective(member) && g.isLimited(img, Identity{Principal: member}) {
			users = append(users, member)
		}
	}
	return users
}
