package operations

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// AdminWord stands in the place of an operation for the rules of a team's administrator.
const AdminWord = "admin"

// Resolve completes a selection with what only the brokers know: whether the client or the selected user belongs to a
// virtual host. The names of resources are then those of that virtual host.
func (s *ACLSelection) Resolve(ctx context.Context, adm Client) error {
	caller, _ := adm.API().WhoAmI(ctx) // Apache Kafka has no such request, and no teams.
	who, home := caller.Name, cmp.Or(caller.Home, meta.DefaultVHost)
	s.isInside = caller.Home != ""

	if !s.isInside && s.User != nil {
		who = *s.User
		switch {
		case meta.IsCollective(who):
			s.User = new(storedRole(ctx, adm, who, TextOf(s.VHost)))
		case who != "*" && !strings.HasPrefix(who, "User:"): // A principal is meant as it is written.
			s.User = new(StoredUser(ctx, adm, who))
		}
		home = meta.HomeOf(principal(*s.User))
	}

	switch named := cmp.Or(TextOf(s.VHost), home); {
	case home == meta.DefaultVHost, named == "*" && !s.isInside:
	case named == home || named == meta.DefaultVHost:
		s.home = home
	default:
		return Invalid("user %s belongs to the virtual host %s, and has no access to %s", who, home, named)
	}
	return nil
}

// storedRole qualifies the principal of a role that the named virtual host has, and the default one has not. It returns
// any other principal unchanged.
func storedRole(ctx context.Context, adm Client, principal, vhost string) string {
	isIn := func(vhost string) bool {
		roles, _ := adm.API().Roles(ctx, vhost) // A request for the rules reports any failure.
		return slices.ContainsFunc(roles, func(r api.Role) bool { return meta.RolePrefix+r.Name == principal })
	}
	if vhost != "" && vhost != "*" && isIn(vhost) && !isIn(meta.DefaultVHost) {
		return meta.QualifyPrincipal(vhost, principal)
	}
	return principal
}

// team returns the virtual host that has all resources of the selection, or "" if only its queues and exchanges are in
// one.
func (s ACLSelection) team() string {
	if s.home != "" {
		return s.home
	}
	namesTopics := len(s.Names["topic"]) > 0 && len(s.Names["queue"])+len(s.Names["exchange"]) == 0
	if vhost := TextOf(s.VHost); vhost != "*" && (namesTopics || s.Administrator) {
		return vhost
	}
	return ""
}

// inTeam returns the form of a resource of the team that the client must send.
func (s ACLSelection) inTeam(r meta.ACLResource) meta.ACLResource {
	if s.team() == "" || s.isInside || meta.QualifierOf(r.Name) != meta.DefaultVHost {
		return r
	}
	return r.Qualified(s.team())
}

// administratorRules returns the rules that let a user administer a team, and use everything in it.
func (s ACLSelection) administratorRules() (rules []meta.ACL, _ error) {
	team := cmp.Or(s.team(), meta.DefaultVHost)
	hasMore := s.Cluster || s.Producer || s.Consumer || s.Prefix || len(s.Operations) > 0
	for _, names := range s.Names {
		hasMore = hasMore || len(names) > 0
	}
	switch {
	case team == meta.DefaultVHost:
		return nil, Invalid("%s needs --vhost; for the whole cluster, use alter,alter-configs --cluster", AdminWord)
	case hasMore:
		return nil, Invalid("%s cannot be combined with operations or resources", AdminWord)
	}

	hosts := s.Hosts
	if len(hosts) == 0 {
		hosts = []string{"*"}
	}
	cluster := s.inTeam(meta.ACLResource{Type: kmsg.ACLResourceTypeCluster, Name: meta.ACLClusterName})
	for _, host := range hosts {
		allow := func(op kmsg.ACLOperation, on meta.ACLResource) {
			rule := meta.ACLRule{Principal: principal(TextOf(s.User)), Host: host, Operation: op, Allow: true}
			rules = append(rules, meta.ACL{ACLResource: on, ACLRule: rule})
		}
		allow(kmsg.ACLOperationAlter, cluster)
		allow(kmsg.ACLOperationAlterConfigs, cluster)
		allow(kmsg.ACLOperationAll, meta.WholeVHost(team).Resource())
	}
	return rules, nil
}

// TeamRules returns the further rules to list if the selection is a whole virtual host: those for its topics, groups
// and administrators.
func (s ACLSelection) TeamRules(ctx context.Context, adm Client) ([]meta.ACL, error) {
	vhost := cmp.Or(s.home, TextOf(s.VHost))
	about, err := s.resources()
	isWhole := len(about) == 1 && about[0] == meta.WholeVHost(vhost).Resource()
	if !isWhole || vhost == meta.DefaultVHost {
		return nil, err
	}

	all, err := ListACLs(ctx, adm, s.filters(nil))
	isOthers := func(a meta.ACL) bool {
		return !s.isInside && meta.QualifierOf(a.Name) != vhost && a.Team() != vhost
	}
	return slices.DeleteFunc(all, isOthers), err
}
